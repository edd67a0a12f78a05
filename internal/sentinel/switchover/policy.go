package switchover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// A policy returns an Intent, or an Obstacle if it wants a switchover that is not possible, or neither.
// All switchovers have the same steps and the same preconditions (doc/protocol.md S20).

// failbackDelay is how long the standby of a preferred keeper must have been caught up before the
// master returns there.
const failbackDelay = 10 * time.Minute

// requestPolicy serves "stolonctl switchover", and a master's keeper that is shutting down.
func requestPolicy(c *election.Cluster, r *cluster.Operation) (*Intent, *Obstacle) {
	target, obstacle := chooseTarget(c, r.Target, r.Args)
	if obstacle != nil {
		return nil, obstacle
	}
	return &Intent{Target: target, Request: r, Why: "requested by " + cmp.Or(r.Args.By, "an operator or keeper")}, nil
}

// failkeeperPolicy shuts a failed master down cleanly if its keeper still answers, so that nothing is
// lost (doc/protocol.md W5). Otherwise it leaves the master to the failover.
func failkeeperPolicy(c *election.Cluster) *Intent {
	master, candidates := c.Master, c.Candidates()
	if len(candidates) == 0 || !candidates[0].SupportsSwitchover() {
		return nil
	}

	canShutDown := c.Routed() && master.ReportedHealthy() && master.SupportsSwitchover()
	attempted := c.Detector.State.Switchover.Value.Phase != ""
	if !canShutDown || attempted || c.Settings.Role != cluster.RoleMaster {
		return nil
	}
	return &Intent{Method: Immediate, Target: candidates[0], Why: ExplainForceFail(c.Detector, master.KeeperUID)}
}

// schedulePolicy serves "stolonctl switchover --at". An obstacle is temporary for MaxScheduleDelay.
// The record stays until the proxies are fenced, so the next leader resumes an interrupted attempt.
func schedulePolicy(c *election.Cluster, s *cluster.ScheduledSwitchover) (*Intent, *Obstacle) {
	if s == nil {
		return nil, nil
	}
	due := c.Timer.Now.Add(s.At.Sub(c.Timer.Wall))
	if !isDue(s, c.Timer.Wall) {
		c.Timer.WakeAfter(due)
		return nil, nil
	}

	master := cluster.OperationTarget{ClusterUID: s.ClusterUID, DBUID: s.Master}
	target, obstacle := chooseTarget(c, master, cluster.OperationArgs{To: s.Target})
	obsolete := s.Master != c.Master.UID || c.Timer.Expired(due.Add(cluster.MaxScheduleDelay))
	switch {
	case obstacle != nil:
		return nil, &Obstacle{Why: obstacle.Why, Temporary: !obsolete}
	case obsolete:
		return nil, permanent("no sentinel could begin it within %s of the scheduled time", cluster.MaxScheduleDelay)
	}
	return &Intent{Target: target, Cause: cluster.CauseScheduled, Why: "scheduled by " + s.By}, nil
}

func isDue(s *cluster.ScheduledSwitchover, now time.Time) bool { return s != nil && !now.Before(s.At) }

// diskPolicy moves the master away from a degraded disk. A master whose disk rejects writes can
// neither make a checkpoint nor shut down cleanly, so it is failed. That loses nothing if the successor
// has all its WAL, because no more WAL can be written.
func diskPolicy(c *election.Cluster, cooldown *cluster.PlannedSwitchover) (*Intent, *Obstacle) {
	rejectsWrites := c.Master.Keeper.DiskRejectsWrites()
	if !mayLeaveDisk(c, cooldown, rejectsWrites) {
		return nil, nil
	}

	why := fmt.Sprintf("a disk of keeper %s %s", c.Master.KeeperUID, detector.DescribeDisk(c.Master.Keeper.WorstDisk()))
	target := diskSuccessor(c, rejectsWrites)
	if target == nil {
		return nil, temporary("%s, and %s", why, explainNoDiskSuccessor(c))
	}

	intent := &Intent{Target: target, Cause: cluster.CauseDegradedDisk, Why: why}
	if rejectsWrites {
		intent.Method = MarkFailed
	}
	return intent, nil
}

// shouldLeaveDisk reports whether the master has had a degraded disk for failInterval, and the spec asks
// for a switchover then.
func shouldLeaveDisk(c *election.Cluster) bool {
	keeper := &c.Master.Keeper
	if !c.Settings.SwitchoverOnDegraded || keeper.WorstDisk() == "" {
		return false
	}
	return keeper.DiskDegraded.HeldFor(c.Settings.FailInterval.Duration, c.Timer)
}

