// Command proxy measures stolon-proxy beside a direct connection, HAProxy and PgBouncer (session pooling),
// all over loopback TCP to one PostgreSQL. It takes about three minutes, and needs an otherwise idle machine.
//
//	go run ./tests/bench/proxy
//
// Each figure of throughput is the median of -rounds, in which the contenders take turns. Queries are those
// of pgbench --select-only --protocol=prepared. CPU time is that of the proxy's process, in user and kernel mode.
//
// As root it re-executes itself as an ordinary user. Package tests/harness describes that, and the
// variables that select other binaries.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"stolon/tests/harness"
)

var (
	rounds  = flag.Int("rounds", 3, "runs of each workload with each contender")
	seconds = flag.Int("seconds", 2, "length of each run")
	idle    = flag.Int("idle", 10000, "idle connections, as far as the limit of open files allows; 0 skips them")
	only    = flag.String("only", "", "regular expression that selects workloads")

	variants = flag.Bool("variants", false, "also PgBouncer as a daemon, and with a Unix socket to PostgreSQL")
)

const (
	user = "bench" // also the name of its database
	// copyQuery returns copyMegabytes, and costs the server little.
	copyQuery     = "copy (select repeat('x', 32000) from generate_series(1, 8000)) to stdout (format binary)"
	copyMegabytes = 256
)

func main() {
	flag.Parse()
	os.Exit(harness.RunUnprivileged(func() int { return harness.Run(measure) }))
}

// workload is a load that runs for -seconds.
type workload struct {
	name string
	unit string // of work
	run  func(t *harness.Script, port string) (units, perSecond float64)
}

func measure(t *harness.Script) {
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Flags: []string{"--store-timeout=5s"},
		Spec: harness.Spec{
			"initMode":     "new",
			"pgHBA":        []string{"host all " + user + " 127.0.0.0/8 trust", "local all " + user + " trust"},
			"pgParameters": harness.Parameters(map[string]string{"shared_buffers": "64MB", "max_connections": "400"}),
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
		{"queries/s, 1 client", "query", selects("--protocol=prepared", "--client=1")},
		{"queries/s, 16 clients", "query", selects("--protocol=prepared", "--client=16", "--jobs=2")},
		{"queries/s, 64 clients", "query", selects("--protocol=prepared", "--client=64", "--jobs=2")},
		{"COPY out, MB/s", "MB", copyOut},
		{"new connections/s", "connection", selects("--connect", "--client=4", "--jobs=4")},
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
	rates, costs := make([][]float64, len(contenders)), make([][]float64, len(contenders))
	for round := range *rounds {
		for turn := range contenders {
			i := (round + turn) % len(contenders)
			before := contenders[i].cpuTime(t)
			units, rate := w.run(t, contenders[i].port)
			used := contenders[i].cpuTime(t) - before
			rates[i] = append(rates[i], rate)
			costs[i] = append(costs[i], float64(used.Microseconds())/units)
		}
	}

	printRow(w.name, contenders, func(i int) string { return fmt.Sprintf("%.0f", harness.Median(rates[i])) })
	printRow("  relative to direct", contenders, func(i int) string {
		return fmt.Sprintf("%.2f", harness.Median(rates[i])/harness.Median(rates[0]))
	})
	printRow("  CPU µs per "+w.unit, contenders, func(i int) string {
		return fmt.Sprintf("%.1f", harness.Median(costs[i]))
	})
}

func printRow(label string, contenders []contender, cell func(i int) string) {
	fmt.Printf("%-28s", label)
	for i := range contenders {
		fmt.Printf(" %10s", cell(i))
	}
	fmt.Println()
}

// selects returns a workload of pgbench.
func selects(args ...string) func(*harness.Script, string) (queries, perSecond float64) {
	args = append(args, "--select-only", "--no-vacuum", fmt.Sprint("--time=", *seconds))
	return func(t *harness.Script, port string) (float64, float64) {
		out := runClient(t, "pgbench", port, args...)
		return field(t, out, "actually processed: "), field(t, out, "tps = ")
	}
}

func copyOut(t *harness.Script, port string) (megabytes, perSecond float64) {
	start := time.Now()
	for time.Since(start) < time.Duration(*seconds)*time.Second {
		runClient(t, "psql", port, "--no-psqlrc", "--output="+os.DevNull, "--command="+copyQuery)
		megabytes += copyMegabytes
	}
	return megabytes, megabytes / time.Since(start).Seconds()
}

// runClient runs one of PostgreSQL's programs and returns its output.
func runClient(t *harness.Script, program, port string, args ...string) string {
	cmd := exec.Command(filepath.Join(harness.PGBin(), program), args...)
	cmd.Env = append(cmd.Environ(),
		"PGHOST=127.0.0.1", "PGPORT="+port, "PGUSER="+user, "PGSSLMODE=disable", "PGGSSENCMODE=disable")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, args, err, out)
	}
	return string(out)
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
