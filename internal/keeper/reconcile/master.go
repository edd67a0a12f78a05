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

func startMaster(in Input, db *cluster.DB) Step {
	switch {
	case in.State.LostWALDB == db.UID: // K14
		return Refuse{Reason: dataBehind(db.UID, in.Process.KeeperUID)}
	case in.State.Promotion.EndedEarly == db.UID && in.State.Promotion.Refused != nil: // K22
		return Refuse{Reason: *in.State.Promotion.Refused}
	case in.needsPromotion():
		config := in.Renderer(db).Render(conf.Parked, conf.AllUsers)
		run := Run{DB: db, Mode: conf.Parked, Config: config}
		return recoverFirst(in, Start{Because("elected master, to be promoted"), run})
	case in.Stored.Crash.End != 0 && in.EndAtCrash() == 0: // K14 needs that end
		return recordCrash(in, db)
	default:
		config := in.Renderer(db).Render(conf.Primary, conf.InternalOnly)
		run := Run{DB: db, Mode: conf.Primary, Config: config, UsersLockedOut: true}
		return Start{Because("master"), run}
	}
}

// nextForPrimary returns the next step for a master that runs as a primary.
func nextForPrimary(in Input, db *cluster.DB) Step {
	if step := prepareForClients(in, db); step != nil {
		return step
	}
	if in.State.UsersLockedOut {
		return Wait{Because("rejecting users until the synchronous standbys have caught up")}
	}

	sw := in.switchoverOf(db)
	if sw != nil && sw.Phase == cluster.Preparing && in.State.SwitchoverProgress.Attempt != sw.Attempt {
		return PrepareSwitchover{switchoverReason(in, sw), sw}
	}
	if sw != nil && sw.Phase == cluster.Draining && sw.Upstream != nil && in.State.DisconnectedAttempt != sw.Attempt {
		return disconnectExternal(in, sw)
	}

	lagging := strings.Join(laggingSyncStandbys(in, db), ", ")
	switch restartNeed(in, db) { // restartIfNeeded has postponed the restart
	case restartRequested:
		return Refuse{Reason: requestNeedsSyncStandbys(lagging)}
	case restartDue:
		return Refuse{Reason: restartNeedsSyncStandbys(lagging)}
	default:
		return converged(in)
	}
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
	attempted := progress.Attempt == sw.Attempt && (progress.Stopped || progress.Failed != "")
	if attempted || sw.Phase != cluster.Stopping {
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
