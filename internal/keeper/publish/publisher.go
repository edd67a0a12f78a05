// Package publish tells the cluster what a keeper and its instance are. What it writes is the
// keeper's heartbeat, and its answer to a sentinel that asks whether it lives.
package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// Publisher writes the keeper's info, which is its heartbeat, and answers pings.
type Publisher struct {
	opts Options
	*log.Transitions

	// sem is held by who publishes, and has the lease of the info key.
	sem       chan struct{}
	heartbeat *store.Heartbeat
	writes    store.Retrier // what a write takes says nothing of reads

	mu        sync.Mutex
	published Publication
	revision  int64 // of the info key, as last known; 0: there is none
}

// Options is what a publisher needs.
type Options struct {
	Transitions   *log.Transitions
	Cluster       *clusterview.Reader
	Store         *store.Client
	Timeout       time.Duration // of each write with its repetitions
	UID, BootUUID string        // of the keeper and its process
	NewUID        func() string
	Vital         *health.Loop // reports that Run goes on
	// Info returns what there is to publish, and when the instance was last looked at.
	Info func() (info cluster.KeeperInfo, looked mono.Time)
	// News asks for a look whether there is something to publish. Done reports that something
	// was published.
	News, Done mono.Signal
	// UpToDate is called when the cluster data that is known was found to be the store's.
	UpToDate func()
}

// New returns a publisher that has published nothing yet.
func New(o Options) *Publisher {
	return &Publisher{
		opts: o, Transitions: o.Transitions, heartbeat: o.Store.NewHeartbeat(),
		sem: make(chan struct{}, 1), writes: store.Retrier{Timeout: o.Timeout},
	}
}

// Run publishes and answers pings until ctx ends.
func (p *Publisher) Run(ctx context.Context) {
	var g sync.WaitGroup
	g.Go(func() { p.loop(ctx) })
	g.Go(func() { p.answerPings(ctx) })
	g.Wait()
}

// Publication is what was published of the keeper, and how.
type Publication struct {
	Info     cluster.KeeperInfo
	Revision int64 // of the key
}

// Last returns what was last published.
func (p *Publisher) Last() Publication {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.published
}

// loop publishes when there is news, and every sleepInterval anyway.
func (p *Publisher) loop(ctx context.Context) {
	defer p.opts.Vital.Suspend()
	var last cluster.KeeperInfo
	var next, sent mono.Time
	var pause time.Duration
	for p.opts.News.Wait(ctx, pause, nil) {
		v, now := p.opts.Cluster.View(), p.Clock()
		info, looked := p.opts.Info()
		if sent != 0 {
			// A shorter interval counts at once: others judge silence by it.
			next = min(next, sent.Add(v.Settings().SleepInterval.Duration))
		}
		// What an election waits for counts as news even when it is none.
		asked := v.CutAt > sent && looked >= v.CutAt
		if now >= next || asked || worthPublishing(last, info, v.PositionsMatter()) {
			sent = now
			err := p.Publish(ctx)
			if ctx.Err() != nil {
				return
			}
			if err == nil {
				last = info
				p.opts.Done.Notify()
				next = now.Add(v.Settings().SleepInterval.Duration)
				p.LogTransition("publish", "", zap.InfoLevel, "publishing again")
			} else {
				sent, next = 0, p.Clock().Add(time.Second)
				p.LogTransition("publish", "down", zap.ErrorLevel, "cannot publish keeper info", zap.Error(err))
			}
		}
		pause = max(0, p.Clock.Until(next))
		p.opts.Vital.Beat(pause + p.opts.Cluster.Turn())
	}
}

// worthPublishing reports whether other processes wait for the change from a to b.
// Positions move all the time and can wait, except while the route is cut: then an
// election may compare them.
func worthPublishing(a, b cluster.KeeperInfo, positions bool) bool {
	strip := func(i cluster.KeeperInfo) cluster.KeeperInfo {
		i.InfoUID, i.Activity, i.ActivitySince, i.BaseBackup, i.Checkup = "", "", time.Time{}, nil, nil // all but the first wait for the next report
		if i.PostgresState != nil {
			st := *i.PostgresState
			st.OlderWalFile, st.Delays = "", nil
			if !positions {
				st.XLogPos, st.ReplayPos, st.Replayed, st.Flushed = 0, 0, nil, nil
			}
			i.PostgresState = &st
		}
		return i
	}
	a, b = strip(a), strip(b)
	return !reflect.DeepEqual(a, b) && !bytes.Equal(store.Encode(a), store.Encode(b))
}

