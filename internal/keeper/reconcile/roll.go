package reconcile

import (
	"slices"

	"stolon/internal/cluster"
)

// restartTurn is when an instance may restart for changed parameters.
type restartTurn int

const (
	restartNow   restartTurn = iota
	restartLater             // another one is restarting
	restartNever             // the one before didn't come back, or without the change: that doesn't start
)

// restartTurn lets one standby restart first, whatever the parameter, the others once
// it is back, and the master last, with a good standby beside it if it has any. So a
// value that PostgreSQL can't start with takes down one standby, not the cluster. Where
// a limit is lowered the master comes first, as standbys keep theirs until then (see
// keepNeededLimits).
func (in Input) restartTurn(db *cluster.DB) restartTurn {
	master := in.Data.Master()
	if master == nil {
		return restartNow
	}
	standbys := in.standbysToRestart(master)
	if in.mode(db) != Primary {
		if len(standbys) == 0 || standbys[0].UID == db.UID || hasItsConfig(standbys[0]) {
			return restartNow
		}
		if s := standbys[0].Status; s.Healthy && !s.Reverted {
			return restartLater
		}
		return restartNever
	}
	if len(standbys) == 0 {
		return restartNow
	}
	if !slices.ContainsFunc(standbys, func(s *cluster.DB) bool { return !hasItsConfig(s) }) &&
		slices.ContainsFunc(standbys, func(s *cluster.DB) bool { return s.Status.Healthy }) {
		return restartNow
	}
	return restartNever // until they are: what else its generation asks is done
}

// standbysToRestart returns the master's standbys that take part, by UID: those that
// have run and whose keepers live.
func (in Input) standbysToRestart(master *cluster.DB) []*cluster.DB {
	var out []*cluster.DB
	for _, uid := range slices.Sorted(slices.Values(master.Spec.Followers)) {
		s := in.Data.DBs[uid]
		if s == nil || s.Status.CurrentGeneration == 0 {
			continue
		}
		if k := in.Data.Keepers[s.Spec.KeeperUID]; k != nil && (k.Status.Healthy || s.Status.Healthy) {
			out = append(out, s)
		}
	}
	return out
}

// hasItsConfig reports whether the db runs with its configuration. A generation that
// was applied while automaticPgRestart was off may still wait for a restart.
func hasItsConfig(db *cluster.DB) bool {
	return db.Status.CurrentGeneration == db.Generation && !db.Status.RestartDue && !db.Status.Reverted
}
