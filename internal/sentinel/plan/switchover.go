package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/sentinel/judge"
	"stolon/internal/sentinel/switchover"
)

// feasibleVerdict returns the verdict about the master. It has a Move only if a switchover is in progress or can start,
// so that the leader announces no change of master that it doesn't make (protocol.md F4).
func feasibleVerdict(d *draft, j *judge.Judge) judge.Verdict {
	verdict := j.Verdict()
	if verdict.Move != "" && d.records.Switchover == nil && switchover.AutomaticTarget(j) == nil {
		return judge.Verdict{Tolerated: verdict.Move, WhyTolerated: judge.NoSwitchover}
	}
	return verdict
}

// advanceSwitchover applies the next step of a switchover. It reports whether the pass must change
// nothing else.
func advanceSwitchover(d *draft, j *judge.Judge, verdict judge.Verdict) bool {
	c := j.Cluster
	if u := d.data.Upgrade(); u.In(cluster.UpgradeStopping) {
		return stopForUpgrade(d, j, verdict, u)
	}

	step := switchover.Advance(switchover.Input{Judge: j, Records: d.records, Verdict: verdict, NewUID: d.in.NewUID})
	adoptStep(d, step)

	switch step.Action {
	case switchover.Continue:
		return false
	case switchover.Hold:
		sw := step.Records.Switchover
		if sw.Phase == cluster.RollingBack && sw.Cooldown == cluster.CooldownCrashes {
			delete(d.data.Cluster.Status.Cooldowns, cluster.CooldownCrashes) // the master has not moved
			recordCooldowns(d, cluster.CooldownRollback)
		}
	case switchover.Fence:
		fence(d, step.Why)
		recordCooldowns(d, step.Records.Switchover.Cooldown)
	case switchover.Elect:
		elect(d, c, step.Target, step.Why)
		d.elected.PreviousDown, d.elected.PreviousKeeper = true, c.Master.KeeperUID
	case switchover.Demote:
		demote(d, step)
	}
	return true
}

func adoptStep(d *draft, step switchover.Step) {
	d.records = step.Records
	d.out.Events = append(d.out.Events, step.Events...)
	d.wait(step.Waiting...)
}
