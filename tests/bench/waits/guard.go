package main

import "stolon/tests/lib/harness"

// measureGuard measures the commit guard beside --commit-guard=false. The connection is direct, there is no standby,
// and fsync is off, so that nothing hides the guard's share of a statement.
func measureGuard(t *harness.Script, results *table) {
	if !selected("guard") {
		return
	}
	ports := [2]string{
		startForPgbench(t, nil).Keepers[0].Port,
		startForPgbench(t, nil, "--commit-guard=false").Keepers[0].Port,
	}

	for _, w := range []struct{ name, script string }{
		{"commits/s with the guard", insertScript(t)},
		{"queries/s with the guard", "--select-only"},
	} {
		own, peer := pgbenchLoad{script: w.script, clients: 1, transactions: 5000, turns: 15}.rates(t, ports)
		results.add(w.name, own, "without", peer)
	}
}
