package status

import (
	"slices"

	"stolon/internal/event"
)

// findProblems returns the problems that "stolonctl status" lists. It runs the checks that apply in the cluster's
// situation, and then removes the findings that match a suppression. The result is never nil.
func findProblems(b *builder) []event.Problem {
	var findings []finding
	for _, c := range checks {
		if !c.in.includes(b.situation) {
			continue
		}
		for _, f := range c.find(b) {
			f.source = c.source
			findings = append(findings, f)
		}
	}

	for _, s := range suppressions {
		if s.in.includes(b.situation) {
			findings = s.apply(findings)
		}
	}

	problems := []event.Problem{}
	for _, f := range findings {
		problems = append(problems, f.Problem)
	}
	return problems
}

// checks has every check of "stolonctl status", in the order in which their problems are listed. The functions are in
// the files problems_*.go. A check reports whatever it finds; suppressions resolves the overlaps between checks.
var checks = []check{
	{storeWithoutWrites, fromState, ofCluster(noStoreWrites)},
	{normal, fromState, ofCluster(pauseProblems)},
	{normal, fromState, ofMaster(masterProblems)},
	{normal, fromState, ofCluster(missingWAL)},
	{normal, fromState, ofMaster(sourceProblems)},
	{normal, fromState, ofEachKeeper(loginProblems)},
	{normal, fromState, ofMaster(blockedWrites)},
	{normal, fromStages, ofMaster(upstreamProblems)},
	{normal, fromState, ofCluster(allStandbysDisconnected)},
	{normal, fromState, ofEachKeeper(standbyProblems)},
	{normal, fromState, ofMaster(unusableDatabases)},
	{normal, fromState, ofEachKeeper(unsoundStandby)},
	{normal, fromState, ofEachKeeper(slotProblems)},
	{normal, fromState, ofCluster(abandonedConsumers)},
	{normal, fromState, ofCluster(successorWithoutSlots)},
	{normal, fromStages, ofMaster(failingCommits)},
	{normal, fromStages, ofMaster(queuedCommits)},
	{normal, fromStages, ofEachKeeper(stalledStages)},
	{normal, fromStages, ofCluster(allStandbysSlow)},
	{normal, fromStages, ofEachKeeper(slowStandby)},
	{normal, fromState, ofCluster(proxyProblems)},
	{normal, fromState, ofCluster(excludedProxies)},
	{normal | upgrading, fromState, ofCluster(noLeader)},
	{normal | initializing, fromState, ofEachKeeper(stalledProvisioning)},
	{normal, fromState, ofEachKeeper(archiveProblems)},
	{normal, fromState, ofEachKeeper(lackOfInodes)},
	{normal, fromState, ofMaster(subscriptionProblems)},
	{normal, fromState, ofCluster(storeMemberProblems)},
	{normal, fromState, ofCluster(certificateProblems)},
	{normal, fromState, ofEachKeeper(pendingUpdate)},
	{normal, fromState, ofEachKeeper(missingCommitGuard)},
	{normal, fromState, ofCluster(unprotectedDirectClients)},

	{normal | initializing | upgrading, fromLeader, ofCluster(publishedByLeader)},

	// These problems are recorded in the store, so they hold whether or not the processes are running.
	{always, fromKeepers, ofCluster(keeperRefusals)},
	{always, fromState, ofCluster(blockedProcesses)},
	{always, fromState, ofCluster(stalledLogs)},
	{always, fromState, ofCluster(duplicateKeepers)},
	{always, fromState, ofCluster(strayKeys)},
	{always, fromState, ofCluster(specProblems)},
	{always, fromState, ofCluster(diskProblems)},
	{always, fromKeepers, publishedByKeepers},
}

// suppressions has the rules by which a finding is not listed. They apply in this order, so a finding that one rule
// has removed suppresses nothing by a later rule.
var suppressions = []suppression{
	// All else is derived from outdated cluster data, and its advice would name the wrong keeper.
	{in: always, source: fromState, when: besides(event.StoreContradictsData)},
	{in: always, source: fromStages, when: besides(event.StoreContradictsData)},
	{in: always, source: fromKeepers, when: besides(event.StoreContradictsData)},
	{in: always, source: fromLeader, when: isOvershadowedBy(event.StoreContradictsData)},

	// The keeper's own problem names the cause. publishedByKeepers adds the remedy for a PostgreSQL that is down.
	{in: always, source: fromState, code: event.PostgresDown, when: keeperPublishes(event.StepFails)},
	// The master only seems to have failed. These problems would advise a failover, which can lose commits.
	{in: always, source: fromState, code: event.PostgresDown, when: keeperPublishes(event.CatalogLocked)},
	{in: always, source: fromState, code: event.LoginsFail, when: keeperPublishes(event.CatalogLocked)},
	{in: always, source: fromLeader, code: event.NoEligibleMasters, when: keeperPublishes(event.CatalogLocked)},
	// The keeper's own problem says that the master rejects the standby's login, and how to repair that.
	{in: always, source: fromState, code: event.StandbyWithoutWAL, when: keeperPublishes(event.NoReplication)},
	// These are only symptoms of the overload, and name other causes.
	{in: always, source: fromState, code: event.PostgresDown, when: overlapsWith(event.MasterOverloaded)},
	{in: always, source: fromState, code: event.LoginsFail, when: overlapsWith(event.MasterOverloaded)},
	{in: always, source: fromKeepers, code: event.KeeperLostMaster, when: besides(event.MasterOverloaded)},
	// The network is not at fault.
	{in: always, source: fromState, code: event.StandbyWithoutWAL, when: overlapsWith(event.WALMissing)},
	// The problem of allStandbysDisconnected replaces those of the single standbys.
	{in: always, source: fromState, code: event.StandbyWithoutWAL, when: isRepetition},
	// So does that of allStandbysSlow.
	{in: always, source: fromStages, code: event.StandbySlow, when: isRepetition},

	// blockedWrites uses the master's latest report, which may be newer than the leader's problem.
	{in: normal | initializing, source: fromLeader, code: event.WritesBlocked},
	// Any other problem of the leader is listed once, and only if no check has derived it from newer reports.
	{in: normal | initializing, source: fromLeader, when: isRepetition},

	// The upgrade has stopped the master on purpose.
	{in: upgrading, source: fromKeepers, code: event.KeeperLostMaster},
}

