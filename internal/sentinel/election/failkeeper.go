package election

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// This file has the condition of "stolonctl failkeeper" without --force: the master was working, so it is replaced only
// by a standby that has all of its commits, and otherwise it stays.

// mustKeepCommits reports whether the master's mark has that condition, and the condition matters.
func mustKeepCommits(c *Cluster) bool {
	isLossless := c.Data.Keepers[c.Master.KeeperUID].Status.ForceFailLossless
	return c.Master.ForceFailed && isLossless && !c.Synchronous() && c.Master.DB.Spec.Role == cluster.RoleMaster
}

// wouldLoseCommits reports whether the condition forbids the election of best for now.
//
// A master that was asked to shut down has no current position until its keeper has started it again, and it probably
// has more WAL than it last reported. So the election waits for that position. If none can be expected, the positions
// that the standbys' keepers have read from the master must do.
func wouldLoseCommits(c *Cluster, best *Member) bool {
	master := c.Master
	keeperReports := master.ReportedSinceFence || (master.Liveness.IsLive() && !c.Timer.Expired(c.reportDeadline))
	switch {
	case !mustKeepCommits(c) || failsToReturn(c):
		return false
	case keeperReports && (master.ReportedHealthy() || wasAskedToShutDown(c)):
		return awaitsAllWAL(c, best)
	}
	return best.Position < c.LastKnownPosition()
}

// wasAskedToShutDown reports whether a switchover may have stopped the master since it was marked.
func wasAskedToShutDown(c *Cluster) bool {
	return c.Detector.State.Switchover.Since >= c.Master.Keeper.ForceFailed.Since
}

// isRestarting reports whether the master's keeper is expected to start the instance that it has shut down.
func isRestarting(c *Cluster) bool {
	return wasAskedToShutDown(c) && c.Master.ReportedSinceFence && !c.Master.Service.Responds()
}

// failsToReturn reports whether the master would have failed by now even without its mark.
func failsToReturn(c *Cluster) bool { return isRestarting(c) && c.Timer.Expired(returnDeadline(c)) }

func returnDeadline(c *Cluster) mono.Time {
	return max(keepCommitsDeadline(c), c.Master.Observed.Progress.Since).Add(c.Settings.FailInterval.Duration)
}

// keepCommitsDeadline returns until when a standby may catch up. Keepers of 0.17 report only periodically, so it leaves
// time for the master's report and then for the standby's.
func keepCommitsDeadline(c *Cluster) mono.Time {
	reportsAtOnce := c.Master.ReportedSinceFence && !slices.ContainsFunc(c.Members, func(m *Member) bool {
		return m.MayBeLegacy
	})
	if reportsAtOnce {
		return lastWALDeadline(c)
	}
	return max(lastWALDeadline(c), c.reportDeadline).Add(c.Settings.SleepInterval.Duration)
}

// KeepsMarkedMaster reports whether "stolonctl failkeeper" must be refused now, because no candidate has received all
// commits in time. The proxies must be fenced.
//
// The mark stays while the master restarts, because without the mark an ordinary failover would replace it at once.
func KeepsMarkedMaster(c *Cluster) bool {
	if !mustKeepCommits(c) || !c.Timer.Expired(keepCommitsDeadline(c)) || isRestarting(c) {
		return false
	}
	return !slices.ContainsFunc(c.Candidates(), func(m *Member) bool { return !wouldLoseCommits(c, m) })
}

// awaitsMarkedMaster reports whether the mark must stay although there is no candidate, for the same reason.
func awaitsMarkedMaster(c *Cluster) bool {
	return mustKeepCommits(c) && c.Fenced() && isRestarting(c) && !failsToReturn(c)
}
