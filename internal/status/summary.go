package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

var switchoverPhases = map[cluster.SwitchoverPhase]string{
	cluster.Preparing:   "the master is writing a checkpoint, and still serves clients",
	cluster.Pausing:     "the proxies are running their hooks",
	cluster.Draining:    "the proxies are waiting for the responses to the last requests",
	cluster.Stopping:    "the old master is shutting down",
	cluster.Replaying:   "the new master is receiving the last commits",
	cluster.Electing:    "the new master is being promoted",
	cluster.RollingBack: "it was aborted, and the old master is starting again",
}

// summarize returns the condition of the cluster and its explanation. The report must already have its
// forecast and its problems.
func summarize(b *builder, formatAge ageFormatter) (Condition, string) {
	condition, text := summarizeService(b, formatAge)
	if b.Pause == nil {
		return condition, text
	}

	// Nothing recovers by itself during a pause, except that a promotion finishes.
	if master, ok := b.report.masterKeeper(); ok && condition == Interrupted && master.State != Promoting {
		condition = Down
	}
	return condition, text + " The cluster is paused."
}

func summarizeService(b *builder, formatAge ageFormatter) (Condition, string) {
	master, hasKeeper := b.report.masterKeeper()
	switch {
	case !b.isInitialized():
		return summarizeInitialization(b)
	case !hasKeeper:
		return Down, "The cluster data names a master that has no keeper."
	case b.Switchover != nil && switchoverPhases[b.Switchover.Phase] != "":
		return Interrupted, describeSwitchover(b.Data, b.Switchover)
	case master.IsAbsent() && b.report.Failover.Successor == "":
		return summarizeIrreplaceableMaster(b, master, formatAge)
	case b.Data.IsFenced():
		return Interrupted, describeMasterChange(b, master)
	case master.IsAbsent():
		condition, clients := summarizeClients(b, formatAge)
		return condition, fmt.Sprintf("The master %s %s. %s. If it stays %s, %s takes over.",
			master.UID, master.absence(formatAge), clients, master.State, b.report.Failover.Successor)
	case b.reportOf(master).Login.IsRefused():
		return summarizeRefusedLogins(master, b.reportOf(master).Login)
	case master.State != Running:
		return Interrupted, describeUnreadyMaster(b.report, master)
	}
	return summarizeRunningMaster(b.report)
}

