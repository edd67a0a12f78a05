package main

import (
	"math/rand/v2"
	"strconv"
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
	ports := []string{master.Port, startForPgbench(t, nil, "--commit-guard=false").Keepers[0].Port}
	c.Patch(`{"directClients": true}`)
	c.AwaitDirectClients(time.Minute)

	for name, clients := range map[string]int{"1 client": 1, "16 clients": 16} {
		var seconds [2]float64
		const transactions, turns = 16_000, 30
		for range turns {
			for _, i := range rand.Perm(len(ports)) {
				out := runClient(t, "pgbench", ports[i], "--select-only", "--no-vacuum",
					"--client="+strconv.Itoa(clients), "--transactions="+strconv.Itoa(transactions/clients))
				seconds[i] += 1 / field(t, out, "tps = ")
			}
		}
		results.add("queries/s with directClients, "+name, turns/seconds[0], "PostgreSQL alone", turns/seconds[1])
	}
}
