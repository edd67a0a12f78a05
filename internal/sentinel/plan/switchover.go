package plan

import (
	"cmp"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/judge"
	"stolon/internal/sentinel/switchover"
)

// feasibleVerdict returns the verdict about the master. It has a Move only if a switchover is in progress or can start.
// The leader publishes its verdict, and must not announce a change of master that it doesn't make (protocol.md F4).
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
	step := switchover.Advance(switchover.Input{Judge: j, Records: d.records, Verdict: verdict, NewUID: d.in.NewUID})
	adoptStep(d, step)
	if step.UpgradeFailure != "" {
		u := d.data.Upgrade()
		endUpgrade(d, u, cmp.Or(u.Abort, "the master could not be stopped: "+step.UpgradeFailure))
	}

	switch c, sw := j.Cluster, step.Records.Switchover; step.Action {
	case switchover.Continue:
		return false
	case switchover.Hold: // only the records change
	case switchover.Fence:
		fence(d, step.Why)
		if sw.Purpose != cluster.ForUpgrade { // an upgrade is no change of master
			recordCooldowns(d, sw.Cooldown)
		}
	case switchover.RollBack:
		narrowCooldown(d, sw.Cooldown)
	case switchover.Elect:
		elect(d, c, step.Target, step.Why)
		d.elected.PreviousKeeper = c.Master.KeeperUID
	case switchover.Demote:
		demote(d, step)
	case switchover.Upgrade:
		runPgUpgrade(d.data.Upgrade(), c, step)
	}
	return true
}

// narrowCooldown corrects the cooldown that the fence of a switchover has started, once the switchover is rolled back.
// The crashing master has not moved, so a failover may still replace it. Only another switchover must wait, because it
// would disconnect the clients again, and probably fail again (protocol.md F2).
func narrowCooldown(d *draft, started cluster.CooldownCause) {
	if started == cluster.CooldownCrashes {
		delete(d.data.Cluster.Status.Cooldowns, cluster.CooldownCrashes)
		recordCooldowns(d, cluster.CooldownRollback)
	}
}

// adoptStep takes the records and the events of a switchover's step into the draft.
func adoptStep(d *draft, step switchover.Step) {
	d.records = step.Records
	d.out.Events = append(d.out.Events, step.Events...)
	d.wait(step.Waiting...)
}
