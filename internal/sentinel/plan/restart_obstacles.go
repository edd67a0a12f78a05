package plan

import (
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// A RestartObstacle is a member because of which a rolling restart doesn't continue, or which it skips.
type RestartObstacle struct {
	Keeper string
	Cause  RestartCause
	// Detail is the error of a failed start or login, if that is known.
	Detail string
}

// RestartCause completes a sentence that begins with the keeper.
type RestartCause string

// The causes for which a member is skipped.
const (
	KeeperIsDown   RestartCause = "is not running"
	KeeperIsLegacy RestartCause = "runs a version that doesn't support this"
	InstanceIsDown RestartCause = "has no working PostgreSQL"
	IsJoining      RestartCause = "is not a standby yet"
)

// The failures, which stop a rolling restart.
const (
	HasReverted RestartCause = "could not start PostgreSQL with the changed parameters, and runs it with the previous ones"
	CannotStart RestartCause = "can't start PostgreSQL"
	CannotLogIn RestartCause = "could not connect to the master again after a restart"
)

// The causes that normally pass.
const (
	IsRestarting    RestartCause = "has not completed the restart of its PostgreSQL"
	IsSilent        RestartCause = "doesn't report"
	LacksSpec       RestartCause = "has not applied the cluster spec"
	IsDisconnected  RestartCause = "doesn't stream from the master"
	IsCatchingUp    RestartCause = "has not caught up with the master"
	LacksLowerLimit RestartCause = "has not replayed the master's lower limit"
	LacksLoginTest  RestartCause = "has not tested its login at the master"
	CommitsNeedIt   RestartCause = "can't be restarted now without blocking writes"
)

// IsFailure reports whether the obstacle lasts until an operator corrects the spec or repairs the member.
func (o RestartObstacle) IsFailure() bool {
	return o.Cause == HasReverted || o.Cause == CannotStart || o.Cause == CannotLogIn
}

func (o RestartObstacle) String() string {
	text := "keeper " + o.Keeper + " " + string(o.Cause)
	if o.Detail != "" {
		text += ": " + o.Detail
	}
	return text
}

// skipCause returns why the member takes no part in a rolling restart, or "". An instance that has gone down while its
// restart was due does take part, because the changed parameters may be the cause.
func (p *restartPlanner) skipCause(m restartMember) RestartCause {
	switch {
	case m.keeper == p.request.Restarted:
		return ""
	case !p.view.Data.Keepers[m.keeper].IsRunning() || m.info.Stopping:
		return KeeperIsDown
	case m.info.IsLegacy():
		return KeeperIsLegacy
	case !m.isMaster && (m.Status.CurrentGeneration == 0 || election.HasMasterRole(m.DB)):
		return IsJoining
	case !m.Status.Healthy && !m.report.Healthy && !m.isDue():
		return InstanceIsDown
	}
	return ""
}

// obstacle returns why the first of the steps can't begin or, without steps, why the restart isn't complete. A failure
// takes precedence over a cause that passes.
func (p *restartPlanner) obstacle(members []restartMember, steps []RestartStep) *RestartObstacle {
	check := restartCheck{restartPlanner: p, isSingle: p.request.Single}
	if len(steps) > 0 {
		check.next = steps[0]
		// A standby whose replay has paused for a higher limit is of no use until its restart, whatever the others do.
		isPaused := p.member(p.view.Data.DBOf(check.next.Keeper)).report.LimitsTooLow
		check.isSingle = check.isSingle || isPaused
	}

	var first *RestartObstacle
	for _, m := range members {
		cause := check.obstacleOf(m)
		obstacle := &RestartObstacle{Keeper: m.keeper, Cause: cause, Detail: m.report.StartError}
		if obstacle.IsFailure() {
			return obstacle
		}
		if cause != "" && first == nil {
			first = obstacle
		}
	}
	return first
}

// restartCheck asks of each member whether it delays one step.
type restartCheck struct {
	*restartPlanner
	// next is the step that is about to begin. It is zero if all steps are done.
	next RestartStep
	// isSingle is true if the problems of the other members don't delay next; see RestartRequest.Single.
	isSingle bool
}

func (c restartCheck) hasNext() bool { return c.next.Keeper != "" }

// obstacleOf returns why the member delays the next step, or "". That depends on the member's part in the restart.
func (c restartCheck) obstacleOf(m restartMember) RestartCause {
	if cause := c.skipCause(m); cause != "" {
		return c.obstacleOfSkipped(m, cause)
	}

	switch m.keeper {
	case c.next.Keeper:
		return c.obstacleOfNext(m)
	case c.request.Restarted:
		return c.obstacleOfRestarted(m)
	}
	return c.obstacleOfBystander(m)
}

// obstacleOfSkipped concerns a member that takes no part for that cause. A standby then delays nothing. But while the
// master is down, a failover may need every standby, so none is restarted.
func (c restartCheck) obstacleOfSkipped(m restartMember, cause RestartCause) RestartCause {
	masterIsDown := m.isMaster && cause != KeeperIsLegacy
	if masterIsDown && c.hasNext() && !c.isSingle {
		return cause
	}
	return ""
}

// obstacleOfNext concerns the member that is about to be restarted.
func (c restartCheck) obstacleOfNext(m restartMember) RestartCause {
	cause := c.instanceCause(m)
	if c.isSingle && (cause == HasReverted || cause == LacksSpec) {
		return "" // the restart may be meant to repair that
	}
	if cause != "" {
		return cause
	}

	// A standby keeps its limit if it restarts before it has replayed the master's lower one. A restart for the parameters
	// would then be useless, so it always waits. Any other restart waits as long as it would for a standby that lags.
	waitsForReplay := c.request.Pending || !c.request.IgnoreLag
	if c.awaitsLowerLimit(m) && waitsForReplay {
		return LacksLowerLimit
	}
	return ""
}

// obstacleOfRestarted concerns the member that the caller has just restarted. It must work again, also after the last
// step.
func (c restartCheck) obstacleOfRestarted(m restartMember) RestartCause {
	if cause := c.instanceCause(m); cause != "" || m.isMaster {
		return cause
	}
	return c.replicationCause(m, c.next)
}

// obstacleOfBystander concerns any other member.
func (c restartCheck) obstacleOfBystander(m restartMember) RestartCause {
	isFinished := !c.hasNext() && (c.isSingle || c.request.Restarted != "")
	if isFinished {
		return ""
	}
	if c.isSingle {
		if c.isRestarting(m) {
			return IsRestarting
		}
		return ""
	}

	// Even without a step, the instance must have applied the spec. Only then does its report show that no restart is due.
	if cause := c.instanceCause(m); cause != "" {
		return cause
	}
	if m.isMaster || !c.hasNext() {
		return ""
	}
	return c.replicationCause(m, c.next)
}

// loginObstacle returns a standby whose stream the steps would end, and which has not shown that it can connect again.
//
// A stream outlasts a changed password or an expired certificate, so such a fault would first show after the restart,
// and could block commits. But the test doesn't delay a restart that may repair the master, or that a standby's replay
// needs.
func (p *restartPlanner) loginObstacle(members []restartMember, steps []RestartStep) *RestartObstacle {
	master := p.master
	masterWorks := p.view.Data.IsMasterRouted() && master.report.Healthy
	if p.request.LoginRequest == nil || !masterWorks {
		return nil
	}

	for _, m := range members {
		if m.isMaster || !endsStreamOf(steps, m) {
			continue
		}
		if m.report.LimitsTooLow && m.keeper == steps[0].Keeper {
			return nil
		}
		canBeAsked := m.info.Connections != nil && p.skipCause(m) == "" && !slices.Contains(p.request.Silent, m.keeper)
		if !canBeAsked || !p.streams(m.DB) {
			continue
		}

		test := m.info.Connections[master.UID]
		if test.Request != p.request.LoginRequest(m.DB) {
			return &RestartObstacle{Keeper: m.keeper, Cause: LacksLoginTest}
		}
		if test.MasterError != "" {
			return &RestartObstacle{Keeper: m.keeper, Cause: CannotLogIn, Detail: test.MasterError}
		}
	}
	return nil
}

// endsStreamOf reports whether one of the steps restarts the standby, or restarts the master in place. A switchover
// tests the connections by itself.
func endsStreamOf(steps []RestartStep, standby restartMember) bool {
	return slices.ContainsFunc(steps, func(step RestartStep) bool {
		return step.Keeper == standby.keeper || step.Method == RestartMaster || step.Method == RestartMasterFirst
	})
}

// isRestarting reports whether the member's restart is about to begin, or the instance has just gone down.
func (p *restartPlanner) isRestarting(m restartMember) bool {
	op := p.view.Operation(cluster.OpRestart)
	isRequested := op != nil && op.Target.DBUID == m.UID
	hasTurn := p.view.Data.Cluster.Status.Restart.Turn == m.UID && m.report.RestartDue
	isAnnounced := m.info.Draining || m.info.Downtime != ""
	hasJustGoneDown := m.Status.Healthy && !m.report.Healthy
	return isRequested || hasTurn || isAnnounced || hasJustGoneDown
}

// instanceCause returns "" if the instance is known to run, and its keeper has applied the cluster spec. Until then,
// the keeper's report doesn't show whether a restart is due.
func (p *restartPlanner) instanceCause(m restartMember) RestartCause {
	hasSettings := maps.Equal(m.Spec.PGParameters, p.settings.ForKeeper(m.keeper).PGParameters) &&
		m.Spec.RestartSettings() == p.settings.RestartSettings()

	switch {
	case m.info.InfoUID == "" || slices.Contains(p.request.Silent, m.keeper):
		return IsSilent
	case !m.report.Healthy && m.report.StartFailures >= cluster.MaxStartFailures:
		return CannotStart
	case !m.report.Healthy || p.isRestarting(m):
		return IsRestarting
	case !hasSettings || m.report.Generation != m.Generation:
		return LacksSpec
	case m.report.Reverted:
		return HasReverted
	}
	return ""
}

// replicationCause returns "" if a running standby can take the place of the instance that restarts next.
func (p *restartPlanner) replicationCause(m restartMember, next RestartStep) RestartCause {
	master, streams := p.master, p.streams(m.DB)
	if !streams {
		// A standby first replays the WAL that it had at its start, which may take hours. If it still doesn't connect after
		// that, the other standbys may be streaming only because their connections are old, and none may restart.
		replaysOwnWAL := m.report.ReplayPos == 0
		if !replaysOwnWAL {
			return IsDisconnected
		}
		// However long it takes, this standby is awaited if the next step would otherwise block writes, or leave the master
		// without a successor.
		nextDB := p.view.Data.DBOf(next.Keeper)
		stopsLastStandby := nextDB != nil && next.Method == RestartStandby && p.isIrreplaceable(nextDB)
		if (next.WritesWait || stopsLastStandby) && p.view.Data.MayBeSynchronous(m.DB) {
			return IsCatchingUp
		}
	}

	if p.request.IgnoreLag || slices.Contains(p.request.Lagging, m.keeper) {
		return ""
	}
	lags := master.report.FlushLagOf(m.UID, m.report.XLogPos) > detector.MaxCatchUpLag
	commitsAlone := master.Spec.SynchronousReplication && len(master.Spec.SynchronousStandbys) == 0
	willBeListed := commitsAlone && p.view.Data.MayBeSynchronous(m.DB)
	awaitsSync := (master.Lists(m.UID) || willBeListed) && !master.KnowsInSync(m.UID)
	if !streams || lags || awaitsSync {
		return IsCatchingUp
	}
	return ""
}
