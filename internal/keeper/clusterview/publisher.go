package clusterview

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/store"
)

const (
	// retryInterval is the delay after a publication has failed.
	retryInterval = time.Second
	// maxAttempts limits the conflicts of one publication.
	maxAttempts = 10
	// conflictTimeout is how long changes of the cluster data may delay a publication.
	conflictTimeout = time.Second
)

// PublisherOptions configures a Publisher.
type PublisherOptions struct {
	Transitions *log.Transitions
	Cluster     *Reader
	Store       *store.Client
	Liveness    *health.Loop // reports that Run is making progress

	UID    string // of the keeper
	NewUID func() string

	// Info returns the current info, and when PostgreSQL was last sampled for it.
	Info func() (info cluster.KeeperInfo, sampledAt mono.Time)
	// MayReplace reports whether the stored info, nil if there is none, may be overwritten (protocol.md K24).
	MayReplace func(stored *cluster.KeeperInfo) bool
	// SuspectedAt returns when the keeper last began to suspect the master. It may be nil.
	SuspectedAt func() mono.Time
	// StatusChanged is notified by the keeper when the info may have changed.
	StatusChanged mono.Signal
	// Published is notified after each publication by Run.
	Published mono.Signal
	// UpToDate is called when a publication has shown that the view's cluster data is current.
	UpToDate func()
}

// Publisher publishes the info of one keeper. It is safe for concurrent use.
type Publisher struct {
	opts      PublisherOptions
	log       *log.Transitions
	heartbeat *store.Heartbeat

	// publishing serializes the calls of Publish.
	publishing *semaphore.Weighted

	mu        sync.Mutex
	published Publication
	revision  int64 // last known revision of the info, whoever wrote it; 0 if it doesn't exist
}

// Publication is an info that was written.
type Publication struct {
	Info     cluster.KeeperInfo
	Revision int64
}

// NewPublisher returns a Publisher that has published nothing yet.
func NewPublisher(o PublisherOptions) *Publisher {
	return &Publisher{
		opts:       o,
		log:        o.Transitions,
		heartbeat:  o.Store.NewHeartbeat(),
		publishing: semaphore.NewWeighted(1),
	}
}

// Last returns the last publication, or the zero value if there was none.
func (p *Publisher) Last() Publication {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.published
}

// Run publishes after each significant change, and at least once in each sleepInterval, until ctx ends.
func (p *Publisher) Run(ctx context.Context) {
	defer p.opts.Liveness.Suspend()

	var (
		last       cluster.KeeperInfo
		sentAt     mono.Time // when the last publication was sent; zero if it has failed
		dueAt      mono.Time
		delay      time.Duration
		lastFailed bool // whether the last publication failed
	)
	for p.opts.StatusChanged.Wait(ctx, delay, nil) {
		view, now := p.opts.Cluster.View(), p.log.Clock()
		info, sampledAt := p.opts.Info()
		interval := heartbeatInterval(view, info)
		if !sentAt.IsZero() {
			// A shortened interval applies at once, because the sentinels detect failures by it.
			dueAt = min(dueAt, sentAt.Add(interval))
		}

		// An election waits for a sample from after the first suspicion and the fencing, even if that sample shows no
		// change.
		awaitedSince := view.FencedAt
		if p.opts.SuspectedAt != nil {
			awaitedSince = max(awaitedSince, p.opts.SuspectedAt())
		}
		awaited := awaitedSince > sentAt && sampledAt >= awaitedSince
		if now >= dueAt || awaited || differsSignificantly(last, info, view.PositionsMatter()) {
			// After a failure the master's keeper is close to counting as silent, and a conflict would cost
			// three more calls (protocol.md S7).
			requireCurrentData := !lastFailed || view.MasterDB() == nil
			err := p.publish(ctx, requireCurrentData)
			lastFailed = err != nil
			p.opts.Liveness.SetBlocked(err)
			switch {
			case ctx.Err() != nil:
				return
			case err != nil:
				sentAt, dueAt = 0, p.log.Clock().Add(retryInterval)
				p.log.LogTransition("publish", "down", zap.ErrorLevel, "cannot publish keeper info", zap.Error(err))
			case !requireCurrentData:
				dueAt = now // only a conditional write shows whether the view is current
			default:
				last = info
				sentAt, dueAt = now, now.Add(interval)
				p.opts.Published.Notify()
				p.log.LogTransition("publish", "", zap.InfoLevel, "publishing again")
			}
		}

		delay = max(0, p.log.Clock.Until(dueAt))
		p.opts.Liveness.Beat(delay + p.opts.Cluster.MaxIterationTime())
	}
}

