package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/report"
)

// process is a process that has reported lately, with what it says about its program.
type process struct {
	report.Process
	cluster.Program
}

// processes returns the processes that have reported lately, by kind and UID.
func (f Facts) processes() []process {
	var out []process
	for _, k := range f.living() {
		if info, ok := f.Keepers[k.UID]; ok {
			out = append(out, process{report.Process{Kind: report.KeeperKind, UID: k.UID}, info.Program})
		}
	}
	for _, s := range f.Report.Sentinels {
		if s.State != report.SilentState && s.State != report.Gone {
			out = append(out, process{report.Process{Kind: report.SentinelKind, UID: s.UID}, f.Sentinels[s.UID].Program})
		}
	}
	for _, p := range f.Report.Proxies {
		if p.State != report.SilentState && p.State != report.Gone {
			out = append(out, process{report.Process{Kind: report.ProxyKind, UID: p.UID}, f.Proxies[p.UID].Program})
		}
	}
	return out
}

// of returns the processes of one kind.
func of(kind report.Kind, all []process) []process {
	return slices.DeleteFunc(slices.Clone(all), func(p process) bool { return p.Kind != kind })
}

func uids(all []process) string {
	var out []string
	for _, p := range all {
		out = append(out, p.UID)
	}
	return strings.Join(out, ", ")
}

// grouped groups processes by their key and returns the largest group first. It leaves out
// processes whose key is "".
func grouped(all []process, key func(process) string) [][]process {
	by := map[string][]process{}
	for _, p := range all {
		if k := key(p); k != "" {
			by[k] = append(by[k], p)
		}
	}
	var out [][]process
	for _, k := range slices.Sorted(maps.Keys(by)) {
		out = append(out, by[k])
	}
	slices.SortStableFunc(out, func(a, b []process) int { return len(b) - len(a) })
	return out
}

// machines finds processes that would fail together, because they share a machine.
func machines(f Facts) []Finding {
	var out []Finding
	for _, k := range []struct {
		kind      report.Kind
		many      string
		then      string
		sharedBad bool // two of them on one machine are a problem; otherwise only all of them
	}{
		{report.KeeperKind, "Keepers", "no keeper can take over", true},
		{report.SentinelKind, "All sentinels", "no sentinel can replace a failed master", false},
		{report.ProxyKind, "All proxies", "clients can't connect", false},
	} {
		all := of(k.kind, f.processes())
		for _, group := range grouped(all, func(p process) string { return p.Machine }) {
			if len(group) < 2 || len(group) < len(all) && !k.sharedBad {
				continue
			}
			then := k.then
			if len(group) < len(all) {
				then = "they all fail"
			}
			out = append(out, find(Warning, "same-machine", fmt.Sprintf("%s run on the same machine (%s). If it fails, %s.", k.many, uids(group), then),
				report.Step{Do: "run them on different machines"})...)
		}
	}
	return out
}

// spares reports that there is only one sentinel or one proxy. successor does it for keepers.
func spares(f Facts) []Finding {
	var out []Finding
	for _, k := range []struct {
		kind report.Kind
		then string
	}{{report.SentinelKind, "a failed master is not replaced"}, {report.ProxyKind, "clients can't connect"}} {
		if all := of(k.kind, f.processes()); len(all) == 1 {
			out = append(out, find(Warning, report.Code("one-"+k.kind), fmt.Sprintf("There is only one %s, %s. While it is down, %s.", k.kind, all[0].UID, k.then),
				f.Report.Locate(k.kind, all[0].UID).AddReplica())...)
		}
	}
	return out
}

// lifelines finds processes whose death a sentinel would not notice at once.
func lifelines(f Facts) []Finding {
	var unheld, by []string
	all := f.processes()
	for _, s := range of(report.SentinelKind, all) {
		for _, uid := range f.Sentinels[s.UID].UnheldLifelines {
			i := slices.IndexFunc(all, func(p process) bool { return p.UID == uid })
			if i < 0 {
				continue // the process has ended
			}
			unheld, by = append(unheld, string(all[i].Kind)+" "+uid), append(by, s.UID)
		}
	}
	if len(unheld) == 0 {
		return nil
	}
	slices.Sort(unheld)
	return find(Warning, "lifeline-not-held", fmt.Sprintf("Some sentinels (%[2]s) can't connect to these processes: %[1]s. If one of them dies, a failover may wait until its lease, its proxyTimeout or, for the container of a keeper, failInterval is over, by default up to 20 s.",
		strings.Join(slices.Compact(unheld), ", "), strings.Join(slices.Compact(by), ", ")),
		report.Step{Do: "open the port of --lifeline-address in the firewall, or set that flag to an address that the sentinels can reach"})
}

