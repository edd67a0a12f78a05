package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"stolon/tests/lib/harness"
)

const user = "bench" // also the name of its database

// The indexes of the first contenders.
const (
	direct = iota
	stolon
	haproxy
)

// measureProxy measures stolon-proxy beside a direct connection, HAProxy and PgBouncer (session pooling), all over
// loopback TCP to one PostgreSQL.
//
// The contenders take short turns, so that changes of the machine's speed affect them equally. Queries are those
// of pgbench --select-only --protocol=prepared. CPU time is that of the proxy's process, in user and kernel mode.
func measureProxy(t *harness.Script, results *table) {
	if !selected("queries", "copy", "logins", "idle") {
		return
	}
	c := startForPgbench(t, map[string]string{"shared_buffers": "64MB", "max_connections": "800"})
	master, proxy := c.Keepers[0], c.Proxies[0]

	contenders := []contender{
		{name: "direct", port: master.Port},
		{name: "stolon", port: proxy.Port, pid: proxy.PID()},
		startHAProxy(t, master.Port, 1000),
		startPgBouncer(t, contender{name: "PgBouncer"}, "127.0.0.1", master.Port),
	}
	if *variants {
		contenders = append(contenders,
			startPgBouncer(t, contender{name: "as daemon", daemon: true}, "127.0.0.1", master.Port),
			startPgBouncer(t, contender{name: "via socket"}, "/tmp", master.Port))
	}
	printRow("", contenders, func(i int) string { return contenders[i].name })

	workloads := []workload{
		{"queries", "queries/s, 16 clients", "query", selects(16)},
		{"logins", "logins/s", "login", connects},
		{"queries", "queries/s, 1 client", "query", selects(1)},
		{"queries", "queries/s, 64 clients", "query", selects(64)},
		{"copy", "COPY out, MB/s", "MB", copyOut},
	}
	for _, w := range sized(workloads, workloads[:2]) {
		if selected(w.subject) {
			compare(t, results, w, contenders)
		}
	}
	if selected("idle") && !*short {
		measureIdle(t, c)
	}
}

// startForPgbench starts one keeper and one proxy, with pgbench's tables in the database of user.
func startForPgbench(t *harness.Script, parameters map[string]string, keeperFlags ...string) *harness.Cluster {
	withFlags := func(k *harness.Keeper) { k.Flags = keeperFlags }
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Keeper: withFlags, Flags: []string{}, Spec: harness.Spec{
		"initMode":     "new",
		"pgHBA":        []string{"host all " + user + " 127.0.0.0/8 trust", "local all " + user + " trust"},
		"pgParameters": harness.Parameters(parameters),
	}})
	master := c.Keepers[0]
	master.SQL().Query("create role " + user + " login")
	master.SQL().Query("create database " + user + " owner " + user)
	runClient(t, "pgbench", master.Port, "--initialize", "--quiet")
	c.AwaitRoute(time.Minute, master)
	return c
}

// compare prints the throughput and the CPU time of each contender.
func compare(t *harness.Script, results *table, w workload, contenders []contender) {
	loads := make([]load, len(contenders))
	for i, c := range contenders {
		loads[i] = w.start(t, c.port)
		defer loads[i].stop()
	}

	totals := make([]struct {
		units        float64
		elapsed, cpu time.Duration
	}, len(contenders))
	for range sized(15, 5) {
		for _, i := range rand.Perm(len(contenders)) {
			before := contenders[i].cpuTime(t)
			units, elapsed := loads[i].turn()
			totals[i].cpu += contenders[i].cpuTime(t) - before
			totals[i].units += units
			totals[i].elapsed += elapsed
		}
	}

	rate := func(i int) float64 { return totals[i].units / totals[i].elapsed.Seconds() }
	printRow(w.name, contenders, func(i int) string { return fmt.Sprintf("%.0f", rate(i)) })
	printRow("  relative to direct", contenders, func(i int) string { return fmt.Sprintf("%.2f", rate(i)/rate(direct)) })
	cpu := func(i int) float64 { return float64(totals[i].cpu.Microseconds()) / totals[i].units }
	printRow("  CPU µs per "+w.unit, contenders, func(i int) string { return fmt.Sprintf("%.1f", cpu(i)) })

	results.add(w.name, rate(stolon), "HAProxy", rate(haproxy))
	results.add("  CPU µs per "+w.unit, cpu(stolon), "HAProxy", cpu(haproxy))
}

func printRow(label string, contenders []contender, cell func(i int) string) {
	fmt.Printf("%-28s", label)
	for i := range contenders {
		fmt.Printf(" %10s", cell(i))
	}
	fmt.Println()
}
