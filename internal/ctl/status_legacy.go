package ctl

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status/live"
)

// legacyStatus is the status in the formats of 0.17, "json" and "text". Scripts parse both, so they must not change.
type legacyStatus struct {
	Sentinels []legacySentinel `json:"sentinels"`
	Proxies   []legacyProxy    `json:"proxies"`
	Keepers   []legacyKeeper   `json:"keepers"`
	Cluster   legacyCluster    `json:"cluster"`
	// Upstream describes the primary of a standby cluster. 0.17 has no such field.
	Upstream string `json:"upstream,omitempty"`
	// Problems has one line for each problem. 0.17 has no such list.
	Problems []string `json:"problems,omitempty"`
}

type legacySentinel struct {
	UID    string `json:"uid"`
	Leader bool   `json:"leader"`
}

type legacyProxy struct {
	UID        string `json:"uid"`
	Generation int64  `json:"generation"`
}

type legacyKeeper struct {
	UID                 string `json:"uid"`
	ListenAddress       string `json:"listen_address"`
	Healthy             bool   `json:"healthy"`
	PgHealthy           bool   `json:"pg_healthy"`
	PgWantedGeneration  int64  `json:"pg_wanted_generation"`
	PgCurrentGeneration int64  `json:"pg_current_generation"`
}

type legacyCluster struct {
	Available       bool   `json:"available"`
	MasterKeeperUID string `json:"master_keeper_uid"`
	MasterDBUID     string `json:"master_db_uid"`
}

func newLegacyStatus(s live.Snapshot) legacyStatus {
	st, cd := s.State, s.State.Data
	out := legacyStatus{Sentinels: []legacySentinel{}, Proxies: []legacyProxy{}, Keepers: []legacyKeeper{}}
	for _, uid := range cluster.SortedKeys(st.Sentinels) {
		out.Sentinels = append(out.Sentinels, legacySentinel{UID: uid, Leader: uid == s.Leader})
	}
	for _, uid := range cluster.SortedKeys(st.Proxies) {
		out.Proxies = append(out.Proxies, legacyProxy{UID: uid, Generation: st.Proxies[uid].Generation})
	}
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		out.Keepers = append(out.Keepers, newLegacyKeeper(cd, uid))
	}
	for _, problem := range s.Status.Problems {
		// Some clusters have no proxies on purpose. Monitoring that alerts on this list should not alert permanently for
		// them.
		if problem.Code != event.NoProxy || len(st.Proxies) > 0 {
			out.Problems = append(out.Problems, problem.String())
		}
	}

	if upstream := s.Status.Upstream; upstream != nil {
		out.Upstream = upstream.Text
	}
	out.Cluster.Available = cd.DBs != nil
	if master := cd.Master(); master != nil {
		out.Cluster.MasterDBUID = cd.Cluster.Status.Master
		out.Cluster.MasterKeeperUID = master.Spec.KeeperUID
	}
	return out
}

func newLegacyKeeper(cd *cluster.ClusterData, uid string) legacyKeeper {
	k := legacyKeeper{UID: uid, ListenAddress: "(no db assigned)", Healthy: cd.Keepers[uid].Status.Healthy}
	db := cd.DBOf(uid)
	if db == nil {
		return k
	}

	k.ListenAddress = "(unknown)"
	if db.Status.ListenAddress != "" {
		k.ListenAddress = db.Status.ListenAddress + ":" + db.Status.Port
	}
	k.PgHealthy = db.Status.Healthy
	k.PgWantedGeneration = db.Generation
	k.PgCurrentGeneration = db.Status.CurrentGeneration
	return k
}

// text returns the format "text".
func (s legacyStatus) text(cd *cluster.ClusterData) string {
	var sentinels, proxies, keepers []string
	for _, sentinel := range s.Sentinels {
		sentinels = append(sentinels, fmt.Sprintf("%s\t%t", sentinel.UID, sentinel.Leader))
	}
	for _, proxy := range s.Proxies {
		proxies = append(proxies, proxy.UID)
	}
	for _, k := range s.Keepers {
		keepers = append(keepers, fmt.Sprintf("%s\t%t\t%s\t%t\t%d\t%d\t", cluster.Printable(k.UID), k.Healthy,
			cluster.Printable(k.ListenAddress), k.PgHealthy, k.PgWantedGeneration, k.PgCurrentGeneration))
	}

	var b strings.Builder
	b.WriteString("=== Active sentinels ===\n\n")
	writeLegacyTable(&b, "ID\tLEADER", sentinels, "No active sentinels\n")
	b.WriteString("\n=== Active proxies ===\n\n")
	writeLegacyTable(&b, "ID", proxies, "No active proxies\n")
	b.WriteString("\n=== Keepers ===\n\n")
	writeLegacyTable(&b, "UID\tHEALTHY\tPG LISTENADDRESS\tPG HEALTHY\tPG WANTEDGENERATION\tPG CURRENTGENERATION",
		keepers, "No keepers available\n\n")

	if s.Cluster.MasterDBUID == "" {
		b.WriteString("\nNo cluster available\n")
	} else {
		master := cluster.Printable(s.Cluster.MasterKeeperUID)
		fmt.Fprintf(&b, "\n=== Cluster Info ===\n\nMaster Keeper: %s\n", master)
		fmt.Fprintf(&b, "\n===== Keepers/DB tree =====\n\n%s (master)\n", master)
		writeFollowers(&b, cd, s.Cluster.MasterDBUID, "", map[string]bool{})
		b.WriteString("\n")
	}

	if s.Upstream != "" {
		fmt.Fprintf(&b, "\n=== Standby cluster ===\n\n%s\n", cluster.Printable(s.Upstream))
	}
	if token := cd.UnusedToken(); token != "" {
		fmt.Fprintf(&b, "\n=== Demotion ===\n\nToken: %s\n", cluster.Printable(token))
	}
	if len(s.Problems) > 0 {
		b.WriteString("\n=== Problems ===\n\n")
		for _, problem := range s.Problems {
			b.WriteString(cluster.Printable(problem) + "\n")
		}
		b.WriteString("\n")
	}
	return b.String()
}

// writeLegacyTable writes a table, or the text ifEmpty if there are no rows. Like 0.17 it flushes after each row, which
// aligns the header with the first row only. Scripts split the rows at the tabs.
func writeLegacyTable(b *strings.Builder, header string, rows []string, ifEmpty string) {
	if len(rows) == 0 {
		b.WriteString(ifEmpty)
		return
	}
	table := tabwriter.NewWriter(b, 0, 8, 1, '\t', 0) // writes to a strings.Builder can't fail
	_, _ = fmt.Fprintln(table, header)
	for _, row := range rows {
		_, _ = fmt.Fprintln(table, row)
		_ = table.Flush()
	}
}

// writeFollowers writes the tree of keepers that follow the DB. It writes each DB once, because invalid data may
// contain a cycle.
func writeFollowers(b *strings.Builder, cd *cluster.ClusterData, dbUID, indent string, seen map[string]bool) {
	seen[dbUID] = true
	followers := slices.DeleteFunc(slices.Clone(cd.DBs[dbUID].Spec.Followers), func(uid string) bool {
		return cd.DBs[uid] == nil || seen[uid]
	})
	for i, uid := range followers {
		branch, childIndent := "├─", "│ "
		if i == len(followers)-1 {
			branch, childIndent = "└─", "  "
		}
		b.WriteString(indent + branch + cluster.Printable(cd.DBs[uid].Spec.KeeperUID) + "\n")
		writeFollowers(b, cd, uid, indent+childIndent, seen)
	}
}
