package status

import (
	"fmt"
	"slices"
	"time"

	"stolon/internal/event"
)

// storeSilence reports whether every process is overdue, and the time since the last write. The leader
// writes if no other process does, so either the store rejects writes or all processes are down. In
// both cases the state of each process is unknown, and an operator should not act on a single one.
func (b *builder) storeSilence() (time.Duration, bool) {
	age, known := b.ages[Process{KindSentinel, b.Leader}]
	if known && !isOverdue(age, b.settings.SleepInterval.Duration) {
		return 0, false
	}

	silent := len(b.report.Keepers) > 0
	silence := maxAge
	add := func(overdue bool, lastSeen *Seconds) {
		silent = silent && overdue
		if lastSeen != nil {
			silence = min(silence, lastSeen.Duration())
		}
	}
	for _, k := range b.report.Keepers {
		add(k.State == KeeperSilent, k.LastSeen)
	}
	for _, s := range b.report.Sentinels {
		add(s.State == Leading || s.State.IsAbsent(), s.LastSeen)
	}
	for _, p := range b.report.Proxies {
		add(p.State.IsAbsent(), p.LastSeen)
	}
	return silence, silent && silence != maxAge
}

func summarizeStoreSilence(b *builder, silence time.Duration, formatAge ageFormatter) (Condition, string) {
	text := "No process has written to the store for " + formatAge(silence)
	if b.report.hasGrantedLease() {
		return Impaired, text + ". Proxies that run serve clients as long as every keeper answers them."
	}
	if silence < b.settings.ProxyTimeout.Duration {
		return Impaired, text + ". The proxies will soon disconnect all clients."
	}
	return Down, text + ", so the proxies have disconnected all clients."
}

func failoverWithoutWrites() Failover {
	const why = "no process writes to the store"
	return Failover{Why: why, Text: "No keeper can take over while " + why + "."}
}

func noStoreWrites(silence time.Duration) event.Problem {
	return event.NoStoreWrites.Problem(FormatDuration(silence)).With(
		event.Action{Do: "see whether the processes are running, and whether they log that the store refuses writes"},
		event.Action{Do: "see whether etcd, if that is the store, is out of space", Command: "etcdctl alarm list"})
}

// storeJustRecovered reports whether a store outage ended so recently that processes may look absent
// only because they have not published yet.
func (b *builder) storeJustRecovered() bool {
	if b.SinceRecovery == 0 || isOverdue(b.SinceRecovery, b.settings.SleepInterval.Duration) {
		return false
	}

	rep := b.report
	if b.Leader == "" || len(rep.Proxies) == 0 {
		return true
	}
	return slices.ContainsFunc(rep.Keepers, func(k Keeper) bool { return k.State == KeeperSilent }) ||
		slices.ContainsFunc(rep.Sentinels, func(s Sentinel) bool { return s.State.IsAbsent() }) ||
		slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State.IsAbsent() })
}

func summarizeStoreRecovery(b *builder) (Condition, string) {
	return Interrupted, fmt.Sprintf("The store is back. The state of all processes will be known within %s.",
		b.settings.SleepInterval.Duration)
}

func failoverAfterStoreRecovery() Failover {
	const why = "not every process has written to the store since it came back"
	return Failover{Why: why, Text: "It isn't known yet which keeper could take over: " + why + "."}
}
