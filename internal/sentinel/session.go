package sentinel

import (
	"context"
	"errors"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// renewInterval is how often the session is renewed.
const renewInterval = cluster.LeaderSessionTTL / 3

// A role is a sentinel's state in the leader election. It advances in the order of the constants, and returns to
// noSession when the session is lost.
type role int

const (
	noSession role = iota // the sentinel has not joined the election
	follower              // the sentinel waits to be elected
	newLeader             // the sentinel is elected, and has not written a decision yet
	leader
)

// session is the sentinel's membership in the leader election.
type session struct {
	role      role
	candidate *store.Candidate // nil with noSession

	verdicts      *cluster.Verdicts // nil unless this sentinel leads
	verdictsDueAt mono.Time         // the verdicts are not updated before this time
	failedWrites  failedWrites

	renewAt   mono.Time
	renewedAt mono.Time // when the last successful renewal was sent
	backoff   mono.Backoff
}

func (s *session) leads() bool { return s.role == newLeader || s.role == leader }

// sessionTTL returns the TTL of the session, which must outlast a call that renews it.
func (s *Sentinel) sessionTTL() time.Duration {
	return max(cluster.LeaderSessionTTL, s.opts.StoreTimeout)
}

// keepSession renews the session until stop is called, because the store calls of one iteration of the main loop may
// together take longer than the session's TTL. The renewals end when all those calls must have returned, so a leader
// that is stuck still loses its session.
func (s *Sentinel) keepSession(ctx context.Context) (stop func()) {
	candidate := s.session.candidate
	if candidate == nil {
		return func() {}
	}

	busy, cancel := context.WithTimeout(ctx, maxCallsPerIteration*s.opts.StoreTimeout)
	due := s.opts.Clock.Until(s.session.renewAt)
	s.renewals.Go(func() {
		for delay := due; mono.Sleep(busy, delay); delay = renewInterval {
			s.renewals.Go(func() { _ = candidate.Renew(ctx) }) // renewSession reports a failure
		}
	})
	return cancel
}

// maintainSession joins the leader election or renews the session, and schedules the next call.
func (s *Sentinel) maintainSession(ctx context.Context) {
	s.session.renewAt = s.opts.Clock().Add(renewInterval)
	if s.session.role == noSession {
		s.joinElection(ctx)
	} else {
		s.renewSession(ctx)
	}
}

func (s *Sentinel) joinElection(ctx context.Context) {
	// ctx is the lifetime of the candidacy, so it has no deadline. The backend limits the call.
	candidate, err := s.opts.Store.JoinElection(ctx, s.opts.UID, s.sessionTTL())
	if err != nil {
		s.eventLog.storeError("join the leader election", err)
		s.session.renewAt = s.opts.Clock().Add(s.session.backoff.Next())
		return
	}

	s.session.backoff.Reset()
	s.session.role = follower
	s.session.candidate = candidate
	s.session.renewedAt = s.opts.Clock()
	s.log.Info("Trying to acquire sentinels leadership")
}

func (s *Sentinel) renewSession(ctx context.Context) {
	sent := s.opts.Clock()
	err := s.session.candidate.Renew(ctx)

	switch {
	case errors.Is(err, store.ErrLeaseLost):
		if s.session.leads() {
			s.log.Warn("sentinel leadership lost")
			s.metrics.isLeader.Set(0)
		}
		s.session = session{role: noSession, renewAt: s.opts.Clock(), backoff: s.session.backoff}
		s.problems = nil
		s.switchingOver.Store(false)
	case err != nil:
		s.eventLog.storeError("renew the session", err)
		s.session.renewAt = s.opts.Clock().Add(s.session.backoff.Next())
		if s.opts.Clock.Since(s.session.renewedAt) > s.sessionTTL() {
			s.metrics.isLeader.Set(0) // another sentinel may lead by now
		}
	default:
		s.session.backoff.Reset()
		s.session.renewedAt = sent
		if s.session.leads() {
			s.metrics.isLeader.Set(1)
		}
	}
}

// checkElected makes a follower the leader if it has been elected.
func (s *Sentinel) checkElected() {
	if s.session.role != follower {
		return
	}

	select {
	case <-s.session.candidate.Elected():
		s.session.role = newLeader
		// The checks of the leader back off with each change of leader, and this sentinel's own election is one too.
		// Otherwise two slow sentinels would keep deposing each other (protocol.md S23).
		s.overdue.resetChecks()
		s.overdue.backOff()
		s.metrics.recordElected()
		s.log.Info("sentinel leadership acquired")
		s.reconcileAt = s.opts.Clock()
	default:
	}
}
