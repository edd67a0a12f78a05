// Package commits determines whether the commits of a keeper's primary complete (protocol.md F5). Normally the samples
// show the commits of clients, and that is enough. If they show none and give a reason for doubt, the keeper makes a
// test commit, which writes WAL and changes nothing else. It also ends the maintenance commands whose waiting commits
// keep it from sampling at all (K21).
//
// Start with evidence.go, which has the conclusion. tracker.go decides when to test, Watcher runs the tests, and
// lock.go handles a locked catalog. standby.go finds out why a standby confirms no commits.
package commits

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// maxUpdateInterval is the time between two updates of the evidence if no sample ends.
	maxUpdateInterval = time.Second
	// sessionInterval is how often the Watcher checks that it has a session for test commits. It opens that session in
	// advance, because a server that hangs admits no new one.
	sessionInterval = 5 * time.Second
)

// Client is the part of client.Client that a Watcher uses.
type Client interface {
	PrepareTestCommit(ctx context.Context, urgent bool) error
	TestCommit(ctx context.Context) (clientsCommitted bool, err error)
	Activity() postgresql.Activity
	LockWait() postgresql.LockWait
	TerminateBackend(b postgresql.Backend) bool
}

// Prober tests whether PostgreSQL responds on another keeper's machine. See client.Client.ProbePeer.
type Prober interface {
	ProbePeer(ctx context.Context, peer postgresql.Source, accepted func()) error
}

// Options configures a Watcher.
type Options struct {
	Transitions *log.Transitions
	Client      Client
	Prober      Prober // may be nil
	Snapshots   snapshot.Source
	// DegradedDisks is disks.Monitor.Degraded.
	DegradedDisks func(servesWrites bool) []cluster.DegradedDisk
	// WALSaturated is disks.Monitor.WALSaturated.
	WALSaturated func() bool
	// Changed is notified when the Evidence has changed.
	Changed mono.Signal
}

// Watcher watches the commits of one keeper's instance. It is safe for concurrent use.
type Watcher struct {
	opts     Options
	sampled  mono.Signal
	evidence snapshot.Latest[Evidence]
	lock     snapshot.Latest[lockState]
	// awaitsDisk is cluster.KeeperInfo.AwaitsDisk.
	awaitsDisk atomic.Bool
}

// New returns a Watcher that is not running yet.
func New(o Options) *Watcher { return &Watcher{opts: o, sampled: mono.NewSignal()} }

// OnSample must be called after each sample.
func (w *Watcher) OnSample() { w.sampled.Notify() }

// Latest returns the latest evidence. It is zero unless the instance is a primary.
func (w *Watcher) Latest() Evidence { return w.evidence.Get() }

// BackendsHang reports whether commits have stalled for another reason than a standby.
func (w *Watcher) BackendsHang() bool {
	e := w.Latest()
	return e.Commits == CommitsStalled && !e.AwaitsStandby
}

// AwaitsDisk returns cluster.KeeperInfo.AwaitsDisk.
func (w *Watcher) AwaitsDisk() bool { return w.awaitsDisk.Load() }

// Run watches each incarnation of a primary, and a standby without which commits could continue, until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	var locks sync.WaitGroup
	defer locks.Wait()
	locks.Go(func() { w.watchLocks(ctx) })

	for w.sampled.Wait(ctx, sessionInterval, nil) {
		w.watchStandby(ctx)
		if o := w.opts.Snapshots.Instance(); o.Primary {
			w.watch(ctx, o)
			w.publish(Evidence{})
		}
	}
}

// watchStandby follows the instance for as long as it is a listed standby without which commits could continue.
func (w *Watcher) watchStandby(ctx context.Context) {
	publish := func(awaitsDisk bool) {
		if w.awaitsDisk.Swap(awaitsDisk) != awaitsDisk {
			w.opts.Changed.Notify()
		}
	}
	defer publish(false)

	var disk standbyDisk
	for s := w.opts.Snapshots.Load(); s.Cluster.IsOptionalSyncStandby(); s = w.opts.Snapshots.Load() {
		publish(disk.observe(w.opts.Transitions.Clock(), s.Instance, w.opts.Client.Activity))
		if !w.sampled.Wait(ctx, standbyUpdateInterval, nil) {
			return
		}
	}
}

