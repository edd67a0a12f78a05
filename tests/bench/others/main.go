// Command others measures what a fault costs the clients of other HA managers
// for PostgreSQL, as command failover does for stolon: the longest time without
// an acknowledged commit, and how many acknowledged rows are lost.
//
//	apt-get install patroni haproxy pg-auto-failover-cli postgresql-15-auto-failover postgresql-15-repmgr
//	go run ./tests/bench/others -system patroni -n 5 -fault kill,switchover
//
// Each system runs on loopback with its own defaults, as its documentation sets
// it up: one file each. Three instances, and a client that commits a numbered
// row every 10 ms and reconnects at once.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"stolon/tests/harness"
)

var (
	runs  = flag.Int("n", 5, "number of faults of each kind, one after the other")
	which = flag.String("system", "patroni", "which one: "+strings.Join(slices.Sorted(maps.Keys(systems)), ", "))
	kinds = flag.String(
		"fault",
		"kill,switchover",
		"faults, separated by commas: kill (the master's manager and PostgreSQL), switchover",
	)
)

// instances is the number of PostgreSQL instances of a system.
const instances = 3

// timeout bounds every wait.
const timeout = 5 * time.Minute

// A system is one HA manager with its cluster.
type system interface {
	// servers returns the addresses that clients try, in order.
	servers() []harness.Server
	// healthy reports whether all instances run and follow the master, with a description of the state.
	healthy() (saw string, ok bool)
	// kill kills the master's manager and its PostgreSQL, and returns a function that repairs the
	// instance.
	kill() (repair func())
	// switchover performs the system's own switchover.
	switchover()
}

var systems = map[string]func(testing.TB) system{
	"patroni":          startPatroni,
	"pg_auto_failover": startAutoFailover,
	"repmgr":           startRepmgr,
}

func main() {
	flag.Parse()
	start := systems[*which]
	wanted := strings.Split(*kinds, ",")
	if start == nil || *runs < 1 ||
		slices.ContainsFunc(wanted, func(k string) bool { return k != "kill" && k != "switchover" }) {
		flag.Usage()
		os.Exit(2)
	}
	os.Exit(harness.RunUnprivileged(func() int {
		status := 0
		for _, kind := range wanted {
			status = max(status, harness.Run(func(t *harness.Script) { measure(t, start(t), kind) }))
		}
		return status
	}))
}

// measure prints one line for each run and a summary.
func measure(t *harness.Script, s system, kind string) {
	harness.Await(t, timeout, "all instances follow", s.healthy)
	w := harness.StartWriter(s.servers()...)
	w.AwaitRows(t, timeout, 100)
	var gaps []time.Duration
	for i := range *runs {
		harness.Await(t, timeout, "all instances follow", s.healthy)
		time.Sleep(5 * time.Second) // so that each run starts from an idle cluster
		start, repair := time.Now(), func() {}
		if kind == "kill" {
			repair = s.kill()
		} else {
			s.switchover()
		}
		// A backend may outlive its postmaster for a moment.
		w.AwaitRowsSince(t, timeout, time.Now().Add(time.Second), 50)
		gap := w.Gap(start)
		gaps = append(gaps, gap)
		fmt.Printf("%s %s %d: %s without a commit\n", *which, kind, i+1, gap.Round(time.Millisecond))
		repair()
	}
	w.Stop()
	harness.Await(t, timeout, "all instances follow", s.healthy)
	slices.Sort(gaps)
	fmt.Printf("%s %s: n %d, median %s, longest %s, %d of %d acknowledged rows lost\n", *which, kind, *runs,
		harness.Median(gaps).Round(time.Millisecond),
		gaps[len(gaps)-1].Round(time.Millisecond), len(lost(w, s)), w.Acked())
}

// lost counts the acknowledged rows that the current master lacks.
func lost(w *harness.Writer, s system) []int {
	for _, server := range s.servers() {
		if in, err := server.Try(10*time.Second, "select pg_is_in_recovery()"); err == nil && in == "false" {
			return w.Lost(server)
		}
	}
	return nil
}

// A process is a manager that runs in the background.
type process struct {
	t   testing.TB
	log string
	env []string
	cmd *exec.Cmd
}

// launch starts a program in dir and stops it after the measurement. Its log is a file next to dir.
func launch(t testing.TB, dir string, env []string, program string, args ...string) *process {
	t.Helper()
	p := &process{t: t, log: dir + ".log", env: env}
	p.start(dir, program, args...)
	t.Cleanup(func() {
		if t.Failed() {
			b, _ := os.ReadFile(p.log) // what there is
			t.Logf("%s: %s", p.log, b[max(0, len(b)-3000):])
		}
		p.kill()
	})
	return p
}

func (p *process) start(dir, program string, args ...string) {
	p.t.Helper()
	out, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.t.Fatal(err)
	}
	defer out.Close()
	p.cmd = exec.Command(program, args...)
	p.cmd.Dir, p.cmd.Env = dir, append(os.Environ(), p.env...)
	p.cmd.Stdout, p.cmd.Stderr = out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
}

// kill kills the process and its process group.
func (p *process) kill() {
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) // it may have ended
	_ = p.cmd.Wait()                                      // it was killed
}

// run runs a command that must succeed.
func run(t testing.TB, env []string, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

func mkdir(t testing.TB, elements ...string) string {
	t.Helper()
	dir := filepath.Join(elements...)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}
