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

// masterProblems reports that the master's keeper is absent, that its PostgreSQL is down, or that proxies can't reach
// the master.
func masterProblems(b *builder, master Keeper) []event.Problem {
	switch {
	case master.IsAbsent():
		remedy := []event.Action{master.recoveryAction()}
		if master.State != KeeperDead {
			remedy = append(remedy, b.failMaster("replace it now, if clients can't commit")...)
		}
		return []event.Problem{event.MasterGone.Problem(master.UID, master.absence()).With(remedy...)}
	case master.isPostgresDown():
		return postgresDownProblems(b, master)
	case master.State != Running, b.hasJustHappened(event.Resumed):
		return nil // the proxies may have tried to reach the master before it was started
	case b.serviceOf(master).Cause == cluster.LoginNoProcess:
		return nil // loginProblems says why the proxies' new connections fail
	}

	var failing []string
	for _, p := range b.status.Proxies {
		holdsRoutedClients := p.State == Holding && !b.Data.IsFenced() && !isMasterNew(b)
		if (p.State == Unreachable || holdsRoutedClients) && !b.onlyLoginsQueue(b.Proxies[p.UID]) {
			failing = append(failing, p.UID)
		}
	}
	if len(failing) == 0 {
		return nil
	}
	proxies := plural(len(failing), "Proxy ", "Proxies ") + commaList(failing)
	p := event.MasterUnreachable.Problem(proxies, master.UID, master.Address)

	// A master that accepts the proxies' connections is not cut off. It may be overloaded, and the load would move to its
	// successor. If it hangs instead, the sentinel replaces it. Clients that wait prove nothing, and a proxy keeps
	// reporting Unanswered if the master was cut off during a login, but its probes then no longer connect.
	cannotConnect := func(proxy string) bool {
		info := b.Proxies[proxy]
		return b.connectionHasFailed(info) || info.MasterSeen > startGracePeriod
	}
	if slices.ContainsFunc(failing, cannotConnect) {
		p.Remedy = append(p.Remedy, b.failMaster("replace the master now, if its machine is unreachable")...)
	}
	return []event.Problem{p}
}

// onlyLoginsQueue reports whether the proxy reaches the master, although some of its new clients wait. That happens
// when pools open many sessions at once.
func (b *builder) onlyLoginsQueue(p cluster.ProxyInfo) bool {
	master := b.master.UID
	admitsProbes := p.Probe.DB == master && p.Probe.Result == cluster.ProbeAdmitted &&
		!p.Probe.FailsOrHangs(master, &b.settings)
	return admitsProbes && p.Clients > 0 && !b.connectionHasFailed(p)
}

// connectionHasFailed reports whether the proxy's last attempt to connect to the master was refused or has timed out.
func (b *builder) connectionHasFailed(p cluster.ProxyInfo) bool {
	return p.Refused == b.master.UID || p.Unreachable == b.master.UID
}

// hasJustHappened reports whether the history has an entry with the code that is younger than startGracePeriod.
func (b *builder) hasJustHappened(what event.Code) bool {
	return slices.ContainsFunc(b.History, func(e cluster.HistoryEntry) bool {
		return e.What == what && b.Now.Sub(e.Time).Abs() < startGracePeriod
	})
}

// isMasterNew reports whether the proxies were routed to the master so recently that the clients and the standbys may
// still be connecting.
func isMasterNew(b *builder) bool { return b.hasJustHappened(event.ProxiesRouted) }

// recoveryAction returns the first action to take for an absent keeper.
func (k Keeper) recoveryAction() event.Action {
	if k.State == KeeperSilent {
		return k.onHost("check whether that keeper is running and can reach the store; its log is")
	}
	return k.onHost("start it")
}

// isStarting reports whether the keeper's PostgreSQL is not ready, but is still within startGracePeriod.
func (k Keeper) isStarting() bool {
	return k.State == NotReady && k.Since != nil && k.Since.Duration() < startGracePeriod
}

