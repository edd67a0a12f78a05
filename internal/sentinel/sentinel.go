// Package sentinel is the sentinel's main loop. Every sentinel campaigns for leadership and observes the reports of
// the other processes. The leader also calls package plan and writes its decisions to the store.
//
// Start with Run. It has three periodic tasks: the session (session.go), the heartbeat (heartbeat.go) and the
// reconciliation (reconcile.go). They share one goroutine, so that a leader that is stuck in any of them stops renewing
// its session and loses the leadership (protocol.md S1).
package sentinel

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/store"
)

const (
	// coalesceInterval is how long changes of the store are collected before the next reconciliation.
	coalesceInterval = 5 * time.Millisecond
	// maxCallsPerIteration counts the store calls of runDueTasks. The most are those of a follower that renews its
	// session, publishes its heartbeat and deposes the leader.
	maxCallsPerIteration = 8

	// maxStopDelay is how long a switchover may delay the leader's shutdown. The Helm chart has the sentinel killed after
	// 25 s.
	maxStopDelay     = 20 * time.Second
	stopPollInterval = 10 * time.Millisecond
)

// Sentinel is a sentinel process. Only the goroutine of Run changes its fields, except for renewals and switchingOver.
type Sentinel struct {
	opts     Options
	log      *zap.Logger
	eventLog *eventLog
	metrics  *metrics

	watcher *store.Watcher
	// settings are those of the watcher's cluster data, or the defaults.
	settings cluster.Settings
	// newestRead is the revision of the newest key in the last linearizable read.
	newestRead int64

	session   session
	heartbeat heartbeat
	overdue   overdueWrite
	// renewals are the goroutines of keepSession.
	renewals sync.WaitGroup
	// switchingOver is true while this sentinel leads a switchover that holds clients, or is about to write one.
	switchingOver atomic.Bool

	// evidence has the observations from which package plan detects failures.
	evidence detector.State
	clocks   clockSamples
	// reconcileAt is when the next reconciliation is due. Each reconciliation first sets it a sleepInterval ahead, and
	// whatever needs an earlier one lowers it.
	reconcileAt mono.Time
	// Each kind of store call has its own backoff, because reads may succeed while writes fail.
	reconcileBackoff mono.Backoff

	problems []event.Problem // what an operator must fix, as of the last decision
}

// New returns a Sentinel, or an error if the options are incomplete.
func New(o Options) (*Sentinel, error) {
	if err := o.validate(); err != nil {
		return nil, fmt.Errorf("sentinel: %w", err)
	}

	return &Sentinel{
		opts:             o,
		log:              o.Log,
		eventLog:         &eventLog{log: o.Log, clock: o.Clock},
		metrics:          newMetrics(o.Metrics),
		settings:         settingsOf(nil),
		session:          session{backoff: newStoreBackoff()},
		heartbeat:        heartbeat{publisher: o.Store.NewHeartbeat(), backoff: newStoreBackoff()},
		reconcileBackoff: newStoreBackoff(),
	}, nil
}

// newStoreBackoff returns the backoff of a store call. The first retry is immediate: if the store's leader has died
// with the master's machine, a delay would prolong every failover.
func newStoreBackoff() mono.Backoff {
	return mono.Backoff{Min: 50 * time.Millisecond, Max: time.Second, Immediate: true}
}

// Run campaigns and, while it leads, moves the cluster towards its spec. When ctx ends, it completes a switchover
// for which clients wait, resigns and returns nil.
func (s *Sentinel) Run(ctx context.Context) error {
	s.opts.Health.SetUID(s.opts.UID)
	s.log.Info("sentinel uid", zap.String("uid", s.opts.UID))
	defer s.shutdown()
	defer s.renewals.Wait()
	ctx, cancel := s.outlastSwitchover(ctx)
	defer cancel()
	s.watcher = s.opts.Store.NewWatcher(ctx)

	liveness := s.opts.Health.Loop("watch and decide")
	defer liveness.Suspend()
	timer := time.NewTimer(0)
	defer timer.Stop()

	for s.wait(ctx, timer.C) {
		s.runDueTasks(ctx)

		next := min(s.session.renewAt, s.heartbeat.dueAt, s.writeDueAt(), s.reconcileAt)
		delay := max(0, s.opts.Clock.Until(next))
		liveness.Beat(delay + maxCallsPerIteration*s.opts.StoreTimeout)
		s.opts.Health.SetWaiting(s.notReadyReason())
		liveness.SetBlocked(s.eventLog.storeErr)
		timer.Reset(delay)
	}
	return nil
}

