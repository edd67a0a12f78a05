// Package observe looks at the PostgreSQL instance of a keeper and knows what it has seen: its
// position, which standbys are in sync, whether it answers. It starts, stops and changes
// nothing, but ends sessions that hold up a switchover or confirm commits in a standby's name.
//
// Start with Observer. Which standbys are in sync is found out in insync.go.
package monitor

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// fastSample is how often the instance is looked at while a change is expected,
	// for at most fastFor.
	fastSample = 100 * time.Millisecond
	fastFor    = 30 * time.Second
	// shippingSample is how often the target of a switchover is looked at while
	// the old master ships its last records.
	shippingSample = 20 * time.Millisecond
	// clearLimit bounds each attempt to end what is in the way of replay or of commits.
	clearLimit = time.Second
)

// Observer looks at the instance, and knows what it has seen. It is the one that finds
// out who is in sync, whether the instance answers, and who has lost its master.
type Monitor struct {
	opts Options
	*log.Transitions

	wake mono.Signal // asks for a look
	// lookedForMaster is when the instance was last told to look for its master, acceptedSince
	// since when the master that it has lost accepts connections; 0 if it doesn't. Only loop
	// reads and changes them.
	lookedForMaster, acceptedSince mono.Time
	// sem is held by who looks at the instance; a channel rather than a mutex, as it is
	// held across calls.
	sem chan struct{}

	mu   sync.Mutex
	last Observation
}

// Options is what an observer needs.
type Options struct {
	Transitions   *log.Transitions
	Cluster       *clusterview.Reader
	Saved         *statefile.Store
	Postmaster    Postmaster
	Client        Client
	DataDirectory DataDirectory
	Dial          func(ctx context.Context, address string) (net.Conn, error)
	// Sampling and Accepting tell that the two loops go on.
	Sampling, Accepting *health.Loop
	// Changed and News ask others to look when something has changed, and when there is
	// something to publish.
	Changed, Publish mono.Signal
	// Judged is called when it was found out whether new connections are answered.
	OnProbe func()
}

// DataDirectory is the part of datadir.Dir that a Monitor uses.
type DataDirectory interface {
	Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
}

// Client is the part of client.Client that a Monitor uses. It is called concurrently, also while
// the instance is started, stopped or reconfigured.
type Client interface {
	Sample(ctx context.Context) (postgresql.Sample, error)
	ProbeConnection(ctx context.Context) error
	CancelRecoveryConflicts(ctx context.Context) (int, error)
	TerminateWALSender(ctx context.Context, pid int) error
}

// Postmaster is the part of postmaster.Postmaster that a Monitor uses.
type Postmaster interface {
	WakeRecovery(ctx context.Context) error
}

// New returns an observer that has seen nothing yet. created is the timeline that the
// last promotion was to create.
func New(o Options, created uint64) *Monitor {
	return &Monitor{
		opts: o, Transitions: o.Transitions,
		wake: mono.NewSignal(), sem: make(chan struct{}, 1), last: Observation{promoting: created},
	}
}

// Run looks at the instance, and connects to it, until ctx ends.
func (o *Monitor) Run(ctx context.Context) {
	var g sync.WaitGroup
	g.Go(func() { o.loop(ctx) })
	g.Go(func() { o.acceptLoop(ctx) })
	g.Wait()
}

// RequestRefresh has the instance looked at now, or once more if that is under way.
func (o *Monitor) RequestRefresh() { o.wake.Notify() }

// Observation is what was seen of the instance. What its pointers lead to is never changed.
type Observation struct {
	Report Report
	// promoting is the timeline that the running instance may have been told to create,
	// and may still create although it is no longer wanted; 0 for none. Until it has, its
	// data has no end.
	promoting uint64
	SyncList  pgconfig.SyncList // that commits of this primary wait for
	listEpoch int               // moves with every change of the list
	// Doubted are the standbys in whose name an impostor may have confirmed
	// commits, and that were not proven in sync since; see findInSync. impostorsSeen:
	// the last sample had an impostor.
	Unverified    []string
	impostorsSeen bool
	lastImpostor  mono.Time // when any impostor was last seen
	followers     followers // that the instance serves or has served
	Suspect       string    // the followed DB, when it refuses connections
	refusal       refusal
}

// Observation returns what was seen.
func (o *Monitor) Observation() Observation {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last
}

// update changes what was seen.
func (o *Monitor) update(f func(*Observation)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f(&o.last)
}

