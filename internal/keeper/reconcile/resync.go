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
	// slotTimeout is for how long after its assignment a new standby waits for its replication slot. The followed DB may
	// be unable to apply its generation until that standby streams.
	slotTimeout = 5 * time.Second
)

// ResyncAttempts is what this process has tried to give the assigned DB its data. A new process tries every method
// again; what must survive a crash is in state.Rejoin.
type ResyncAttempts struct {
	DB         string // UID
	AssignedAt mono.Time
	// EndNotFound reports that local recovery has failed or timed out. It is not tried again.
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
			s.Attempts.FollowFailed, s.Attempts.RewindFailed = "", ""
		}
	}
}

// resync returns the next step toward making db a standby of the followed DB. A former master takes this path too,
// because the sentinel assigns its keeper a new DB.
//
//  1. Stop the instance.
//  2. Refuse if the local data is ahead of the followed DB.
//  3. Find where the local WAL ends (FindWALEnd, or RecordCrash), and drop the slots from its time as master.
//  4. Try the cheapest method that applies (chooseMethod). If the method turns out to be unsuitable, the executor
//     applies ResyncFailed, and the next call chooses another.
func resync(in Input, db *cluster.DB) Step {
	followed := conf.Followed(in.Data, db)
	if followed == nil || db.Spec.FollowConfig.Type != cluster.FollowInternal || followed.Status.ListenAddress == "" {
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
		return step
	case in.Observed.Running:
		return stop(in, Because("it must be resynchronized as db %v", db.UID))
	case promotedManually(in):
		step.KeepOldData = true
		return chooseMethod(in, step, false)
	}

	source := in.FollowedReport(followed)
	hasOwnData := in.Observed.Initialized && !in.HasRestoredData()
	sameSystem := hasOwnData && in.Observed.SystemID == followed.Status.SystemID
	sameKnownSystem := sameSystem && in.Observed.SystemID != ""
	intact := sameKnownSystem && in.Stored.DataPhase() != state.Rewriting
	// Timeline numbers and positions can be compared only within one unambiguous history.
	sameHistory := sameKnownSystem && !in.Records.AmbiguousTimeline
	reusable := intact && sameHistory

	switch timeline, position := in.Observed.MinimumEnd(); {
	case intact && in.hasCrashedAsPrimary() && in.Stored.Crash.Phase == state.RecoveredInPlace:
		return recordCrashAtFork(in, db, source)
	case intact && in.hasCrashedAsPrimary() && in.EndAtCrash() == 0 && !in.State.Attempts.of(db).EndNotFound:
		return recordCrash(in, db)
	case sameHistory && isAhead(timeline, position, source):
		// The store doesn't reflect the current state of this cluster (protocol.md K9).
		return Refuse{Reason: dataAhead(timeline, position, in.Data.NameOf(followed.UID), in.Process.Setup.DataDir)}
	case intact && seeksWALEnd(in, db): // the end may show that the data has never reached an ambiguous timeline
		return findWALEnd(in, db)
	case sameSystem && in.Stored.HasMasterSlots():
		return dropMasterSlots(in)
	}

	step.KeepOldData = diskRolledBack(in, source)
	step.Forced = in.Records.ResyncForced || (in.Stored.DB.Initializing && in.Stored.Rejoin.Forced)
	if reusable && !step.KeepOldData {
		_, end := in.Observed.MinimumEnd()
		step.Fork = &wal.Fork{Master: SourceBranch(source), OwnEnd: end, RedoAtCrash: in.Stored.Crash.Redo}
	}
	step.Rewound = sameKnownSystem && isRewoundTo(in, followed)
	return chooseMethod(in, step, (reusable || step.Rewound) && !step.KeepOldData && !step.Forced)
}

