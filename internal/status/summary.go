package status

import (
	"cmp"
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

var switchoverPhases = map[cluster.SwitchoverPhase]string{
	cluster.Preparing:   "the master is writing a checkpoint, and the target is catching up",
	cluster.Pausing:     "the proxies are running their hooks",
	cluster.Draining:    "the proxies are waiting for the responses to the last requests",
	cluster.Stopping:    "the old master is shutting down",
	cluster.Replaying:   "the new master is receiving the last commits",
	cluster.Electing:    "the new master is being promoted",
	cluster.RollingBack: "it was aborted, and the old master is starting again",
}

// summarize returns the condition of the cluster and the sentences that explain it. headline (render_report.go) prints
// both as the first line of "stolonctl status". The status must already have its failover and its problems.
func summarize(b *builder) (Condition, string) {
	switch b.situation {
	case dataInvalid:
		return Down, "The cluster data is invalid. Every process ignores it and continues as before."
	case storeWithoutWrites:
		return summarizeNoStoreWrites(b)
	case upgrading:
		return summarizeUpgrade(b)
	case initializing:
		return summarizeInitialization(b)
	}
	return summarizeService(b)
}

// summarizeService says whether the clients of an initialized cluster are served. The answer is b.verdicts.Outage. The
// leading sentinel computes it in plan.Verdicts and publishes it in its heartbeat. If the leader's verdicts are not
// current, readVerdicts has replaced it with the outage that the heartbeats state by themselves.
func summarizeService(b *builder) (Condition, string) {
	master, hasKeeper := b.status.masterKeeper()
	if !hasKeeper {
		return Down, "The cluster data names a master that has no keeper."
	}

	if b.verdicts.Outage != cluster.NoOutage && mayServeUnobserved(b) {
		return Unknown, "No proxy reports. " + eitherDownOrServing
	}

	text := describeService(b.status, master, b.serviceOf(master).Cause)
	if b.verdicts.Outage != cluster.NoOutage {
		text = describeOutage(b, master)
	} else if b.noProxyFollows() {
		text = master.UID + " is running, but no proxy has confirmed the route to it yet."
	}
	if sw := b.Switchover; sw != nil && sw.Phase == cluster.Preparing && !b.Data.Upgrade().In(cluster.UpgradeStopping) {
		text += " " + describeSwitchover(b.Data, sw)
	}
	if b.Pause != nil {
		text += " The cluster is paused."
	}
	return b.condition(), text
}

// noProxyFollows reports whether there are proxies, and each has missed more than one change of the route, such as a
// fence and the route to a new master. The leader calls them silent only later. Any proxy lags by one for a moment.
func (b *builder) noProxyFollows() bool {
	follows := func(p Proxy) bool { return p.Generation >= b.Data.Proxy.Generation-1 }
	return len(b.status.Proxies) > 0 && !slices.ContainsFunc(b.status.Proxies, follows)
}

// eitherDownOrServing names the two causes of missing heartbeats.
const eitherDownOrServing = "Either the silent processes are down and no client is served, " +
	"or they run without the store and may still serve clients."

// mayServeUnobserved reports whether clients may be served although no proxy reports. A proxy without the store needs
// the grants of all keepers, so one keeper that has stopped, or that grants nothing, disproves that.
func mayServeUnobserved(b *builder) bool {
	if slices.ContainsFunc(b.status.Proxies, func(p Proxy) bool { return p.State != ProxySilent }) {
		return false
	}
	return !slices.ContainsFunc(b.status.Keepers, func(k Keeper) bool {
		grants := !k.IsAbsent() && len(b.Keepers[k.UID].ServingProxies) > 0
		// A current verdict, and any other outage, take the keeper's report into account.
		mayGrant := grants && b.status.Verdicts != Current && b.verdicts.Outage == cluster.OutageNoProxy
		return k.Role != Spare && k.State != KeeperSilent && !mayGrant
	})
}

// condition returns the condition of an initialized cluster. An outage makes the cluster Down or Interrupted; without
// an outage, any problem that impairs the cluster makes it Impaired.
func (b *builder) condition() Condition {
	st := b.status
	needsOperator := b.verdicts.NeedsOperator
	if st.Verdicts != Current {
		needsOperator = st.Verdicts == Leaderless || b.Pause != nil || st.Outage == cluster.OutageNoProxy
	}

	switch {
	case st.Outage != cluster.NoOutage && needsOperator:
		return Down
	case st.Outage != cluster.NoOutage:
		return Interrupted
	case slices.ContainsFunc(st.Problems, impairs), b.noProxyFollows():
		return Impaired
	case st.Verdicts != Current && st.hasProxy(NotEnabled): // the proxies that seem to forward may have stopped
		return Impaired
	}
	return Healthy
}

// summarizeUpgrade describes a cluster whose master an upgrade has stopped.
func summarizeUpgrade(b *builder) (Condition, string) {
	if event.Contains(b.status.Problems, event.UpgradeBlocked) {
		return Down, UpgradeNote(b.Data)
	}
	return Interrupted, UpgradeNote(b.Data)
}

// summarizeInitialization describes a cluster that has not had its first master.
func summarizeInitialization(b *builder) (Condition, string) {
	if len(b.status.Keepers) == 0 {
		return Down, "The cluster is new. No keeper has registered yet."
	}
	if event.Contains(b.status.Problems, event.ForeignData) {
		return Down, "The keepers have data, but the store has lost their cluster. The data is untouched."
	}
	for _, k := range b.status.Keepers {
		if k.Role == Master && len(b.Keepers[k.UID].Problems) > 0 {
			return Down, fmt.Sprintf("%s can't create the first master.", k.UID)
		}
		if k.Role == Master || k.State == Initializing || k.State == Restoring {
			return Interrupted, fmt.Sprintf("%s is creating the first master (%s).", k.UID, k.State)
		}
	}
	return Interrupted, "The cluster is new. Its first master is being chosen."
}

func describeSwitchover(cd *cluster.ClusterData, s *cluster.Switchover) string {
	target := cmp.Or(cd.KeeperOf(s.Target), "another keeper")
	if s.Upstream != nil {
		target = "another site"
	}
	return fmt.Sprintf("A switchover to %s is in progress: %s.", target, switchoverPhases[s.Phase])
}

// summarizeNoStoreWrites describes a cluster whose store rejects writes, or in which no process runs.
func summarizeNoStoreWrites(b *builder) (Condition, string) {
	const text = "No process writes to the store"
	switch {
	case !b.isInitialized() || b.Data.IsFenced() || !mayServeUnobserved(b):
		return Down, text + ", and its last contents show that no client is served."
	case len(b.Proxies) == 0 || b.status.hasGrantedLease():
		return Unknown, text + ". " + eitherDownOrServing
	case b.newestHeartbeatAge() < b.settings.ProxyTimeout.Duration:
		return Unknown, text + ". Either the proxies are down, or they will soon disconnect all clients."
	}
	return Down, text + ", so the proxies have disconnected all clients."
}

// describeOutage says why no client is served.
func describeOutage(b *builder, master Keeper) string {
	switch b.verdicts.Outage {
	case cluster.OutageFenced:
		return describeMasterChange(b, master)
	case cluster.OutageNotReady:
		return describeWait(b, master)
	case cluster.OutageNoProxy:
		return fmt.Sprintf("No proxy forwards clients to the master %s.", master.UID)
	case cluster.OutageNotEnabled:
		return fmt.Sprintf("Clients are not forwarded to the master %s yet.", master.UID)
	case cluster.OutageUnreachable:
		if master.IsAbsent() {
			return describeAbsence(b.status, master) + " Clients can't reach it."
		}
		return fmt.Sprintf("%s is running, but no proxy reaches it.", master.UID)
	case cluster.OutageCommitsWait:
		if b.settings.DirectClients {
			return fmt.Sprintf("Every write on %s waits, and with directClients so does every read.", master.UID)
		}
		return fmt.Sprintf("Clients of %s can read, but every write waits.", master.UID)
	case cluster.OutageCommitsFail:
		return fmt.Sprintf("Clients of %s can't commit.", master.UID)
	case cluster.OutageLoginsFail:
		return fmt.Sprintf("New clients can't log in to the master %s, and no session commits.", master.UID)
	}
	return fmt.Sprintf("Clients of %s are not served (%s).", master.UID, b.verdicts.Outage) // a later version's outage
}

func describeAbsence(st Status, master Keeper) string {
	if st.Failover.Impossible {
		return fmt.Sprintf("The master %s is %s, and no keeper can take over.", master.UID, master.State)
	}
	return fmt.Sprintf("The master %s is %s.", master.UID, master.State)
}

// describeMasterChange says how far a change of master has come while the proxies hold clients.
func describeMasterChange(b *builder, master Keeper) string {
	hasFailed := b.verdicts.Cause != "" || !b.master.Status.Healthy || master.IsAbsent()
	switch sw := b.Switchover; {
	case sw != nil && sw.Phase != cluster.Preparing && switchoverPhases[sw.Phase] != "":
		return describeSwitchover(b.Data, sw)
	case !hasFailed:
		return describeWait(b, master)
	case b.status.Failover.Impossible:
		return fmt.Sprintf("The master %s has failed, and no keeper can take over.", master.UID)
	case b.verdicts.Waiting != "":
		return describeWait(b, master)
	}

	successor := cmp.Or(b.status.Failover.Successor, "another keeper")
	return fmt.Sprintf("The master %s has failed, and %s is taking over; clients wait.", master.UID, successor)
}

// describeWait says what clients wait for.
func describeWait(b *builder, master Keeper) string {
	switch {
	case b.serviceOf(master).Cause == cluster.LoginClosed:
		return fmt.Sprintf(
			"The master %s was restarted, and admits clients when its synchronous standbys have caught up.", master.UID)
	case master.State == Promoting:
		return fmt.Sprintf("%s was elected and is becoming the master; clients wait.", master.UID)
	case master.State == Running && b.Data.IsFenced():
		return fmt.Sprintf("The proxies hold clients until a sentinel forwards them to %s, or to a successor.", master.UID)
	}
	return fmt.Sprintf("PostgreSQL on the master %s is not ready; new clients wait.", master.UID)
}

// describeService says how clients are served.
func describeService(st Status, master Keeper, cause cluster.Cause) string {
	switch {
	case master.IsAbsent():
		return describeAbsence(st, master) + " Clients are still forwarded to it."
	case cause.ExcludesClients():
		return fmt.Sprintf("New clients can't log in to the master %s. Existing sessions are served.", master.UID)
	case cause.RefusesLogins():
		return fmt.Sprintf("Clients are forwarded to %s, but its keeper can't log in to PostgreSQL.", master.UID)
	case st.Verdicts != Current && st.hasProxy(NotEnabled):
		return fmt.Sprintf("%s is running, but a proxy waits for a sentinel to enable it.", master.UID)
	}

	text := fmt.Sprintf("Clients are served by %s.", master.UID)
	switch {
	case event.Contains(st.Problems, event.PrimaryLost):
		text += " This is a standby cluster, and it receives no WAL from its primary."
	case st.StandbyCluster:
		text += " This is a standby cluster, so they can only read."
	}
	for _, k := range st.Keepers {
		if k.State == Copying {
			text += fmt.Sprintf(" %s is copying the master's data.", k.UID)
		}
	}
	return text
}

// impairs reports whether the problem affects the cluster now, as opposed to being a note or advice about the future.
func impairs(p event.Problem) bool {
	// A slot's consumer is no part of the cluster. Scripts that wait for the cluster's health must not depend on it.
	concernsConsumer := p.Code == event.SlotLost || p.Code == event.SlotNotSynced || p.Code == event.SlotWithoutFailover
	// An upgrade of the operating system leads through such differences, and waits for the cluster after each machine.
	concernsSuccessor := p.Code == event.CollationMismatch || p.Code == event.ParameterMismatch ||
		p.Code == event.StandbyCannotServe
	isInferred := p.Code == event.ProxyExcluded // from addresses that a NAT may change
	endsWithRestart := p.Code == event.NoCommitGuard || p.Code == event.DirectClientsUnprotected
	if p.Severity == event.Note || endsWithRestart || concernsConsumer || concernsSuccessor || isInferred {
		return false
	}
	return p.Code != event.CertificateExpires || p.Severity == event.Critical
}

func (st Status) hasProxy(state ProcessState) bool {
	return slices.ContainsFunc(st.Proxies, func(p Proxy) bool { return p.State == state })
}
