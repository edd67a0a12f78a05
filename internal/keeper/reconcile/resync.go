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
	// FollowFailed and RewindFailed are the UID of the followed DB with which that method was unsuitable. They are tried
	// again after a failed base backup, because the source may have been unavailable.
	FollowFailed, RewindFailed string
	// RestoreFailed has the commands with which FromBackup was unsuitable, or is nil.
	RestoreFailed *cluster.ResyncConfig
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

// ResyncFailed means that the step has not brought the DB closer to its data.
func ResyncFailed(step Resync) Result {
	return func(s *State) {
		s.Attempts = s.Attempts.of(step.DB)
		switch step.Method {
		case Follow:
			s.Attempts.FollowFailed = step.FollowedDB
		case Rewind:
			s.Attempts.RewindFailed = step.FollowedDB
		case FromBackup:
			s.Attempts.RestoreFailed = step.Commands
		default:
			s.Attempts.FollowFailed = ""
			s.Attempts.RewindFailed = ""
		}
	}
}

// resync returns the next step toward making db a standby of the followed DB. A former master takes this path too,
// because the sentinel assigns its keeper a new DB.
//
//  1. Stop the instance.
//  2. Find where the local WAL ends, and drop the slots from its time as master. Refuse if the local data is ahead of
//     the followed DB (prepareLocalData).
//  3. Try the cheapest method that applies (chooseMethod). If the method turns out to be unsuitable, the executor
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
	case promotedManually(in):
		step.KeepOldData = true
		return chooseMethod(in, step)
	}

	local := assessLocalData(in, followed)
	if first := prepareLocalData(in, db, followed, local); first != nil {
		return first
	}

	source := in.FollowedReport(followed)
	wasForced := in.Stored.DB.Initializing && in.Stored.Rejoin.Forced // in an earlier attempt, perhaps for another DB
	step.Forced = in.Records.ResyncForced || wasForced
	step.KeepOldData = diskRolledBack(in, source)
	step.Rewound = local.sameSystem && isRewoundTo(in, followed)
	if local.intact && local.sameHistory && !step.KeepOldData {
		_, end := in.Observed.MinimumEnd()
		step.Fork = &wal.Fork{Master: SourceBranch(source), OwnEnd: end, RedoAtCrash: in.Stored.Crash.Redo}
	}
	return chooseMethod(in, step)
}

// localData says how the data in the keeper's directory relates to that of the followed DB. All fields are false if
// there is no data, or only that of an unfinished restore.
type localData struct {
	// mayBeSameSystem reports that the two have the same system ID, or that both IDs are unknown.
	mayBeSameSystem bool
	// sameSystem reports that they have the same known system ID. The remaining fields imply it.
	sameSystem bool
	// intact reports that no rewind or restore has begun to modify the local data.
	intact bool
	// sameHistory reports that a timeline's number means the same WAL to both. Only then can their timelines and positions
	// be compared (protocol.md K7).
	sameHistory bool
}

func assessLocalData(in Input, followed *cluster.DB) localData {
	hasOwnData := in.Observed.Initialized && !in.HasRestoredData()
	mayBeSameSystem := hasOwnData && in.Observed.SystemID == followed.Status.SystemID
	sameSystem := mayBeSameSystem && in.Observed.SystemID != ""
	return localData{
		mayBeSameSystem: mayBeSameSystem,
		sameSystem:      sameSystem,
		intact:          sameSystem && in.Stored.DataPhase() != state.Rewriting,
		sameHistory:     sameSystem && !in.Records.AmbiguousTimeline,
	}
}

// prepareLocalData returns the step that the stopped data needs before a method can be chosen, or nil.
func prepareLocalData(in Input, db, followed *cluster.DB, local localData) Step {
	source := in.FollowedReport(followed)

	// The end of a crashed primary's WAL must be read from its files, before a recovery adds to it (protocol.md K34).
	if local.intact && in.hasCrashedAsPrimary() {
		if in.Stored.Crash.Phase == state.RecoveredInPlace {
			return recordCrashAtFork(in, db, source)
		}
		if in.EndAtCrash() == 0 && !in.State.Attempts.of(db).EndNotFound {
			return recordCrash(in, db)
		}
	}

	// If the local data is ahead of the DB that would replace it, the store or that DB's disk has been restored to an
	// earlier state. The local data may then be the only copy of the latest commits (K9).
	timeline, position := in.Observed.MinimumEnd()
	if local.sameHistory && isAhead(timeline, position, source) {
		return Refuse{Reason: dataAhead(timeline, position, in.Data.NameOf(followed.UID), in.Process.Setup.DataDir)}
	}

	// The end is sought even if the history is ambiguous, because it may show that the data has never reached the
	// ambiguous timeline.
	if local.intact && seeksWALEnd(in, db) {
		return findWALEnd(in, db)
	}
	if local.mayBeSameSystem && in.Stored.HasMasterSlots() {
		return dropMasterSlots(in)
	}
	return nil
}