func summarizeInitialization(b *builder) (Condition, string) {
	if len(b.report.Keepers) == 0 {
		return Down, "The cluster is new. No keeper has registered yet."
	}
	for _, k := range b.report.Keepers {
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
	target := "another keeper"
	if db := cd.DBs[s.Target]; db != nil {
		target = db.Spec.KeeperUID
	}
	return fmt.Sprintf("A switchover to %s is in progress: %s.", target, switchoverPhases[s.Phase])
}

// summarizeIrreplaceableMaster handles an absent master that has no successor.
func summarizeIrreplaceableMaster(b *builder, master Keeper, formatAge ageFormatter) (Condition, string) {
	text := fmt.Sprintf("The master %s %s, and no keeper can take over.", master.UID, master.absence(formatAge))
	if !b.postgresMayRun(master) || b.Data.IsFenced() {
		return Down, text
	}
	if condition, clients := summarizeClients(b, formatAge); condition == Impaired {
		return Impaired, text + " " + clients + "."
	}
	return Down, text
}

// postgresMayRun reports whether the keeper's PostgreSQL can still be running. A keeper that stops
// during a pause leaves it running.
func (b *builder) postgresMayRun(k Keeper) bool {
	if k.State == KeeperStopped {
		return b.Pause != nil
	}
	return k.State != KeeperDead
}

// summarizeClients says what the proxies see of a master whose keeper is absent. Its PostgreSQL may
// still serve them.
func summarizeClients(b *builder, formatAge ageFormatter) (Condition, string) {
	sinceAnswer := maxAge
	for _, p := range b.report.Proxies {
		if age := b.Proxies[p.UID].MasterSeen; p.State == Forwarding && age != 0 {
			sinceAnswer = min(sinceAnswer, age+p.LastSeen.Duration())
		}
	}

	answered := sinceAnswer != maxAge
	switch {
	case !b.report.hasProxy(Forwarding), b.report.hasProxy(Unreachable) && !answered:
		return Interrupted, "No proxy can reach it"
	case !answered:
		return Impaired, "Clients are still forwarded to it"
	case isOverdue(sinceAnswer, b.settings.ProxyCheckInterval.Duration):
		// There may just have been no queries.
		return Impaired, "No proxy has heard from its PostgreSQL for " + formatAge(sinceAnswer)
	}
	return Impaired, "Its PostgreSQL last answered " + formatAge(max(sinceAnswer, time.Second)) + " ago"
}

// describeMasterChange says how far a change of master has come while the proxies are fenced.
func describeMasterChange(b *builder, master Keeper) string {
	if b.master.Status.Healthy && !master.IsAbsent() {
		return describeWait(master, "clients")
	}

	fenced := 0
	for _, p := range b.report.Proxies {
		if p.Generation == b.Data.Proxy.Generation {
			fenced++
		}
	}

	successor := cmp.Or(b.report.Failover.Successor, "another keeper")
	text := fmt.Sprintf("The master %s has failed, and %s is taking over", master.UID, successor)
	if total := len(b.report.Proxies); fenced < total {
		return fmt.Sprintf("%s; %d of %d proxies have disconnected their clients.", text, fenced, total)
	}
	return text + "; clients wait."
}

// describeWait says what the given clients wait for.
func describeWait(master Keeper, clients string) string {
	switch master.State {
	case Promoting:
		return fmt.Sprintf("%s was elected and is becoming the master; %s wait.", master.UID, clients)
	case Running:
		return fmt.Sprintf("Clients are about to be forwarded to the master %s.", master.UID)
	}
	return fmt.Sprintf("PostgreSQL on the master %s is not ready; %s wait.", master.UID, clients)
}

// summarizeRefusedLogins handles a routed master that is alive, but refuses new logins.
func summarizeRefusedLogins(master Keeper, login cluster.Login) (Condition, string) {
	switch login.Failure {
	case cluster.LoginRejected, cluster.LoginNoSocket:
		return Impaired, fmt.Sprintf("Clients are served by %s, but its keeper can't log in to PostgreSQL.", master.UID)
	case cluster.LoginClosed:
		return Interrupted, fmt.Sprintf(
			"The master %s was restarted, and admits clients when its synchronous standbys have caught up.", master.UID)
	}
	return Impaired, fmt.Sprintf("New clients can't log in to the master %s.", master.UID)
}

// describeUnreadyMaster handles a routed master whose keeper reports, but whose PostgreSQL isn't running.
func describeUnreadyMaster(rep Report, master Keeper) string {
	if !master.isPostgresDown() || rep.Paused != nil {
		return describeWait(master, "clients")
	}

	clients := "clients"
	if slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State == Forwarding && p.Clients > 0 }) {
		clients = "new clients" // established sessions may still be served
	}
	text := describeWait(master, clients)
	switch successor := rep.Failover.Successor; {
	case successor == "":
	case rep.Failover.Synchronous:
		text += fmt.Sprintf(" If this persists, %s takes over.", successor)
	default: // doc/protocol.md K20
		text += fmt.Sprintf(" If this persists and no recovery advances, %s takes over.", successor)
	}
	return text
}

func summarizeRunningMaster(rep Report) (Condition, string) {
	switch {
	case event.Contains(rep.Problems, event.WritesBlocked):
		return Impaired, fmt.Sprintf("Clients of %s can read, but every write waits.", rep.Master)
	case event.Contains(rep.Problems, event.CommitsFail):
		return Impaired, fmt.Sprintf("Clients of %s can't commit.", rep.Master)
	case event.Contains(rep.Problems, event.NoProxy):
		return Down, fmt.Sprintf("%s is running, but no proxy forwards clients to it.", rep.Master)
	case !rep.hasProxy(Forwarding):
		return Interrupted, fmt.Sprintf("%s is running, but clients are not forwarded to it.", rep.Master)
	}

	text := fmt.Sprintf("Clients are served by %s.", rep.Master)
	switch {
	case event.Contains(rep.Problems, event.PrimaryLost):
		text += " This is a standby cluster, and it receives no WAL from its primary."
	case rep.StandbyCluster:
		text += " This is a standby cluster, so they can only read."
	}
	for _, k := range rep.Keepers {
		if k.State == Copying {
			text += fmt.Sprintf(" %s is taking a base backup.", k.UID)
		}
	}
	if len(rep.Problems) > 0 {
		return Impaired, text
	}
	return Healthy, text
}

func (rep Report) hasProxy(state ProcessState) bool {
	return slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State == state })
}
