package status

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

const (
	// startGracePeriod is how long PostgreSQL may take to start or to connect before that is a problem.
	startGracePeriod = 10 * time.Second
	// progressTimeout is how long a resync or a restore may make no progress before that is a problem.
	progressTimeout = 5 * time.Minute
)

func masterProblems(b *builder) []event.Problem {
	master, ok := b.report.masterKeeper()
	switch {
	case !ok:
		return nil
	case master.IsAbsent():
		remedy := []event.Action{master.recoveryAction()}
		if master.State != KeeperDead {
			remedy = append(remedy, b.failMaster("replace it now")...)
		}
		return []event.Problem{event.MasterGone.Problem(master.UID, master.absence()).With(remedy...)}
	case master.isPostgresDown():
		return postgresDownProblems(b, master)
	case master.State != Running, b.hasJustHappened(event.Resumed):
		return nil // the proxies may have tried to reach it before it was started
	}

	var failing []string
	for _, p := range b.report.Proxies {
		holdsRoutedClients := p.State == Holding && !b.Data.IsFenced() && !isMasterNew(b)
		if p.State == Unreachable || holdsRoutedClients {
			failing = append(failing, p.UID)
		}
	}
	if len(failing) == 0 {
		return nil
	}
	proxies := plural(len(failing), "Proxy ", "Proxies ") + commaList(failing)
	p := event.MasterUnreachable.Problem(proxies, master.UID, master.Address)
	p.Remedy = append(p.Remedy, b.failMaster("replace the master now, if its machine is unreachable")...)
	return []event.Problem{p}
}

// hasJustHappened reports whether the history has such an entry from within startGracePeriod.
func (b *builder) hasJustHappened(what event.Code) bool {
	return slices.ContainsFunc(b.History, func(e cluster.HistoryEntry) bool {
		return e.What == what && b.Now.Sub(e.Time).Abs() < startGracePeriod
	})
}

// isMasterNew reports whether clients were routed to the master so recently that they and its standbys may
// still be connecting.
func isMasterNew(b *builder) bool { return b.hasJustHappened(event.ProxiesRouted) }

// recoveryAction returns the first thing to do about an absent keeper.
func (k Keeper) recoveryAction() event.Action {
	if k.State == KeeperSilent {
		return k.onHost("see whether it is running")
	}
	return k.onHost("start it")
}

// postgresDownProblems reports that a keeper's PostgreSQL isn't running, unless the keeper publishes why.
func postgresDownProblems(b *builder, k Keeper) []event.Problem {
	starting := k.State == NotReady && k.Since != nil && k.Since.Duration() < startGracePeriod
	if starting || event.Contains(b.Keepers[k.UID].Problems, event.StepFails) {
		return nil
	}

	state := "is not ready"
	if k.State == StartFailing {
		state = "does not start"
	}
	if k.Detail != "" {
		state += ": " + k.Detail
	}
	return []event.Problem{event.PostgresDown.Problem(k.UID, state).With(postgresDownRemedy(b, k)...)}
}

func postgresDownRemedy(b *builder, k Keeper) []event.Action {
	remedy := []event.Action{k.readLog()}
	if k.Role == Master && k.State == NotReady {
		return append(remedy, b.failMaster("replace it now")...)
	}
	replace := event.Action{Do: "replace the data of " + k.UID + " with a new base backup, if it is damaged or lacks WAL"}
	return append(remedy, b.reinit(k, replace)...)
}

func standbyProblems(b *builder) []event.Problem {
	master, _ := b.report.masterKeeper()
	expectStreaming := master.State == Running && !b.Data.IsFenced() && !isMasterNew(b)

	var problems []event.Problem
	if expectStreaming && allStandbysDisconnected(b) {
		expectStreaming = false // one problem stands for all of them
		text := fmt.Sprintf("No standby receives WAL from the master %s anymore. The master may just have failed.",
			master.UID)
		wait := event.Action{Do: "check again in a few seconds; if this has not changed, " +
			"check the network between the machines, such as firewalls"}
		problems = append(problems, event.NewProblem(event.StandbyWithoutWAL, text, wait, master.readLog()))
	}

	for _, k := range b.report.Keepers {
		switch {
		case k.Role == Master:
		case k.IsAbsent():
			remedy := []event.Action{k.recoveryAction()}
			// Without a master or a successor, it may be the only keeper that has every commit.
			if !master.IsAbsent() || b.report.Failover.Successor != "" {
				remedy = append(remedy, removeKeeper(b.Data, k.UID, "remove it, if it is permanently lost")...)
			}
			problems = append(problems, event.KeeperGone.Problem(k.UID, k.absence()).With(remedy...))
		case k.isPostgresDown():
			problems = append(problems, postgresDownProblems(b, k)...)
		case k.State == NotStreaming && expectStreaming && !isReplicationRejected(b.Keepers[k.UID]):
			problems = append(problems, standbyWithoutWAL(b, k))
		}
	}
	return problems
}

// isReplicationRejected reports whether the master rejects the login of the keeper's standby. The keeper
// then publishes the reason and the remedy itself.
func isReplicationRejected(info cluster.KeeperInfo) bool {
	return event.Contains(info.Problems, event.NoReplication)
}

// allStandbysDisconnected reports whether several standbys have lost the master for no known reason,
// and none streams. The master is then the likely cause: it may have died since its last report.
func allStandbysDisconnected(b *builder) bool {
	for _, info := range b.Keepers {
		if isReplicationRejected(info) {
			return false
		}
	}

	disconnected := 0
	for _, k := range b.report.Keepers {
		switch {
		case k.Role == Master:
		case k.State == NotStreaming:
			disconnected++
		case k.isServing():
			return false
		}
	}
	return disconnected >= 2
}

func proxyProblems(b *builder) []event.Problem {
	rep := b.report
	if !slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State != ProxySilent }) {
		problem := event.NoProxy.Problem().With(restartAny(KindProxy))
		if len(rep.Proxies) > 0 { // otherwise the cluster may be run without proxies on purpose
			problem.Severity = event.Critical
		}
		return []event.Problem{problem}
	}

	var problems []event.Problem
	for _, p := range rep.Proxies {
		if p.State == ProxySilent {
			problem := event.ProxyGone.Problem(p.UID)
			problems = append(problems, problem.With(event.Action{Do: "see whether it is running"}))
		}
	}
	return problems
}

func leaderProblems(b *builder) []event.Problem {
	if b.Leader != "" {
		return nil
	}
	return []event.Problem{event.NoLeader.Problem().With(restartAny(KindSentinel))}
}

func noStoreWrites(b *builder) event.Problem {
	return event.NoStoreWrites.Problem(FormatDuration(b.newestHeartbeatAge())).With(
		event.Action{Do: "see whether the processes are running, and whether they log that the store refuses writes"},
		event.Action{Do: "see whether etcd, if that is the store, is out of space", Command: "etcdctl alarm list"})
}

var provisioningActivities = map[KeeperState]string{
	Restoring: "restoring a backup",
	Copying:   "copying the master's data",
	Joining:   "becoming a standby",
}

// stalledProvisioning reports resyncs and restores that may hang.
func stalledProvisioning(b *builder) []event.Problem {
	var problems []event.Problem
	for _, k := range b.report.Keepers {
		activity, provisioning := provisioningActivities[k.State]
		if provisioning && k.Since.Duration() >= progressTimeout {
			problem := event.NoProgress.Problem(k.UID, activity, FormatDuration(k.Since.Duration()))
			problems = append(problems, problem.With(k.listProcesses(), k.readLog()))
		}
	}
	return problems
}