// postgresDownProblems returns the problem of a keeper whose PostgreSQL is down, unless PostgreSQL is just starting.
func postgresDownProblems(b *builder, k Keeper) []event.Problem {
	if k.isStarting() {
		return nil
	}

	// The sentinel replaces a master that hangs. One that is only slow must stay, and new data would help no standby.
	if b.serviceOf(k).Cause == cluster.SamplesLate {
		p := event.PostgresDown.Problem(k.UID, "runs, but doesn't answer its keeper in time")
		return []event.Problem{p.With(k.findWait(), k.readLog())}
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

// postgresDownRemedy returns the actions for a keeper whose PostgreSQL is down: to make room if its disk is full, to
// read its log, and then to replace the master or the standby's data, unless TLS is at fault.
func postgresDownRemedy(b *builder, k Keeper) []event.Action {
	remedy := []event.Action{k.readLog()}
	if b.Keepers[k.UID].HostFault == cluster.HostLacksTLS {
		return append(remedy, correctTLS())
	}
	if b.lacksSpace(k) {
		remedy = []event.Action{k.makeRoom(), k.readLog()}
	}
	if k.Role == Master && b.Switchover != nil {
		return remedy // the switchover stops it, and starts it again if it is rolled back
	}
	if k.Role == Master && k.State == NotReady {
		return append(remedy, b.failMaster("replace it now")...)
	}
	report := b.reportOf(k)
	if k.State == NotReady && b.serviceOf(k).Cause == "" && report.StartError == "" && !report.LacksWAL {
		return remedy // nothing suggests that the data is at fault: a long recovery or an overload looks like this too
	}
	replace := event.Action{Do: "replace the data of " + k.UID + " with a new base backup, if it is damaged or lacks WAL"}
	return append(remedy, b.reinit(k, replace)...)
}

// expectsStreaming reports whether the standbys should be connected to the master by now.
func expectsStreaming(b *builder) bool {
	master, _ := b.status.masterKeeper()
	return master.State == Running && !b.Data.IsFenced() && !isMasterNew(b)
}

// standbyProblems reports that a keeper other than the master's is absent, that its PostgreSQL is down, or that its
// standby doesn't stream.
func standbyProblems(b *builder, k Keeper) []event.Problem {
	switch {
	case k.Role == Master:
	case k.IsAbsent():
		remedy := []event.Action{k.recoveryAction()}
		// If there is neither a master nor a successor, this keeper may be the only one that has every commit.
		if master, _ := b.status.masterKeeper(); !master.IsAbsent() || b.status.Failover.Successor != "" {
			remedy = append(remedy, removeKeeper(b.Data, k.UID, "remove it, if it is permanently lost")...)
		}
		return []event.Problem{event.KeeperGone.Problem(k.UID, k.absence()).With(remedy...)}
	case k.isPostgresDown():
		return postgresDownProblems(b, k)
	case k.State == NotStreaming && expectsStreaming(b):
		return []event.Problem{standbyWithoutWAL(b, k)}
	}
	return nil
}

// allStandbysDisconnected reports that several standbys have lost the master, and none streams. The master is then the
// likely cause, because it may have died since its last report.
func allStandbysDisconnected(b *builder) []event.Problem {
	disconnected := 0
	for _, k := range b.status.Keepers {
		switch {
		case k.Role == Master:
		case k.State == NotStreaming:
			disconnected++
		case k.IsServing():
			return nil
		}
	}
	if disconnected < 2 || !expectsStreaming(b) {
		return nil
	}

	master, _ := b.status.masterKeeper()
	text := fmt.Sprintf("No standby receives WAL from the master %s anymore. The master may just have failed.", master.UID)
	wait := event.Action{Do: "check again in a few seconds; if this has not changed, " +
		"check the network between the machines, such as firewalls"}
	return []event.Problem{event.NewProblem(event.StandbyWithoutWAL, text, wait, master.readLog())}
}

// proxyProblems reports each silent proxy, or that no proxy reports at all.
func proxyProblems(b *builder) []event.Problem {
	st := b.status
	if !slices.ContainsFunc(st.Proxies, func(p Proxy) bool { return p.State != ProxySilent }) {
		problem := event.NoProxy.Problem().With(startAny(KindProxy))
		if len(st.Proxies) > 0 { // otherwise the cluster may be run without proxies on purpose
			problem.Severity = event.Critical
		}
		return []event.Problem{problem}
	}

	var problems []event.Problem
	for _, p := range st.Proxies {
		if p.State == ProxySilent {
			problem := event.ProxyGone.Problem(p.UID)
			problems = append(problems, problem.With(event.Action{Do: "check whether that proxy is running"}))
		}
	}
	return problems
}

// noLeader reports that no sentinel is leading.
func noLeader(b *builder) []event.Problem {
	if b.Leader != "" {
		return nil
	}
	return []event.Problem{event.NoLeader.Problem().With(startAny(KindSentinel))}
}

// noStoreWrites returns the problem that describes the situation storeWithoutWrites.
func noStoreWrites(b *builder) []event.Problem {
	duration := "for so long that all heartbeats have expired"
	if age := b.newestHeartbeatAge(); age > 0 {
		duration = "for " + FormatDuration(age)
	}
	return []event.Problem{event.NoStoreWrites.Problem(duration).With(
		event.Action{Do: "connect through a proxy to see whether clients are served; if they are, restart no keeper or " +
			"proxy until it can write to the store"},
		event.Action{Do: "see whether the processes are running, and what they log about the store"},
		event.Action{Do: "see whether etcd, if that is the store, is out of space", Command: "etcdctl alarm list"})}
}

var provisioningActivities = map[KeeperState]string{
	Restoring: "restoring a backup",
	Copying:   "copying the master's data",
	Joining:   "becoming a standby",
}

// stalledProvisioning reports a resync or a restore that has made no progress for progressTimeout.
func stalledProvisioning(b *builder, k Keeper) []event.Problem {
	activity, provisioning := provisioningActivities[k.State]
	_, blocked := b.sourceFault()
	awaitsRetry := k.State == Joining && slices.Contains(blocked, k.UID)
	if !provisioning || awaitsRetry || k.Since.Duration() < progressTimeout {
		return nil
	}
	problem := event.NoProgress.Problem(k.UID, activity, FormatDuration(k.Since.Duration()))
	return []event.Problem{problem.With(k.listProcesses(), k.readLog())}
}

// pendingUpdate reports that the keeper's instance runs another minor release than the one that is installed.
func pendingUpdate(b *builder, k Keeper) []event.Problem {
	running, installed := b.reportOf(k).ServerVersion, b.Keepers[k.UID].PostgresBinaryVersion
	if running.Maj == 0 || running.Maj != installed.Maj || running.Min == installed.Min {
		return nil
	}

	p := event.UpdatePending.Problem(k.UID, formatVersion(running), formatVersion(installed))
	return []event.Problem{p.With(b.restart(k)...)}
}
