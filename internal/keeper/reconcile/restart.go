package reconcile

import (
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// restartUrgency says whether a running instance should be restarted.
type restartUrgency int

const (
	// noRestart means that none is needed or allowed, or that it is not the instance's turn.
	noRestart restartUrgency = iota
	// restartDue means that changed parameters need one now.
	restartDue
	// restartRequested means that an operator wants one.
	restartRequested
)

func restart(in Input, why Reason) Restart {
	return Restart{Reason: why, Primary: in.Observed.Primary, LoginsBroken: in.Observed.LoginsBroken()}
}

// restartMayRepairLogins reports whether logins are broken, and a restart has not been tried.
func restartMayRepairLogins(in Input) bool {
	return in.Observed.LoginsBroken() && !in.State.RestartedForLogins && !in.paused()
}

// restartIfNeeded returns the step toward a restart that is needed and allowed, or nil. A master restarts only while
// its synchronous standbys are in sync, because users are locked out afterwards until they are (protocol.md K10).
func restartIfNeeded(in Input, db *cluster.DB) Step {
	if in.Observed.Primary && len(laggingSyncStandbys(in, db)) > 0 {
		return nil
	}

	switch restartNeed(in, db) {
	case restartRequested:
		return restart(in, Because("an operator requested a restart"))
	case restartDue:
		step := restart(in, Because("changed parameters need a restart"))
		step.InTurn = in.HasRestartTurn()
		return step
	default:
		return nil
	}
}

// restartNeed returns whether the running instance should be restarted now, regardless of its synchronous standbys.
func restartNeed(in Input, db *cluster.DB) restartUrgency {
	switch {
	case in.paused():
		return noRestart
	case in.isRequested(cluster.OpRestart):
		return restartRequested
	case !in.WantsRestart():
		return noRestart
	case in.HasRestartTurn(), !in.Records.RestartNeedsTurn, replayAwaitsRestart(in, db):
		return restartDue
	}

	// The instance waits for its turn. This is no Wait step, because the keeper must record its generation meanwhile:
	// otherwise the standby could not be elected (protocol.md S25).
	return noRestart
}

// WantsRestart reports whether the instance is to be restarted for its parameters without an operator's request.
func (in Input) WantsRestart() bool {
	if in.startWouldFail() {
		return false
	}
	if in.Observed.LimitsTooLow {
		return true // replay stays paused until the restart, so this doesn't depend on automaticPgRestart
	}

	wouldHelp := in.Observed.PendingRestart && in.State.Restart == NotRestarted
	isAutomatic := in.Data != nil && in.Data.Cluster.Spec.Settings().AutomaticPgRestart
	return wouldHelp && isAutomatic
}

// startWouldFail reports whether PostgreSQL has rejected a value of the spec that has no fallback. A running instance
// keeps its previous value, but would stay down after a restart (protocol.md K36).
func (in Input) startWouldFail() bool {
	db := in.DB()
	if db == nil {
		return false
	}

	desired := conf.DesiredParameters(db, in.Stored.DB.InitParametersOf(db.UID))
	for name, value := range desired {
		if _, isRejected := in.State.Rejected.Parameter(name, value); isRejected && conf.HasNoFallback(name, desired) {
			return true
		}
	}
	return false
}

// HasRestartTurn reports whether the leading sentinel lets this keeper restart its instance.
func (in Input) HasRestartTurn() bool {
	db := in.DB()
	return db != nil && in.Data.Cluster.Status.Restart.Turn == db.UID
}

// replayAwaitsRestart reports whether only a restart lets the standby's replay continue, and commits, an election or a
// promotion wait for that replay (protocol.md K21).
func replayAwaitsRestart(in Input, db *cluster.DB) bool {
	if !in.Observed.LimitsTooLow {
		return false
	}
	_, isNeeded := ReplayNeededFor(in, db)
	master := in.Data.Master()
	electionIsDue := master == nil || !master.Status.Healthy
	return isNeeded || electionIsDue
}

// listensElsewhere reports whether the instance is unreachable at the address and port that the keeper advertises.
// That happens if a keeper process with other settings has started the instance, and was then killed, or was stopped
// during a pause. Such an instance is restarted unconditionally. If the instance is still reachable, the changed
// setting waits for a restart like any other.
func listensElsewhere(in Input) bool {
	observed, setup := in.Observed, in.Process.Setup
	if observed.Port == "" {
		return false // the postmaster doesn't listen yet
	}
	if in.paused() || in.State.Restart != NotRestarted {
		return false // a restart is not allowed, or has been tried
	}
	if observed.Port != setup.Port {
		return true
	}

	isWildcard := slices.Contains([]string{"*", "0.0.0.0", "::"}, observed.Address)
	isConfigured := slices.ContainsFunc(strings.Split(setup.ListenAddress, ","), func(address string) bool {
		return strings.EqualFold(strings.TrimSpace(address), observed.Address)
	})
	return observed.Address != setup.AdvertiseAddress && !isWildcard && !isConfigured
}
