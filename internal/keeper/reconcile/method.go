package reconcile

import (
	"cmp"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// reuse says by which methods data can become a standby's in place.
type reuse struct {
	follow, rewind bool
	// discards reports that the rewind may discard commits. pg_rewind keeps no copy of them, so the user must allow that
	// with usePgrewind (protocol.md K9).
	discards bool
	// cause says why the data doesn't just follow. It completes "from a base backup, because".
	cause string
}

// reuseOf is the table of the methods for data that shares the followed DB's history. A former master that ends before
// the fork is RolledBack, and data that is ahead is refused, so neither gets here.
//
//	its WAL ends           not crashed          crashed as a primary
//	behind the source      follow               -
//	before or at the fork  follow               rewind
//	past the fork          rewind if allowed    rewind if allowed
//	(the fork is unknown)  follow               -
//	(the end is unknown)   -                    -
//
// pg_rewind does nothing to data that doesn't pass a fork. Crashed data always does, with the checkpoint of its
// recovery, and undoing that discards no commit (K34). A rewind needs both the fork and the end, because the WAL
// between them decides whether it is safe (K47, K48).
func reuseOf(f Found) reuse {
	const (
		hasCrashed  = "it has crashed as a master"
		hasDiverged = "its data has diverged"
		endUnknown  = "the end of its WAL could not be determined"
		forkUnknown = "the master no longer reports where it left the data's timeline"
	)
	table := map[wal.Relation]struct{ clean, crashed reuse }{
		wal.Behind:     {reuse{follow: true}, reuse{cause: hasCrashed}},
		wal.BeforeFork: {reuse{follow: true}, reuse{rewind: true, cause: hasCrashed}},
		wal.AtFork:     {reuse{follow: true}, reuse{rewind: true, cause: hasCrashed}},
		wal.PastFork: {
			reuse{rewind: true, discards: true, cause: hasDiverged},
			reuse{rewind: true, discards: true, cause: hasDiverged},
		},
		wal.ForkUnknown: {reuse{follow: true}, reuse{cause: forkUnknown}},
		wal.EndUnknown:  {reuse{cause: endUnknown}, reuse{cause: endUnknown}},
	}
	if f.Role == CrashedAsPrimary {
		return table[f.Relation].crashed
	}
	return table[f.Relation].clean
}

// chooseMethod returns the step with the first of these methods that applies and has not failed:
//
//	Follow, Rewind    as reuseOf says
//	FromBackup        the cluster spec has a resyncConfig, and no upgrade is in the phase UpgradeServed
//	BaseBackup        always
func chooseMethod(in Input, step Resync) Step {
	followed, tried := in.Data.DBs[step.FollowedDB], in.State.Attempts.of(step.DB)

	// The followed DB creates the standby's slot when it applies the generation that lists the standby. A standby that
	// connected earlier would fail, and the master would log an error.
	lacksSlot := followed.Status.Healthy && followed.Status.CurrentGeneration < followed.Generation
	if lacksSlot && in.Now.Sub(tried.AssignedAt) < slotTimeout {
		return Wait{step.Reason}
	}

	step.Method, step.Cause = methodInPlace(in, step, step.DB.Spec.UsePgrewind)
	if step.Method == Rewind && step.Found.Role == CrashedAsPrimary && !isShutDownPastFork(in, step.Found) {
		step.Recovery = new(recoverCrash(in, step.DB))
	}
	if step.Method != "" {
		return step
	}

	found := step.Found
	mayDiscard := step.DB.Spec.UsePgrewind && !step.Forced && !isStandbyCluster(in.Data)
	step.DiscardsDiverged = mayDiscard && found.sharesHistory() && found.Relation == wal.PastFork &&
		found.Hints != HintsLogged

	step.Method = BaseBackup
	if step.Commands = restoreCommands(in, tried); step.Commands != nil {
		step.Method = FromBackup
	} else if tried.RestoreFailed != nil {
		step.Cause += "; the restore by resyncConfig has failed, as the keeper's log explains"
	}
	return step
}

// methodInPlace returns Follow or Rewind, or else the cause for which the data must be replaced.
func methodInPlace(in Input, step Resync, usePgrewind bool) (method ResyncMethod, cause string) {
	found, tried := step.Found, in.State.Attempts.of(step.DB)
	rewindFailure := tried.Rewind.causeWith(step.FollowedDB)
	if cause := obstacleToReuse(step); cause != "" {
		return "", cmp.Or(rewindFailure, cause) // a failed pg_rewind leaves an obstacle
	}

	switch allowed := reuseOf(found); {
	case step.Rewound:
		method, cause = Rewind, rewindFailure
	case allowed.follow:
		method, cause = Follow, cmp.Or(obstacleToFollow(in, step), tried.Follow.causeWith(step.FollowedDB))
	case !allowed.rewind:
		cause = allowed.cause
	case isStandbyCluster(in.Data):
		// Its source is in recovery, which pg_rewind accepts only since PostgreSQL 14 (libpqConnect in
		// pg_rewind/libpq_fetch.c of 13).
		cause = allowed.cause + ", and a standby cluster can't use pg_rewind"
	case allowed.discards && !usePgrewind:
		cause = allowed.cause + ", and usePgrewind is off"
	default:
		method, cause = Rewind, cmp.Or(obstacleToRewind(in, found), rewindFailure)
	}
	if cause != "" {
		return "", cause
	}
	return method, ""
}

// obstacleToReuse returns why the data can neither follow nor be rewound, wherever its WAL ends, or "".
func obstacleToReuse(step Resync) string {
	found := step.Found
	switch {
	case step.Forced:
		return "an operator requested a reinit"
	case found.Role == PromotedManually:
		return "it was promoted manually"
	case found.Role == WALWasReset:
		return "its WAL was reset with pg_resetwal"
	case found.SharesTablespace:
		return "it shared the files of a tablespace with another instance"
	case found.Role == RolledBack:
		return "its disk may have been restored to an earlier state"
	case step.Rewound:
		return ""
	case found.Lineage == NoData:
		return "it had no data"
	case found.Lineage < AmbiguousHistory:
		return "its data was of another cluster or major version"
	case !found.Intact:
		return "a rewind or a restore of its data did not complete"
	case found.Lineage == AmbiguousHistory:
		return "two masters may have used the number of its timeline"
	default:
		return ""
	}
}

// obstacleToFollow returns why data that doesn't end past the fork can't stream as it is, or "". PostgreSQL checks the
// history again, and completely, when it connects.
func obstacleToFollow(in Input, step Resync) string {
	source := in.FollowedReport(in.Data.DBs[step.FollowedDB])
	_, oldest, _ := wal.ParseSegmentName(source.OlderWalFile, in.Observed.WALEnd.SegmentSize) // 0 if unknown
	switch {
	case step.Found.Own.Position < oldest:
		return "the master no longer has the WAL that it needs; maxRetainedWal keeps more"
	case wal.Diverged(step.Found.Source, step.Found.Own):
		return "it has left an earlier timeline at another position than the master"
	default:
		return ""
	}
}

// obstacleToRewind returns why pg_rewind could leave wrong rows, or "". The executor makes the checks that need the
// files.
func obstacleToRewind(in Input, found Found) string {
	hasCrashed := found.Role == CrashedAsPrimary
	switch {
	case hasCrashed && in.EndAtCrash() == 0:
		return "the end of its WAL at the crash could not be determined"
	case found.Hints == HintsOfAnotherTimeline:
		return "its data has diverged before its last timeline, so pg_rewind could leave wrong rows"
	case !hasCrashed && found.Fork() < in.Stored.Leftovers.SkippedAt:
		// Only crashed data has its leftover files removed (protocol.md K48).
		return "a crash has left files in its data whose numbers the master may use again"
	default:
		return ""
	}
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

// LacksUsePgrewind reports whether the step replaces data that would be rewound if usePgrewind were set.
func LacksUsePgrewind(in Input, step Resync) bool {
	method, _ := methodInPlace(in, step, true)
	return method == Rewind && !step.DB.Spec.UsePgrewind
}
