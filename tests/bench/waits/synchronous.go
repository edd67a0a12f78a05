package main

import (
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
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
	ports := []string{synchronous.Keepers[0].Port, asynchronous.Keepers[0].Port}

	script := filepath.Join(t.TempDir(), "insert.sql")
	servers.WriteFile(t, script, "insert into pgbench_history (tid) values (1)")
	for name, clients := range map[string]int{"1 client": 1, "16 clients": 16} {
		var seconds [2]float64
		const transactions, turns = 1600, 15
		for range turns {
			for _, i := range rand.Perm(len(ports)) {
				out := runClient(t, "pgbench", ports[i], "--file="+script, "--no-vacuum",
					"--client="+strconv.Itoa(clients), "--transactions="+strconv.Itoa(transactions/clients))
				seconds[i] += 1 / field(t, out, "tps = ")
			}
		}
		results.add("synchronous commits/s, "+name, turns/seconds[0], "asynchronous", turns/seconds[1])
	}
}
