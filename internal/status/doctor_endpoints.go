package status

import (
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// checkStoreEndpoints compares each daemon's --store-endpoints with the client URLs of etcd's members.
func checkStoreEndpoints(f Facts) []event.Problem {
	var urls []string
	for _, m := range f.Store.Members {
		urls = append(urls, m.URLs...)
	}
	if len(urls) == 0 {
		return nil
	}
	slices.Sort(urls)

	users := map[string][]string{} // by the value of --store-endpoints
	eachDaemon(f.Keepers, f.Sentinels, f.Proxies, func(kind ProcessKind, uid string, d cluster.Dependencies) {
		if flag := strings.Join(slices.Sorted(slices.Values(d.StoreEndpoints)), ","); flag != "" {
			users[flag] = append(users[flag], string(kind)+" "+uid)
		}
	})
	if len(users) == 0 && f.Status.Condition == Unknown {
		return []event.Problem{event.StoreEndpoints.Problem("the silent processes", "unknown", strings.Join(urls, ","))}
	}

	var problems []event.Problem
	for _, flag := range cluster.SortedKeys(users) {
		endpoints := strings.Split(flag, ",")
		known := cluster.Intersect(endpoints, urls)
		omitsMember := slices.ContainsFunc(f.Store.Members, func(m Member) bool {
			return !m.Learner && len(m.URLs) > 0 && len(cluster.Intersect(m.URLs, endpoints)) == 0
		})
		if !omitsMember && len(known) == len(endpoints) {
			continue
		}

		slices.Sort(users[flag])
		p := event.StoreEndpoints.Problem(commaList(users[flag]), flag, strings.Join(urls, ","))
		if len(known) == 0 && f.Status.Condition != Unknown { // the daemons do reach the store
			p.Severity = event.Note
			p.Text += " That is harmless if these are other names of all members, or a load balancer."
		}
		problems = append(problems, p)
	}
	return problems
}
