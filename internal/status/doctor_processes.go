package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// liveProcess is a process that reports, with what it publishes about its program.
type liveProcess struct {
	Process
	cluster.Program
}

// liveProcesses returns the processes that report, ordered by kind and UID.
func (f Facts) liveProcesses() []liveProcess {
	var all []liveProcess
	for _, k := range f.Status.presentKeepers() {
		if info, ok := f.Keepers[k.UID]; ok {
			all = append(all, liveProcess{Process{KindKeeper, k.UID}, info.Program})
		}
	}
	for _, s := range f.Status.Sentinels {
		all = append(all, liveProcess{Process{KindSentinel, s.UID}, f.Sentinels[s.UID].Program})
	}
	for _, p := range f.Status.Proxies {
		if p.State != ProxySilent {
			all = append(all, liveProcess{Process{KindProxy, p.UID}, f.Proxies[p.UID].Program})
		}
	}
	return all
}

func (f Facts) liveProcessesOf(kind ProcessKind) []liveProcess {
	return slices.DeleteFunc(f.liveProcesses(), func(p liveProcess) bool { return p.Kind != kind })
}

// processGroup has the UIDs of the processes that share a key.
type processGroup struct {
	key  string
	uids []string
}

func (g processGroup) String() string { return g.key + " (" + commaList(g.uids) + ")" }

// groupProcesses groups the processes by their keys, and returns the largest group first. It leaves out processes whose
// key is "".
func groupProcesses(all []liveProcess, keyOf func(liveProcess) string) []processGroup {
	byKey := map[string][]string{}
	for _, p := range all {
		if key := keyOf(p); key != "" {
			byKey[key] = append(byKey[key], p.UID)
		}
	}

	groups := sortedGroups(byKey)
	slices.SortStableFunc(groups, func(a, b processGroup) int { return len(b.uids) - len(a.uids) })
	return groups
}

func sortedGroups(uidsByKey map[string][]string) []processGroup {
	var groups []processGroup
	for _, key := range cluster.SortedKeys(uidsByKey) {
		groups = append(groups, processGroup{key, uidsByKey[key]})
	}
	return groups
}

// checkSharedMachines finds processes that would fail together, because they share a machine. Any two keepers on one
// machine are a problem. Sentinels or proxies are a problem only if all of them share a machine.
func checkSharedMachines(f Facts) []event.Problem {
	var problems []event.Problem
	for _, c := range []struct {
		kind                 ProcessKind
		subject, consequence string
	}{
		{KindKeeper, "Keepers", "no keeper can take over"},
		{KindSentinel, "All sentinels", "no sentinel can replace a failed master"},
		{KindProxy, "All proxies", "clients can't connect"},
	} {
		all := f.liveProcessesOf(c.kind)
		for _, group := range groupProcesses(all, func(p liveProcess) string { return p.Machine }) {
			switch {
			case len(group.uids) < 2:
			case len(group.uids) == len(all):
				problems = append(problems, event.SameMachine.Problem(c.subject, commaList(group.uids), c.consequence))
			case c.kind == KindKeeper:
				problems = append(problems, event.SameMachine.Problem(c.subject, commaList(group.uids), "they all fail"))
			}
		}
	}
	return problems
}

// checkStrictAccess finds proxies that defeat the strict access mode by running on a keeper's host. PostgreSQL sees the
// clients of such a proxy at a keeper's address, from which it admits the superuser and the replication user. Only
// certificate authentication then distinguishes these clients from a keeper.
func checkStrictAccess(f Facts) []event.Problem {
	if f.settings().DefaultSUReplAccessMode != cluster.AccessStrict {
		return nil
	}

	var proxies []string
	keepers := f.liveProcessesOf(KindKeeper)
	for _, proxy := range f.liveProcessesOf(KindProxy) {
		if proxy.Host != "" && slices.ContainsFunc(keepers, func(k liveProcess) bool { return k.Host == proxy.Host }) {
			proxies = append(proxies, proxy.UID)
		}
	}

	if len(proxies) == 0 {
		return nil
	}

	var problems []event.Problem
	add := func(role, flag string) {
		problems = append(problems, event.StrictAccessBypassed.Problem(role, commaList(proxies), flag))
	}
	if f.admitsWithoutCertificate(func(c cluster.Checkup) string { return c.SuperuserAuth }) {
		add("superuser", "--pg-su-auth-method")
	}
	if f.admitsWithoutCertificate(func(c cluster.Checkup) string { return c.ReplicationAuth }) {
		add("replication user", "--pg-repl-auth-method")
	}
	return problems
}