// SetSyncList records that the instance was given another list of synchronous standbys, and
// whether that is in force.
func (o *Monitor) SetSyncList(l pgconfig.SyncList) {
	o.update(func(s *Observation) { s.SyncList, s.listEpoch = l, s.listEpoch+1 })
}

// ResetInSync has standbys count as in sync only by what they flush from now on.
func (o *Monitor) ResetInSync() {
	o.update(func(s *Observation) { s.SyncList.Required = 0 })
}

// RecordSlotDropped records that the replication slot of that name is gone.
func (o *Monitor) RecordSlotDropped(name string) {
	o.update(func(s *Observation) { s.followers.forgetSlot(name) })
}

// RecordStopped records that the instance was stopped, so that its last answer is no present one.
func (o *Monitor) RecordStopped() {
	o.update(func(s *Observation) { s.Report.Sample = nil })
}

// RecordUnreadable records that the data can't be read, and that the instance is down.
func (o *Monitor) RecordUnreadable() {
	o.update(func(s *Observation) { s.Report.Sample, s.Report.DataDir.Running = nil, false })
}

// InvalidateWALEnd records that the data may get more WAL, so that its end isn't known any more.
func (o *Monitor) InvalidateWALEnd() {
	o.update(func(s *Observation) { s.Report.WALEnd.Exact = false })
}

// ExpectTimeline records that the instance was started, or told to promote, and the timeline that it
// may create; 0 for none.
func (o *Monitor) ExpectTimeline(timeline uint64) {
	o.update(func(s *Observation) { s.Report.WALEnd.Exact, s.promoting = false, timeline })
}

// SetEnd records where the data ends that is in place now; the zero value when that isn't known.
func (o *Monitor) SetWALEnd(e WALEnd) {
	o.update(func(s *Observation) { s.Report.WALEnd = e })
}

// Report is the last look at the instance.
type Report struct {
	Began, At mono.Time // and when it ended
	DataDir   postgresql.DataDirStatus
	Sample    *postgresql.Sample // nil: not running, or no answer
	// Recovered reports that the instance has replayed the WAL that it had when it was
	// started.
	Recovered    bool
	LoginError   string // why it runs and answers, but lets the keeper not log in
	InSync       []string
	impostors    []postgresql.ReplicationRow
	Disconnected []string           // followers that no WAL sender serves
	Flushed      map[string]wal.LSN // up to where followers have said that they have, by DB UID
	WALEnd       WALEnd
	Generation   int64  // applied when the look began
	DBUID        string // of the data directory then
}

// End is how far the data is known to reach.
type WALEnd struct {
	Timeline uint64
	Position wal.LSN // at least
	History  []cluster.TimelineHistory
	Exact    bool // the data ends exactly there: a standby that receives no WAL
}

// Look looks at the instance, for one caller at a time, and remembers what it
// saw. An instance that doesn't answer is no error; it has no sample.
func (o *Monitor) Refresh(ctx context.Context) (Report, error) {
	select {
	case o.sem <- struct{}{}:
	case <-ctx.Done():
		return Report{}, ctx.Err()
	}
	defer func() { <-o.sem }()
	before, db := o.Observation(), o.opts.Saved.State().DB
	r := Report{Began: o.Clock(), Generation: db.Generation, DBUID: db.UID}
	var err error
	if r.DataDir, err = o.opts.DataDirectory.Inspect(ctx); err != nil {
		return Report{}, err
	}
	if r.DataDir.Running {
		if r.Sample, r.impostors, err = o.sample(ctx); err != nil && ctx.Err() == nil {
			o.Logger.Debug("the instance does not answer", zap.Error(err))
			r.LoginError = postgresql.LoginRejection(err)
		}
	}
	r.At = o.Clock()
	v := o.opts.Cluster.View()
	o.update(func(s *Observation) {
		s.findInSync(&r, s.listEpoch == before.listEpoch)
		r.Disconnected = s.followers.withoutStream(r, v.DB(), v.Settings().SleepInterval.Duration)
		r.Flushed = s.followers.flushed(r.Sample)
		r.Recovered = r.Sample != nil && !r.Sample.Recovering || s.Report.Recovered && s.Report.DataDir.PID == r.DataDir.PID
		r.WALEnd = s.Report.WALEnd
		if m := r.Sample; m != nil {
			r.WALEnd = endOf(m, r.WALEnd)
			r.WALEnd.Exact = r.WALEnd.Exact && m.TimelineID >= s.promoting
		}
		s.Report = r
	})
	if stateChanged(before.Report, r) {
		o.opts.Changed.Notify()
		o.opts.Publish.Notify()
	}
	return r, nil
}