// Publish writes the info if the cluster data is still the one that this
// keeper knows; otherwise it reads that first. So every heartbeat makes up for an event
// that the watch lost, without a read of its own.
func (p *Publisher) Publish(ctx context.Context) error {
	select {
	case p.sem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-p.sem }()
	for range 10 {
		v := p.opts.Cluster.View()
		if v.ClusterUID == "" {
			// There is no cluster to tell yet.
			if err := p.opts.Cluster.ReadClusterData(ctx); err != nil || p.opts.Cluster.View().ClusterUID == "" {
				return err
			}
			continue
		}
		err := p.writes.Do(ctx, v.Settings().SleepInterval.Duration, p.put)
		if errors.Is(err, store.ErrLeaseLost) {
			continue // with a new one
		}
		if !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrOutcome) {
			return err
		}
		if err := p.opts.Cluster.ReadClusterData(ctx); err != nil {
			return err
		}
		if v.PauseID() != "" { // its end is written with the cluster data
			if err := p.opts.Cluster.ReadRequests(ctx); err != nil {
				return err
			}
		}
		stored, err := p.opts.Cluster.Store().KeeperRecord(p.opts.UID).Get(ctx)
		if err != nil {
			return err
		}
		p.mu.Lock()
		p.revision = stored.Revision
		p.mu.Unlock()
	}
	return errors.New("cluster data changes faster than it can be read")
}

// put publishes what there is to tell now. The write has the condition that the
// info key is the known one, too: a write that was abandoned may arrive at any time,
// and then it must not take the place of a later report (doc/protocol.md C7).
func (p *Publisher) put(ctx context.Context) error {
	v := p.opts.Cluster.View() // before the info, which may know of later cluster data
	err := p.heartbeat.RenewIfOld(ctx, max(v.Settings().SleepInterval.Duration, cluster.MinInfoTTL), p.Clock())
	if err != nil {
		return fmt.Errorf("keep the lease of the keeper info: %w", err)
	}
	info, _ := p.opts.Info()
	info.InfoUID, info.Published = p.opts.NewUID(), cluster.Published(time.Now())
	p.mu.Lock()
	known := p.revision
	p.mu.Unlock()
	revision, err := p.heartbeat.PublishKeeper(ctx, info, v.Revision, known)
	if err != nil {
		return fmt.Errorf("publish keeper info: %w", err)
	}
	if v.Data != nil {
		p.opts.UpToDate() // the condition held: what is known is what the store has
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.published, p.revision = Publication{Info: info, Revision: revision}, revision
	return nil
}

// answerPings answers a leading sentinel that asks whether this process lives
// (doc/protocol.md K12). It waits for nothing that has to do with PostgreSQL, nor
// for a publication that hangs: it publishes once more what was published last.
func (p *Publisher) answerPings(ctx context.Context) {
	for event := range p.opts.Store.PingRecord(p.opts.UID).Watch(ctx) {
		if event.Value == nil || event.Value.BootUUID != p.opts.BootUUID {
			continue
		}
		if err := p.pong(ctx, *event.Value); err != nil && ctx.Err() == nil {
			p.Logger.Warn("cannot answer a ping", zap.Error(err))
		}
	}
}

func (p *Publisher) pong(ctx context.Context, ping cluster.PingRequest) error {
	last := p.Last()
	if last.Revision == 0 || last.Info.Pong == ping.Nonce || last.Info.ClusterUID != ping.ClusterUID {
		return nil
	}
	last.Info.Pong, last.Info.InfoUID, last.Info.Published = ping.Nonce, p.opts.NewUID(), cluster.Published(time.Now())
	var revision int64
	err := p.writes.Do(ctx, p.opts.Cluster.View().Settings().SleepInterval.Duration, func(ctx context.Context) (err error) {
		revision, err = p.heartbeat.RepublishKeeper(ctx, last.Info, last.Revision)
		return err
	})
	if errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrOutcome) {
		// Something newer was published meanwhile, which is as good a sign of
		// life, or this answer was given by a call that then hung.
		stored, err := p.opts.Cluster.Store().KeeperRecord(p.opts.UID).Get(ctx)
		if err != nil || stored.Value == nil || stored.Value.InfoUID != last.Info.InfoUID {
			return err
		}
		revision = stored.Revision
	} else if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.published.Revision < revision {
		p.published.Info, p.published.Revision = last.Info, revision
		p.revision = max(p.revision, revision)
	}
	return nil
}
