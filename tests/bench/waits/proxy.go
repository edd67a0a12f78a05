// Command proxy measures stolon-proxy beside a direct connection, HAProxy and PgBouncer (session pooling),
// all over loopback TCP to one PostgreSQL. It takes about two minutes, and needs an otherwise idle machine.
//
//	go run ./tests/bench/proxy
//
// The contenders take short turns, so that changes of the machine's speed affect them equally. Queries are those
// of pgbench --select-only --protocol=prepared. CPU time is that of the proxy's process, in user and kernel mode.
//
// As root it re-executes itself as an ordinary user. Package tests/lib/harness describes that, and the
// variables that select other binaries.
package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"stolon/tests/lib/harness"
)

var (
	rounds = flag.Int("rounds", 15, "turns of each contender in each workload")
	idle   = flag.Int("idle", 10000, "idle connections, as far as the limit of open files allows; 0 skips them")
	only   = flag.String("only", "", "regular expression that selects workloads")

	variants = flag.Bool("variants", false, "also PgBouncer as a daemon, and with a Unix socket to PostgreSQL")
)

const user = "bench" // also the name of its database

func main() {
	flag.Parse()
	os.Exit(harness.RunUnprivileged(func() int { return harness.Run(measure) }))
}

func measure(t *harness.Script) {
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Flags: []string{"--store-timeout=5s"},
		Spec: harness.Spec{
			"initMode":     "new",
			"pgHBA":        []string{"host all " + user + " 127.0.0.0/8 trust", "local all " + user + " trust"},
			"pgParameters": harness.Parameters(map[string]string{"shared_buffers": "64MB", "max_connections": "800"}),
		}})
	master, proxy := c.Keepers[0], c.Proxies[0]
	master.SQL().Query("create role " + user + " login")
	master.SQL().Query("create database " + user + " owner " + user)
	runClient(t, "pgbench", master.Port, "--initialize", "--quiet")
	c.AwaitRoute(time.Minute, master)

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

	for _, w := range []workload{
		{"queries/s, 1 client", "query", selects(1)},
		{"queries/s, 16 clients", "query", selects(16)},
		{"queries/s, 64 clients", "query", selects(64)},
		{"COPY out, MB/s", "MB", copyOut},
		{"new connections/s", "connection", connects},
	} {
		if regexp.MustCompile(*only).MatchString(w.name) {
			compare(t, w, contenders)
		}
	}
	if *idle > 0 {
		measureIdle(t, c)
	}
}

// compare prints the throughput and the CPU time of each contender. The first is the direct connection.
func compare(t *harness.Script, w workload, contenders []contender) {
	loads := make([]load, len(contenders))
	for i, c := range contenders {
		loads[i] = w.start(t, c.port)
		defer loads[i].stop()
	}

	totals := make([]struct {
		units        float64
		elapsed, cpu time.Duration
	}, len(contenders))
	for range *rounds {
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
	printRow("  relative to direct", contenders, func(i int) string { return fmt.Sprintf("%.2f", rate(i)/rate(0)) })
	printRow("  CPU µs per "+w.unit, contenders, func(i int) string {
		return fmt.Sprintf("%.1f", float64(totals[i].cpu.Microseconds())/totals[i].units)
	})
}

func printRow(label string, contenders []contender, cell func(i int) string) {
	fmt.Printf("%-28s", label)
	for i := range contenders {
		fmt.Printf(" %10s", cell(i))
	}
	fmt.Println()
}

// field returns the number that follows label in text.
func field(t *harness.Script, text, label string) float64 {
	_, rest, _ := strings.Cut(text, label)
	n, err := strconv.ParseFloat(regexp.MustCompile(`[0-9.]+`).FindString(rest), 64)
	if err != nil {
		t.Fatalf("no number after %q in:\n%s", label, text)
	}
	return n
}
