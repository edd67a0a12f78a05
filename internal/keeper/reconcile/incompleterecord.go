package reconcile

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

const (
	// forkStallTimeout is how long a standby may receive a new timeline without replaying its first record.
	forkStallTimeout = time.Second
	// forkRetryInterval is how long a standby runs before it is restarted again for the same fork. The removal may have
	// failed, or the archive may have returned the record.
	forkRetryInterval = 10 * time.Second
)

// leaveIncompleteRecord returns the step for a running standby that waits for the rest of a record which its upstream
// has abandoned at a fork, and nil for any other (protocol.md K25).
//
// If that record reaches the end of a segment, PostgreSQL asks for the next segment of the new timeline, and never for
// the WAL at the fork (WaitForWALToBecomeAvailable in xlogrecovery.c). Releases before February 2025 also wait for the
// next page within a segment. Only a restart ends that wait, and every start removes the record first; see
// Run.UpstreamHistory.
func leaveIncompleteRecord(in Input, db *cluster.DB) Step {
	observed := in.Observed
	history := upstreamHistory(in, db)
	i := slices.IndexFunc(history, func(h cluster.TimelineHistory) bool { return h.TimelineID == observed.TimelineID })
	if i < 0 || observed.Replayed > history[i].SwitchPoint {
		return nil
	}
	if slices.Contains(in.State.StartedWithHistory, history[i]) && in.Now.Sub(in.State.StartedAt) < forkRetryInterval {
		return nil
	}

	fork, since := history[i].SwitchPoint, in.State.LaterTimelineSince
	why := Because("its WAL ends inside a record, which the timeline that begins at %v doesn't continue", fork)
	switch {
	case observed.EndBoundary > fork:
		return stop(in, why)
	case since.IsZero() || observed.ReplayWait != "":
		return nil
	case in.Now.Sub(since) > forkStallTimeout:
		return stop(in, why)
	default:
		return Wait{Because("waiting for the replay of the new timeline")}
	}
}

// upstreamHistory returns the timeline history of a standby's upstream, as far as it is known. That of a DB is recorded
// in the cluster data. That of another cluster's server is known only from the history files that it has sent.
func upstreamHistory(in Input, db *cluster.DB) []cluster.TimelineHistory {
	if conf.FollowsExternal(db) {
		return in.Observed.LaterHistory
	}
	if followed := conf.Followed(in.Data, db); followed != nil {
		return in.FollowedReport(followed).TimelinesHistory
	}
	return nil
}

// awaitsFork reports whether a standby must not connect to an elected master yet, because it is unknown whether the new
// timeline will continue the standby's last record (protocol.md K25). If it doesn't, and the master writes past the
// segment boundary before leaveIncompleteRecord has stopped the standby, PostgreSQL panics (XLogFileRead in
// xlogrecovery.c).
//
// The wait ends when the master has applied its generation, for which it needs no standby.
func awaitsFork(in Input, db *cluster.DB) bool {
	followed := conf.Followed(in.Data, db)
	if in.Observed.EndBoundary == 0 || followed == nil || followed.Spec.Role != cluster.RoleMaster {
		return false
	}
	isElected := !in.Data.IsMasterRouted() && followed.Status.CurrentGeneration < followed.Generation
	return isElected && followed.Status.TimelineID <= in.Observed.TimelineID
}
