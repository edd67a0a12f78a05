package sentinel

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// A leader that doesn't act is deposed. Followers decide too, without writing. If a change of the route, the master or
// the synchronous list has been due for 300 ms (in a switchover 1 s) under one leader and one revision, a follower
// writes its heartbeat, confirms that by a quorum read, and revokes the leader's session. The time doubles with each
// leader until one has written. Leaders of 0.17 aren't deposed. S1 makes a mistake harmless.
//
// Why: the session of a leader that dies with the old master lasts 5 s, and up to 20 s with Consul.

// A leader that has died keeps its session for seconds. So followers decide too, without writing, and depose a leader
// that leaves an urgent decision unwritten. A mistake costs only a leader election (S1).
const (
	// leaderCheckInterval is the first interval between checks of the leader. The first check identifies it, and the
	// second deposes it.
	leaderCheckInterval = 150 * time.Millisecond
	// switchoverCheckInterval replaces it during a switchover, which ends with the leader's session.
	switchoverCheckInterval = 500 * time.Millisecond
	// maxLeaderCheckInterval limits the interval, which doubles with each leader that doesn't write.
	maxLeaderCheckInterval = time.Minute
)

// overdueWrite is a follower's observation that one revision of the cluster data should be replaced.
type overdueWrite struct {
	revision int64
	interval time.Duration
	checkAt  mono.Time // zero while no urgent decision is due
	leader   string    // at the last check; "" before the first
}

// superviseLeader deposes the leader if it has not acted on the watcher's copy in time.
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
			return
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
		s.overdue.checkAt, s.overdue.leader = 0, ""
	case s.overdue.checkAt.IsZero():
		s.overdue.checkAt = s.opts.Clock().Add(s.overdue.interval)
	}
	return urgent
}

// checkLeader deposes the leader if it led at the last check too, and the decision is still due. Before that it makes
// the calls that the leader needs, a read and a write, so that a slow store gives the leader more time.
func (s *Sentinel) checkLeader(ctx context.Context) error {
	uid, err := s.opts.Store.LeaderUID(ctx)
	if err != nil {
		return err
	}

	previous := s.overdue.leader
	s.overdue.leader = uid
	if uid != previous || uid == "" || uid == s.opts.UID {
		if previous != "" {
			s.overdue.interval = min(2*s.overdue.interval, maxLeaderCheckInterval)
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
	if !usable || !s.urgentWriteDue(st, sent) || s.overdue.leader != uid {
		return nil
	}

	if st.Sentinels[uid].Protocol.IsLegacy() {
		// It may be of 0.17, which decides only once per sleepInterval, and would continue without its session.
		s.overdue.interval = min(2*s.overdue.interval, maxLeaderCheckInterval)
		return nil
	}
	s.log.Warn("deposing the leading sentinel, which does not act", zap.String("sentinel", uid))
	return s.opts.Store.DeposeSentinel(ctx, uid)
}
