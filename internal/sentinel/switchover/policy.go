package switchover

import (
	"cmp"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/election"
)

// A scheduled switchover disconnects clients at most once. ext/switchover/scheduled names the time and the only master
// that may be moved. It can be cancelled, and survives the leader, until the write that disconnects clients removes it.
// If blocked for 10 min, it is dropped. Why: the master would move when the operator no longer expects it.

// failkeeper and a graceful shutdown use the same steps. If the master's keeper doesn't answer within a second, the
// master is replaced by S2 and S4, without S6. If it is still running, its successor gets another 5 s to receive what
// was acknowledged before the fence. A standby that seems to lag is observed for two sleepInterval (doc/protocol.md
// W4). Why: asynchronous commits would be lost needlessly.

// A policy returns an Intent, or an Obstacle if it wants a switchover that is not possible, or neither.
// All switchovers have the same steps and the same preconditions.

// requestPolicy serves "stolonctl switchover", and a master's keeper that is shutting down.
func requestPolicy(c *election.Cluster, r *cluster.Operation) (*Intent, *Obstacle) {
	target, obstacle := chooseTarget(c, r.Target, r.Args)
	if obstacle != nil {
		return nil, obstacle
	}
	return &Intent{Target: target, Request: r, Why: "requested by " + cmp.Or(r.Args.By, "an operator or keeper")}, nil
}

// failkeeperPolicy shuts a failed master down cleanly if its keeper still answers, so that nothing is lost. Otherwise
// it leaves the master to the failover.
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
	return &Intent{Immediate: true, Target: candidates[0], Why: "the master was failed by an operator"}
}

// schedulePolicy serves "stolonctl switchover --at". An obstacle is temporary for MaxScheduleDelay. The record stays
// until the proxies are fenced, so the next leader resumes an interrupted attempt.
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
	return &Intent{Target: target, Scheduled: true, Why: "scheduled by " + s.By}, nil
}

func isDue(s *cluster.ScheduledSwitchover, now time.Time) bool { return s != nil && !now.Before(s.At) }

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

	if m := c.MemberOf(named); m != nil && lacksOnlySync(m) {
		return m
	}
	return nil
}

// lacksOnlySync reports whether the standby could be a target if commits waited for it.
func lacksOnlySync(m *election.Member) bool {
	return m.CanBeMaster && m.CanConfirmCommits && len(m.TargetDisqualifiers) == 0
}
