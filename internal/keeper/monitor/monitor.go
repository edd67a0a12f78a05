// Package monitor observes the PostgreSQL instance of a keeper: its state and WAL position, which
// standbys are in sync, whether it accepts connections, and the health of its disks.
//
// The monitor changes nothing: its interfaces have only methods that read. Disks writes only its own test files.
//
// Start with Monitor.Refresh, and with postgresql.Observation for its result. Each sample passes through trackers that
// remember what earlier samples have shown: insync.go, followers.go, latency.go, progress.go, stages.go and
// upstream.go. probe.go tests new connections, and change.go has what the keeper's steps report to the monitor. Disks
// is independent of the Monitor.
package monitor

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

const (
	// fastPollInterval is the sampling interval while a change is expected, for at most
	// fastPollTimeout.
	fastPollInterval = 100 * time.Millisecond
	fastPollTimeout  = 30 * time.Second
	// urgentPollInterval is the sampling interval while clients are waiting for a standby: the target
	// of a switchover, or a synchronous standby that is switching timelines.
	urgentPollInterval = 20 * time.Millisecond
	// promotionPollTimeout is for how long after a promotion the standbys are expected to connect at any moment.
	promotionPollTimeout = 2 * time.Second
	// syncPollInterval is the sampling interval of a primary with synchronous standbys, any of which may stall.
	syncPollInterval = 500 * time.Millisecond
)

// ErrExited is returned by Await if the instance is not running.
var ErrExited = errors.New("postgres is not running any more")

var errReplayStuck = errors.New("replay is blocked, and the keeper has no session")

// DataReader is the part of datadir.Reader that a Monitor uses.
type DataReader interface {
	Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
	StandbyMinimums(ctx context.Context) (map[string]int, error)
	SampleRecovery(ctx context.Context, previous *postgresql.Sample) (*postgresql.Sample, error)
}

// Client is the part of client.Client that a Monitor uses. It is called concurrently, also while
// the instance is started, stopped or reconfigured.
type Client interface {
	Sample(ctx context.Context) (postgresql.Sample, error)
	ProbeConnection(ctx context.Context) error
	CheckLogin(ctx context.Context) error
}

// Options configures a Monitor.
type Options struct {
	Transitions *log.Transitions
	Cluster     *clusterview.Reader
	Stored      func() state.State
	Client      Client
	DataReader  DataReader
	// SyncList returns the current list of synchronous standbys.
	SyncList func() conf.SyncList

	// Sampling and Accepting get the heartbeats of the sampling loop and of the probing loop.
	Sampling, Accepting *health.Loop
	// Changed is notified when the instance changes in anything but its WAL position.
	Changed mono.Signal
	// Publish is notified when there is a new observation to publish.
	Publish mono.Signal
	// OnSample is called after each Refresh.
	OnSample func()
	// OnProbe is called after each probe whose result is conclusive.
	OnProbe func()
}

// Monitor samples the instance periodically and on demand, and keeps the latest Observation. It is
// safe for concurrent use.
type Monitor struct {
	opts  Options
	log   *zap.Logger
	clock mono.Clock

	refreshRequested mono.Signal
	refreshing       *semaphore.Weighted // held during Refresh
	snapshotWait     snapshotWait        // guarded by refreshing

	mu        sync.Mutex // guards what follows
	latest    postgresql.Observation
	sync      syncTracker
	followers followerTracker
	latency   latencyTracker
	stages    stageTracker
	progress  progressTracker
	stuck     stuckReplayTracker
	upstream  upstreamTracker
	// expectedTimeline is the timeline that the running instance may have been requested to create, or 0.
	// The instance may create it even after its DB was replaced, so until then the WAL has no exact end.
	expectedTimeline uint64
}

// New returns a Monitor without an observation. expectedTimeline is the timeline of the last
// promotion that was requested, as in Promoting.
func New(o Options, expectedTimeline uint64) *Monitor {
	return &Monitor{
		opts:             o,
		log:              o.Transitions.Logger,
		clock:            o.Transitions.Clock,
		refreshRequested: mono.NewSignal(),
		refreshing:       semaphore.NewWeighted(1),
		expectedTimeline: expectedTimeline,
	}
}

