package status

import (
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// maxAcceptableLoss is the WAL, in bytes, that an asynchronous failover may lose without a warning.
const maxAcceptableLoss = 16 << 20

// isMasterAbsent reports whether the master's keeper has stopped reporting. The checks then omit their advice about a
// future failure of the master.
func (f Facts) isMasterAbsent() bool {
	master, ok := f.Status.masterKeeper()
	return ok && master.IsAbsent()
}

// checkSuccessor reports that no keeper could take over from the master.
func checkSuccessor(f Facts) []event.Problem {
	failover := f.Status.Failover
	switch {
	case f.Status.Paused != nil: // the pause is reported already
		return nil
	case f.Status.Master == "", !failover.Impossible:
		return nil
	case f.isMasterAbsent():
		return []event.Problem{event.NewProblem(event.NoSuccessor, failover.Text)}
	}

	p := event.NoSuccessor.Problem(f.Status.Master, strings.TrimSuffix(failover.Why, "."))
	if f.Status.Verdicts == Leaderless || f.Status.Verdicts == Unpublishable { // another keeper would not help
		return []event.Problem{p}
	}
	if failover.LastResort != "" { // the problem of that standby has the remedy
		return []event.Problem{p}
	}
	const add = "repair a standby, or add a keeper on another machine; it can take over once it streams from the master"
	return []event.Problem{p.With(event.Action{Do: add})}
}

// checkSpareSyncStandby reports that writes would block if one more standby failed.
func checkSpareSyncStandby(f Facts) []event.Problem {
	settings := f.settings()
	if !settings.Synchronous() || f.Status.Master == "" || f.isMasterAbsent() {
		return nil
	}

	required := int(settings.MinSynchronousStandbys)
	available := f.Status.possibleSyncStandbys()
	if available == 0 || available > required {
		return nil // without any standby, the status already says that writes are blocked
	}
	addKeeper := event.Action{Do: "add a keeper on another machine"}
	problem := event.NoSpareSyncStandby.Problem(required, available)
	return []event.Problem{problem.With(addKeeper, allowWritesWithoutStandby)}
}

// checkDataLoss reports that a failover would lose commits.
func checkDataLoss(f Facts) []event.Problem {
	failover := f.Status.Failover
	switch {
	case failover.Impossible, failover.Synchronous:
		return nil
	case f.isMasterAbsent(), f.settings().Role != cluster.RoleMaster:
		return nil
	case failover.LossBytes >= maxAcceptableLoss:
		return []event.Problem{event.StandbysLag.Problem(FormatBytes(failover.LossBytes), failover.Successor)}
	}
	return []event.Problem{event.Asynchronous.Problem()}
}

// checkApplyDelay reports that the successor delays its replay.
func checkApplyDelay(f Facts) []event.Problem {
	failover, delay := f.Status.Failover, f.settings().ApplyDelay()
	if delay == "" || failover.Successor == "" {
		return nil
	}
	remove := setParameter(f.Data.Cluster.Spec, "remove it, and keep a delayed copy as a standby cluster instead",
		"recovery_min_apply_delay", "")
	return []event.Problem{event.SuccessorIsDelayed.Problem(delay, failover.Successor).With(remove)}
}

// checkFailoverZone reports that all candidates are known to be in other zones than the master.
func checkFailoverZone(f Facts) []event.Problem {
	zone, candidates := f.Status.Keeper(f.Status.Master).Zone, f.Status.Failover.Candidates
	mayStay := slices.ContainsFunc(candidates, func(uid string) bool {
		other := f.Status.Keeper(uid).Zone
		return other == "" || other == zone
	})
	if zone == "" || len(candidates) == 0 || mayStay {
		return nil
	}
	return []event.Problem{event.FailoverLeavesZone.Problem(zone, commaList(candidates))}
}

// checkStandbysAsMasters reports what would fail on each standby that can become the master.
func checkStandbysAsMasters(f Facts) []event.Problem {
	var problems []event.Problem
	for _, uid := range f.keepersWhere(func(k Keeper) bool { return k.Role == Standby && k.Priority > 0 }) {
		problems = append(problems, SuccessorProblems(f.Data, f.Keepers, uid)...)
	}
	return problems
}

// SuccessorProblems returns what the keepers report about their logins at the DB of the keeper successor.
func SuccessorProblems(cd *cluster.ClusterData, infos map[string]cluster.KeeperInfo, successor string) []event.Problem {
	db := cd.DBOf(successor)
	if db == nil {
		return nil
	}

	var problems []event.Problem
	for _, uid := range cluster.SortedKeys(infos) {
		if failure := infos[uid].Connections[db.UID].Error; failure != "" {
			problems = append(problems, event.StandbyUnreachable.Problem(uid, successor, failure))
		}
	}
	return problems
}
