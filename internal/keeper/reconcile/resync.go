package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// keepAllWAL is a wal_keep_size with which an instance removes no WAL.
	keepAllWAL = "2147483647"
	// slotTimeout is for how long after its assignment a new standby waits for its replication slot. The wait must be
	// limited, because the followed DB may be unable to apply its generation until this standby streams.
	slotTimeout = 5 * time.Second
)

// ResyncAttempts is what this process has tried to give the assigned DB its data. A new process tries every method
// again; what must survive a crash is in state.Rejoin.
type ResyncAttempts struct {
	DB         string // UID
	AssignedAt mono.Time
	// EndNotFound reports that the search for the end of the local WAL has failed or timed out. It is not repeated.
	EndNotFound bool
	// Follow and Rewind are the last failures of these methods. They are tried again after a failed base backup, because
	// the source may have been unavailable.
	Follow, Rewind Failure
	// RestoreFailed has the commands with which FromBackup was unsuitable, or is nil.
	RestoreFailed *cluster.ResyncConfig
}

// Failure says that a method was unsuitable with a followed DB. The zero value means that it has not failed.
type Failure struct {
	FollowedDB string // UID
	Cause      string // as Resync.Cause
}

func (f Failure) causeWith(followedDB string) string {
	if f.FollowedDB != followedDB {
		return ""
	}
	return f.Cause
}

func (r ResyncAttempts) of(db *cluster.DB) ResyncAttempts {
	if r.DB != db.UID {
		return ResyncAttempts{DB: db.UID}
	}
	return r
}

// WALEndNotFound means that a FindWALEnd or a RecordCrash for db has failed, and is not repeated in its resync.
func WALEndNotFound(db *cluster.DB) Result {
	return func(s *State) {
		s.Attempts = s.Attempts.of(db)
		s.Attempts.EndNotFound = true
	}
}

// ResyncFailed means that the step has not brought the DB closer to its data. message is that of the error.
func ResyncFailed(step Resync, message string) Result {
	return func(s *State) {
		s.Attempts = s.Attempts.of(step.DB)
		switch step.Method {
		case Follow:
			s.Attempts.Follow = Failure{step.FollowedDB, "its data did not stream: " + message}
		case Rewind:
			s.Attempts.Rewind = Failure{step.FollowedDB, "it could not be rewound: " + message}
		case FromBackup:
			s.Attempts.RestoreFailed = step.Commands
		default:
			s.Attempts.Follow = Failure{}
			s.Attempts.Rewind = Failure{}
		}
	}
}

// resync returns the next step toward making db a standby of the followed DB. A former master takes this path too,
// because the sentinel assigns its keeper a new DB.
//
//  1. Stop the instance.
//  2. Conclude what the data is, relative to the followed DB (assess).
//  3. Find where its WAL ends if that is unknown, and drop the slots from its time as master. Refuse if it is ahead of
//     the followed DB (prepareLocalData).
//  4. Try the cheapest method that applies (chooseMethod). If the method turns out to be unsuitable, the executor
//     applies ResyncFailed, and the next call chooses another.
func resync(in Input, db *cluster.DB) Step {
	followed := conf.Followed(in.Data, db)
	followsMember := followed != nil && db.Spec.FollowConfig.Type == cluster.FollowInternal
	if !followsMember || followed.Status.ListenAddress == "" {
		return Refuse{Reason: Because("the db to copy is not in the cluster data or has no address")}
	}

	config := in.Renderer(db).Render(conf.Standby, conf.AllUsers)
	step := Resync{
		Reason:     Because("db %v must be resynchronized from keeper %v", db.UID, followed.Spec.KeeperUID),
		Run:        Run{DB: db, Mode: conf.Standby, Config: config, UpstreamHistory: upstreamHistory(in, db)},
		FollowedDB: followed.UID,
		Method:     BaseBackup,
	}
	switch {
	case in.HasCompleteBackup():
		return step // the keeper was interrupted after the base backup, which only has to be recorded
	case in.Observed.Running:
		return stop(in, Because("it must be resynchronized as db %v", db.UID))
	}

	found := assess(in, followed)
	step.Found = found
	if found.Role == PromotedManually || found.Role == WALWasReset {
		return chooseMethod(in, step)
	}
	if first := prepareLocalData(in, db, followed, found); first != nil {
		return first
	}

	wasForced := in.Stored.DB.Initializing && in.Stored.Rejoin.Forced // in an earlier attempt, perhaps for another DB
	step.Forced = in.Records.ResyncForced || wasForced
	step.Rewound = found.Lineage >= AmbiguousHistory && isRewoundTo(in, followed)
	if found.sharesHistory() {
		step.Fork = &wal.Fork{Master: found.Source, OwnEnd: found.Own.Position, RedoAtCrash: in.Stored.Crash.Redo}
	}
	return chooseMethod(in, step)
}

// prepareLocalData returns the step that the stopped data needs before a method can be chosen, or nil.
func prepareLocalData(in Input, db, followed *cluster.DB, found Found) Step {
	// The end of a crashed primary's WAL must be read from its files, before a recovery adds to it (protocol.md K34).
	if found.Intact && in.hasCrashedAsPrimary() {
		if in.Stored.Crash.Phase == state.RecoveredInPlace {
			return recordCrashAtFork(in, db, found.Source)
		}
		if in.EndAtCrash() == 0 && !in.State.Attempts.of(db).EndNotFound {
			return recordCrash(in, db)
		}
	}

	if found.isAhead() {
		source := in.Data.NameOf(followed.UID)
		return Refuse{Reason: dataAhead(found.Own.Timeline, found.Own.Position, source, in.Process.Setup.DataDir)}
	}

	// The end is sought even if the history is ambiguous, because it may show that the data has never reached the
	// ambiguous timeline.
	if found.Intact && !found.SharesTablespace && seeksWALEnd(in, db) {
		return findWALEnd(in, db)
	}
	if found.Lineage >= UnknownSystem && in.Stored.HasMasterSlots() {
		return dropMasterSlots(in)
	}
	return nil
}

// isRewoundTo reports whether pg_rewind has completed with that source, and the data has stayed in recovery since.
func isRewoundTo(in Input, source *cluster.DB) bool {
	return in.Stored.IsRewound() && in.Stored.Rejoin.RewindSource == source.UID && in.Observed.InRecovery()
}

// findWALEnd returns the step that replays all local WAL. Only then can the data be compared with the followed DB's,
// or be rewound.
func findWALEnd(in Input, db *cluster.DB) Step {
	why := Because("to determine where the local WAL ends before the data becomes db %v", db.UID)
	return FindWALEnd{why, Run{DB: db, Mode: conf.Parked, Config: localRecoveryConfig(in, db)}}
}

// localRecoveryConfig returns the configuration for replaying the local WAL. Meanwhile no WAL may be removed, because
// pg_rewind reads it, and wal_log_hints must still show how the data was written (protocol.md K37).
func localRecoveryConfig(in Input, db *cluster.DB) conf.Config {
	config := in.Renderer(db).Render(conf.Parked, conf.InternalOnly)
	config.KeepsHints = true
	config.Parameters["wal_keep_size"] = keepAllWAL
	config.Parameters["lc_messages"] = "C" // for postgresql.IsHostFailure
	if config.Parameters[conf.ArchiveCommand] != "" {
		// With archive_mode = always, even a standby archives, and this one may have WAL past the fork.
		config = conf.SuspendArchiving(config)
	}
	return config
}
