package main

import (
	"time"

	"stolon/tests/lib/harness"
)

// measureSynchronous measures small commits with synchronous replication beside asynchronous replication. Both
// clusters have one standby, and flush their WAL.
func measureSynchronous(t *harness.Script, results *table) {
	if !selected("synchronous") {
		return
	}
	start := func() *harness.Cluster {
		c := startForPgbench(t, map[string]string{"fsync": "on"})
		c.AddKeeper().Start()
		c.AwaitSynchronous(time.Minute)
		return c
	}
	synchronous, asynchronous := start(), start()
	asynchronous.Patch(`{"synchronousReplication": false}`)
	asynchronous.Keepers[0].SQL().AwaitQuery(time.Minute, "show synchronous_standby_names", "")
	ports := [2]string{synchronous.Keepers[0].Port, asynchronous.Keepers[0].Port}

	script := insertScript(t)
	for name, clients := range clientCounts {
		own, peer := pgbenchLoad{script: script, clients: clients, transactions: 1600, turns: 15}.rates(t, ports)
		results.add("synchronous commits/s, "+name, own, "asynchronous", peer)
	}
}