// diskSuccessor returns the preferred possible target with healthy disks, or nil. If the master can't
// shut down cleanly, the successor must already have all its WAL, and silent proxies don't matter.
func diskSuccessor(c *election.Cluster, unclean bool) *election.Member {
	candidates := c.Candidates()
	election.SortByPreference(candidates)
	for _, m := range candidates {
		wouldLoseCommits := unclean && !c.Synchronous() && m.Position < c.Master.Position
		if m.DisksHealthy && !wouldLoseCommits && checkKeeper(c, m.KeeperUID, unclean) == nil {
			return m
		}
	}
	return nil
}

func explainNoDiskSuccessor(c *election.Cluster) string {
	var reasons []string
	for _, uid := range cluster.SortedKeys(c.Data.Keepers) {
		if uid == c.Master.KeeperUID {
			continue
		}

		why := fmt.Sprintf("keeper %s may lack the last commits", uid)
		if !c.Detector.DisksHealthy(uid) {
			why = fmt.Sprintf("a disk of keeper %s is degraded too, or was within the last hour", uid)
		} else if obstacle := checkKeeper(c, uid, false); obstacle != nil {
			why = obstacle.Why
		}
		if !slices.Contains(reasons, why) {
			reasons = append(reasons, why)
		}
	}
	return cmp.Or(strings.Join(reasons, "; "), "there is no other keeper")
}

// failbackPolicy returns the master to the keeper that operators prefer.
func failbackPolicy(c *election.Cluster) (*Intent, *Obstacle) {
	m := preferredStandby(c)
	if m == nil {
		return nil, nil
	}
	if obstacle := checkKeeper(c, m.KeeperUID, false); obstacle != nil {
		return nil, obstacle
	}

	why := fmt.Sprintf("%s is preferred (priority %d, not %d)", m.KeeperUID, m.Priority(), c.Master.Priority())
	return &Intent{Target: m, Cause: cluster.CauseFailback, Why: why}, nil
}

// preferredStandby returns the stable standby with the highest priority, if that exceeds the master's
// and the failback window is open. Otherwise it returns nil.
func preferredStandby(c *election.Cluster) *election.Member {
	window, err := cluster.ParseWindow(c.Settings.FailbackWindow)
	if err != nil || !window.Includes(c.Timer.Wall) {
		return nil
	}

	var best *election.Member
	priority := c.Master.Priority()
	for _, m := range c.Members {
		if m.Priority() <= priority || !m.Promotable() {
			continue
		}
		if m.Observed.CaughtUp.HeldFor(failbackDelay, c.Timer) && m.DisksHealthy {
			best, priority = m, m.Priority()
		}
	}
	return best
}

// NextMaster returns the standby that a switchover will promote, now or once it has every commit, or
// nil. With synchronous replication, commits must wait for that standby first (doc/protocol.md W4).
func NextMaster(c *election.Cluster, records cluster.Records) *election.Member {
	var named string
	switch request := records.Operation(cluster.OpSwitchover); {
	case records.Switchover != nil:
		return c.Member(records.Switchover.Target)
	case request != nil:
		named = request.Args.To
	case isDue(records.Scheduled, c.Timer.Wall):
		named = records.Scheduled.Target
	}

	switch {
	case named != "":
		if m := c.MemberOf(named); m != nil && lacksOnlySync(m) {
			return m
		}
		return nil
	case records.Planned != nil:
		return nil
	case shouldLeaveDisk(c) && !c.Master.Keeper.DiskRejectsWrites():
		return futureDiskSuccessor(c)
	}
	return preferredStandby(c)
}

// futureDiskSuccessor is like diskSuccessor, but falls back on a standby that is not synchronous yet.
func futureDiskSuccessor(c *election.Cluster) *election.Member {
	if m := diskSuccessor(c, false); m != nil {
		return m
	}

	standbys := c.Standbys(election.Ready)
	election.SortByPreference(standbys)
	for _, m := range standbys {
		if m.DisksHealthy && lacksOnlySync(m) {
			return m
		}
	}
	return nil
}

// lacksOnlySync reports whether the standby could be a target if commits waited for it.
func lacksOnlySync(m *election.Member) bool {
	return m.CanBeMaster && m.CanConfirmCommits && len(m.TargetDisqualifiers) == 0
}
