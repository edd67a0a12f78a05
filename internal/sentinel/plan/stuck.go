package plan

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/syncrep"
)

// The numbers of sleepIntervals without progress after which a standby is removed.
const (
	// stuckIntervals applies if the master no longer has the WAL that the standby needs. The standby may be restoring
	// that WAL from the archive.
	stuckIntervals = 10
	// partialSegmentIntervals applies if the standby needs a segment that the master can't send; see needsPartialSegment.
	// The wait is short, because a keeper restores no segment from the archive that the master has.
	partialSegmentIntervals = 3
)

// removeStuckStandbys removes standbys that need WAL that the master no longer has.
func removeStuckStandbys(d *draft) {
	master := d.data.Master()
	oldest, _, known := masterSegments(d)
	if !known {
		return
	}

	for _, uid := range cluster.SortedKeys(d.data.DBs) {
		db := d.data.DBs[uid]
		hasPosition := d.detector.State.DBs[uid].Position.Value != 0
		// A new standby has generation 1 until its spec first changes, which completeProvisioning does at the latest.
		isRunningStandby := !election.HasMasterRole(db) && db.Generation != 1 && db.Status.Healthy && hasPosition
		needsRemovedWAL := db.Status.XLogPos < oldest && db.Status.XLogPos != master.Status.XLogPos
		needsLostWAL := needsRemovedWAL || needsPartialSegment(d, db)
		if !isRunningStandby || !needsLostWAL {
			continue
		}

		// The standby has some time to restore that WAL from the archive. If it has no archive, and commits wait meanwhile,
		// that time would only prolong the outage.
		commitsWait := syncrep.CommitsWait(master, d.detector.State.Report(master))
		if d.timer.Expired(stuckDeadline(d, db)) {
			removeDB(d, db, event.DBRemoved, "the master no longer has the WAL that it needs")
		} else if needsRemovedWAL && commitsWait && hasNoSource(d, db) {
			removeDB(d, db, event.DBRemoved, "the master no longer has the WAL that it needs, and commits wait")
		}
	}
}

// hasNoSource reports whether the standby has replayed all its WAL, and neither streams nor has a restore_command.
//
// Only a report counts that has arrived since the master found the standby disconnected. The spec's other commands that
// read an archive don't matter here, because no standby that has joined the cluster runs them.
func hasNoSource(d *draft, standby *cluster.DB) bool {
	m := d.members().Member(standby.UID)
	isFresh := m.Converged && m.Observed.NoSender.Active && m.Keeper.HeartbeatAt >= m.Observed.NoSender.Since
	hasReplayedAll := m.HasFinalPosition() && !m.Report.ReplayEstimated && m.ReplayPosition >= m.Position
	return isFresh && hasReplayedAll && d.settings.PGParameters["restore_command"] == ""
}

// stuckDeadline returns when the DB counts as stuck unless its position advances.
func stuckDeadline(d *draft, db *cluster.DB) mono.Time {
	intervals := time.Duration(stuckIntervals)
	if needsPartialSegment(d, db) {
		intervals = partialSegmentIntervals
	}
	return d.detector.State.DBs[db.UID].Advance.Since.Add(intervals * d.settings.SleepInterval.Duration)
}

// needsPartialSegment reports whether a standby without a WAL receiver has yet to pass two forks in one of the master's
// segments.
//
// The master sends the end of a timeline from the next timeline's segment (WalSndSegmentOpen in walsender.c). But if
// the master archives its WAL, the second promotion has renamed that file to .partial, and the standby can never get it
// (CleanupAfterArchiveRecovery in xlog.c). The standby's position then stays before the record that reaches into that
// segment. That record may begin in any earlier segment, so the standby's timeline is compared, and not its position.
func needsPartialSegment(d *draft, standby *cluster.DB) bool {
	oldest, size, known := masterSegments(d)
	if !known || d.settings.ArchiveMode() == "" || !d.detector.State.DBs[standby.UID].NoReceiver.Active {
		return false
	}

	status := d.data.Master().Status
	master := wal.Branch{Timeline: status.TimelineID, History: status.TimelinesHistory}
	for i := 1; i < len(master.History); i++ {
		timeline := master.History[i-1].TimelineID
		first, second := master.End(timeline), master.End(master.History[i].TimelineID)
		isAheadOfStandby := timeline >= standby.Status.TimelineID
		shareSegment := first/size == second/size
		if isAheadOfStandby && shareSegment && first >= oldest {
			return true
		}
	}
	return false
}

// masterSegments returns where the master's oldest segment begins, and the size of a segment in bytes. known is false
// until the master has reported that segment.
func masterSegments(d *draft) (oldest, size wal.LSN, known bool) {
	master := d.data.Master()
	report := d.detector.State.DBs[master.UID].LastHealthy
	if report == nil {
		return 0, 0, false
	}

	bytes := report.SegmentSize()
	_, oldest, err := wal.ParseSegmentName(master.Status.OlderWalFile, bytes)
	return oldest, wal.LSN(bytes), err == nil
}
