package syncrep

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// Confirmation is the progress of a change of the list.
type Confirmation struct {
	// InSync has the listed standbys that are known to be in sync, sorted.
	InSync []string
	// Proven has those of InSync that were not known to be in sync before.
	Proven []string
	// Listed is the master's list, or InSync if the standbys that are not in sync are abandoned.
	Listed []string
}

// Complete reports whether the next change may begin.
func (c Confirmation) Complete() bool { return cluster.SameSet(c.InSync, c.Listed) }

// Confirm checks which of the listed standbys the master's report proves to be in sync, and whether the others are
// worth waiting for. lossPending is true if a listed standby has lost WAL, and the master has no new generation for
// that yet. The master's report may then be from before the loss.
func Confirm(c *election.Cluster, lossPending bool) Confirmation {
	listed := c.Master.DB.Spec.SynchronousStandbys
	result := Confirmation{InSync: cluster.Intersect(c.Master.DB.Status.SynchronousStandbys, listed), Listed: listed}
	for _, uid := range listed {
		if !slices.Contains(result.InSync, uid) && provenInSync(c, uid) && hasRegainedWAL(c.Member(uid), lossPending) {
			result.InSync = append(result.InSync, uid)
			result.Proven = append(result.Proven, uid)
		}
	}
	slices.Sort(result.InSync)

	if shouldAbandon(c, listed, result.InSync) {
		result.Listed = slices.Clone(result.InSync)
	}
	return result
}

// provenInSync reports whether the master's report shows that the standby has flushed every commit
// that was acknowledged before the master waited for it.
func provenInSync(c *election.Cluster, uid string) bool {
	master, standby := c.Master, c.Member(uid)
	// Under an earlier generation, the list may not have been in force.
	current := master.ReportedHealthy() && master.Report.Generation == master.DB.Generation
	if !current || !slices.Contains(master.Report.SynchronousStandbys, uid) {
		return false
	}
	if standby != nil && !standby.Streaming {
		return false // another client uses the standby's name
	}
	if !master.MayBeLegacy {
		return master.Report.SyncGeneration == master.DB.Generation // the keeper has checked the flush position
	}

	// 0.17 doesn't check, so the standby must have reached the master's position at the start of
	// the generation.
	start := master.Observed.GenerationStart
	if standby == nil || start == 0 {
		return false
	}
	return standby.ReportedHealthy() && standby.Report.XLogPos >= start
}

// hasRegainedWAL reports whether the standby has lost no WAL, or has reached its earlier position again.
func hasRegainedWAL(m *election.Member, lossPending bool) bool {
	if m == nil || m.LostFrom == 0 {
		return true
	}
	return !lossPending && m.Report != nil && max(m.Report.XLogPos, m.Report.ReplayPos) >= m.LostFrom
}

// shouldAbandon reports whether commits should stop waiting for the listed standbys that are not in sync.
func shouldAbandon(c *election.Cluster, listed, inSync []string) bool {
	if replacementUnnecessary(c, listed, inSync) {
		return true
	}
	return slices.ContainsFunc(listed, func(uid string) bool {
		if slices.Contains(inSync, uid) {
			return false
		}
		return shouldEvict(c, uid) || isOvertaken(c, c.Member(uid), listed, inSync)
	})
}

// replacementUnnecessary reports whether the list is full without the new standbys, because the standby that they were
// to replace has recovered.
func replacementUnnecessary(c *election.Cluster, listed, inSync []string) bool {
	successorIsClose := slices.ContainsFunc(listed, func(uid string) bool {
		m := c.Member(uid)
		return m != nil && m.CanBeMaster && wal.Lag(m.Position, c.Master.Position) < detector.MaxCatchUpLag
	})
	if successorIsClose && !anyCanBeMaster(c, inSync) {
		return false // the only DB that could be elected will be in sync in a moment
	}

	connected, _ := partitionByConnection(c, inSync)
	return len(connected) >= int(c.Settings.MaxSynchronousStandbys)
}

// isOvertaken reports whether a listed standby is far behind, while enough other standbys are in sync, or an unlisted
// standby has caught up. A new master lists whatever standbys it has, and commits would otherwise wait until all of
// them have caught up.
func isOvertaken(c *election.Cluster, m *election.Member, listed, inSync []string) bool {
	if !lagsBy(c, m, detector.MaxCatchUpLag) && !lagsBehindFork(c, m) {
		return false
	}
	if connected, _ := partitionByConnection(c, inSync); len(connected) >= required(c) {
		return true
	}
	return slices.ContainsFunc(c.Standbys(election.Ready), func(other *election.Member) bool {
		return !slices.Contains(listed, other.UID) && other.CanConfirmCommits && !lagsBy(c, other, maxJoinLag)
	})
}

// lagsBehindFork reports whether the standby has much of an earlier timeline left to replay. Whatever the standby has
// received, it confirms no commit until its replay has reached the master's timeline (protocol.md K5). The result is
// false for a keeper of 0.17, which reports no replay position.
func lagsBehindFork(c *election.Cluster, m *election.Member) bool {
	master := wal.Branch{Timeline: c.Master.Timeline, History: c.Master.DB.Status.TimelinesHistory}
	fork, _ := master.Left(m.Timeline) // 0 unless the standby is on an earlier timeline
	return !m.MayBeLegacy && wal.Lag(m.ReplayPosition, fork) > maxJoinLag
}

// lagsBy reports whether the standby lacks more than that many bytes of the master's WAL. Both positions must be from
// the same moment. A master of 0.17 doesn't report its standbys' positions, so the result is false under such a master.
func lagsBy(c *election.Cluster, m *election.Member, bytes uint64) bool {
	report := c.Master.Report
	return report != nil && !c.Master.MayBeLegacy && report.FlushLagOf(m.UID, m.Position) > bytes
}