// Run samples and probes the instance until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { m.sampleLoop(ctx) })
	wg.Go(func() { m.probeLoop(ctx) })
	wg.Wait()
}

// Observation returns the latest observation.
func (m *Monitor) Observation() postgresql.Observation {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.latest
}

// RequestRefresh makes the sampling loop take a sample now. If a sample is in progress, another one follows.
func (m *Monitor) RequestRefresh() { m.refreshRequested.Notify() }

// Refresh inspects and samples the instance, and records the result. Calls are serialized. It is not
// an error if the instance doesn't respond; the observation then has no sample. A cancelled call
// records nothing.
func (m *Monitor) Refresh(ctx context.Context) (postgresql.Observation, error) {
	if err := m.refreshing.Acquire(ctx, 1); err != nil {
		return postgresql.Observation{}, err
	}
	defer m.refreshing.Release(1)

	previous, list := m.Observation(), m.opts.SyncList()
	r, err := m.collect(ctx)
	if err != nil {
		return postgresql.Observation{}, err
	}
	if err := ctx.Err(); errors.Is(err, context.Canceled) {
		return postgresql.Observation{}, err
	}
	m.record(&r, list)
	m.opts.OnSample()

	if differ(r, previous) {
		m.opts.Changed.Notify()
		m.opts.Publish.Notify()
	}
	return r, nil
}

// collect returns the part of an observation that doesn't depend on earlier observations.
func (m *Monitor) collect(ctx context.Context) (r postgresql.Observation, err error) {
	db := m.opts.Stored().DB
	r = postgresql.Observation{Began: m.clock(), Generation: db.Generation, DBUID: db.UID}
	if r.DataDirStatus, err = m.opts.DataReader.Inspect(ctx); err != nil {
		return postgresql.Observation{}, err
	}
	if r.Running {
		if err := m.sample(ctx, &r); err != nil && ctx.Err() == nil {
			m.log.Debug("the instance does not respond", zap.Error(err))
			r.SampleLogin = postgresql.LoginOf(err)
			r.SampleTimedOut = errors.Is(err, context.DeadlineExceeded)
			r.SampleAwaitsLock = errors.Is(err, postgresql.ErrCatalogLocked)
			r.StandbyHangs = errors.Is(err, postgresql.ErrStandbyHangs)
		}
		if r.Queried {
			m.snapshotWait = snapshotWait{}
		} else if r.StandbySignal {
			r.DataDirStatus = m.statusAfterQuery(ctx, r.DataDirStatus)
			r.Sample = m.sampleWithoutConnection(ctx, r.DataDirStatus)
			r.StandbyHangs = r.StandbyHangs && !r.HasSample() && !r.LockedWithoutReceiver
		}
	}
	if r.IsStandby() && r.RunsRestoreCommand {
		r.ReplayWait, r.ReplayCommand = cluster.WaitsForCommand, conf.RestoreCommand
	}
	r.LimitsTooLow = r.ReplayWait == cluster.ReplayPaused && m.limitsTooLow(ctx, r.Limits)
	r.At = m.clock()
	return r, nil
}

// statusAfterQuery returns the current status of a standby if that shows a locked catalog, and otherwise the one
// from before the query. Only a waiting query shows a lock, and the previous one may have reached its lock_timeout
// (protocol.md K32).
func (m *Monitor) statusAfterQuery(ctx context.Context, before postgresql.DataDirStatus) postgresql.DataDirStatus {
	after, err := m.opts.DataReader.Inspect(ctx)
	if err != nil || !after.LockedWithoutReceiver || after.Incarnation() != before.Incarnation() {
		return before
	}
	return after
}

