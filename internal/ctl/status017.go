package ctl

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"stolon/internal/cluster"
	"stolon/internal/report"
	"stolon/internal/store"
)

// statusReport is what "status -f json" prints.
type statusReport struct {
	Sentinels []sentinelStatus `json:"sentinels"`
	Proxies   []proxyStatus    `json:"proxies"`
	Keepers   []keeperStatus   `json:"keepers"`
	Cluster   clusterStatus    `json:"cluster"`
	// Problems has the problems in one line each. 0.17 has no such list.
	Problems []string `json:"problems,omitempty"`
}

type sentinelStatus struct {
	UID    string `json:"uid"`
	Leader bool   `json:"leader"`
}

type proxyStatus struct {
	UID        string `json:"uid"`
	Generation int64  `json:"generation"`
}

type keeperStatus struct {
	UID                 string `json:"uid"`
	ListenAddress       string `json:"listen_address"`
	Healthy             bool   `json:"healthy"`
	PgHealthy           bool   `json:"pg_healthy"`
	PgWantedGeneration  int64  `json:"pg_wanted_generation"`
	PgCurrentGeneration int64  `json:"pg_current_generation"`
}

type clusterStatus struct {
	Available       bool   `json:"available"`
	MasterKeeperUID string `json:"master_keeper_uid"`
	MasterDBUID     string `json:"master_db_uid"`
}

// of017 returns the status in the form of 0.17, with the problems added.
func of017(st *store.State, leader string, problems []report.Problem) statusReport {
	r := statusReport{Sentinels: []sentinelStatus{}, Proxies: []proxyStatus{}, Keepers: []keeperStatus{}}
	for _, uid := range cluster.SortedKeys(st.Sentinels) {
		r.Sentinels = append(r.Sentinels, sentinelStatus{uid, uid == leader})
	}
	for _, uid := range cluster.SortedKeys(st.Proxies) {
		r.Proxies = append(r.Proxies, proxyStatus{uid, st.Proxies[uid].Generation})
	}
	for _, uid := range cluster.SortedKeys(st.Data.Keepers) {
		k := keeperStatus{UID: uid, ListenAddress: "(no db assigned)", Healthy: st.Data.Keepers[uid].Status.Healthy}
		if db := st.Data.DBOf(uid); db != nil {
			k.ListenAddress = "(unknown)"
			if db.Status.ListenAddress != "" {
				k.ListenAddress = db.Status.ListenAddress + ":" + db.Status.Port
			}
			k.PgHealthy, k.PgWantedGeneration, k.PgCurrentGeneration = db.Status.Healthy, db.Generation, db.Status.CurrentGeneration
		}
		r.Keepers = append(r.Keepers, k)
	}
	for _, p := range problems {
		// Some clusters have no proxies on purpose. Monitoring should not alert on that forever.
		if p.Code != report.NoProxy || len(st.Proxies) > 0 {
			r.Problems = append(r.Problems, p.String())
		}
	}
	r.Cluster.Available = st.Data.DBs != nil
	if m := st.Data.Master(); m != nil {
		r.Cluster.MasterDBUID, r.Cluster.MasterKeeperUID = st.Data.Cluster.Status.Master, m.Spec.KeeperUID
	}
	return r
}

// print writes the text form. 0.17 flushes its table after each row, which
// aligns the header with the first row only; scripts split at tabs.
func (r statusReport) print(w io.Writer, cd *cluster.ClusterData) {
	defer func() {
		if len(r.Problems) > 0 {
			section(w, "\n=== Problems ===")
			fmt.Fprintf(w, "%s\n\n", strings.Join(printable(r.Problems), "\n"))
		}
	}()
	tab := tabwriter.NewWriter(w, 0, 8, 1, '\t', 0)
	section(w, "=== Active sentinels ===")
	if len(r.Sentinels) == 0 {
		fmt.Fprintln(w, "No active sentinels")
	} else {
		fmt.Fprintf(tab, "ID\tLEADER\n")
		for _, s := range r.Sentinels {
			fmt.Fprintf(tab, "%s\t%t\n", s.UID, s.Leader)
			tab.Flush()
		}
	}
	section(w, "\n=== Active proxies ===")
	if len(r.Proxies) == 0 {
		fmt.Fprintln(w, "No active proxies")
	} else {
		fmt.Fprintln(w, "ID")
		for _, p := range r.Proxies {
			fmt.Fprintln(w, p.UID)
		}
	}
	section(w, "\n=== Keepers ===")
	if len(r.Keepers) == 0 {
		fmt.Fprintf(w, "No keepers available\n\n")
	} else {
		fmt.Fprintf(tab, "UID\tHEALTHY\tPG LISTENADDRESS\tPG HEALTHY\tPG WANTEDGENERATION\tPG CURRENTGENERATION\n")
		for _, k := range r.Keepers {
			fmt.Fprintf(tab, "%s\t%t\t%s\t%t\t%d\t%d\t\n", cluster.Printable(k.UID), k.Healthy, cluster.Printable(k.ListenAddress), k.PgHealthy, k.PgWantedGeneration, k.PgCurrentGeneration)
			tab.Flush()
		}
	}
	if r.Cluster.MasterDBUID == "" {
		fmt.Fprintf(w, "\nNo cluster available\n")
		return
	}
	master := cluster.Printable(r.Cluster.MasterKeeperUID)
	section(w, "\n=== Cluster Info ===")
	fmt.Fprintf(w, "Master Keeper: %s\n", master)
	section(w, "\n===== Keepers/DB tree =====")
	fmt.Fprintf(w, "%s (master)\n", master)
	printFollowers(w, cd, r.Cluster.MasterDBUID, "", map[string]bool{})
	fmt.Fprintln(w)
}

func printable(lines []string) []string {
	out := slices.Clone(lines)
	for i, line := range out {
		out[i] = cluster.Printable(line)
	}
	return out
}

func section(w io.Writer, title string) { fmt.Fprintf(w, "%s\n\n", title) }

// printFollowers prints the tree of keepers that follow the DB. Each DB is printed once, because
// invalid data may contain a circle.
func printFollowers(w io.Writer, cd *cluster.ClusterData, uid, indent string, seen map[string]bool) {
	seen[uid] = true
	followers := slices.DeleteFunc(slices.Clone(cd.DBs[uid].Spec.Followers), func(f string) bool {
		return cd.DBs[f] == nil || seen[f]
	})
	for i, f := range followers {
		branch, more := "├─", "│ "
		if i == len(followers)-1 {
			branch, more = "└─", "  "
		}
		fmt.Fprintf(w, "%s%s%s\n", indent, branch, cluster.Printable(cd.DBs[f].Spec.KeeperUID))
		printFollowers(w, cd, f, indent+more, seen)
	}
}
