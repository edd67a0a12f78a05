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
	// Listed is the master's list, or InSync if the standbys that are not in sync are abandoned. It always includes
	// InSync.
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
		if slices.Contains(result.InSync, uid) {
			continue
		}
		if provenInSync(c, uid) && hasRegainedWAL(c.Member(uid), lossPending) {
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

	// A report of an earlier generation is about another list, and this one may not have been in force.
	current := master.ReportedHealthy() && master.Report.Generation == master.DB.Generation
	if !current || !slices.Contains(master.Report.SynchronousStandbys, uid) {
		return false
	}
	if standby != nil && !standby.Streaming {
		return false // the standby has no WAL receiver, so another client has confirmed in its name
	}
	if !master.MayBeLegacy {
		return master.Report.SyncGeneration == master.DB.Generation // the keeper has checked the flush position
	}

	// A keeper of 0.17 reports a standby as soon as PostgreSQL waits for it, even if it lacks earlier commits. So the
	// sentinel checks itself that the standby has reached the master's position at the start of the generation.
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
	for _, uid := range listed {
		if slices.Contains(inSync, uid) {
			continue
		}
		if shouldEvict(c, uid) || isOvertaken(c, c.Member(uid), listed, inSync) {
			return true
		}
	}
	return false
}

// replacementUnnecessary reports whether the list is full without the new standbys, because the standby that they were
// to replace has recovered.
func replacementUnnecessary(c *election.Cluster, listed, inSync []string) bool {
	// A better successor than those in sync is worth a short wait.
	isCloseSuccessor := func(uid string) bool {
		m := c.Member(uid)
		return standingOf(m) < bestStanding(c, inSync) && wal.Lag(m.Position, c.Master.Position) < detector.MaxCatchUpLag
	}
	if slices.ContainsFunc(listed, isCloseSuccessor) {
		return false
	}

	connected, _ := partitionByConnection(c, inSync)
	return len(connected) >= int(c.Settings.MaxSynchronousStandbys)
}

// isOvertaken reports whether a listed standby is far behind, and commits can do without it.
//
// A new master lists whatever standbys it has, and its commits would wait until all of them have caught up. That wait
// is needless if enough other standbys are in sync, or if an unlisted standby has caught up and can take the place.
func isOvertaken(c *election.Cluster, m *election.Member, listed, inSync []string) bool {
	if !isFarBehind(c, m) && !lagsBehindFork(c, m) {
		return false
	}
	if connected, _ := partitionByConnection(c, inSync); len(connected) >= required(c) {
		return true
	}
	return slices.ContainsFunc(c.Standbys(election.Ready), func(other *election.Member) bool {
		return !slices.Contains(listed, other.UID) && other.CanConfirmCommits && !lagsBy(c, other, cluster.MaxJoinLag)
	})
}

// lagsBehindFork reports whether the standby has much of an earlier timeline left to replay. Whatever the standby has
// received, it confirms no commit until its replay has reached the master's timeline (protocol.md K5). The result is
// false for a keeper of 0.17, which reports no replay position.
func lagsBehindFork(c *election.Cluster, m *election.Member) bool {
	master := wal.Branch{Timeline: c.Master.Timeline, History: c.Master.DB.Status.TimelinesHistory}
	fork, _ := master.Left(m.Timeline) // 0 unless the standby is on an earlier timeline
	return !m.MayBeLegacy && wal.Lag(m.ReplayPosition, fork) > cluster.MaxJoinLag
}

// isFarBehind reports whether commits would wait noticeably for the standby to catch up.
func isFarBehind(c *election.Cluster, m *election.Member) bool {
	return lagsBy(c, m, detector.MaxCatchUpLag)
}

// lagsBy reports whether the standby is known to lack more than that many bytes of the master's WAL.
//
// Under load, two positions can be compared only if they are from the same moment, as those in the master's report are.
// A master of 0.17 doesn't report its standbys' positions, so the result is false under such a master.
func lagsBy(c *election.Cluster, m *election.Member, bytes uint64) bool {
	report := c.Master.Report
	return report != nil && !c.Master.MayBeLegacy && report.FlushLagOf(m.UID, m.Position) > bytes
}
