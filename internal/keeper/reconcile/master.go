package reconcile

import (
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// nextForMaster returns the next step toward a running primary.
func nextForMaster(in Input, db *cluster.DB) Step {
	if sw := in.switchoverOf(db); sw.Stops() {
		return nextInSwitchover(in, sw)
	}

	observed := in.Observed
	switch {
	case !observed.Running:
		return startMaster(in, db)
	case in.State.StopCause == StoppedForSwitchover:
		return stop(in, Because("the operation that was shutting it down was aborted; it is started again"))
	case restartMayRepairLogins(in):
		return restart(in, Because("every login failed with an error of the server"))
	case listensElsewhere(in):
		return restart(in, addressChanged(observed.Address, observed.Port))
	case stopsStuckReplay(in, db):
		return stop(in, stuckReplay())
	case observed.LoginsBlocked && !observed.Recovering:
		// The standby has replayed its WAL, and will accept no connections until it is promoted (protocol.md K32).
		return promote(in, db)
	case restoreBlocksPromotion(in, db):
		return stop(in, stalledRestore())
	case !observed.Queried:
		return Wait{Because("waiting for the instance to accept connections")}
	case !observed.Primary:
		return promote(in, db)
	default:
		return nextForPrimary(in, db)
	}
}

// startMaster returns the next step for a master whose instance is down.
func startMaster(in Input, db *cluster.DB) Step {
	// The data ends before a position that it has reported, so it may lack acknowledged commits (protocol.md K14).
	if in.State.LostWALDB == db.UID {
		return Refuse{Reason: dataBehind(db.UID, in.Process.KeeperUID)}
	}

	// Replay has twice ended before the end of the WAL, so a promotion would lose commits (K22).
	if promotion := in.State.Promotion; promotion.EndedEarly == db.UID && promotion.Refused != nil {
		return Refuse{Reason: *promotion.Refused}
	}

	if in.needsPromotion() {
		config := in.Renderer(db).Render(conf.Parked, conf.AllUsers)
		run := Run{DB: db, Mode: conf.Parked, Config: config}
		return recoverFirst(in, Start{Because("elected master, to be promoted"), run})
	}

	// The data has crashed, and the checkpoints of a recovery since then could hide a loss of WAL. The check
	// before the start needs the end at the crash instead, so the recorded one is verified first (K14).
	if in.Stored.Crash.End != 0 && in.EndAtCrash() == 0 {
		return recordCrash(in, db)
	}

	// Users are locked out until the synchronous standbys have every commit that the primary has recovered (K10). The
	// same goes for a pgHBA that only the running instance can check, so that the proxies hold their clients meanwhile.
	run := Run{DB: db, Mode: conf.Primary, Config: in.Renderer(db).Render(conf.Primary, conf.AllUsers)}
	awaitsStandby := run.Config.Parameters[conf.SyncStandbyNames] != ""
	if awaitsStandby || mayBeRolledBack(in) || !conf.ContainsUserHBA(run.Config, db.Spec.PGHBA) {
		run.Config = in.Renderer(db).Render(conf.Primary, conf.InternalOnly)
		run.UsersLockedOut = true
	}
	return Start{Because("master"), run}
}

// nextForPrimary returns the next step for a master that runs as a primary.
func nextForPrimary(in Input, db *cluster.DB) Step {
	if step := prepareForClients(in, db); step != nil {
		return step
	}
	if in.State.UsersLockedOut {
		return Wait{Because("rejecting users until the synchronous standbys have caught up")}
	}

	if step := releaseCommits(in); step != nil {
		return step
	}
	if step := prepareSwitchover(in, db); step != nil {
		return step
	}

	// If a restart is still needed here, prepareForClients has postponed it, because a synchronous standby lags.
	lagging := strings.Join(laggingSyncStandbys(in, db), ", ")
	switch restartNeed(in, db) {
	case restartRequested:
		return Refuse{Reason: requestNeedsSyncStandbys(lagging)}
	case restartDue:
		return Refuse{Reason: restartNeedsSyncStandbys(lagging)}
	default:
		return converged(in)
	}
}

// prepareSwitchover returns the step that a switchover needs from the master before it stops it, or nil. Each of these
// steps is executed once in an attempt.
func prepareSwitchover(in Input, db *cluster.DB) Step {
	sw := in.switchoverOf(db)
	if sw == nil {
		return nil
	}

	isPrepared := in.State.SwitchoverProgress.Attempt == sw.Attempt
	if sw.Phase == cluster.Preparing && !isPrepared {
		return PrepareSwitchover{switchoverReason(in, sw), sw}
	}

	drainsForDemotion := sw.Phase == cluster.Draining && sw.Upstream != nil
	if drainsForDemotion && in.State.DisconnectedAttempt != sw.Attempt {
		return disconnectExternal(in, sw)
	}
	return nil
}

// laggingSyncStandbys names the synchronous standbys that are not known to be in sync.
func laggingSyncStandbys(in Input, db *cluster.DB) []string {
	if !db.Spec.SynchronousReplication {
		return nil
	}

	var names []string
	for _, uid := range db.Spec.SynchronousStandbys {
		if slices.Contains(in.Observed.InSync, uid) {
			continue
		}
		names = append(names, in.Data.NameOf(uid))
	}
	return names
}

// nextInSwitchover stops the master for a switchover, and keeps it down until the switchover's record is deleted. From
// then on the switchover can elect no DB, and the elected master starts as usual (protocol.md W1). The record expires
// with the leader's session, so the master returns even if no new leader is elected.
//
// StopForSwitchover is also returned for an instance that is down already. The step then fails, and the leader rolls
// back at once.
func nextInSwitchover(in Input, sw *cluster.Switchover) Step {
	progress := in.State.SwitchoverProgress
	hasOutcome := progress.Stopped || progress.Failed != ""
	wasAttempted := progress.Attempt == sw.Attempt && hasOutcome
	if wasAttempted || sw.Phase != cluster.Stopping {
		return Idle{Because("the master stays down for %s", sw.Purpose)}
	}
	return StopForSwitchover{switchoverReason(in, sw), sw}
}

func switchoverReason(in Input, sw *cluster.Switchover) Reason {
	if purpose := sw.Purpose; purpose != cluster.ForSwitchover {
		return Because("%s", purpose)
	}
	return Because("switchover to %s", in.Data.NameOf(sw.Target))
}
