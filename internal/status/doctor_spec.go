package status

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql"
)

// checkSpec finds settings of the cluster spec that conflict with each other or with the cluster.
func checkSpec(f Facts) []event.Problem {
	return slices.Concat(replicationConflicts(f), timingConflicts(f), capacityConflicts(f), unsynchronizedSlots(f))
}

func specConflict(severity event.Severity, text string, remedy event.Action) event.Problem {
	p := event.SpecConflict.Problem(text).With(remedy)
	p.Severity = severity
	return p
}

// patchSpec returns the action that applies a JSON patch to the cluster spec. The patch must not contain a single
// quote.
func patchSpec(purpose, patch string) event.Action {
	return event.Action{Do: purpose, Command: "stolonctl update --patch '" + patch + "'"}
}

// loweredCommit returns synchronous_commit, and whether commits wait for no standby with that value.
func loweredCommit(parameters map[string]string) (value string, isLowered bool) {
	value = strings.ToLower(parameters["synchronous_commit"])
	return value, value == "local" || cluster.IsOff(value)
}

func replicationConflicts(f Facts) []event.Problem {
	var problems []event.Problem
	settings := f.settings()

	if commit, isLowered := loweredCommit(settings.PGParameters); isLowered && settings.Synchronous() {
		problems = append(problems, specConflict(event.Warning,
			"synchronousReplication is set, but with synchronous_commit "+commit+" no commit waits for a standby. "+
				"A failover may lose acknowledged commits.",
			setParameter(f.Data.Cluster.Spec, "make commits wait for a standby", "synchronous_commit", "")))
	}

	if settings.SynchronousReplication && settings.Role == cluster.RoleStandby {
		problems = append(problems, specConflict(event.Note,
			"synchronousReplication is ignored in a standby cluster.",
			event.Action{Do: "nothing needs to be done: it takes effect when the cluster is promoted"}))
	}
	return problems
}

func timingConflicts(f Facts) []event.Problem {
	var problems []event.Problem
	settings := f.settings()

	checkInterval := settings.ProxyCheckInterval.Duration
	if timeout := settings.ProxyTimeout.Duration; timeout < 2*checkInterval {
		problems = append(problems, specConflict(event.Warning,
			fmt.Sprintf("proxies disconnect their clients after %s without a successful check (proxyTimeout), "+
				"and check every %s (proxyCheckInterval), so a single failed check is enough.", timeout, checkInterval),
			patchSpec("allow time for a second check", fmt.Sprintf(`{"proxyTimeout": "%s"}`, 3*checkInterval))))
	}

	failInterval := settings.FailInterval.Duration
	if minimum := settings.ReportTimeout(f.StoreTimeout); failInterval < minimum {
		problems = append(problems, specConflict(event.Note,
			fmt.Sprintf("failInterval is %s, but %s applies, which is twice sleepInterval plus --store-timeout.",
				failInterval, minimum),
			patchSpec("set it to the value that applies", fmt.Sprintf(`{"failInterval": "%s"}`, minimum))))
	}

	if silence := settings.SilenceTimeout.Duration; silence > max(failInterval, settings.ReportTimeout(f.StoreTimeout)) {
		raised := silence + settings.SleepInterval.Duration
		problems = append(problems, specConflict(event.Note,
			fmt.Sprintf("silenceTimeout is %s, but a silent master is also replaced after failInterval (%s).",
				silence, failInterval),
			patchSpec("tolerate that silence", fmt.Sprintf(`{"failInterval": "%s"}`, raised))))
	}

	if removal := settings.DeadKeeperRemovalInterval.Duration; removal <= failInterval {
		problems = append(problems, specConflict(event.Warning,
			fmt.Sprintf("a dead keeper without a DB is removed after %s (deadKeeperRemovalInterval), "+
				"which is not longer than failInterval (%s).", removal, failInterval),
			patchSpec("allow time to repair it", `{"deadKeeperRemovalInterval": null}`)))
	}
	return problems
}

func capacityConflicts(f Facts) []event.Problem {
	var problems []event.Problem
	settings := f.settings()
	standbys := len(f.Data.Keepers) - 1

	if slots := standbys + len(settings.AdditionalMasterReplicationSlots); slots > int(settings.MaxStandbys) {
		problems = append(problems, specConflict(event.Warning,
			fmt.Sprintf("the standbys and additionalMasterReplicationSlots need %d replication slots, "+
				"but maxStandbys allows only %d.", slots, settings.MaxStandbys),
			patchSpec("raise the limit, which requires a restart", fmt.Sprintf(`{"maxStandbys": %d}`, slots+5))))
	}

	if limit := int(settings.MaxStandbysPerSender); limit > 0 && standbys > limit {
		problems = append(problems, specConflict(event.Note,
			fmt.Sprintf("%d keepers could be standbys, but maxStandbysPerSender allows only %d. The others hold no data.",
				standbys, limit),
			patchSpec("use them all", fmt.Sprintf(`{"maxStandbysPerSender": %d}`, standbys))))
	}
	return problems
}

// unsynchronizedSlots reports the logical slots that no standby can copy.
func unsynchronizedSlots(f Facts) []event.Problem {
	tooOld := f.keepersWhere(func(k Keeper) bool {
		major, _, _ := strings.Cut(k.PostgreSQL, ".")
		n, err := strconv.Atoi(major)
		return err == nil && n < postgresql.SlotSyncMajor
	})
	slots := f.Data.Cluster.Status.LogicalSlots.In(cluster.SlotValid)
	cause, remedy := "syncLogicalSlots is off", patchSpec("copy them to the standbys", `{"syncLogicalSlots": true}`)
	switch {
	case len(slots) == 0 || len(f.Data.DBs) < 2:
		return nil
	case len(tooOld) > 0:
		cause = fmt.Sprintf("standbys copy none before PostgreSQL %d (%s)", postgresql.SlotSyncMajor, commaList(tooOld))
		remedy = event.Action{Do: "upgrade PostgreSQL, or let their consumers copy the data again after each failover"}
	case f.settings().SyncLogicalSlots:
		return nil
	}

	return []event.Problem{specConflict(event.Warning,
		fmt.Sprintf("A failover loses these logical slots, because %s: %s.", cause, commaList(slots)), remedy)}
}
