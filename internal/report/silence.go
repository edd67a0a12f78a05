package report

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/cluster"
)

// silence reports whether no process has written to the store for longer than its interval, and
// for how long. The leading sentinel writes if no other process does, so either the store accepts
// no writes, or all processes are gone. In both cases the state of each process is unknown, and
// the operator should not act on a single one.
func (r *reader) silence(rep Report) (since time.Duration, silent bool) {
	interval := r.set.SleepInterval.Duration
	if age, known := r.ages[Process{SentinelKind, r.Leader}]; known && !late(age, interval) {
		return 0, false
	}
	since = -1
	add := func(gone bool, seen *Seconds) bool {
		if gone && seen != nil && (since < 0 || time.Duration(*seen) < since) {
			since = time.Duration(*seen)
		}
		return gone
	}
	for _, k := range rep.Keepers {
		if !add(k.State == KeeperSilence, k.LastSeen) {
			return 0, false
		}
	}
	for _, s := range rep.Sentinels {
		if s.State != Leading && !add(s.State == SilentState || s.State == Gone, s.LastSeen) {
			return 0, false
		}
	}
	for _, p := range rep.Proxies {
		if !add(p.State == SilentState || p.State == Gone, p.LastSeen) {
			return 0, false
		}
	}
	return since, since >= 0 && len(rep.Keepers) > 0
}

// withoutWrites returns what a report says if no process writes to the store.
func (r *reader) withoutWrites(since time.Duration) (Condition, string, Failover) {
	why := "no process writes to the store"
	f := Failover{Why: why, Text: "No keeper can take over while " + why + "."}
	if since < r.set.ProxyTimeout.Duration {
		return Impaired, fmt.Sprintf("No process has written to the store for %s. The proxies will soon disconnect all clients.", Ago(since)), f
	}
	return Down, fmt.Sprintf("No process has written to the store for %s, so the proxies have disconnected all clients.", Ago(since)), f
}

// justBack reports whether the store was unavailable until a moment ago, so that processes may
// look silent only because they have not had time to publish.
func (r *reader) justBack(rep Report) bool {
	if r.Back == 0 || late(r.Back, r.set.SleepInterval.Duration) {
		return false
	}
	return r.Leader == "" || len(rep.Proxies) == 0 ||
		slices.ContainsFunc(rep.Keepers, func(k Keeper) bool { return k.State == KeeperSilence }) ||
		slices.ContainsFunc(rep.Sentinels, func(s Sentinel) bool { return s.State == SilentState || s.State == Gone }) ||
		slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State == SilentState || p.State == Gone })
}

// beforeAllHaveWritten returns what a report says while justBack is true.
func (r *reader) beforeAllHaveWritten() (Condition, string, Failover) {
	why := "not every process has written to the store since it came back"
	return Interrupted, fmt.Sprintf("The store is back. The state of all processes will be known within %s.", r.set.SleepInterval.Duration),
		Failover{Why: why, Text: "It isn't known yet which keeper could take over: " + why + "."}
}

func noWrites(since time.Duration, keepers Location) Problem {
	cause := Step{"see whether etcd is out of space", "etcdctl alarm list"}
	if keepers.supervisor.Kind == cluster.Pod { // the store is probably a ConfigMap
		cause = keepers.ShowLog("see whether the store refuses their writes, and why")
	}
	return Problem{NoWrites, fmt.Sprintf("No process has written to the store for %s. Either the store accepts no writes, or all processes are down or can't reach it.", Ago(since)),
		[]Step{cause, keepers.inspectAll()}}
}
