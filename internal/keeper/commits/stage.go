package commits

import (
	"cmp"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// Override returns the stages with the evidence in place of their commit stage, which is only inferred from WAL
// positions and wait events.
func (e Evidence) Override(stages cluster.Stages, now mono.Time) cluster.Stages {
	inferred := stages.Get(cluster.StageCommit)
	isCommit := func(s cluster.Stage) bool { return s.Kind == cluster.StageCommit }
	others := slices.DeleteFunc(slices.Clone(stages), isCommit)

	switch {
	case e.Commits == CommitsCompleting && inferred.State == cluster.Stalled:
		return others
	case e.Commits == CommitsQueued:
		return append(cluster.Stages{e.queuedStage(inferred, now)}, others...)
	case e.Commits == CommitsStalled:
		return append(cluster.Stages{e.stalledStage(inferred, now)}, others...)
	}
	return stages
}

// queuedStage returns the commit stage for CommitsQueued. stage is the inferred one, and may be zero.
func (e Evidence) queuedStage(stage cluster.Stage, now mono.Time) cluster.Stage {
	stage.Kind = cluster.StageCommit
	stage.Cause = cmp.Or(stage.Cause, cluster.WaitsForDisk)
	// A process that gets no processor time keeps the WAL's locks, and those who wait for them seem to wait for the disk.
	if e.LacksCPU && stage.Cause == cluster.WaitsForDisk {
		stage.Cause = cluster.WaitsForCPU
	}
	if e.AwaitsStandby {
		stage.Cause = cluster.WaitsForStandby
	}
	stage.Idle = now.Sub(e.Since)
	stage.State = cluster.Steady
	if e.Overdue {
		stage.State = cluster.Stalled
	}
	return stage
}

// stalledStage returns the commit stage for CommitsStalled. stage is the inferred one, and may be zero.
func (e Evidence) stalledStage(stage cluster.Stage, now mono.Time) cluster.Stage {
	stage.Kind = cluster.StageCommit
	stage.State = cluster.Stalled
	stage.CommitsStalled = true
	stage.Hangs = e.Hangs
	stage.Idle = now.Sub(e.Since)
	stage.Error = e.Error

	switch {
	case e.AwaitsStandby:
		stage.Cause = cluster.WaitsForStandby
	case e.Hangs && stage.Cause == cluster.WaitsForDisk:
		// Those who wait for the WAL's locks seem to wait for the disk, but the holder does no I/O.
		stage.Cause = ""
	case stage.Cause == cluster.WaitsForStandby:
		// The sample has caught the WAL of another transaction on its way to a standby. The test commit waits for
		// something else, so the standby is not the cause.
		stage.Cause = ""
		stage.DB = ""
		stage.AwaitsReplay = false
	}
	return stage
}
