package reconcile

import (
	"cmp"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Steps for data that has crashed as a primary. Such data may have files that no WAL describes, so it never follows
// another DB as it is (protocol.md K34). Next returns:
//
//	for the master           Start as a primary, which recovers in place
//	for a replaced master    RecordCrash, RecoverCrash, and Start as a parked instance, which can be elected
//	for a new standby        RecordCrash, and Resync by any method but Follow. Rewind includes RecoverCrash
type (
	// RecordCrash reads from the files where the WAL ended at the crash, and records that on disk.
	RecordCrash struct {
		Reason
		DB *cluster.DB
		// Timeline and End are where the WAL is presumed to have ended, or 0. The step keeps that end if no transaction
		// has ended in later WAL, which then has only the checkpoints of a recovery.
		Timeline uint64
		End      wal.LSN
		// Phase is the phase to record. It is never state.NoCrash.
		Phase state.CrashPhase
	}

	// RecoverCrash lets PostgreSQL recover the data as a primary that accepts no connections, and shut it down.
	//
	// A recovery as a standby would not do. It writes no checkpoint past the fork, without which pg_rewind does
	// nothing. And if the data has crashed before its first checkpoint, a standby considers it consistent too early,
	// and panics.
	RecoverCrash struct {
		Reason
		Run
	}
)

// needsCrashRecovery reports whether the stopped data last ran as a primary, and has no shutdown checkpoint.
func (in Input) needsCrashRecovery() bool {
	o := in.Observed
	if o.Running || o.BackupLabel || o.RecoverySignal {
		return false
	}

	switch o.State {
	case postgresql.InProduction, postgresql.InCrashRecovery, postgresql.OtherControlState:
		return true
	case postgresql.ShutDownInRecovery:
		// This is normally the state of a standby. But a fast shutdown during a primary's crash recovery leaves it too, so
		// only the keeper's record shows the role. Data that belongs to no DB has no such record.
		wasNoStandby := in.Stored.DB.UID != "" && !in.Stored.Followed.Standby
		return wasNoStandby && !o.StandbySignal
	default:
		return false
	}
}

// needsPromotion reports whether the data is a standby's, even if an operator or an interrupted promotion has removed
// standby.signal (protocol.md K22).
func (in Input) needsPromotion() bool {
	wasInStandbyRecovery := in.Observed.InRecovery() && !in.needsCrashRecovery()
	return in.Observed.StandbySignal || wasInStandbyRecovery
}

// hasCrashedAsPrimary reports whether the data has crashed as a primary, whether or not it has been recovered since.
func (in Input) hasCrashedAsPrimary() bool {
	if in.needsCrashRecovery() {
		return true
	}
	if in.Observed.BackupLabel {
		return false // an operator has rewound or replaced the data that the keeper's records describe
	}

	// If an operator has started the primary as a standby, nothing shows any longer whether its shutdown was clean.
	startedAsStandby := in.Stored.RanAsPrimary() && in.Observed.StandbySignal && in.Observed.InRecovery()
	return in.Stored.Crash.Happened() || startedAsStandby
}

// EndAtCrash returns the recorded end of a crashed primary's WAL, if RecordCrash has verified it since the instance
// last ran, and otherwise 0.
func (in Input) EndAtCrash() wal.LSN {
	if end := in.Observed.WALEnd; end.Exact && end.Position == in.Stored.Crash.End {
		return end.Position
	}
	return 0
}

// recoverFirst returns the next step that crashed data needs before it can start as a parked instance. It returns start
// if none is left.
func recoverFirst(in Input, start Start) Step {
	switch {
	case in.hasCrashedAsPrimary() && in.EndAtCrash() == 0:
		return recordCrash(in, start.DB)
	case in.needsCrashRecovery():
		return recoverCrash(in, start.DB)
	default:
		return start
	}
}

// isShutDownPastFork reports whether crashed data has been recovered completely, and has a checkpoint that the source
// lacks. Without one, pg_rewind would do nothing.
func isShutDownPastFork(in Input, found Found) bool {
	fork := found.Source.End(in.Stored.Crash.Timeline)
	isRecovered := in.Observed.WasShutDown() && !in.needsCrashRecovery()
	return isRecovered && in.Observed.Checkpoint >= max(fork, in.EndAtCrash())
}

func uncleanShutdown() Reason { return Because("it ran as a primary and was not shut down cleanly") }

// recordCrash returns the step that determines the end of the WAL, or verifies the recorded one.
func recordCrash(in Input, db *cluster.DB) RecordCrash {
	recorded := in.Stored.Crash
	return RecordCrash{
		Reason:   uncleanShutdown(),
		DB:       db,
		Timeline: recorded.Timeline,
		End:      recorded.End,
		Phase:    cmp.Or(recorded.Phase, state.Crashed),
	}
}

// recordCrashAtFork is recordCrash for a master that was replaced during its recovery in place. The successor may have
// received any part of that recovery's WAL, so the fork stands for the end at the crash.
//
// An end that was recorded before the fork stays. It shows that the disk was rolled back, which the checkpoints of the
// keeper's recovery since then would hide (protocol.md K9).
func recordCrashAtFork(in Input, db *cluster.DB, source wal.Branch) RecordCrash {
	step := RecordCrash{Reason: uncleanShutdown(), DB: db, Phase: state.Crashed}
	timeline := max(in.Observed.CheckpointTimeline, in.Observed.LaterTimeline)
	if fork, _ := source.Left(timeline); fork != 0 {
		step.Timeline, step.End = timeline, fork
	}
	if recorded := in.Stored.Crash; recorded.End != 0 && recorded.Timeline == step.Timeline {
		step.End = min(step.End, recorded.End)
	}
	return step
}

// recoverCrash returns the step that recovers the data. Archiving is off meanwhile. Otherwise the shutdown at the end
// would switch to a new segment, and mark the segment of the fork for archiving, including WAL past the fork.
func recoverCrash(in Input, db *cluster.DB) RecoverCrash {
	config := localRecoveryConfig(in, db)
	config.Recovery = nil
	config.Parameters["archive_mode"] = "off"
	return RecoverCrash{uncleanShutdown(), Run{DB: db, Mode: conf.Parked, Config: config}}
}
