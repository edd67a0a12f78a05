package judge

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// masterCommitsStalled returns the condition that the master's test commit hangs or fails, and that the standbys are
// not the cause (protocol.md F5).
func (j *Judge) masterCommitsStalled() detector.Condition {
	master := j.Master
	if !master.Observed.CommitsStalled.Active || !master.Liveness.IsLive() || master.Report == nil {
		return detector.Condition{}
	}

	stalledSince := max(master.Observed.CommitsStalled.Since, master.Keeper.ResumedAt)
	if !j.commitsWaitForStandby() {
		return since(stalledSince, true)
	}
	waiting := j.standbysAwaitWAL()
	return since(max(stalledSince, waiting.Since), waiting.Active)
}

func (j *Judge) commitsWaitForStandby() bool {
	return j.Master.Report.Stages.Get(cluster.StageCommit).Cause == cluster.WaitsForStandby
}

// standbysAwaitWAL returns the condition that a candidate, and as many other standbys as its commits would need, have a
// working WAL receiver and get nothing. It counts from the last change of any of them, because a standby that has just
// returned, or is catching up, will soon confirm the commits.
func (j *Judge) standbysAwaitWAL() detector.Condition {
	waiting := slices.DeleteFunc(j.possibleSyncStandbys(), func(m *election.Member) bool {
		return m.MayBeLegacy || !m.Streaming || m.Report.Stages.Get(cluster.StageReceive).State != cluster.Steady
	})

	var changedAt mono.Time
	for _, m := range waiting {
		changedAt = max(changedAt, m.Observed.Advance.Since, m.Observed.NoReceiver.Since, m.Keeper.ResumedAt)
	}
	enough := len(waiting) > int(j.Settings.MinSynchronousStandbys)
	return since(changedAt, enough && slices.ContainsFunc(waiting, (*election.Member).Eligible))
}

// onlyPostgresHangs reports whether the master is due to be replaced for a stall that a restart ends, because neither
// its disks nor its standbys are the cause. Its keeper then makes it a standby of the successor.
func (j *Judge) onlyPostgresHangs() bool {
	if !j.masterCommitsStalled().HeldFor(j.Settings.CommitsStalledDelay(), j.Timer) {
		return false
	}

	// Without a sample the keeper doesn't know what its test waits for.
	unreachableByStandby := slices.ContainsFunc(j.Master.DB.Spec.SynchronousStandbys, j.evidence.cannotReachMaster)
	return !j.Master.Keeper.DiskUnwritable.Active && !j.commitsWaitForStandby() && !unreachableByStandby
}

// receivesNoWAL returns the condition that the standby lacks WAL of the master, and doesn't advance. If the standby is
// listed, no commit completes meanwhile. This evidence needs no report of the master's keeper.
func receivesNoWAL(m *election.Member) detector.Condition {
	return since(max(m.Observed.Behind.Since, m.Observed.Advance.Since), m.Observed.Behind.Active)
}
