package status

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"stolon/internal/cluster"
)

// RestartStep is the restart of one instance in a rolling restart.
type RestartStep struct {
	Keeper string
	Master bool
	// Switchover is true if the master is restarted by a switchover, after which it is a standby.
	Switchover bool
	// Impact says what clients notice.
	Impact string
}

// restartOrder is the order in which standbys are restarted. The standbys that commits depend on come last.
var restartOrder = []Sync{Async, Potential, Awaited, SyncStandby}

// PlanRestart returns the steps of a rolling restart: the standbys one by one, then the master.
//
// If only is not "", the plan has only the keeper with that UID. pending restricts the plan to instances with a
// parameter that waits for a restart. inPlace restarts the master without a switchover. PlanRestart returns an error if
// an instance is not working normally, or if the master has no successor.
func (rep Report) PlanRestart(only string, pending, inPlace bool) ([]RestartStep, error) {
	if rep.Paused != nil {
		return nil, errors.New(cluster.PausedBy(rep.Paused.By))
	}

	keepers := slices.DeleteFunc(slices.Clone(rep.Keepers), func(k Keeper) bool { return only != "" && k.UID != only })
	if len(keepers) == 0 {
		return nil, errors.New(`this keeper doesn't exist; "stolonctl status" lists the keepers`)
	}
	slices.SortStableFunc(keepers, func(a, b Keeper) int { return cmp.Compare(a.restartRank(), b.restartRank()) })

	var steps []RestartStep
	for _, k := range keepers {
		switch {
		case k.Role == Spare && only == "", pending && !k.RestartPending:
		case k.Role == Spare:
			return nil, fmt.Errorf("keeper %s has no PostgreSQL to restart", k.UID)
		case !k.IsServing():
			return nil, fmt.Errorf("keeper %s is not working normally (%s), and no keeper is restarted until it is; "+
				`"stolonctl status" says more`, k.UID, k.State)
		case k.Role == Master:
			step, err := rep.planMasterRestart(k, pending, inPlace)
			if err != nil {
				return nil, err
			}
			steps = append(steps, step)
		default:
			steps = append(steps, rep.planStandbyRestart(k, steps))
		}
	}
	return steps, nil
}

func (k Keeper) restartRank() int {
	if k.Role == Master {
		return len(restartOrder)
	}
	return slices.Index(restartOrder, k.Sync)
}

// planMasterRestart returns the step that restarts the master, by a switchover if possible.
func (rep Report) planMasterRestart(k Keeper, pending, inPlace bool) (RestartStep, error) {
	step := RestartStep{Keeper: k.UID, Master: true, Impact: "clients are disconnected and wait until it is back"}
	switch {
	case pending && k.mustRestartFirst:
		step.Impact += "; no other keeper takes over, because a lower limit takes effect on the master first"
	case inPlace || len(rep.Keepers) == 1:
	case rep.Failover.Successor == "":
		return RestartStep{}, fmt.Errorf("keeper %s has the master, and no other keeper can take over: %s; "+
			"use --in-place to restart it without a switchover, while clients wait", k.UID, rep.Failover.Why)
	default:
		step.Switchover = true
		step.Impact = "another keeper takes over; clients are disconnected and wait for a moment"
	}
	return step, nil
}

// planStandbyRestart returns the step that restarts a standby after the earlier steps.
func (rep Report) planStandbyRestart(k Keeper, earlier []RestartStep) RestartStep {
	canReplace := func(other Keeper) bool {
		eligible := other.Sync == SyncStandby || other.Sync == Potential
		// After a restart, a standby receives nothing until it has replayed its backlog.
		isRestarted := slices.ContainsFunc(earlier, func(step RestartStep) bool { return step.Keeper == other.UID })
		confirmsCommits := other.State == Streaming || (other.State == Replaying && !isRestarted)
		return other.UID != k.UID && eligible && confirmsCommits
	}
	if k.Sync == SyncStandby && !slices.ContainsFunc(rep.Keepers, canReplace) {
		return RestartStep{Keeper: k.UID, Impact: "writes wait until it is back"}
	}
	return RestartStep{Keeper: k.UID, Impact: "no client notices"}
}

// lowersStandbyLimit reports whether the cluster spec lowers a parameter of the instance that must not
// be lower on a standby than on the master. Such a change must take effect on the master first: after a
// switchover, the new master would still have the higher value, and so would every standby.
func lowersStandbyLimit(settings cluster.Settings, checkup *cluster.Checkup) bool {
	if checkup == nil {
		return false
	}
	return slices.ContainsFunc(cluster.StandbyMinimums(), func(name string) bool {
		managed := name == "max_wal_senders" // stolon sets it, and ignores pgParameters
		return !managed && isLower(settings.PGParameters[name], checkup.Settings[name])
	})
}

// isLower reports whether a and b are integers, and a is less than b.
func isLower(a, b string) bool {
	x, errA := strconv.Atoi(a)
	y, errB := strconv.Atoi(b)
	return errA == nil && errB == nil && x < y
}
