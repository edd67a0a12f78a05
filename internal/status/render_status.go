package status

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"stolon/internal/cluster"
)

// RenderStatus returns the output of "stolonctl status" in the format "table".
func RenderStatus(st Status, s Style) string {
	var b strings.Builder
	b.WriteString(headline(st, s) + "\n")
	b.WriteString(renderTable(keeperColumns(st.Keepers), st.Keepers, s))
	for _, note := range notes(st) {
		b.WriteString(s.lines(note, "  "))
	}
	b.WriteString("\n" + renderTable(sentinelColumns, st.Sentinels, s))
	b.WriteString("\n" + renderTable(proxyColumnsFor(st.Proxies), st.Proxies, s))
	b.WriteString(renderLeases(st.Proxies, s))
	b.WriteString("\n" + s.lines(st.Failover.Text, "") + "\n")

	if len(st.Problems) == 0 {
		return b.String() + "No problems.\n"
	}
	b.WriteString(s.colorize(Bad, "Problems:") + "\n")
	for _, p := range st.Problems {
		b.WriteString(problemItem(p, s))
	}
	return b.String()
}

// headline returns the first line of the status. summarize (summary.go) computes its condition and its summary.
func headline(st Status, s Style) string {
	name := "Cluster " + st.Cluster + ":"
	condition := string(st.Condition)
	text := s.lines(name+" "+condition+". "+st.Summary, "")

	// Escape sequences take no columns, so the color is added after wrapping.
	start := len(s.lines(name, ""))
	return text[:start] + s.colorize(st.Condition.Health(), condition) + text[start+len(condition):]
}

// notes returns the lines below the table of keepers, with the facts that don't fit in its columns.
func notes(st Status) []string {
	var all []string
	if note := st.Verdicts.Note(); note != "" {
		all = append(all, note)
	}
	if st.Upstream != nil {
		all = append(all, st.Upstream.Text)
	}
	if st.Token != "" {
		all = append(all, "The cluster was demoted. At the other site, run: stolonctl promote --token "+st.Token)
	}
	if st.Scheduled != nil {
		all = append(all, scheduledNote(*st.Scheduled, st.Time))
	}
	if st.Upgrade != "" {
		all = append(all, st.Upgrade)
	}
	for _, r := range st.RetainedWAL {
		all = append(all, r.note())
	}
	all = append(all, st.Cooldowns.notes(st.Time, st.moveCommand())...)
	if slices.ContainsFunc(st.Keepers, func(k Keeper) bool { return k.RestartPending }) {
		all = append(all, "* This PostgreSQL must be restarted to apply a changed parameter.")
	}
	all = append(all, applicationNames(st.Keepers)...)
	for _, k := range st.Keepers {
		if own := describeSettings(k.Settings); len(own) > 0 {
			all = append(all, fmt.Sprintf("%s has its own settings: %s.", k.UID, strings.Join(own, ", ")))
		}
		if k.Detail != "" && !k.DetailInProblem && !hasQuantity(k) {
			all = append(all, fmt.Sprintf("%s, %s: %s", k.UID, k.State, Sentence(k.Detail)))
		}
	}
	return all
}

