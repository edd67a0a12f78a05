// Package masterwatch is a keeper's part of the failure detector (protocol.md D1 to D4). It probes the master,
// writes suspicions against it, and refutes those of other keepers. It depends neither on the keeper's steps nor on an
// answer of the local PostgreSQL. Its probes also read the master's position (position.go).
//
// Start with Watcher.Run. Package suspicion makes the decisions. Each call that may block runs in a goroutine of its
// own, which records the result and wakes Run.
package masterwatch

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/masterwatch/suspicion"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/store"
)

// Prober reaches the PostgreSQL of another keeper. See client.Client.
type Prober interface {
	ProbePeer(ctx context.Context, peer postgresql.Source, accepted func()) error
	OpenPeerSession(ctx context.Context, peer postgresql.Source, dbUID string) (pgwire.PeerSession, error)
}

// Monitor observes the keeper's own instance. See monitor.Monitor.
type Monitor interface {
	Observation() postgresql.Observation
	RequestRefresh()
}

// Options configures a Watcher.
type Options struct {
	Transitions *log.Transitions
	Cluster     *clusterview.Reader
	Monitor     Monitor
	Store       *store.Client
	// SavedPosition returns the master's position from the keeper's state file, and SavePosition replaces it durably.
	SavedPosition func() state.MasterPosition
	SavePosition  func(state.MasterPosition) error

	// Prober may be nil. The keeper then only refutes the suspicions against its own DB.
	Prober Prober
	// AsSuperuser adds the superuser's login to a source.
	AsSuperuser func(postgresql.Source) postgresql.Source
	// DialPeer may be nil. The master's peer port then counts as blocked.
	DialPeer peer.DialFunc

	// Wake must be notified when the view of the cluster has changed, and after each sample.
	Wake mono.Signal
	// Changed is notified when the Status has changed.
	Changed mono.Signal
}

// Status is what the keeper publishes of a Watcher.
type Status struct {
	// SuspectedAt is when the first suspicion of the latest loss was stored. An election may wait for a later sample.
	SuspectedAt mono.Time
	// Loss describes a lasting loss of the master; "" if there is none.
	Loss string
	// Unreachable is the UID of the master if the keeper can't reach it, and Refused reports that the master's address
	// refuses connections. Both are published in cluster.KeeperInfo.
	Unreachable string
	Refused     bool
}

// Watcher is the failure detector of one keeper.
type Watcher struct {
	opts    Options
	clock   mono.Clock
	metrics metrics
	status  atomic.Pointer[Status]
	calls   sync.WaitGroup

	sharedPosition atomic.Pointer[positionTracker] // a copy of position

	// mu guards the other fields. Nothing blocks while it is held.
	mu          sync.Mutex
	link        *link // nil while no master is probed
	counter     suspicion.Counter
	refuter     suspicion.Refuter
	suspectedAt mono.Time
	position    positionTracker
	saving      bool // the position is being written to disk
	savedAt     mono.Time
}

// A result records the outcome of a call, while mu is held.
type result func(now mono.Time)

// New returns a Watcher that is not running yet.
func New(o Options) *Watcher {
	w := &Watcher{opts: o, clock: o.Transitions.Clock, metrics: newMetrics()}
	w.status.Store(&Status{})
	w.sharedPosition.Store(&positionTracker{})
	return w
}

// Status returns the latest status. It is safe for concurrent use.
func (w *Watcher) Status() Status { return *w.status.Load() }

// Run detects and refutes until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	defer w.calls.Wait()
	w.calls.Go(func() { w.watchSuspicions(ctx) })

	var delay time.Duration
	for w.opts.Wake.Wait(ctx, delay, nil) {
		w.mu.Lock()
		now := w.clock()
		view, observation := w.opts.Cluster.View(), w.opts.Monitor.Observation()
		timing := suspicion.TimingOf(view.Settings())
		w.retarget(ctx, view)
		w.observeInstance(now, view, observation)

		next := min(w.probe(now, timing), w.suspect(ctx, now, view, timing), w.refute(ctx, now, view))
		w.trackPosition(now, view, observation.Began)
		w.updateStatus(now, timing)
		w.mu.Unlock()

		delay = min(next.Sub(now), view.Settings().SleepInterval.Duration)
	}
}

// deliver records a result, and wakes Run.
func (w *Watcher) deliver(record result) {
	w.mu.Lock()
	record(w.clock())
	w.mu.Unlock()
	w.opts.Wake.Notify()
}

// observeInstance records the latest sample of the keeper's own instance.
func (w *Watcher) observeInstance(now mono.Time, view clusterview.View, o postgresql.Observation) {
	if w.link == nil {
		return
	}

	sample := o.Sample
	fresh := o.HasSample() && now.Sub(o.At) <= 2*view.Settings().SleepInterval.Duration
	standby := suspicion.Standby{Began: o.Began}
	if fresh && view.DB().Follows(w.link.db) {
		standby.Streaming, standby.Position = sample.ReceiverUp, sample.Position
	}
	w.link.evidence.RecordSample(standby)
}

// loss returns the current loss of the master, or the zero value.
func (w *Watcher) loss() suspicion.Loss {
	if w.link == nil {
		return suspicion.Loss{}
	}
	return w.link.evidence.Loss()
}

func (w *Watcher) updateStatus(now mono.Time, timing suspicion.Timing) {
	status := Status{SuspectedAt: w.suspectedAt}
	var lost time.Duration
	if loss := w.loss(); !loss.Since.IsZero() && w.suspectedAt >= loss.Since {
		lost = now.Sub(loss.Since)
	}
	if lost >= timing.Lasting() {
		status.Loss = w.link.describeLoss()
	}
	if w.link != nil && w.link.evidence.Unreachable(timing) {
		status.Unreachable = w.link.db
		status.Refused = w.link.evidence.IsRefused()
	}
	w.metrics.unreachable.Set(lost.Seconds())

	if status != w.Status() {
		w.status.Store(&status)
		w.opts.Changed.Notify()
	}
	if lost == 0 {
		w.opts.Transitions.LogTransition(suspicionTopic, "", zap.InfoLevel, "no longer suspecting the master")
	}
}

// canBeSuspected reports whether the keeper of a master refutes suspicions, which a keeper of 0.17 doesn't. It waits
// until that is known, and returns false if ctx ends first.
func (w *Watcher) canBeSuspected(ctx context.Context, keeperUID string) bool {
	backoff := mono.Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}
	for {
		if info, err := w.opts.Store.KeeperRecord(keeperUID).Get(ctx); err == nil && info.Value != nil {
			return info.Value.Protocol.IsExtended()
		}
		if !backoff.Wait(ctx) {
			return false
		}
	}
}