// watch follows the commits of the server in the first observation. It returns when that server has ended or is no
// longer a primary, or when ctx has ended.
func (w *Watcher) watch(ctx context.Context, first postgresql.Observation) {
	t := newTracker(first)
	var preparedAt mono.Time
	for {
		in := w.input(t)
		if !in.instance.RunsAsPrimary() || in.instance.Incarnation() != first.Incarnation() {
			return
		}
		w.update(t, in)

		if t.isTestDue(in) {
			w.test(ctx, t)
			continue
		}

		if in.hasCurrentSample() && !in.happenedWithin(preparedAt, sessionInterval) {
			preparedAt = in.now
			if err := w.opts.Client.PrepareTestCommit(ctx, false); err != nil {
				w.opts.Transitions.Logger.Debug("cannot keep a session for test commits", zap.Error(err))
			}
		}
		if !w.sampled.Wait(ctx, maxUpdateInterval, nil) {
			return
		}
	}
}

// test makes a test commit, and updates the evidence until that ends. The test has no timeout. After a timeout its
// backend would keep waiting, and the next test would need a new session, which a server that hangs doesn't admit.
func (w *Watcher) test(ctx context.Context, t *tracker) {
	clock := w.opts.Transitions.Clock
	server := w.opts.Snapshots.Instance().Incarnation()
	if err := w.opts.Client.PrepareTestCommit(ctx, true); err != nil {
		w.opts.Transitions.Logger.Debug("cannot open a session for a test commit", zap.Error(err))
		t.recordTest(clock(), false, err)
		return
	}

	var (
		call             sync.WaitGroup
		clientsCommitted bool
		err              error
	)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.beginTest(clock())
	call.Go(func() {
		defer cancel()
		clientsCommitted, err = w.opts.Client.TestCommit(ctx)
	})
	for w.sampled.Wait(ctx, maxUpdateInterval, nil) {
		in := w.input(t)
		w.update(t, in)
		if t.isTestObsolete(in) || in.instance.Incarnation() != server {
			cancel()
		}
	}
	call.Wait()

	w.opts.Transitions.Logger.Debug("a test commit has ended", zap.Error(err))
	t.recordTest(clock(), clientsCommitted, err)
}

func (w *Watcher) input(t *tracker) input {
	s, now := w.opts.Snapshots.Load(), w.opts.Transitions.Clock()
	settings := s.Cluster.Settings()
	isUnwritable := func(disk cluster.DegradedDisk) bool { return disk.Unwritable }
	isRoutedMaster := s.MasterDB() != nil && s.Cluster.Data.IsMasterRouted()
	storeTimeout := max(2*settings.SleepInterval.Duration, testInterval)

	in := input{
		now:            now,
		instance:       s.Instance,
		failInterval:   settings.FailInterval.Duration,
		routed:         isRoutedMaster && !s.Cluster.Switchover.Stops(),
		storeLost:      now.Sub(s.Cluster.UpToDateAt) > storeTimeout,
		diskUnwritable: slices.ContainsFunc(w.opts.DegradedDisks(s.ServesWrites()), isUnwritable),
		walSaturated:   w.opts.WALSaturated(),

		overloadTimeout:     settings.OverloadTimeout(),
		hangTimeout:         settings.HangTimeout(),
		standbyAwaitedSince: w.lock.Get().standbyAwaitedSince(now),
	}
	if !in.hasCurrentSample() || t.test.phase != noTest {
		in.processes = w.opts.Client.Activity()
	}
	return in
}

func (w *Watcher) update(t *tracker, in input) {
	t.observe(in)
	w.publish(t.evidence(in))
}

// publish makes e the latest evidence, and logs when commits stall or complete again.
func (w *Watcher) publish(e Evidence) {
	if e == w.evidence.Get() {
		return
	}
	w.evidence.Set(e)
	w.opts.Changed.Notify()

	const topic = "test commit"
	switch {
	case e.Error != "":
		w.opts.Transitions.LogTransition(topic, "fails", zap.ErrorLevel,
			"no commit completes, and a test commit fails", zap.String("error", e.Error))
	case e.Commits == CommitsStalled:
		w.opts.Transitions.LogTransition(topic, "waits", zap.WarnLevel,
			"no commit completes, and a test commit hangs")
	case e.Commits == CommitsCompleting:
		w.opts.Transitions.LogTransition(topic, "", zap.InfoLevel, "commits complete again")
	}
}
