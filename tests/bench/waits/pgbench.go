package main

import (
	"math/rand/v2"
	"path/filepath"
	"strconv"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// clientCounts has the numbers of clients that a comparison uses, by their description.
var clientCounts = map[string]int{"1 client": 1, "16 clients": 16}

// A pgbenchLoad is a load of pgbench that two instances get in turns.
type pgbenchLoad struct {
	script       string // an option of pgbench
	clients      int
	transactions int // of all clients, in one turn
	turns        int
}

// insertScript returns a pgbenchLoad.script that commits one small row.
func insertScript(t *harness.Script) string {
	path := filepath.Join(t.TempDir(), "insert.sql")
	servers.WriteFile(t, path, "insert into pgbench_history (tid) values (1)")
	return "--file=" + path
}

// rates returns the transactions per second at both ports. Their order is random in each turn.
func (l pgbenchLoad) rates(t *harness.Script, ports [2]string) (first, second float64) {
	var seconds [2]float64
	for range l.turns {
		for _, i := range rand.Perm(len(ports)) {
			out := runClient(t, "pgbench", ports[i], l.script, "--no-vacuum",
				"--client="+strconv.Itoa(l.clients), "--transactions="+strconv.Itoa(l.transactions/l.clients))
			seconds[i] += 1 / field(t, out, "tps = ")
		}
	}
	return float64(l.turns) / seconds[0], float64(l.turns) / seconds[1]
}