// chooseMethod returns the step with the first of these methods that applies and has not failed:
//
//	Follow         the local WAL is a prefix of the followed DB's, and the data has not crashed as a primary (canFollow)
//	Rewind         the data has crashed without passing a fork, or may pass one and usePgrewind is set (canRewind)
//	FromBackup     the cluster spec has a resyncConfig, and no upgrade is in the phase UpgradeServed (restoreCommands)
//	BaseBackup     always applies
func chooseMethod(in Input, step Resync) Step {
	followed, tried := in.Data.DBs[step.FollowedDB], in.State.Attempts.of(step.DB)
	source := in.FollowedReport(followed)

	// The followed DB creates the standby's slot when it applies the generation that lists the standby. A standby that
	// connected earlier would fail, and the master would log an error.
	lacksSlot := followed.Status.Healthy && followed.Status.CurrentGeneration < followed.Generation
	if lacksSlot && in.Now.Sub(tried.AssignedAt) < slotTimeout {
		return Wait{step.Reason}
	}

	if step.mayReuseData() {
		mayFollow := !step.Rewound && canFollow(in, source)
		if mayFollow && tried.FollowFailed != followed.UID {
			step.Method = Follow
			return step
		}

		mayRewind := step.Rewound || canRewind(in, step.DB.Spec.UsePgrewind, source)
		if mayRewind && tried.RewindFailed != followed.UID {
			step.Method = Rewind
			if in.hasCrashedAsPrimary() && !isShutDownPastFork(in, source) {
				step.Recovery = new(recoverCrash(in, step.DB))
			}
			return step
		}
	}

	if commands := restoreCommands(in, tried); commands != nil {
		step.Method = FromBackup
		step.Commands = commands
	}
	return step
}

// mayReuseData reports whether Follow and Rewind may be tried, which turn the local data into the standby's. That data
// must be known to have the followed DB's history: it has a Fork, or has been rewound already.
func (r Resync) mayReuseData() bool {
	if r.KeepOldData || r.Forced {
		return false
	}
	return r.Fork != nil || r.Rewound
}

// restoreCommands returns the commands with which FromBackup may be tried, or nil.
func restoreCommands(in Input, tried ResyncAttempts) *cluster.ResyncConfig {
	commands := in.Data.Cluster.Spec.ResyncConfig
	switch {
	case commands == nil:
		return nil
	case in.Data.Upgrade().In(cluster.UpgradeServed):
		return nil // the backups were made with the old version
	case tried.RestoreFailed != nil && *tried.RestoreFailed == *commands:
		return nil // they are tried again only after the user has changed them
	}
	return commands
}

// isRewoundTo reports whether pg_rewind has completed with that source, and the data has stayed in recovery since.
func isRewoundTo(in Input, source *cluster.DB) bool {
	return in.Stored.IsRewound() && in.Stored.Rejoin.RewindSource == source.UID && in.Observed.InRecovery()
}