// applicationNames returns the note that leads from the names in pg_stat_replication to the keepers, or none.
func applicationNames(keepers []Keeper) []string {
	var names []string
	for _, k := range keepers {
		if k.ApplicationName != "" {
			names = append(names, k.UID+" is "+k.ApplicationName)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"In pg_stat_replication, " + strings.Join(names, ", ") + "."}
}

func describeSettings(s cluster.KeeperSettings) (settings []string) {
	parameters := s.PGParameters
	s.PGParameters = nil
	for _, d := range cluster.Diff(cluster.KeeperSettings{}, s) {
		settings = append(settings, d.Path+" "+strings.Join(d.Added, ""))
	}
	for _, name := range cluster.SortedKeys(parameters) {
		settings = append(settings, name+" "+parameters[name])
	}
	return settings
}

// role returns the cell of that column. A keeper that is absent is no spare, even if it has no DB any more.
func role(k Keeper) string {
	if k.Role == Spare && k.IsAbsent() {
		return "-"
	}
	return strings.TrimSpace(string(k.Sync) + " " + string(k.Role))
}

func scheduledNote(s cluster.ScheduledSwitchover, now time.Time) string {
	when := "in " + FormatDuration(s.At.Sub(now))
	if now.After(s.At) {
		deadline := s.At.Add(cluster.MaxScheduleDelay).UTC().Format("15:04 MST")
		when = "due; it begins as soon as nothing prevents it, by " + deadline + " at the latest"
	}
	return fmt.Sprintf("A switchover to %s is scheduled for %s (%s), by %s. To cancel it: stolonctl switchover --cancel",
		cmp.Or(s.Target, "the best standby"), s.At.UTC().Format("2006-01-02 15:04 MST"), when, s.By)
}

// hasQuantity reports whether the keeper's Detail is a size or a percentage, which fits in the table.
func hasQuantity(k Keeper) bool {
	return k.State == CatchingUp || k.State == Replaying || k.State == Copying
}

// keeperColumns returns the columns of the table of keepers. Zones and priorities are included only if the cluster uses
// them.
func keeperColumns(keepers []Keeper) []column[Keeper] {
	type keeper = Keeper
	columns := []column[keeper]{
		{title: "KEEPER", value: func(k keeper) string { return k.UID }},
		{title: "ROLE", value: role},
		{title: "STATE", value: keeperState, health: func(k keeper) Health { return k.State.Health() }},
		{title: "TL", alignRight: true, value: timeline},
		{title: "LAG", alignRight: true, value: func(k keeper) string { return lag(k.ReceiveLag, k.ReceiveDelay) }},
		{title: "REPLAY", alignRight: true, value: func(k keeper) string { return lag(k.ReplayLag, k.ReplayDelay) }},
		{title: "SEEN", value: func(k keeper) string { return age(k.LastSeen) }},
		{title: "PG", value: postgresVersion},
		{title: "ADDRESS", value: func(k keeper) string { return strings.TrimSuffix(k.Address, ":5432") }},
	}

	if slices.ContainsFunc(keepers, func(k keeper) bool { return k.Zone != "" }) {
		columns = append(columns, column[keeper]{title: "ZONE", value: func(k keeper) string { return k.Zone }})
	}
	if slices.ContainsFunc(keepers, func(k keeper) bool { return k.Priority != cluster.DefaultPriority }) {
		priority := func(k keeper) string { return strconv.Itoa(k.Priority) }
		columns = append(columns, column[keeper]{title: "PRIORITY", alignRight: true, value: priority})
	}
	return columns
}

var sentinelColumns = []column[Sentinel]{
	{title: "SENTINEL", value: func(s Sentinel) string { return s.UID }},
	{
		title:  "STATE",
		value:  func(s Sentinel) string { return string(s.State) },
		health: func(s Sentinel) Health { return s.State.Health() },
	},
	{title: "SEEN", value: func(s Sentinel) string { return age(s.LastSeen) }},
}

// renderLeases returns a paragraph for each distinct lease of the running proxies.
func renderLeases(proxies []Proxy, s Style) string {
	uids := map[string][]string{} // by the text of the lease
	for _, p := range proxies {
		if p.Lease != nil && p.State != ProxySilent {
			uids[p.Lease.Text] = append(uids[p.Lease.Text], p.UID)
		}
	}

	var b strings.Builder
	for _, text := range cluster.SortedKeys(uids) {
		subject := "Lease: "
		if len(uids) > 1 {
			subject = "Lease of " + strings.Join(uids[text], ", ") + ": "
		}
		b.WriteString(s.lines(subject+text, "  "))
	}
	return b.String()
}

var proxyColumns = []column[Proxy]{
	{title: "PROXY", value: func(p Proxy) string { return p.UID }},
	{
		title:  "STATE",
		value:  func(p Proxy) string { return string(p.State) },
		health: func(p Proxy) Health { return p.State.Health() },
	},
	{title: "CLIENTS", alignRight: true, value: func(p Proxy) string { return strconv.Itoa(p.Clients) }},
	{title: "WAITING", alignRight: true, value: func(p Proxy) string { return strconv.Itoa(p.Waiting) }},
	{title: "SEEN", value: func(p Proxy) string { return age(p.LastSeen) }},
	{title: "GENERATION", alignRight: true, value: func(p Proxy) string { return fmt.Sprint(p.Generation) }},
}

// proxyColumnsFor returns the columns of the table of proxies. Read-only ports are included only if a proxy has one.
func proxyColumnsFor(proxies []Proxy) []column[Proxy] {
	if !slices.ContainsFunc(proxies, func(p Proxy) bool { return p.Replicas != nil }) {
		return proxyColumns
	}
	return slices.Concat(proxyColumns, []column[Proxy]{{title: "READ-ONLY", value: func(p Proxy) string {
		if p.Replicas == nil {
			return ""
		}
		standbys := strings.Join(slices.Sorted(slices.Values(p.Replicas.Keepers)), ",")
		return fmt.Sprintf("%d on %s", p.Replicas.Clients, cmp.Or(standbys, "no standby"))
	}}})
}

func keeperState(k Keeper) string {
	state := string(k.State)
	switch {
	case hasQuantity(k):
		return state + " " + k.Detail
	case k.State == Restoring && k.Since.Duration() >= time.Minute:
		return state + " " + age(k.Since)
	}
	return state
}

func timeline(k Keeper) string {
	if k.Timeline == 0 {
		return ""
	}
	return fmt.Sprint(k.Timeline)
}

func postgresVersion(k Keeper) string {
	if k.RestartPending {
		return k.PostgreSQL + "*"
	}
	return k.PostgreSQL
}

// lag formats a lag in bytes, followed by the delay if the delay is a second or more.
func lag(bytes *uint64, delay *Seconds) string {
	switch {
	case bytes == nil:
		return ""
	case delay.Duration() < time.Second:
		return FormatBytes(*bytes)
	}
	return FormatBytes(*bytes) + " " + age(delay)
}

func age(s *Seconds) string {
	if s == nil {
		return ""
	}
	return FormatDuration(s.Duration())
}