// outlastSwitchover returns a context that ends once parent has ended and no switchover depends on this sentinel. A
// switchover ends with its leader's session. If the master's keeper is stopping too, as in the drain of a node, an
// immediate exit would leave the cluster without a master until failInterval has passed.
func (s *Sentinel) outlastSwitchover(parent context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	var group sync.WaitGroup
	group.Go(func() {
		defer cancel()
		select {
		case <-parent.Done():
		case <-ctx.Done():
			return
		}

		if s.switchingOver.Load() {
			s.log.Info("clients wait, completing the operation before stopping", zap.Duration("timeout", maxStopDelay))
		}
		deadline := s.opts.Clock().Add(maxStopDelay)
		for s.switchingOver.Load() && s.opts.Clock() < deadline && ctx.Err() == nil {
			mono.Sleep(ctx, stopPollInterval)
		}
	})
	return ctx, func() {
		cancel()
		group.Wait()
	}
}

// wait blocks until there may be something to do, and records what has arrived. It returns false if ctx has ended or
// the store was closed.
func (s *Sentinel) wait(ctx context.Context, timer <-chan time.Time) bool {
	var elected <-chan struct{}
	if s.session.role == follower {
		elected = s.session.candidate.Elected()
	}

	resets := s.watcher.Resets()
	changed := false
	select {
	case <-ctx.Done():
		return false
	case change, ok := <-s.watcher.Changes():
		if !ok {
			return false
		}
		s.watcher.Apply(change)
		changed = true
	case <-elected:
	case <-timer:
	}

	// If several cases were ready, select has chosen one at random. The pending changes are applied in any case, so that
	// the choice doesn't matter.
	if s.watcher.Drain() || changed {
		s.settings = settingsOf(s.watcher.Data())
		s.reconcileAt = min(s.reconcileAt, s.opts.Clock().Add(s.coalesceDelay()))
	}
	if s.watcher.Resets() != resets {
		s.newestRead = 0 // the store may have been restored
	}
	return true
}

// coalesceDelay returns coalesceInterval, or 0 if clients are waiting for this sentinel's next decision.
func (s *Sentinel) coalesceDelay() time.Duration {
	if cd := s.watcher.Data(); s.session.leads() && cd != nil && cd.IsFenced() {
		return 0
	}
	return coalesceInterval
}

// settingsOf returns the settings of the cluster data, or the defaults if it is nil.
func settingsOf(cd *cluster.ClusterData) cluster.Settings {
	if cd == nil {
		return (*cluster.Spec)(nil).Settings()
	}
	return cd.Cluster.Spec.Settings()
}

// runDueTasks runs those of the three periodic tasks that are due: the session, the heartbeat and the reconciliation.
func (s *Sentinel) runDueTasks(ctx context.Context) {
	if s.opts.Clock() >= s.session.renewAt {
		s.maintainSession(ctx)
	}
	s.checkElected()
	defer s.keepSession(ctx)()

	heartbeatDue := s.opts.Clock() >= min(s.heartbeat.dueAt, s.writeDueAt())
	if heartbeatDue {
		_ = s.publishHeartbeat(ctx) // publishHeartbeat reports the error and retries
	}

	if now := s.opts.Clock(); heartbeatDue || now >= s.reconcileAt {
		// The reconciliation may schedule an earlier one.
		s.reconcileAt = now.Add(s.settings.SleepInterval.Duration)
		// If sleepInterval was shortened, the heartbeat must follow the new value at once. Otherwise the gap until the next
		// one would look like an outage of the store.
		s.heartbeat.dueAt = min(s.heartbeat.dueAt, s.reconcileAt)
		s.reconcile(ctx, heartbeatDue)
	}
}

// checkStoreRecovered ends an outage of the store once every kind of call that has failed succeeds again. A successful
// read alone proves nothing: etcd without space serves reads and rejects writes.
func (s *Sentinel) checkStoreRecovered() {
	failures := s.session.backoff.Failures() + s.heartbeat.backoff.Failures() + s.reconcileBackoff.Failures()
	if failures == 0 {
		s.eventLog.storeRecovered()
	}
}

// notReadyReason returns why this sentinel can neither lead nor take over, or "" if it can.
func (s *Sentinel) notReadyReason() string {
	switch {
	case s.eventLog.storeIsDown():
		return "the store is unreachable"
	case s.session.role == noSession:
		return "it has not joined the leader election yet"
	}
	return ""
}

// shutdown resigns and deletes the info, so that no process has to wait for their expiry.
func (s *Sentinel) shutdown() {
	ctx := context.Background()
	if s.session.role != noSession {
		if err := s.session.candidate.Resign(ctx); err != nil {
			s.log.Warn("cannot resign, the session will expire", zap.Error(err))
			return // the info will expire too
		}
	}
	if err := s.heartbeat.publisher.Revoke(ctx); err != nil {
		s.log.Debug("cannot delete the sentinel info, it will expire", zap.Error(err))
	}
}