// stateChanged reports whether a and b differ in anything but the WAL position.
func stateChanged(a, b Report) bool {
	if a.DataDir.PID != b.DataDir.PID || a.DataDir.Running != b.DataDir.Running || (a.Sample == nil) != (b.Sample == nil) || a.LoginError != b.LoginError {
		return true
	}
	return b.Sample != nil && (a.Sample.Primary != b.Sample.Primary || a.Sample.TimelineID != b.Sample.TimelineID ||
		a.Sample.ReceiverUp != b.Sample.ReceiverUp || a.Sample.PendingRestart != b.Sample.PendingRestart || !slices.Equal(a.InSync, b.InSync) ||
		len(a.impostors) != len(b.impostors) || !slices.Equal(a.Disconnected, b.Disconnected) || !slices.Equal(a.Joined(), b.Joined()))
}

// loop looks at the instance every half sleepInterval, when asked to,
// and often while a change is expected.
func (o *Monitor) loop(ctx context.Context) {
	defer o.opts.Sampling.Suspend()
	var hurrying mono.Time   // since when; 0: not
	var lost <-chan struct{} // closed when who streamed at the last look, the master or a standby, is lost
	pause := fastSample      // the first look is converge's
	for o.wake.Wait(ctx, pause, lost) {
		r, err := o.Refresh(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			o.LogTransition("sample", err.Error(), zap.ErrorLevel, "cannot look at the instance", zap.Error(err))
		} else {
			o.LogTransition("sample", "", zap.InfoLevel, "")
		}
		lost = r.peerGone()
		o.suspectMaster(ctx, r)
		o.cancelReplayConflicts(ctx, r)
		o.endImpostors(ctx, r)
		o.opts.Publish.Notify()
		pause = o.opts.Cluster.View().Settings().SleepInterval.Duration / 2
		if o.pollFast(r) {
			if hurrying == 0 {
				hurrying = o.Clock()
			}
			if o.Clock.Since(hurrying) < fastFor {
				pause = min(pause, fastSample)
				if isJoining(o.opts.Cluster.View().DB(), r.Sample) {
					pause = min(pause, shippingSample)
				}
			}
			if v := o.opts.Cluster.View(); v.TakesOver() && v.Switchover.Stops() {
				pause = min(pause, shippingSample)
			}
		} else {
			hurrying = 0
		}
		o.opts.Sampling.Beat(pause + o.opts.Cluster.Turn())
	}
}

// pollFast reports whether something about the instance should change soon, and the
// cluster waits to hear of it.
func (o *Monitor) pollFast(r Report) bool {
	v := o.opts.Cluster.View()
	if v.Data == nil {
		return false
	}
	if v.PositionsMatter() {
		return true
	}
	db := v.DB()
	if db == nil || r.Sample == nil || db.UID != r.DBUID {
		return db != nil
	}
	if r.Sample.Primary {
		return db.Spec.SynchronousReplication && !cluster.SameSet(cluster.Intersect(r.InSync, db.Spec.SynchronousStandbys), db.Spec.SynchronousStandbys)
	}
	return !r.Sample.ReceiverUp
}

var ErrExited = errors.New("postgres is not running any more")

// Await looks at the instance until ok, or until it has ended.
func (o *Monitor) Await(ctx context.Context, ok func(Report) bool) error {
	tick := time.NewTicker(fastSample)
	defer tick.Stop()
	for {
		r, err := o.Refresh(ctx)
		if err == nil && r.Sample != nil && ok(r) {
			return nil
		}
		if err == nil && !r.DataDir.Running {
			return ErrExited
		}
		select {
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		case <-tick.C:
		}
	}
}

// endOf returns how far the sampled data reaches; before is what was known.
func endOf(m *postgresql.Sample, before WALEnd) WALEnd {
	conninfo, told := m.FileParameters["primary_conninfo"]
	alone := !m.Primary && !m.ReceiverUp && told && conninfo == "" && m.FileParameters["restore_command"] == ""
	e := WALEnd{Timeline: m.TimelineID, Position: m.Position, History: m.History}
	e.Exact = alone && (m.AtEnd || before.Exact && before.Timeline == e.Timeline && before.Position == e.Position)
	return e
}
