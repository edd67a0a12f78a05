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
	observed := in.Observed
	since := in.State.ArchiveReadAt
	// An external primary gets one sleepInterval to come back. If a member has removed the WAL, there is nothing to wait
	// for, even though a WAL receiver appears briefly at each attempt.
	if conf.FollowsExternal(db) {
		since = max(since, in.State.NoReceiverSince)
	}
	isDue := since.IsZero() || in.Now.Sub(since) >= in.Data.Cluster.Spec.Settings().SleepInterval.Duration
	if !observed.AwaitsWAL || observed.ReceiverUp || !isDue {
		return then
	}

	missing := in.MissingWAL(in.Renderer(db).MissingWALCommand())
	if missing.Command == "" {
		return then
	}
	if conf.FollowsExternal(db) {
		return fetchArchivedWAL(in, db, missing)
	}

	// The followed DB removes a segment only after archiving it. Later segments in the archive may be those of a
	// replaced master, so they are not fetched.
	followed := conf.Followed(in.Data, db)
	if followed == nil || !followed.Status.Healthy {
		return then
	}
	missing.TargetTimeline = followed.Status.TimelineID
	_, missing.Until, _ = wal.ParseSegmentName(followed.Status.OlderWalFile, observed.SegmentSize) // 0 if unknown
	if missing.TargetTimeline == 0 || missing.Position >= missing.Until {
		return then
	}
	return fetchArchivedWAL(in, db, missing)
}

func fetchArchivedWAL(in Input, db *cluster.DB, missing postgresql.MissingWAL) Step {
	if needsRestartForFetchedWAL(in) && !in.paused() {
		return stop(in, Because("restore_command needs a restart"))
	}
	return FetchArchivedWAL{DB: db, Missing: missing}
}

// needsRestartForFetchedWAL reports whether the running standby lacks conf.FetchedWALCommand, and can't reload it.
func needsRestartForFetchedWAL(in Input) bool {
	return !in.State.Applied.InstallsFetchedWAL() && in.Observed.MajorVersion < conf.RestoreCommandReloadMajor
}

// restoreStallTimeout is how long a recovery without a sample may make no progress before a promotion restarts it.
const restoreStallTimeout = 10 * time.Second

// restoreBlocksPromotion reports whether the master of a standby cluster must be restarted without the user's
// restore_command to be promoted. If a call takes longer than wal_retrieve_retry_interval, recovery never sleeps, so
// nothing shows that the standby has replayed its WAL and awaits a snapshot (protocol.md K33).
func restoreBlocksPromotion(in Input, db *cluster.DB) bool {
	isToBePromoted := db.UID == in.Data.Cluster.Status.Master && !conf.ServesStandbyCluster(in.Data, db)
	mayRunCommand := in.ExternalArchive().RestoreCommand != "" && !in.State.Applied.InstallsFetchedWAL()
	return isToBePromoted && mayRunCommand && in.State.RestoreStalled
}

// needsRestoreCommandBack reports whether a standby that was restarted for restoreBlocksPromotion lacks WAL. The keeper
// fetches none for an instance without a sample.
func needsRestoreCommandBack(in Input, db *cluster.DB) bool {
	if !in.Observed.LacksWAL || !in.State.Applied.InstallsFetchedWAL() || !conf.FollowsExternal(db) {
		return false
	}
	return in.Renderer(db).MissingWALCommand() == ""
}

func stalledRestore() Reason {
	return Because("before promotion: recovery with restore_command doesn't advance")
}