// source says where a finding comes from.
type source int

const (
	fromState   source = iota // derived here from the cluster data and the states of the processes
	fromStages                // derived here from the keepers' measurements of the WAL's progress (cluster.Stage)
	fromLeader                // published by the leading sentinel
	fromKeepers               // published by keepers
)

// A finding is a problem, together with what the suppressions need to know about it.
type finding struct {
	event.Problem
	source source
	// keepers has the UIDs of the keepers that have the problem. It is empty for a problem of the whole cluster.
	keepers []string
}

// overlaps reports whether two findings concern a common keeper. A problem of the whole cluster concerns all keepers.
func (f finding) overlaps(other finding) bool {
	if len(f.keepers) == 0 || len(other.keepers) == 0 {
		return true
	}
	return slices.ContainsFunc(f.keepers, func(uid string) bool { return slices.Contains(other.keepers, uid) })
}

// A check finds one group of problems.
type check struct {
	in     situation // the situations in which the check runs
	source source
	find   func(*builder) []finding
}

// ofCluster adapts a function that finds problems of the whole cluster.
func ofCluster(find func(*builder) []event.Problem) func(*builder) []finding {
	return func(b *builder) []finding { return findingsOf(find(b)) }
}

// ofEachKeeper adapts a function that finds the problems of one keeper. The function is called for each keeper in the
// cluster data, including spares and absent keepers.
func ofEachKeeper(find func(*builder, Keeper) []event.Problem) func(*builder) []finding {
	return func(b *builder) []finding {
		var findings []finding
		for _, k := range b.status.Keepers {
			findings = append(findings, findingsOf(find(b, k), k.UID)...)
		}
		return findings
	}
}

// ofMaster is like ofEachKeeper, but calls the function only for the master's keeper.
func ofMaster(find func(*builder, Keeper) []event.Problem) func(*builder) []finding {
	return ofEachKeeper(func(b *builder, k Keeper) []event.Problem {
		if k.Role != Master {
			return nil
		}
		return find(b, k)
	})
}

func findingsOf(problems []event.Problem, keepers ...string) []finding {
	var findings []finding
	for _, p := range problems {
		findings = append(findings, finding{Problem: p, keepers: keepers})
	}
	return findings
}

// A suppression removes the findings that have its source and its code.
type suppression struct {
	in     situation // the situations in which the rule applies
	source source
	code   event.Code // "" matches every code
	// when restricts the rule to the findings all[i] for which it returns true. If it is nil, there is no restriction.
	when func(all []finding, i int) bool
}

// apply returns the findings that the rule doesn't remove.
func (s suppression) apply(all []finding) []finding {
	var kept []finding
	for i, f := range all {
		matches := f.source == s.source && (s.code == "" || f.Code == s.code)
		isSuppressed := matches && (s.when == nil || s.when(all, i))
		if !isSuppressed {
			kept = append(kept, f)
		}
	}
	return kept
}

// keeperPublishes returns the condition that a keeper which the finding concerns has published a problem with the code.
func keeperPublishes(code event.Code) func([]finding, int) bool {
	return func(all []finding, i int) bool {
		return slices.ContainsFunc(all, func(other finding) bool {
			return other.source == fromKeepers && other.Code == code && other.overlaps(all[i])
		})
	}
}

// overlapsWith returns the condition that a finding with the code concerns a common keeper.
func overlapsWith(code event.Code) func([]finding, int) bool {
	return func(all []finding, i int) bool {
		return slices.ContainsFunc(all, func(other finding) bool { return other.Code == code && other.overlaps(all[i]) })
	}
}

// besides returns the condition that there is a finding with the code.
func besides(code event.Code) func([]finding, int) bool {
	return func(all []finding, _ int) bool {
		return slices.ContainsFunc(all, func(other finding) bool { return other.Code == code })
	}
}

// isOvershadowedBy is like besides, for findings with another code.
func isOvershadowedBy(code event.Code) func([]finding, int) bool {
	return func(all []finding, i int) bool { return all[i].Code != code && besides(code)(all, i) }
}

// isRepetition reports whether an earlier finding has the same code as all[i], and concerns a common keeper.
func isRepetition(all []finding, i int) bool {
	return slices.ContainsFunc(all[:i], func(other finding) bool {
		return other.Code == all[i].Code && other.overlaps(all[i])
	})
}