// limitsTooLow reports whether one of a standby's limits, such as max_connections, is below the minimum that its data
// requires.
func (m *Monitor) limitsTooLow(ctx context.Context, limits map[string]int) bool {
	if limits == nil {
		return false
	}
	minimums, err := m.opts.DataReader.StandbyMinimums(ctx)
	if err != nil {
		m.log.Debug("cannot read the minimum settings of the standby", zap.Error(err))
	}
	for name, limit := range limits {
		if limit < minimums[name] {
			return true
		}
	}
	return false
}

// record completes an observation and makes it the latest. list is the list of synchronous standbys from before the
// sample was taken.
func (m *Monitor) record(r *postgresql.Observation, list conf.SyncList) {
	view := m.opts.Cluster.View()
	m.mu.Lock()
	defer m.mu.Unlock()
	sameServer := m.latest.Incarnation() == r.Incarnation()

	list.Active = list.Active && list == m.opts.SyncList()
	r.InSync = m.sync.observe(*r, list)
	_, r.Confirmed = slowestSyncStandby(&r.Sample, flushPosition)
	r.Acknowledged = acknowledgedPosition(&r.Sample)
	r.Unverified = m.sync.unverified
	r.NoSender = m.followers.noSender(*r, view.DB(), view.Settings().SleepInterval.Duration)
	r.Joined = m.followers.joined(*r)
	r.FlushPositions = m.followers.flushed(&r.Sample)
	r.Latencies = m.latency.observe(*r)

	r.AdvancedAt = m.progress.observe(*r)
	r.Progress = m.progress.count
	r.LacksWAL = m.progress.lacksWAL(*r)
	r.ReplayStuck = m.stuck.observe(*r)

	r.WALEnd = m.latest.WALEnd
	if sameServer {
		r.Recovered = m.latest.Recovered
		r.ProbeLogin = m.latest.ProbeLogin
	} else {
		m.stages = stageTracker{}
	}
	if r.HasSample() {
		m.stages, r.Stages = m.stages.Observe(&r.Sample, r.At)
		// An estimate doesn't show the end of the local WAL, but a WAL receiver does.
		r.Recovered = r.Recovered || (!r.Recovering && (!r.ReplayEstimated || r.ReceiverUp))
		r.WALEnd = walEndOf(&r.Sample, r.WALEnd)
		r.WALEnd.Exact = r.WALEnd.Exact && r.TimelineID >= m.expectedTimeline
	}
	r.Upstream = m.upstream.observe(*r, view.DB())
	m.latest = *r
}

// Await refreshes until an observation that has a sample satisfies done. It returns ErrExited if the
// instance is not running, and another error if missing files rule out a sample.
func (m *Monitor) Await(ctx context.Context, done func(postgresql.Observation) bool) error {
	return m.await(ctx, done, false)
}

// AwaitReplay is like Await, but also fails if replay is stuck. It is for a promotion, which then needs a restart.
func (m *Monitor) AwaitReplay(ctx context.Context, done func(postgresql.Observation) bool) error {
	return m.await(ctx, done, true)
}

// UnlessReplayIsStuck calls f, and cancels it if a later observation shows that replay is stuck.
func (m *Monitor) UnlessReplayIsStuck(ctx context.Context, f func(context.Context) error) error {
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch.Go(func() {
		for mono.Sleep(ctx, time.Second) {
			if m.Observation().ReplayStuck {
				cancel(errReplayStuck)
			}
		}
	})

	err := f(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errReplayStuck) {
		return errReplayStuck
	}
	return err
}

func (m *Monitor) await(ctx context.Context, done func(postgresql.Observation) bool, failIfStuck bool) error {
	tick := time.NewTicker(fastPollInterval)
	defer tick.Stop()
	for {
		r, err := m.Refresh(ctx)
		if err == nil && r.HasSample() && done(r) {
			return nil
		}
		if err == nil && !r.Running {
			return ErrExited
		}
		if r.SampleLogin.Failure == cluster.LoginNoFiles {
			return errors.New(r.SampleLogin.Error)
		}
		if failIfStuck && r.ReplayStuck {
			return errReplayStuck
		}

		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-tick.C:
		}
	}
}