// admitsWithoutCertificate reports whether any keeper is known to have another authentication method than "cert".
func (f Facts) admitsWithoutCertificate(methodOf func(cluster.Checkup) string) bool {
	keepers := f.keepersWhere(func(k Keeper) bool {
		method := methodOf(f.checkup(k.UID))
		return method != "" && method != "cert"
	})
	return len(keepers) > 0
}

// checkRedundancy reports that there is only one sentinel or only one proxy. checkSuccessor does the same for keepers.
func checkRedundancy(f Facts) []event.Problem {
	var problems []event.Problem
	check := func(kind ProcessKind, consequence string) {
		if all := f.liveProcessesOf(kind); len(all) == 1 {
			problems = append(problems, event.SingleProcess.Problem(kind, all[0].UID, consequence))
		}
	}
	check(KindSentinel, "a failed master is not replaced")
	check(KindProxy, "clients can't connect")
	return problems
}

// checkProxiesEnabled finds proxies that are running, but may not forward clients yet.
func checkProxiesEnabled(f Facts) []event.Problem {
	readLog := event.Action{Do: "find the cause, if this lasts, in the leading sentinel's log"}

	var problems []event.Problem
	for _, p := range f.Status.Proxies {
		if p.State == NotEnabled {
			problems = append(problems, event.ProxyNotEnabled.Problem(p.UID).With(readLog))
		}
	}
	return problems
}

// checkClocks finds the processes whose clocks differ from the median of all processes, as the leading sentinel has
// measured them. If there are none, it checks the caller's own clock.
func checkClocks(f Facts) []event.Problem {
	leader := slices.IndexFunc(f.Status.Sentinels, func(s Sentinel) bool { return s.State == Leading })
	if leader < 0 {
		return nil
	}
	measured := f.Sentinels[f.Status.Sentinels[leader].UID].ClockOffsets

	var names []string
	var offsets []time.Duration
	for _, p := range f.liveProcesses() {
		name := fmt.Sprintf("%s %s", p.Kind, p.UID)
		names = append(names, name)
		offsets = append(offsets, measured[name].Duration)
	}
	median := slices.Sorted(slices.Values(offsets))[len(offsets)/2]

	var skewed []string
	for i, name := range names {
		switch skew := offsets[i] - median; {
		case skew >= cluster.MaxClockSkew:
			skewed = append(skewed, fmt.Sprintf("%s is %s ahead", name, skew))
		case skew <= -cluster.MaxClockSkew:
			skewed = append(skewed, fmt.Sprintf("%s is %s behind", name, -skew))
		}
	}
	if len(skewed) > 0 {
		return problemOfAll(event.ClocksDiffer, skewed)
	}
	return checkOwnClock(f)
}

// checkOwnClock compares the caller's clock with the keepers' heartbeats, whose clocks must agree. The newest one is
// between 0 and sleepInterval old, so it reveals only an offset beyond that range.
func checkOwnClock(f Facts) []event.Problem {
	var newest time.Time
	for _, k := range f.Status.presentKeepers() {
		if published := f.Keepers[k.UID].Published; published.After(newest) {
			newest = published
		}
	}
	age := f.Status.Time.Sub(newest)
	offset := max(-age, age-f.Data.Cluster.Spec.Settings().SleepInterval.Duration)
	if newest.IsZero() || offset < cluster.MaxClockSkew {
		return nil
	}

	own := event.ClocksDiffer.Problem(fmt.Sprintf("this machine is off by at least %s", offset.Truncate(time.Second)))
	own.Severity = event.Note
	return []event.Problem{own}
}

// checkVersions reports that processes run different versions of stolon.
func checkVersions(f Facts) []event.Problem {
	versionOf := func(p liveProcess) string { return cmp.Or(p.Version, "0.17") }
	return problemIfMixed("stolon", groupProcesses(f.liveProcesses(), versionOf))
}

// checkPostgresVersions reports that keepers run different releases of PostgreSQL.
func checkPostgresVersions(f Facts) []event.Problem {
	byVersion := map[string][]string{}
	for _, k := range f.Status.presentKeepers() {
		if k.PostgreSQL != "" {
			byVersion[k.PostgreSQL] = append(byVersion[k.PostgreSQL], k.UID)
		}
	}
	return problemIfMixed("PostgreSQL", sortedGroups(byVersion))
}

// problemIfMixed returns a problem that lists the groups, if there is more than one.
func problemIfMixed(program string, groups []processGroup) []event.Problem {
	if len(groups) < 2 {
		return nil
	}
	var parts []string
	for _, g := range groups {
		parts = append(parts, g.String())
	}
	return []event.Problem{event.VersionsDiffer.Problem(program, strings.Join(parts, "; "))}
}
