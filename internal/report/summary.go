package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
)

// phases describes the phases of a switchover.
var phases = map[cluster.SwitchoverPhase]string{
	cluster.Preparing:   "the master is writing a checkpoint, and still serves clients",
	cluster.Cutting:     "clients are being disconnected",
	cluster.Stopping:    "the old master is shutting down",
	cluster.Shipping:    "the new master is receiving the last commits",
	cluster.Electing:    "the new master is being promoted",
	cluster.RollingBack: "it was given up, and the old master is starting again",
}

// summary returns the condition of the cluster, and the sentence after it.
func (r *reader) summary(rep Report) (Condition, string) {
	if r.master == nil || r.Data.Cluster.Status.Phase != cluster.Normal {
		return r.beginning(rep)
	}
	master, is := rep.master()
	if !is {
		return Down, "The cluster data names a master that has no keeper."
	}
	if st := r.Switchover; st != nil && phases[st.Phase] != "" {
		to := "another keeper"
		if db := r.Data.DBs[st.Target]; db != nil {
			to = db.Spec.KeeperUID
		}
		switch st.Cause {
		case cluster.CauseDegradedDisk:
			to += ", off a degraded disk,"
		case cluster.CauseFailback:
			to += ", the preferred keeper,"
		}
		return Interrupted, fmt.Sprintf("A switchover to %s is in progress: %s.", to, phases[st.Phase])
	}
	if master.Gone() && rep.Failover.Successor == "" {
		text := fmt.Sprintf("The master %s %s, and no keeper can take over.", master.UID, master.ended())
		if condition, clients := r.clientsOfSilent(rep); (master.State == KeeperSilence || r.Pause != nil && master.State == StoppedState) && r.Data.Proxy.Spec.MasterDBUID != "" && condition == Impaired {
			return Impaired, text + " " + clients + "."
		}
		return Down, text
	}
	if r.Data.Proxy.Spec.MasterDBUID == "" {
		return Interrupted, r.change(rep, master)
	}
	switch {
	case master.Gone():
		condition, clients := r.clientsOfSilent(rep)
		return condition, fmt.Sprintf("The master %s %s. %s. If it stays %s, %s takes over.", master.UID, master.ended(), clients, master.State, rep.Failover.Successor)
	case master.State == LockedOut:
		text := fmt.Sprintf("Clients are served by %s, but its keeper can't log in to PostgreSQL.", master.UID)
		if slices.ContainsFunc(rep.Keepers, func(k Keeper) bool {
			return k.Role == Standby && k.serves() && r.Keepers[k.UID].PostgresState.LoginError == ""
		}) {
			text += " If it stays so, another keeper takes over."
		}
		return Impaired, text
	case master.State != Running:
		text := waitsFor(master)
		if master.lacksPostgres() && rep.Paused == nil && slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State == Forwarding && p.Clients > 0 }) {
			text = strings.Replace(text, "clients wait", "new clients wait", 1) // others may still be served
		}
		return Interrupted, text + ifItStays(rep, master)
	case slices.ContainsFunc(rep.Problems, func(p Problem) bool { return p.Code == WritesWait }):
		return Impaired, fmt.Sprintf("Clients of %s can read, but every write waits.", master.UID)
	case slices.ContainsFunc(rep.Problems, func(p Problem) bool { return p.Code == NoProxy }):
		return Down, fmt.Sprintf("%s is running, but no proxy forwards clients to it.", master.UID)
	case !slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State == Forwarding }):
		return Interrupted, fmt.Sprintf("%s is running, but clients are not forwarded to it.", master.UID)
	}
	condition, text := Healthy, fmt.Sprintf("Clients are served by %s.", master.UID)
	if len(rep.Problems) > 0 {
		condition = Impaired
	}
	for _, k := range rep.Keepers {
		if k.State == Copying {
			text += fmt.Sprintf(" %s is making a copy of its data.", k.UID)
		}
	}
	return condition, text
}

// clientsOfSilent says how the clients are doing if the master's keeper is gone. Its PostgreSQL
// may still serve them.
func (r *reader) clientsOfSilent(rep Report) (Condition, string) {
	heard, known := time.Duration(0), false
	forwarding, refused := false, false
	for _, p := range rep.Proxies {
		refused = refused || p.State == Unreachable
		if p.State != Forwarding {
			continue
		}
		forwarding = true
		if ago := r.Proxies[p.UID].MasterSeen; ago != 0 {
			if ago += time.Duration(deref(p.LastSeen)); !known || ago < heard {
				heard, known = ago, true
			}
		}
	}
	switch {
	case !forwarding, refused && !known:
		return Interrupted, "No proxy can reach it"
	case !known:
		return Impaired, "Clients are still forwarded to it"
	case late(heard, r.set.ProxyCheckInterval.Duration):
		return Impaired, "No proxy has heard from its PostgreSQL for " + Ago(heard) // there may just have been no queries
	}
	return Impaired, "Its PostgreSQL last answered " + Ago(max(heard, time.Second)) + " ago"
}

// waitsFor says what clients wait for while the master is not ready.
func waitsFor(master Keeper) string {
	switch master.State {
	case Promoting:
		return fmt.Sprintf("%s was elected and is becoming the master; clients wait.", master.UID)
	case Running:
		return fmt.Sprintf("Clients are about to be forwarded to the master %s.", master.UID)
	}
	return fmt.Sprintf("PostgreSQL on the master %s is not ready; clients wait.", master.UID)
}

// ifItStays says who takes over from a master that runs, but whose PostgreSQL is not ready.
func ifItStays(rep Report, master Keeper) string {
	if !master.lacksPostgres() || rep.Failover.Successor == "" || rep.Paused != nil {
		return ""
	}
	return fmt.Sprintf(" If it stays so, %s takes over.", rep.Failover.Successor)
}

// change says how far a change of master has come.
func (r *reader) change(rep Report, master Keeper) string {
	if r.master.Status.Healthy && !master.Gone() {
		return waitsFor(master)
	}
	cut := 0
	for _, p := range rep.Proxies {
		if p.Generation == r.Data.Proxy.Generation {
			cut++
		}
	}
	to := rep.Failover.Successor
	if to == "" {
		to = "another keeper"
	}
	if cut < len(rep.Proxies) {
		return fmt.Sprintf("The master %s has failed, and %s is taking over; %d of %d proxies have disconnected their clients.", master.UID, to, cut, len(rep.Proxies))
	}
	return fmt.Sprintf("The master %s has failed, and %s is taking over; clients wait.", master.UID, to)
}

// beginning says how far the creation of a cluster has come.
func (r *reader) beginning(rep Report) (Condition, string) {
	if len(rep.Keepers) == 0 {
		return Down, "The cluster is new. No keeper has registered yet."
	}
	for _, k := range rep.Keepers {
		if k.Role == Master && len(r.Keepers[k.UID].Problems) > 0 {
			return Down, fmt.Sprintf("%s can't create the first master.", k.UID)
		}
		if k.Role == Master || k.State == Making || k.State == Restoring {
			return Interrupted, fmt.Sprintf("%s is creating the first master (%s).", k.UID, k.State)
		}
	}
	return Interrupted, "The cluster is new. Its first master is being chosen."
}
