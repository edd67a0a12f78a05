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

// obstacle returns why the first of the steps can't begin or, without steps, why the restart isn't complete.
func (p *restartPlanner) obstacle(members []restartMember, steps []RestartStep) *RestartObstacle {
	var next RestartStep
	isSingle := p.request.Single
	if len(steps) > 0 {
		next = steps[0]
		isSingle = isSingle || p.member(p.view.Data.DBOf(next.Keeper)).report.LimitsTooLow
	}

	var first *RestartObstacle
	for _, m := range members {
		cause := p.obstacleCause(m, next, isSingle)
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

// loginObstacle returns a standby whose stream the steps would end, and which has not shown that it can connect again.
// It doesn't delay a restart that may repair the master, or that a standby's replay needs.
func (p *restartPlanner) loginObstacle(members []restartMember, steps []RestartStep) *RestartObstacle {
	master := p.master
	masterWorks := p.view.Data.IsMasterRouted() && master.report.Healthy && !master.report.Login.IsFatal()
	if p.request.LoginRequest == nil || !masterWorks {
		return nil
	}

	for _, m := range members {
		isDisconnected := slices.ContainsFunc(steps, func(step RestartStep) bool {
			return step.Keeper == m.keeper || step.Method == RestartMaster || step.Method == RestartMasterFirst
		})
		canBeAsked := m.info.Connections != nil && p.skipCause(m) == "" && !slices.Contains(p.request.Silent, m.keeper)

		switch test := m.info.Connections[master.UID]; {
		case m.isMaster || !isDisconnected:
		case m.report.LimitsTooLow && m.keeper == steps[0].Keeper:
			return nil
		case !canBeAsked || !p.streams(m.DB):
		case test.Request != p.request.LoginRequest(m.DB):
			return &RestartObstacle{Keeper: m.keeper, Cause: LacksLoginTest}
		case test.MasterError != "":
			return &RestartObstacle{Keeper: m.keeper, Cause: CannotLogIn, Detail: test.MasterError}
		}
	}
	return nil
}

// obstacleCause returns why the member delays the next step, which is zero if there is none, or "".
func (p *restartPlanner) obstacleCause(m restartMember, next RestartStep, isSingle bool) RestartCause {
	hasNext := next.Keeper != ""
	if cause := p.skipCause(m); cause != "" {
		if m.isMaster && cause != KeeperIsLegacy && hasNext && !isSingle {
			return cause // a failover may need every standby
		}
		return ""
	}

	isInvolved := m.keeper == next.Keeper || m.keeper == p.request.Restarted
	isFinished := !hasNext && (isSingle || p.request.Restarted != "")
	switch {
	case !isInvolved && isFinished:
		return ""
	case !isInvolved && isSingle && p.isRestarting(m):
		return IsRestarting
	case !isInvolved && isSingle:
		return ""
	}

	cause := p.instanceCause(m)
	switch {
	case isSingle && m.keeper == next.Keeper && (cause == HasReverted || cause == LacksSpec):
		return ""
	case cause != "" || m.isMaster:
		return cause
	case m.keeper == next.Keeper && p.awaitsLowerLimit(m) && (p.request.Pending || !p.request.IgnoreLag):
		return LacksLowerLimit
	case m.keeper != next.Keeper && (hasNext || isInvolved):
		return p.replicationCause(m, next)
	}
	return ""
}

// isRestarting reports whether the member's restart is about to begin, or the instance has just gone down.
func (p *restartPlanner) isRestarting(m restartMember) bool {
	op := p.view.Operation(cluster.OpRestart)
	isRequested := op != nil && op.Target.DBUID == m.UID
	hasTurn := p.view.Data.Cluster.Status.Restart.Turn == m.UID && m.report.RestartDue
	isAnnounced := m.info.Draining || m.info.Downtime != ""
	return isRequested || hasTurn || isAnnounced || (m.Status.Healthy && !m.report.Healthy)
}

// instanceCause returns "" if the instance is known to run, and its keeper has applied the cluster spec. Until then,
// the keeper's report doesn't show whether a restart is due.
func (p *restartPlanner) instanceCause(m restartMember) RestartCause {
	hasSettings := maps.Equal(m.Spec.PGParameters, p.settings.PGParameters) &&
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

// replicationCause returns "" if a running standby can take the place of the instance that restarts next. If it can't
// connect, the other standbys may be streaming only because their connections are old.
func (p *restartPlanner) replicationCause(m restartMember, next RestartStep) RestartCause {
	master, streams := p.master, p.streams(m.DB)
	replaysOwnWAL := m.report.ReplayPos == 0 // it connects only afterwards, which may take hours
	lags := master.report.FlushLagOf(m.UID, m.report.XLogPos) > detector.MaxCatchUpLag
	isAwaited := master.Lists(m.UID) && !master.KnowsInSync(m.UID)

	switch {
	case !streams && !replaysOwnWAL:
		return IsDisconnected
	case !streams && next.WritesWait && p.view.Data.MayBeSynchronous(m.DB):
		return IsCatchingUp
	case (!streams || lags || isAwaited) && !p.request.IgnoreLag && !slices.Contains(p.request.Lagging, m.keeper):
		return IsCatchingUp
	}
	return ""
}
