package judge

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// masterCommitsStalled returns the condition that the master's test commit hangs or fails, and that the standbys are
// not the cause. If they are, a successor's commits would wait for them too (protocol.md F5).
func (j *Judge) masterCommitsStalled() detector.Condition {
	master := j.Master
	if !master.Observed.CommitsStalled.Active || !master.Liveness.IsLive() {
		return detector.Condition{}
	}

	// The time in which the master's keeper was silent doesn't count.
	stalledSince := max(master.Observed.CommitsStalled.Since, master.Keeper.ResumedAt)
	if master.Service.WaitsFor != cluster.WaitsForStandby {
		return since(stalledSince, true)
	}
	waiting := j.standbysAwaitWAL()
	return since(max(stalledSince, waiting.Since), waiting.Active)
}

// stallTrigger returns the trigger for a master that completes no commits.
//
// A stall has failInterval to end, because an overloaded master looks the same for a while. That is needless if the
// keeper has found no sign of work, and the standbys would confirm a commit.
func (j *Judge) stallTrigger() trigger {
	stall := trigger{
		cause:   CommitsStalled,
		symptom: j.masterCommitsStalled(),
		delay:   j.Settings.CommitsStalledDelay(),
		outage:  noCommits,
	}
	fast, hangs := j.Settings.FastFailover && j.Synchronous(), j.Master.Observed.Hangs
	if !fast || !stall.symptom.Active || !hangs.Active || j.commitsMayWait() {
		return stall
	}

	hang := stall
	hang.symptom.Since = max(stall.symptom.Since, hangs.Since)
	hang.delay = cluster.HangConfirmation
	if hang.symptom.Deadline(hang.delay) < stall.symptom.Deadline(stall.delay) {
		return hang
	}
	return stall
}

// standbysAwaitWAL returns the condition that commits wait for a standby through the master's fault.
//
// That is so if a candidate, and as many other standbys as its commits would need, have a working WAL receiver and get
// nothing. The condition counts from the last change of any of them, because a standby that has just returned, or is
// catching up, will soon confirm the commits.
func (j *Judge) standbysAwaitWAL() detector.Condition {
	var waiting []*election.Member
	var changedAt mono.Time
	for _, m := range j.possibleSyncStandbys() {
		receiverWorks := !m.MayBeLegacy && m.Streaming && m.Report.Stages.Get(cluster.StageReceive).State == cluster.Steady
		if receiverWorks {
			waiting = append(waiting, m)
			changedAt = max(changedAt, m.Observed.Advance.Since, m.Observed.NoReceiver.Since, m.Keeper.ResumedAt)
		}
	}

	hasCandidate := slices.ContainsFunc(waiting, (*election.Member).Eligible)
	hasEnoughOthers := len(waiting) > int(j.Settings.MinSynchronousStandbys)
	return since(changedAt, hasCandidate && hasEnoughOthers)
}

// onlyPostgresHangs reports whether the master is due to be replaced for a stall that a restart ends, because neither
// its disks nor its standbys are the cause. Its keeper then makes it a standby of the successor.
func (j *Judge) onlyPostgresHangs() bool {
	if stall := j.stallTrigger(); !stall.symptom.HeldFor(stall.delay, j.Timer) {
		return false
	}

	// Without a sample, the master's keeper doesn't know what its test commit waits for. So a listed standby that can't
	// reach the master counts as a possible cause, even if the report doesn't name it.
	unreachableByStandby := slices.ContainsFunc(j.Master.DB.Spec.SynchronousStandbys, j.evidence.cannotReachMaster)
	service := j.Master.Service
	return service.Disk == "" && service.WaitsFor != cluster.WaitsForStandby && !unreachableByStandby
}

// receivesNoWAL returns the condition that the standby lacks WAL of the master, and doesn't advance. If the standby is
// listed, no commit completes meanwhile. This evidence needs no report of the master's keeper.
func receivesNoWAL(m *election.Member) detector.Condition {
	return since(max(m.Observed.Behind.Since, m.Observed.Advance.Since), m.Observed.Behind.Active)
}
