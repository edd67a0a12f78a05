package status

import (
	"cmp"
	"fmt"
	"slices"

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
// failover and its problems.
func summarize(b *builder) (Condition, string) {
	condition, text := summarizeService(b)
	if b.Pause == nil {
		return condition, text
	}

	// Nothing recovers by itself during a pause, except that a promotion finishes.
	if master, ok := b.report.masterKeeper(); ok && condition == Interrupted && master.State != Promoting {
		condition = Down
	}
	return condition, text + " The cluster is paused."
}

func summarizeService(b *builder) (Condition, string) {
	master, hasKeeper := b.report.masterKeeper()
	switch {
	case !b.isInitialized():
		return summarizeInitialization(b)
	case !hasKeeper:
		return Down, "The cluster data names a master that has no keeper."
	case b.Switchover != nil && switchoverPhases[b.Switchover.Phase] != "":
		return Interrupted, describeSwitchover(b.Data, b.Switchover)
	case b.Data.IsFenced() && !(master.IsAbsent() && b.report.Failover.Impossible):
		return Interrupted, describeMasterChange(b, master)
	case master.IsAbsent():
		return summarizeAbsentMaster(b, master)
	case b.reportOf(master).Login.IsRefused():
		return summarizeRefusedLogins(master, b.reportOf(master).Login)
	case master.State != Running:
		return Interrupted, describeWait(master)
	}
	return summarizeRunningMaster(b.report)
}

func summarizeInitialization(b *builder) (Condition, string) {
	if len(b.report.Keepers) == 0 {
		return Down, "The cluster is new. No keeper has registered yet."
	}
	if event.Contains(b.report.Problems, event.ForeignData) {
		return Down, "The keepers have data, but the store has lost their cluster. The data is untouched."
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
	if s.Upstream != nil {
		target = "another site"
	} else if db := cd.DBs[s.Target]; db != nil {
		target = db.Spec.KeeperUID
	}
	return fmt.Sprintf("A switchover to %s is in progress: %s.", target, switchoverPhases[s.Phase])
}

// summarizeAbsentMaster handles a master whose keeper doesn't report. Its PostgreSQL may still serve clients.
func summarizeAbsentMaster(b *builder, master Keeper) (Condition, string) {
	rep := b.report
	text := fmt.Sprintf("The master %s is %s", master.UID, master.State)
	if rep.Failover.Impossible {
		text += ", and no keeper can take over"
	}

	switch {
	case b.postgresMayRun(master) && b.hasServingProxy() && !rep.hasProxy(Unreachable):
		return Impaired, text + ". Clients are still forwarded to it."
	case rep.Failover.Impossible:
		return Down, text + "."
	}
	return Interrupted, text + ". Clients can't reach it."
}

// hasServingProxy reports whether a proxy forwards clients, and isn't known to fail. One without clients knows that
// only from its probe.
func (b *builder) hasServingProxy() bool {
	return slices.ContainsFunc(b.report.Proxies, func(p Proxy) bool {
		return p.State == Forwarding && !b.Proxies[p.UID].FailsToReach(b.master.UID, b.settings.FailInterval.Duration)
	})
}

// summarizeNoStoreWrites handles a store that rejects writes, or a cluster in which no process runs.
func summarizeNoStoreWrites(b *builder) (Condition, string) {
	const text = "No process writes to the store"
	switch {
	case b.report.hasGrantedLease():
		return Impaired, text + ". Proxies that run serve clients as long as every keeper answers them."
	case b.newestHeartbeatAge() < b.settings.ProxyTimeout.Duration:
		return Impaired, text + ". The proxies will soon disconnect all clients."
	}
	return Down, text + ", so the proxies have disconnected all clients."
}

// postgresMayRun reports whether the keeper's PostgreSQL can still be running. A keeper that stops
// during a pause leaves it running.
func (b *builder) postgresMayRun(k Keeper) bool {
	if k.State == KeeperStopped {
		return b.Pause != nil
	}
	return k.State != KeeperDead
}

// describeMasterChange says how far a change of master has come while the proxies are fenced.
func describeMasterChange(b *builder, master Keeper) string {
	if b.master.Status.Healthy && !master.IsAbsent() {
		return describeWait(master)
	}

	successor := cmp.Or(b.report.Failover.Successor, "another keeper")
	return fmt.Sprintf("The master %s has failed, and %s is taking over; clients wait.", master.UID, successor)
}

// describeWait says what clients wait for.
func describeWait(master Keeper) string {
	switch master.State {
	case Promoting:
		return fmt.Sprintf("%s was elected and is becoming the master; clients wait.", master.UID)
	case Running:
		return fmt.Sprintf("Clients are about to be forwarded to the master %s.", master.UID)
	}
	return fmt.Sprintf("PostgreSQL on the master %s is not ready; new clients wait.", master.UID)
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
	case rep.hasProxy(NotEnabled) && rep.Verdicts != Current: // the proxies that seem to forward may have stopped
		return Impaired, fmt.Sprintf("%s is running, but a proxy waits for a sentinel to enable it.", rep.Master)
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
	if slices.ContainsFunc(rep.Problems, impairs) {
		return Impaired, text
	}
	return Healthy, text
}

// impairs reports whether the problem affects the cluster now. Otherwise it is advice about the future.
func impairs(p event.Problem) bool {
	return p.Code != event.CertificateExpires || p.Severity == event.Critical
}

func (rep Report) hasProxy(state ProcessState) bool {
	return slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State == state })
}
