// Package monitor observes the PostgreSQL instance of a keeper: its state and WAL position, which
// standbys are in sync, and whether it accepts connections.
//
// The monitor changes nothing: its interfaces have only methods that read.
//
// Start with Monitor.Refresh, and with postgresql.Observation for its result. Each sample passes through trackers that
// remember what earlier samples have shown: insync.go, followers.go, catchup.go, latency.go, progress.go,
// stuck_replay.go, stages.go and upstream.go. probe.go tests new connections. The keeper's steps wait for observations
// with await.go, and record what they do with change.go.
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
	// promotionPollTimeout is for how long after a promotion a synchronous standby that is not connected yet is awaited
	// with urgentPollInterval.
	promotionPollTimeout = 2 * time.Second
	// syncPollInterval is the sampling interval of a primary with synchronous standbys, any of which may stall.
	// With directClients it is also that of a standby, whose promotion waits from the sample that shows its last record.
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
	Activity() postgresql.Activity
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

	// Sampling and Accepting are the health checks of the sampling loop and of the probing loop.
	Sampling, Accepting *health.Loop
	// Changed is notified when the instance changes in anything but its WAL position.
	Changed mono.Signal
	// Publish is notified when there is a new observation to publish.
	Publish mono.Signal
}

// Monitor samples the instance periodically and on demand, and keeps the latest Observation. It is
// safe for concurrent use.
type Monitor struct {
	opts  Options
	log   *zap.Logger
	clock mono.Clock

	onSample, onProbe []func()

	refreshRequested mono.Signal
	refreshing       *semaphore.Weighted // held during Refresh
	snapshotWait     snapshotWait        // guarded by refreshing

	mu        sync.Mutex // guards what follows
	latest    postgresql.Observation
	sync      syncTracker
	followers followerTracker
	catchUp   catchUpTracker
	latency   latencyTracker
	stages    stageTracker
	progress  progressTracker
	stuck     stuckReplayTracker
	upstream  upstreamTracker
	// expectedTimeline is the timeline that the running instance may have been requested to create, or 0. A requested
	// promotion can still happen after the DB was replaced. So the end of the WAL is never exact while the instance is on
	// an earlier timeline (protocol.md K7).
	expectedTimeline uint64
}

// New returns a Monitor without an observation. expectedTimeline is the timeline of the last
// promotion that was requested, as in Promoting.
func New(opts Options, expectedTimeline uint64) *Monitor {
	return &Monitor{
		opts:             opts,
		log:              opts.Transitions.Logger,
		clock:            opts.Transitions.Clock,
		refreshRequested: mono.NewSignal(),
		refreshing:       semaphore.NewWeighted(1),
		expectedTimeline: expectedTimeline,
	}
}

// OnSample has f called after each Refresh. It must precede the first.
func (m *Monitor) OnSample(f func()) { m.onSample = append(m.onSample, f) }

// OnProbe has f called after each probe whose result is conclusive. It must precede Run.
func (m *Monitor) OnProbe(f func()) { m.onProbe = append(m.onProbe, f) }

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
// an error if the instance doesn't respond; the observation then has no sample. A call whose
// context ends records nothing, because the caller's deadline says nothing about the instance.
func (m *Monitor) Refresh(ctx context.Context) (postgresql.Observation, error) {
	if err := m.refreshing.Acquire(ctx, 1); err != nil {
		return postgresql.Observation{}, err
	}
	defer m.refreshing.Release(1)

	previous, list := m.Observation(), m.opts.SyncList()
	o, err := m.collect(ctx)
	if err != nil {
		return postgresql.Observation{}, err
	}
	if err := ctx.Err(); err != nil {
		return postgresql.Observation{}, err
	}
	m.record(&o, list)
	for _, f := range m.onSample {
		f()
	}

	if differ(o, previous) {
		m.opts.Changed.Notify()
		m.opts.Publish.Notify()
	}
	return o, nil
}

