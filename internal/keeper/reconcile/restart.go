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
	// noRestart means that none is needed or allowed, or that the changed parameters have failed on another member.
	noRestart restartUrgency = iota
	// restartQueued means that changed parameters need one, but another standby restarts first.
	restartQueued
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
	allowed := !in.Observed.Primary || len(laggingSyncStandbys(in, db)) == 0

	switch need := restartNeed(in, db); {
	case need == restartRequested && allowed:
		return restart(in, Because("an operator requested a restart"))
	case need == restartDue && allowed:
		return restart(in, Because("changed parameters need a restart"))
	case need == restartQueued:
		return Wait{Because("changed parameters need a restart, another standby restarts first")}
	default:
		return nil
	}
}

func restartNeed(in Input, db *cluster.DB) restartUrgency {
	if in.paused() {
		return noRestart
	}
	if in.isRequested(cluster.OpRestart) {
		return restartRequested
	}

	if in.Observed.LimitsTooLow { // only a restart lets replay continue (protocol.md K21)
		if rollingRestartTurn(in.Data, db) == restartQueued {
			return restartQueued
		}
		return restartDue
	}

	wouldHelp := in.Observed.PendingRestart && in.State.Restart == NotRestarted
	if !wouldHelp || !in.Data.Cluster.Spec.Settings().AutomaticPgRestart {
		return noRestart
	}
	return rollingRestartTurn(in.Data, db)
}

// rollingRestartTurn lets one standby restart first, the other standbys once it is back, and the master last. So a
// value with which PostgreSQL can't start takes down one standby, and not the cluster. When a limit is lowered, the
// master is the first that needs a restart, because standbys keep their limits until then.
func rollingRestartTurn(cd *cluster.ClusterData, db *cluster.DB) restartUrgency {
	standbys := restartParticipants(cd)
	if len(standbys) == 0 {
		return restartDue
	}

	if conf.ModeOf(cd, db) == conf.Primary {
		anyOutdated := slices.ContainsFunc(standbys, func(s *cluster.DB) bool { return !runsDesiredConfig(s) })
		anyHealthy := slices.ContainsFunc(standbys, func(s *cluster.DB) bool { return s.Status.Healthy })
		if anyOutdated || !anyHealthy {
			return noRestart // the master applies the rest of its generation meanwhile
		}
		return restartDue
	}

	switch canary := standbys[0]; {
	case canary.UID == db.UID || runsDesiredConfig(canary):
		return restartDue
	case canary.Status.Healthy && !canary.Status.Reverted:
		return restartQueued
	default:
		return noRestart
	}
}

// restartParticipants returns the master's standbys that have data and are alive, sorted by UID.
func restartParticipants(cd *cluster.ClusterData) []*cluster.DB {
	master := cd.Master()
	if master == nil {
		return nil
	}

	var standbys []*cluster.DB
	for _, uid := range slices.Sorted(slices.Values(master.Spec.Followers)) {
		standby := cd.DBs[uid]
		if standby == nil || standby.Status.CurrentGeneration == 0 {
			continue
		}
		keeper := cd.Keepers[standby.Spec.KeeperUID]
		if keeper != nil && (keeper.Status.Healthy || standby.Status.Healthy) {
			standbys = append(standbys, standby)
		}
	}
	return standbys
}

// runsDesiredConfig reports whether all of db's configuration is in effect. A generation that was applied while
// automaticPgRestart was off may still wait for a restart.
func runsDesiredConfig(db *cluster.DB) bool {
	return db.Status.CurrentGeneration == db.Generation && !db.Status.RestartDue && !db.Status.Reverted
}

// listensElsewhere reports whether the instance is unreachable at the address and port that the keeper advertises.
// That happens if a keeper process with other settings has started the instance, and was then killed, or was stopped
// during a pause. Such an instance is restarted unconditionally. If the instance is still reachable, the changed
// setting waits for a restart like any other.
func listensElsewhere(in Input) bool {
	observed, setup := in.Observed, in.Process.Setup
	if observed.Port == "" || in.paused() || in.State.Restart != NotRestarted {
		return false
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