// differsSignificantly reports whether other processes wait for the change from a to b. WAL positions change all the
// time, so they count only with withPositions.
func differsSignificantly(a, b cluster.KeeperInfo, withPositions bool) bool {
	a, b = withoutVolatile(a, withPositions), withoutVolatile(b, withPositions)
	return !reflect.DeepEqual(a, b) && !bytes.Equal(store.Encode(a), store.Encode(b))
}

// withoutVolatile clears the fields that can wait for the next heartbeat.
func withoutVolatile(info cluster.KeeperInfo, keepPositions bool) cluster.KeeperInfo {
	info.InfoUID = ""
	info.Activity, info.ActivitySince = "", time.Time{}
	info.BaseBackup = nil
	info.Progress = 0
	if info.Checkup != nil {
		info.Checkup = &cluster.Checkup{CommitGuard: info.Checkup.CommitGuard, ReadLease: info.Checkup.ReadLease}
	}
	info.MasterPosition = nil
	info.Retention = cluster.Retention{}
	info.ServingProxies = nil
	info.ServiceEnd = cluster.ServiceEnd{}
	if info.PostgresState == nil {
		return info
	}

	state := *info.PostgresState
	state.OlderWalFile = ""
	state.Delays = nil
	state.Latencies = outpacedStandbys(state)
	if len(state.SynchronousStandbys) > 0 { // otherwise the master has no successor until a standby has caught up
		state.Behind = nil
	}
	state.Upstream = cluster.Upstream{Overdue: state.Upstream.Overdue}
	state.Stages = state.Stages.States()
	if !keepPositions {
		state.XLogPos, state.ReplayPos = 0, 0
		state.ReplayPositions, state.FlushPositions = nil, nil
	}
	info.PostgresState = &state
	return info
}

// outpacedStandbys returns the synchronous standbys that are much slower than another standby, without their latencies.
func outpacedStandbys(state cluster.PostgresState) map[string]cluster.Latency {
	outpaced := map[string]cluster.Latency{}
	for _, uid := range state.SynchronousStandbys {
		for _, other := range state.Latencies {
			if state.Latencies[uid].IsMuchSlowerThan(other) {
				outpaced[uid] = cluster.Latency{}
			}
		}
	}
	return outpaced
}

// heartbeatInterval returns the time from a heartbeat with that info to the next.
//
// Commits continue without the last standby only when a heartbeat has shown that it has been silent for silenceTimeout
// (protocol.md F3). They wait until then, so that heartbeat must not be late.
func heartbeatInterval(view View, info cluster.KeeperInfo) time.Duration {
	const urgentInterval, margin = 250 * time.Millisecond, 2 * time.Second
	settings, master := view.Settings(), view.MasterDB()
	usual := settings.SleepInterval.Duration
	if master == nil || settings.MinSynchronousStandbys > 0 {
		return usual
	}

	report := info.ReportAbout(master)
	if !report.MissesListedStandby(master) {
		return usual
	}
	if report.Stages.Get(cluster.StageCommit).Idle > settings.EffectiveSilenceTimeout()+margin {
		return usual // something else keeps the standby listed, such as a pause
	}
	return min(urgentInterval, usual)
}