// proxies finds proxies that are running but may not forward clients yet.
func proxies(f Facts) []Finding {
	leader := f.Report.Locate(report.SentinelKind, "")
	for _, s := range f.Report.Sentinels {
		if s.State == report.Leading {
			leader = f.Report.Locate(report.SentinelKind, s.UID)
		}
	}

	var out []Finding
	for _, p := range f.Report.Proxies {
		if p.State == report.NotEnabled {
			out = append(out, find(Warning, "proxy-not-enabled", fmt.Sprintf("Proxy %s is running, but no sentinel has enabled it yet, so its clients can't connect.", p.UID),
				leader.ShowLog("find the cause, if this lasts, in the leading sentinel's log"))...)
		}
	}
	return out
}

// mostSkew is by how much clocks may differ. The measurement is imprecise, because the times
// arrive through the store.
const mostSkew = time.Second

// clocks finds clocks that differ from the median.
func clocks(f Facts) []Finding {
	if len(f.Clocks) == 0 {
		return nil
	}
	all := slices.Sorted(maps.Values(f.Clocks))
	usual := all[len(all)/2]
	var who []string
	for _, kind := range []report.Kind{report.KeeperKind, report.SentinelKind, report.ProxyKind} {
		ahead := f.Clocks.of(kind)
		for _, uid := range slices.Sorted(maps.Keys(ahead)) {
			if by := ahead[uid] - usual; by.Abs() >= mostSkew {
				who = append(who, fmt.Sprintf("%s %s is %s %s", kind, uid, by.Abs().Round(100*time.Millisecond), map[bool]string{true: "ahead", false: "behind"}[by > 0]))
			}
		}
	}
	var out []Finding
	if len(who) > 0 {
		out = find(Warning, "clocks-differ", fmt.Sprintf("Clocks differ: %s. stolon doesn't depend on them, but after a failover now() jumps, and certificates may be rejected.", strings.Join(who, ", ")),
			report.Step{Do: "check on these machines whether the time is synchronized", Command: "timedatectl"})
	}
	if usual.Abs() >= mostSkew {
		out = append(out, find(Note, "own-clock-differs", fmt.Sprintf("This machine's clock differs from the cluster's by %s.", usual.Abs().Round(100*time.Millisecond)),
			report.Step{Do: "check whether its time is synchronized", Command: "timedatectl"})...)
	}
	return out
}

// versions reports that processes run different versions.
func versions(f Facts) []Finding {
	groups := grouped(f.processes(), func(p process) string {
		if p.Version == "" {
			return "an earlier version"
		}
		return p.Version
	})
	if len(groups) < 2 {
		return nil
	}
	var parts []string
	for _, g := range groups {
		version := g[0].Version
		if version == "" {
			version = "an earlier version"
		}
		parts = append(parts, version+" ("+uids(g)+")")
	}
	return find(Note, "versions-differ", "Processes run different versions: "+strings.Join(parts, "; ")+". Features that some of them lack are not used, so a failover may take longer.",
		report.Step{Do: "finish the upgrade"})
}

// postgresqlVersions reports that keepers run different releases of PostgreSQL.
func postgresqlVersions(f Facts) []Finding {
	by := map[string][]string{}
	for _, k := range f.living() {
		if k.PostgreSQL != "" {
			by[k.PostgreSQL] = append(by[k.PostgreSQL], k.UID)
		}
	}
	if len(by) < 2 {
		return nil
	}
	var parts []string
	for _, v := range slices.Sorted(maps.Keys(by)) {
		parts = append(parts, v+" ("+strings.Join(by[v], ", ")+")")
	}
	return find(Note, "postgresql-versions-differ", "Keepers run different releases of PostgreSQL: "+strings.Join(parts, "; ")+". A failover changes the release that clients use.",
		report.Step{Do: "upgrade the remaining keepers, standbys first"})
}