// isAhead reports whether a position lies beyond the source's. A replaced master may have a higher position than its
// successor, but on an earlier timeline. That data has diverged, and is not ahead.
func isAhead(timeline uint64, position wal.LSN, source cluster.PostgresState) bool {
	if timeline != source.TimelineID {
		return timeline > source.TimelineID
	}
	return position > source.XLogPos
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

// canRewind reports whether pg_rewind may be tried. pg_rewind keeps no copy of the old data, so the user must allow it
// with usePgrewind wherever it may discard a commit (protocol.md K9).
func canRewind(in Input, usePgrewind bool, source cluster.PostgresState) bool {
	// The source in a standby cluster is in recovery, which pg_rewind accepts only since PostgreSQL 14 (libpqConnect in
	// pg_rewind/libpq_fetch.c of 13).
	if isStandbyCluster(in.Data) {
		return false
	}
	timeline, position := in.Observed.MinimumEnd()
	if timeline >= source.TimelineID {
		return false // there is no fork to rewind to
	}

	endsBeforeFork := in.Observed.WALEnd.Exact && position <= SourceBranch(source).End(timeline)
	if in.hasCrashedAsPrimary() {
		// The source reports only the last entries of its timeline history, and without the fork nothing rules out a
		// rollback of the disk.
		if _, known := SourceBranch(source).Left(timeline); !known {
			return false
		}
		// Crash recovery writes a checkpoint past the fork, so pg_rewind always has something to undo. If the WAL ended
		// before the fork at the crash, it discards no commit, and needs no permission (K34).
		return in.EndAtCrash() != 0 && (usePgrewind || endsBeforeFork)
	}

	// For data that ends before the fork, pg_rewind would report success and change nothing.
	return usePgrewind && !endsBeforeFork
}

// LacksUsePgrewind reports whether the step replaces data that would be rewound if usePgrewind were set.
func LacksUsePgrewind(in Input, step Resync) bool {
	if step.Fork == nil || step.Forced {
		return false
	}
	source := in.FollowedReport(in.Data.DBs[step.FollowedDB])
	return !canRewind(in, step.DB.Spec.UsePgrewind, source) && canRewind(in, true, source)
}

// canFollow reports whether the local WAL is a prefix of the source's, so that the instance can stream as it is.
// PostgreSQL checks that again, with the complete history, when it connects.
func canFollow(in Input, source cluster.PostgresState) bool {
	end := in.Observed.WALEnd
	if !end.Exact {
		return false
	}
	if in.hasCrashedAsPrimary() {
		return false // it may have files that no WAL describes (protocol.md K34)
	}
	if source.TimelineID == end.Timeline && source.XLogPos < end.Position {
		return false // it has WAL that the source lacks
	}

	_, oldest, _ := wal.ParseSegmentName(source.OlderWalFile, end.SegmentSize) // 0 if unknown
	if end.Position < oldest {
		return false // the source has removed the WAL that follows
	}
	own := wal.Branch{Timeline: end.Timeline, Position: end.Position, History: end.History}
	return !wal.Diverged(SourceBranch(source), own)
}

// diskRolledBack reports whether the disk of a former master was, or may have been, restored to an earlier state.
//
// The successor has received all WAL up to the fork from the former master. So if the former master's WAL ends before
// the fork, its disk must have been restored. An operator or a keeper of 0.17 may have started that data as a primary
// since. It then has different WAL at the lost positions, which no comparison of positions reveals (protocol.md K9).
// The keeper's own crash recovery writes such WAL too, and pg_rewind may take its checkpoint for a common one.
//
// Data that has belonged to no DB is a backup and may end anywhere, unless it has crashed as a primary.
func diskRolledBack(in Input, source cluster.PostgresState) bool {
	stored, end := in.Stored, in.Observed.WALEnd

	// Just after a promotion, the keeper's state still names the followed DB, so only the data shows the role. The master
	// of a standby cluster follows no DB either, but it has written no WAL of its own.
	followedNoDB := stored.DB.UID != "" && stored.Followed.DB == ""
	hasCrashed := in.hasCrashedAsPrimary()
	wasMaster := (followedNoDB || hasCrashed) && !isStandbyCluster(in.Data)

	fork, _ := SourceBranch(source).Left(end.Timeline) // 0 if unknown
	endsBeforeFork := end.Exact && end.Position < fork

	switch {
	case stored.DB.Initializing:
		// The state has what was found when the resync began, and no longer shows the former role. Crashed data still
		// shows it, and is checked again, because the source may have reported the fork only since then.
		isFoundLate := hasCrashed && wasMaster && endsBeforeFork
		return stored.Rejoin.DiskRolledBack || isFoundLate
	case !wasMaster:
		return false
	case !end.Exact:
		// The search for the end has failed. If the timeline is ambiguous too, nothing rules out a rollback.
		return in.Records.AmbiguousTimeline
	default:
		return endsBeforeFork
	}
}

func isStandbyCluster(cd *cluster.ClusterData) bool {
	return cd.Cluster.Spec.Settings().Role != cluster.RoleMaster
}

// SourceBranch returns the history in a report of the followed DB.
func SourceBranch(source cluster.PostgresState) wal.Branch {
	return wal.Branch{Timeline: source.TimelineID, Position: source.XLogPos, History: source.TimelinesHistory}
}
