package plan

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
)

// updateRestartTurn lets the keeper of the first step of Restarts restart its instance, and reports a member that stops
// the restarts (protocol.md S25). The DBs must have their new generations.
func updateRestartTurn(d *draft) {
	status := &d.data.Cluster.Status
	previous := status.Restart
	status.Restart = cluster.RollingRestart{}
	if !allowsRestarts(d) {
		return
	}

	deadline := restartDeadline(d)
	isOverdue := deadline != 0 && d.timer.Expired(deadline)
	request := automaticRestarts(d)
	masterHasTurn := previous.Turn == status.Master && d.data.Master().Status.RestartDue
	request.IgnoreLag = masterHasTurn || (isOverdue && previous.Awaited != "")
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

	if awaited.IsFailure() || (isOverdue && status.Restart == previous) {
		d.wait(dbEvent(event.RestartStuck, d.data.DBOf(awaited.Keeper), awaited.String()))
	}
}

// allowsRestarts reports whether the cluster is neither paused nor changing its master.
func allowsRestarts(d *draft) bool {
	switchesOver := d.records.Switchover != nil || d.records.Operation(cluster.OpSwitchover) != nil
	return d.data.IsMasterRouted() && d.in.Pause == nil && !switchesOver && !d.data.Upgrade().HoldsMaster()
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

// keepsTurn reports whether the DB that has the turn keeps it. A standby does until it has restarted, because its
// removal from the synchronous standbys changes the plan. The master does only while its restart could begin.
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
