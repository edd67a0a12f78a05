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
	// forkRetryInterval is how long a standby runs before it is restarted again for the same fork. Another restart may be
	// needed because the removal of the record has failed, or because the archive has brought the record back.
	forkRetryInterval = 10 * time.Second
)

// leaveIncompleteRecord returns the step for a running standby that waits for the rest of a record which will never be
// completed, and nil for any other standby (protocol.md K25).
//
// If a master fails while it sends a record, the timeline of its successor begins where that record began. If the part
// that the standby has received reaches the end of a segment, PostgreSQL asks for the next segment of the new timeline,
// and never for the WAL at the fork (WaitForWALToBecomeAvailable in xlogrecovery.c). Releases before February 2025 also
// wait for the next page within a segment. Only a restart ends that wait, and every start removes the record first; see
// Run.UpstreamHistory.
func leaveIncompleteRecord(in Input, db *cluster.DB) Step {
	observed := in.Observed
	history := upstreamHistory(in, db)
	i := slices.IndexFunc(history, func(h cluster.TimelineHistory) bool { return h.TimelineID == observed.TimelineID })
	if i < 0 || observed.Replayed > history[i].SwitchPoint {
		return nil // the standby's timeline has no fork that it has yet to pass
	}
	wasStartedForFork := slices.Contains(in.State.StartedWithHistory, history[i])
	if wasStartedForFork && in.Now.Sub(in.State.StartedAt) < forkRetryInterval {
		return nil
	}

	fork, since := history[i].SwitchPoint, in.State.LaterTimelineSince
	why := Because("its WAL ends inside a record, which the timeline that begins at %v doesn't continue", fork)
	switch {
	case observed.EndBoundary > fork:
		// The incomplete record reaches the end of a segment.
		return stop(in, why)
	case since.IsZero() || observed.ReplayWait != "":
		// The standby has received nothing of the new timeline yet, or its replay waits for a known reason.
		return nil
	case in.Now.Sub(since) > forkStallTimeout:
		// It receives the new timeline but doesn't replay it, so it waits for a page within the segment.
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
	isBeingPromoted := !in.Data.IsMasterRouted() && followed.Status.CurrentGeneration < followed.Generation
	forkIsKnown := followed.Status.TimelineID > in.Observed.TimelineID
	return isBeingPromoted && !forkIsKnown
}
