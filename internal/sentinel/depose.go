package sentinel

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// The intervals at which a follower checks a leader that has left an urgent decision unwritten; see superviseLeader.
const (
	// leaderCheckInterval is the initial interval between two checks. The first check identifies the leader, and the
	// second check deposes it.
	leaderCheckInterval = 150 * time.Millisecond
	// switchoverCheckInterval replaces leaderCheckInterval during a switchover, because deposing the leader would end the
	// switchover.
	switchoverCheckInterval = 500 * time.Millisecond
	// maxLeaderCheckInterval limits the interval, which doubles with each leader that doesn't write.
	maxLeaderCheckInterval = time.Minute
)

// overdueWrite is a follower's observation that one revision of the cluster data should be replaced.
type overdueWrite struct {
	// revision is that of the cluster data. Any write replaces the whole observation, because the leader has then acted.
	revision int64
	// interval is the time between two checks. It only grows while the revision stays.
	interval time.Duration
	// checkAt is when the next check is due. It is zero while no urgent decision is due.
	checkAt mono.Time
	// leader is the UID of the leader at the last check, or "" if there was no check or it has failed.
	leader string
}

// backOff doubles the interval between two checks.
func (w *overdueWrite) backOff() { w.interval = min(2*w.interval, maxLeaderCheckInterval) }

// resetChecks discards the checks so far, so that a leader has two whole intervals again.
func (w *overdueWrite) resetChecks() { w.checkAt, w.leader = 0, "" }

// superviseLeader deposes a leader that doesn't act (protocol.md S23). The session of a leader that has died together
// with the master would otherwise delay the failover by 5 s, and by up to 20 s with Consul.
//
// A follower decides as the leader would, but doesn't write. If a decision for which clients wait (see [plan.Urgent])
// has been due for two check intervals under the same leader and the same revision of the cluster data, the follower
// revokes the leader's session. A mistake costs only a leader election, because a deposed leader can't write
// (protocol.md S1).
func (s *Sentinel) superviseLeader(ctx context.Context, cached *store.State) {
	if s.session.role != follower || !s.urgentWriteDue(cached, s.opts.Clock()) {
		return
	}

	if s.opts.Clock() >= s.overdue.checkAt {
		if err := s.checkLeader(ctx); err != nil {
			s.log.Debug("cannot check the leader", zap.Error(err))
			s.overdue.leader = "" // the store may have failed for the leader too
		}
		if s.overdue.checkAt.IsZero() {
			return // the check's read has shown that the decision is no longer due
		}
		s.overdue.checkAt = s.opts.Clock().Add(s.overdue.interval)
	}
	s.reconcileAt = min(s.reconcileAt, s.overdue.checkAt)
}

// urgentWriteDue decides on st as the leader would, updates s.overdue, and reports whether clients wait for the
// decision.
func (s *Sentinel) urgentWriteDue(st *store.State, now mono.Time) bool {
	if st.DataRevision != s.overdue.revision {
		s.overdue = overdueWrite{revision: st.DataRevision, interval: leaderCheckInterval}
	}
	if st.Switchover != nil {
		s.overdue.interval = max(s.overdue.interval, switchoverCheckInterval)
	}

	d, _ := s.decide(st, now)
	if d.Wake != 0 {
		s.reconcileAt = min(s.reconcileAt, d.Wake)
	}

	urgent := plan.Urgent(st.View, d)
	switch {
	case !urgent:
		s.overdue.resetChecks()
	case s.overdue.checkAt.IsZero():
		s.overdue.checkAt = s.opts.Clock().Add(s.overdue.interval)
	}
	return urgent
}

// checkLeader deposes the leader if the same sentinel led at the last check, and the decision is still due. First the
// follower makes the calls that the leader needs too, a write and a read, so that a slow store gives the leader more
// time.
func (s *Sentinel) checkLeader(ctx context.Context) error {
	uid, err := s.opts.Store.LeaderUID(ctx)
	if err != nil {
		return err
	}

	previous := s.overdue.leader
	s.overdue.leader = uid
	isSameLeader := uid == previous && uid != "" && uid != s.opts.UID
	if !isSameLeader {
		// If one leader after another fails to write, the store is probably slow, and each gets more time than the last.
		if previous != "" {
			s.overdue.backOff()
		}
		return nil
	}

	if err := s.publishHeartbeat(ctx); err != nil {
		return err
	}
	sent := s.opts.Clock()
	st, usable, err := s.read(ctx)
	if err != nil {
		return err
	}
	if !usable || !s.urgentWriteDue(st, sent) {
		return nil
	}
	if s.overdue.leader != uid {
		return nil // the read has shown another revision, so the leader has written, and the checks begin again
	}

	if !st.Sentinels[uid].Protocol.IsExtended() {
		// A leader of 0.17 is never deposed. It decides only once per sleepInterval, and would continue without its
		// session.
		s.overdue.backOff()
		return nil
	}
	s.log.Warn("deposing the leading sentinel, which does not act", zap.String("sentinel", uid))
	return s.opts.Store.DeposeSentinel(ctx, uid)
}