// chooseMethod returns the step with the first of these methods that applies and has not failed:
//
//	Follow         the local WAL is a prefix of the followed DB's, and the data has not crashed as a primary (canFollow)
//	Rewind         the data has crashed without passing a fork, or may pass one and usePgrewind is set (canRewind)
//	FromBackup     the cluster spec has a resyncConfig, and no upgrade is in the phase UpgradeServed
//	BaseBackup     always applies
//
// inPlace allows Follow and Rewind, which reuse the local data.
func chooseMethod(in Input, step Resync, inPlace bool) Step {
	followed, tried := in.Data.DBs[step.FollowedDB], in.State.Attempts.of(step.DB)
	source, commands := in.FollowedReport(followed), in.Data.Cluster.Spec.ResyncConfig
	if in.Data.Upgrade().In(cluster.UpgradeServed) {
		commands = nil // the backups are of the old version
	}

	// The followed DB creates the slot with the generation that lists the standby. One that connected earlier would
	// fail, and the master would log an error.
	lacksSlot := followed.Status.Healthy && followed.Status.CurrentGeneration < followed.Generation
	mayRewind := step.Rewound || canRewind(in, step.DB.Spec.UsePgrewind, source)

	switch {
	case lacksSlot && in.Now.Sub(tried.AssignedAt) < slotTimeout:
		return Wait{step.Reason}
	case inPlace && !step.Rewound && tried.FollowFailed != followed.UID && canFollow(in, source):
		step.Method = Follow
	case inPlace && tried.RewindFailed != followed.UID && mayRewind:
		step.Method = Rewind
		if in.hasCrashedAsPrimary() && !isShutDownPastFork(in, source) {
			step.Recovery = new(recoverCrash(in, step.DB))
		}
	case commands != nil && (tried.RestoreFailed == nil || *tried.RestoreFailed != *commands):
		step.Method, step.Commands = FromBackup, commands
	}
	return step
}

// isRewoundTo reports whether pg_rewind has completed with that source, and the data has stayed in recovery since.
func isRewoundTo(in Input, source *cluster.DB) bool {
	return in.Stored.IsRewound() && in.Stored.Rejoin.RewindSource == source.UID && in.Observed.InRecovery()
}

// isAhead reports whether a position lies beyond the source's. WAL past a fork that the cluster has made is on an
// earlier timeline, and so is not ahead.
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
		config = conf.SuspendArchiving(config) // with archive_mode = always it would archive WAL past the fork
	}
	return config
}

// canRewind reports whether pg_rewind may be tried. It keeps no old data, so it needs usePgrewind if it may discard a
// commit (protocol.md K9). The source in a standby cluster is in recovery, which pg_rewind accepts only since
// PostgreSQL 14 (libpqConnect in pg_rewind/libpq_fetch.c of 13).
func canRewind(in Input, usePgrewind bool, source cluster.PostgresState) bool {
	timeline, position := in.Observed.MinimumEnd()
	endsBeforeFork := in.Observed.WALEnd.Exact && position <= SourceBranch(source).End(timeline)
	switch {
	case isStandbyCluster(in.Data) || timeline >= source.TimelineID:
		return false
	case in.hasCrashedAsPrimary(): // the checkpoint of its recovery is past the fork
		return in.EndAtCrash() != 0 && (usePgrewind || endsBeforeFork)
	default: // before the fork, pg_rewind would report success and change nothing
		return usePgrewind && !endsBeforeFork
	}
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
	if !end.Exact || in.hasCrashedAsPrimary() { // protocol.md K34
		return false
	}
	if source.TimelineID == end.Timeline && source.XLogPos < end.Position {
		return false
	}

	_, oldest, _ := wal.ParseSegmentName(source.OlderWalFile, end.SegmentSize) // 0 if unknown
	if end.Position < oldest {
		return false // the source has removed the WAL that follows
	}
	own := wal.Branch{Timeline: end.Timeline, Position: end.Position, History: end.History}
	return !wal.Diverged(SourceBranch(source), own)
}

// diskRolledBack reports whether a former master's WAL ends, or may end, before its successor forked off. The
// successor received all WAL up to the fork from the former master, so the former master's disk must have been restored
// to an earlier state. An operator or a keeper of 0.17 may have started that data as a primary since. It then has
// different WAL at the lost positions, which no comparison of positions reveals (protocol.md K9). Data that belonged to
// no DB is a backup, and may end anywhere.
func diskRolledBack(in Input, source cluster.PostgresState) bool {
	stored, end := in.Stored, in.Observed.WALEnd
	wasMaster := stored.DB.UID != "" && stored.Followed.DB == "" && !isStandbyCluster(in.Data)
	switch {
	case stored.DB.Initializing:
		return stored.Rejoin.DiskRolledBack // as found when the resync began
	case !wasMaster:
		return false
	case !end.Exact:
		return in.Records.AmbiguousTimeline // the search for the end has failed
	default:
		fork, _ := SourceBranch(source).Left(end.Timeline) // 0 if unknown
		return end.Position < fork
	}
}

func isStandbyCluster(cd *cluster.ClusterData) bool {
	return cd.Cluster.Spec.Settings().Role != cluster.RoleMaster
}

// SourceBranch returns the history in a report of the followed DB.
func SourceBranch(source cluster.PostgresState) wal.Branch {
	return wal.Branch{Timeline: source.TimelineID, Position: source.XLogPos, History: source.TimelinesHistory}
}