// Publish writes the info on condition that the view's cluster data is current. Otherwise it updates the view and tries
// again. So each heartbeat detects an event that the watch has missed, without a read of its own. Before there is
// a cluster it writes nothing.
//
// After conflictTimeout the master's keeper retries without that condition. In a slow store every attempt could overlap
// with a write of the leader, and the keeper would count as silent (protocol.md S7). Other keepers keep the condition,
// because an election compares the reports that they have written since the fence.
func (p *Publisher) Publish(ctx context.Context) error { return p.publish(ctx, true) }

// publish implements Publish. Without requireCurrentData, the write is not conditional on the revision of the cluster
// data, until there is a conflict.
func (p *Publisher) publish(ctx context.Context, requireCurrentData bool) error {
	if err := p.publishing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.publishing.Release(1)

	start := p.log.Clock()
	for attempt := range maxAttempts {
		view := p.opts.Cluster.View()
		// The first write would conflict with the info of the previous process.
		if isFirst := attempt == 0 && p.Last().Revision == 0; isFirst || view.ClusterUID == "" {
			if err := p.refresh(ctx, view); err != nil || p.opts.Cluster.View().ClusterUID == "" {
				return err
			}
			view = p.opts.Cluster.View()
		}

		switch err := p.write(ctx, requireCurrentData); {
		case errors.Is(err, store.ErrLeaseLost): // the next attempt gets a new lease
		case errors.Is(err, store.ErrConflict), errors.Is(err, store.ErrOutcomeUnknown):
			requireCurrentData = p.log.Clock.Since(start) < conflictTimeout || p.opts.Cluster.View().MasterDB() == nil
			// If the watch has delivered a change meanwhile, the first repetition doesn't wait for the reads.
			if attempt == 0 && p.opts.Cluster.View().Revision != view.Revision {
				continue
			}
			if err := p.refresh(ctx, view); err != nil {
				return err
			}
		default:
			return err
		}
	}
	return errors.New("cluster data changes faster than it can be read")
}

// write makes one attempt to publish the current info.
func (p *Publisher) write(ctx context.Context, requireCurrentData bool) error {
	view := p.opts.Cluster.View() // read first, so that the info is at least as new as this revision
	ttl := max(view.Settings().SleepInterval.Duration, cluster.MinInfoTTL)
	if err := p.heartbeat.RenewIfOld(ctx, ttl, p.log.Clock()); err != nil {
		return fmt.Errorf("renew the lease of the keeper info: %w", err)
	}

	info, _ := p.opts.Info()
	p.stamp(&info)
	p.mu.Lock()
	previous := p.revision
	p.mu.Unlock()

	dataRevision := store.AnyRevision
	if requireCurrentData {
		dataRevision = view.Revision
	}
	revision, err := p.heartbeat.PublishKeeper(ctx, info, dataRevision, previous)
	if err != nil {
		return fmt.Errorf("publish keeper info: %w", err)
	}
	if requireCurrentData && view.Data != nil {
		p.opts.Cluster.recordUpToDate()
		p.opts.UpToDate()
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.published = Publication{Info: info, Revision: revision}
	p.revision = revision
	return nil
}

// stamp makes the info a new heartbeat.
func (p *Publisher) stamp(info *cluster.KeeperInfo) {
	info.InfoUID = p.opts.NewUID()
	info.Published = cluster.Published(time.Now())
}

// refresh reads everything that may have caused a conflict of a write that was based on view.
func (p *Publisher) refresh(ctx context.Context, view View) error {
	var reads errgroup.Group
	reads.Go(func() error {
		if err := p.opts.Cluster.ReadClusterData(ctx); err != nil || view.PauseID() == "" {
			return err
		}
		return p.opts.Cluster.ReadRequests(ctx) // the end of a pause is written with the cluster data
	})
	reads.Go(func() error {
		stored, err := p.opts.Cluster.Store().KeeperRecord(p.opts.UID).Get(ctx)
		if err != nil {
			return err
		}
		if !p.opts.MayReplace(stored.Value) {
			return errors.New("another keeper may have this uid")
		}

		p.mu.Lock()
		defer p.mu.Unlock()
		p.revision = stored.Revision
		return nil
	})
	return reads.Wait()
}
