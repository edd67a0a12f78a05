package plan

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
)

// updateRestartTurn decides which keeper may restart its instance, and reports a member that stops the restarts.
// Standbys that restart together would block commits and leave no candidate, so at most one DB has the turn: that of
// the first step of Restarts (protocol.md S25). The DBs must have their new generations.
func updateRestartTurn(d *draft) {
	status := &d.data.Cluster.Status
	previous := status.Restart
	status.Restart = cluster.RollingRestart{}
	if !allowsRestarts(d) {
		return
	}

	deadline := restartDeadline(d)
	isOverdue := deadline != 0 && d.timer.Expired(deadline)

	// The wait for a standby that lags ends at the deadline. It must not begin again once the master has the turn, because
	// the master would lose the turn.
	masterHasTurn := previous.Turn == status.Master && d.data.Master().Status.RestartDue
	hasWaitedTooLong := isOverdue && previous.Awaited != ""
	request := automaticRestarts(d)
	request.IgnoreLag = masterHasTurn || hasWaitedTooLong
	restarts := Restarts(cluster.View{Data: d.data, Keepers: d.in.Keepers, Records: d.records}, request)
	if len(restarts.Steps) == 0 {
		return
	}

	awaited := restarts.Obstacle
	switch holder := d.data.DBs[previous.Turn]; {
	case holder != nil && keepsTurn(d, holder, restarts):
		status.Restart.Turn = holder.UID
		awaited = &RestartObstacle{Keeper: holder.Spec.KeeperUID, Cause: IsRestarting}
	case awaited != nil:
		status.Restart.Awaited = d.data.DBOf(awaited.Keeper).UID
	default:
		db := d.data.DBOf(restarts.Steps[0].Keeper)
		status.Restart.Turn = db.UID
		d.emit(event.Event{
			Level: event.Info, Message: "keeper may restart postgres", DB: db.UID, Keeper: db.Spec.KeeperUID,
		})
		return
	}

	isStuck := isOverdue && status.Restart == previous
	if awaited.IsFailure() || isStuck {
		d.wait(dbEvent(event.RestartStuck, d.data.DBOf(awaited.Keeper), awaited.String()))
	}
}

// allowsRestarts reports whether the cluster is neither paused nor changing its master.
func allowsRestarts(d *draft) bool {
	switchesOver := d.records.Switchover != nil || d.records.Operation(cluster.OpSwitchover) != nil
	masterIsSettled := d.data.IsMasterRouted() && !switchesOver && !d.data.Upgrade().HoldsMaster()
	return masterIsSettled && d.in.Pause == nil
}

// automaticRestarts returns the request for the restarts that need no operator. Without automaticPgRestart, those are
// only the ones without which a standby's replay can't continue.
func automaticRestarts(d *draft) RestartRequest {
	request := RestartRequest{Keepers: []string{}, Pending: true, InPlace: true, LoginRequest: cluster.RestartRequestID}
	for _, uid := range cluster.SortedKeys(d.data.Keepers) {
		report := d.in.Keepers[uid].PostgresState
		if d.settings.AutomaticPgRestart || (report != nil && report.LimitsTooLow) {
			request.Keepers = append(request.Keepers, uid)
		}
		if !d.detector.Keeper(uid).IsLive() {
			request.Silent = append(request.Silent, uid)
		}
	}
	return request
}

// keepsTurn reports whether the DB that has the turn keeps it.
//
// A standby leaves the synchronous standbys before its restart, which changes the order of the plan. So it keeps the
// turn until it has restarted, wherever it is in the plan. The master keeps the turn only while its restart could
// begin.
func keepsTurn(d *draft, holder *cluster.DB, restarts RestartPlan) bool {
	keeper, obstacle := holder.Spec.KeeperUID, restarts.Obstacle
	switch {
	case !holder.Status.RestartDue, obstacle != nil && obstacle.IsFailure():
		return false
	case holder != d.data.Master():
		return slices.Contains(restarts.Keepers(), keeper)
	}
	return restarts.Steps[0].Keeper == keeper && obstacle == nil
}

// restartDeadline returns when the automatic restarts will have made no progress for RestartWaitTimeout, or zero if
// there are none.
func restartDeadline(d *draft) mono.Time {
	observed := d.detector.State.Restart
	if observed.Value == (cluster.RollingRestart{}) {
		return 0
	}
	return observed.Since.Add(RestartWaitTimeout)
}