// collect returns the part of an observation that doesn't depend on earlier observations.
func (m *Monitor) collect(ctx context.Context) (o postgresql.Observation, err error) {
	db := m.opts.Stored().DB
	o = postgresql.Observation{Began: m.clock(), Generation: db.Generation, DBUID: db.UID}
	if o.DataDirStatus, err = m.opts.DataReader.Inspect(ctx); err != nil {
		return postgresql.Observation{}, err
	}
	if o.Running {
		m.sampleRunning(ctx, &o)
	}

	if o.IsStandby() && o.RunsRestoreCommand {
		o.ReplayWait = cluster.WaitsForCommand
		o.ReplayCommand = conf.RestoreCommand
	}
	o.LimitsTooLow = o.ReplayWait == cluster.ReplayPaused && m.limitsTooLow(ctx, o.Limits)
	o.At = m.clock()
	return o, nil
}

// sampleRunning adds the sample of a running instance to o, or the reason why there is none. A standby that answers no
// query may still be sampled from its files.
func (m *Monitor) sampleRunning(ctx context.Context, o *postgresql.Observation) {
	if err := m.sample(ctx, o); err != nil && ctx.Err() == nil {
		m.log.Debug("the instance does not respond", zap.Error(err))
		o.SampleLogin = postgresql.LoginOf(err)
		o.SampleTimedOut = errors.Is(err, context.DeadlineExceeded)
		o.SampleAwaitsLock = errors.Is(err, postgresql.ErrCatalogLocked)
		o.StandbyHangs = errors.Is(err, postgresql.ErrStandbyHangs)
	}
	if o.Queried {
		m.snapshotWait = snapshotWait{}
		return
	}
	if !o.StandbySignal {
		return
	}

	o.DataDirStatus = m.statusAfterQuery(ctx, o.DataDirStatus)
	o.Sample = m.sampleWithoutConnection(ctx, o.DataDirStatus)

	// A standby that awaits a snapshot or a lock on a system catalog answers no query either, but it doesn't hang.
	if o.HasSample() || o.LockedWithoutReceiver {
		o.StandbyHangs = false
	}
}

// statusAfterQuery inspects a standby again after a query has failed. A lock on a system catalog is visible only while
// a query waits for it. The first inspection may have missed it, because the keeper's previous query had already
// reached its lock_timeout (protocol.md K32). The result is the new status if that shows such a lock, and otherwise the
// one from before the query.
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
func (m *Monitor) record(o *postgresql.Observation, list conf.SyncList) {
	view := m.opts.Cluster.View()
	m.mu.Lock()
	defer m.mu.Unlock()
	sameIncarnation := m.latest.Incarnation() == o.Incarnation()

	if list.Active && list != m.opts.SyncList() {
		list.Active = false // it has changed during the sample, which therefore proves nothing about it
	}
	o.InSync = m.sync.observe(*o, list)
	_, o.Confirmed = slowestSyncStandby(&o.Sample, flushPosition)
	o.UnconfirmedSince = unconfirmedSince(m.latest, *o)
	o.Acknowledged = acknowledgedPosition(&o.Sample)
	o.Unverified = m.sync.unverified
	o.NoSender = m.followers.noSender(*o, view.DB(), view.Settings().SleepInterval.Duration)
	o.Behind = m.catchUp.observe(*o, view.DB())
	o.Joined = m.followers.joined(*o)
	o.FlushPositions = m.followers.flushed(&o.Sample)
	o.Latencies = m.latency.observe(*o)

	o.AdvancedAt = m.progress.observe(*o)
	o.ReplayedAt = replayedAt(m.latest, *o)
	o.Progress = m.progress.count
	o.LacksWAL = m.progress.lacksWAL(*o)
	o.ReplayStuck = m.stuck.observe(*o)

	o.WALEnd = m.latest.WALEnd
	if sameIncarnation {
		o.Recovered = m.latest.Recovered
		o.ProbeLogin = m.latest.ProbeLogin
	} else {
		m.stages = stageTracker{}
	}
	if o.HasSample() {
		m.stages, o.Stages = m.stages.Observe(&o.Sample, o.At)
		o.Recovered = o.Recovered || hasReplayedLocalWAL(&o.Sample)
		o.WALEnd = walEndOf(&o.Sample, o.WALEnd)
		if o.TimelineID < m.expectedTimeline {
			o.WALEnd.Exact = false
		}
	}
	o.Upstream = m.upstream.observe(*o, view.DB())
	m.latest = *o
}
