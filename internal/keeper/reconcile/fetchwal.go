package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// FetchArchivedWAL gives a running standby WAL from the archive, because it can't stream that (protocol.md K33).
type FetchArchivedWAL struct {
	Reason
	DB      *cluster.DB
	Missing postgresql.MissingWAL
}

// ArchiveRead means that a FetchArchivedWAL has ended, with or without success.
func ArchiveRead(now mono.Time) Result {
	return func(s *State) { s.ArchiveReadAt = now }
}

// MissingWAL returns the request for all that a restore_command has beyond the WAL of the observed standby.
func (in Input) MissingWAL(command string) postgresql.MissingWAL {
	return postgresql.MissingWAL{
		Command:     command,
		SegmentSize: in.Observed.SegmentSize,
		Timeline:    in.Observed.TimelineID,
		Position:    in.Observed.Position,
	}
}

// fetchArchivedWALFirst returns a FetchArchivedWAL if one is due, and otherwise the step then. A fetch is due every
// sleepInterval while a standby can't stream from an external primary, or needs WAL that the followed DB has removed.
func fetchArchivedWALFirst(in Input, db *cluster.DB, then Step) Step {
	if !in.Observed.CannotStream() || !isFetchDue(in, db) {
		return then
	}
	missing, needed := walToFetch(in, db)
	if !needed {
		return then
	}

	if needsRestartForFetchedWAL(in) && !in.paused() {
		return stop(in, Because("restore_command needs a restart"))
	}
	return FetchArchivedWAL{DB: db, Missing: missing}
}

// isFetchDue reports whether a sleepInterval has passed since the last fetch.
func isFetchDue(in Input, db *cluster.DB) bool {
	since := in.State.ArchiveReadAt

	// An external primary may only be restarting, so it also gets one sleepInterval to come back. A member that has
	// removed the WAL gets no such time: it will never send that WAL, and the WAL receiver that appears briefly at each
	// attempt would postpone the fetch again and again.
	if conf.FollowsExternal(db) {
		since = max(since, in.State.NoReceiverSince)
	}
	return since.IsZero() || in.Now.Sub(since) >= in.Data.Cluster.Spec.Settings().SleepInterval.Duration
}

// walToFetch returns the WAL that a standby which can't stream should get from the archive, and whether there is any.
func walToFetch(in Input, db *cluster.DB) (missing postgresql.MissingWAL, needed bool) {
	missing = in.MissingWAL(in.Renderer(db).MissingWALCommand())
	if in.Observed.Connecting {
		missing.Position = in.Observed.Replayed // what it has received beyond that is an incomplete record
	}
	if missing.Command == "" {
		return missing, false
	}
	if conf.FollowsExternal(db) {
		return missing, true
	}

	// The standby fetches only the segments that the followed DB has removed. Those are certainly in the archive, because
	// a segment is removed only after it was archived. Later segments in the archive may be those of a replaced master.
	followed := conf.Followed(in.Data, db)
	if followed == nil || !followed.Status.Healthy {
		return missing, false
	}
	missing.TargetTimeline = followed.Status.TimelineID
	_, missing.Until, _ = wal.ParseSegmentName(followed.Status.OlderWalFile, in.Observed.SegmentSize) // 0 if unknown
	return missing, missing.TargetTimeline != 0 && missing.Position < missing.Until
}

// needsRestartForFetchedWAL reports whether the running standby lacks conf.FetchedWALCommand, and can't reload it.
func needsRestartForFetchedWAL(in Input) bool {
	return !in.State.Applied.InstallsFetchedWAL() && in.Observed.MajorVersion < conf.RestoreCommandReloadMajor
}

// restoreStallTimeout is how long a recovery without a sample may make no progress before a promotion restarts it.
const restoreStallTimeout = 10 * time.Second

// restoreBlocksPromotion reports whether the master of a standby cluster must be restarted without the user's
// restore_command to be promoted (protocol.md K33).
//
// A standby that has replayed its WAL and awaits a snapshot accepts no connections. The keeper recognizes that state
// by a recovery that sleeps. But if each call of restore_command takes longer than wal_retrieve_retry_interval,
// recovery never sleeps, so the standby would never be promoted.
func restoreBlocksPromotion(in Input, db *cluster.DB) bool {
	isToBePromoted := db.UID == in.Data.Cluster.Status.Master && !conf.ServesStandbyCluster(in.Data, db)
	mayRunCommand := in.ExternalArchive().RestoreCommand != "" && !in.State.Applied.InstallsFetchedWAL()
	return isToBePromoted && mayRunCommand && in.State.RestoreStalled
}

// needsRestoreCommandBack reports whether a standby that was restarted for restoreBlocksPromotion can't become
// consistent without the archive. The keeper fetches no WAL for an instance without a sample, so PostgreSQL must run
// the user's command again.
func needsRestoreCommandBack(in Input, db *cluster.DB) bool {
	if !in.Observed.LacksWAL || !in.State.Applied.InstallsFetchedWAL() || !conf.FollowsExternal(db) {
		return false
	}
	// The keeper has no command to fetch with if the next configuration leaves the archive to PostgreSQL.
	return in.Renderer(db).MissingWALCommand() == ""
}

func stalledRestore() Reason {
	return Because("before promotion: recovery with restore_command doesn't advance")
}
