package main

import (
	"time"

	"stolon/tests/lib/harness"
)

// measureDirectClients measures queries on a master with directClients, beside an instance that has neither a standby
// nor the commit guard.
func measureDirectClients(t *harness.Script, results *table) {
	if !selected("direct") {
		return
	}
	c := startForPgbench(t, nil)
	master := c.Keepers[0]
	c.AddKeeper().Start()
	c.AwaitSynchronous(time.Minute)
	ports := [2]string{master.Port, startForPgbench(t, nil, "--commit-guard=false").Keepers[0].Port}
	c.Patch(`{"directClients": true}`)
	c.AwaitDirectClients(time.Minute)

	for name, clients := range clientCounts {
		own, peer := pgbenchLoad{script: "--select-only", clients: clients, transactions: 16_000, turns: 30}.rates(t, ports)
		results.add("queries/s with directClients, "+name, own, "PostgreSQL alone", peer)
	}
}
