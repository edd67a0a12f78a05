package main

import (
	"math/rand/v2"
	"path/filepath"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// measureGuard measures the commit guard beside --commit-guard=false. The connection is direct, there is no standby,
// and fsync is off, so that nothing hides the guard's share of a statement.
func measureGuard(t *harness.Script, results *table) {
	if !selected("guard") {
		return
	}
	ports := []string{
		startForPgbench(t, nil).Keepers[0].Port,
		startForPgbench(t, nil, "--commit-guard=false").Keepers[0].Port,
	}

	script := filepath.Join(t.TempDir(), "insert.sql")
	servers.WriteFile(t, script, "insert into pgbench_history (tid) values (1)")
	for _, w := range []struct{ name, script string }{
		{"commits/s with the guard", "--file=" + script},
		{"queries/s with the guard", "--select-only"},
	} {
		var seconds [2]float64
		const transactions, turns = "5000", 15
		for range turns {
			for _, i := range rand.Perm(len(ports)) {
				out := runClient(t, "pgbench", ports[i], w.script, "--no-vacuum", "--transactions="+transactions)
				seconds[i] += 1 / field(t, out, "tps = ")
			}
		}
		results.add(w.name, turns/seconds[0], "without", turns/seconds[1])
	}
}
