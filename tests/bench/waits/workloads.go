package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"stolon/tests/lib/harness"
)

const (
	// turnLength is how long pgbench runs in one turn.
	turnLength = 200 * time.Millisecond
	// warmUpQueries is how many queries each session sends before it is measured. Until then its backend
	// takes several page faults per query to map the shared buffers, unless a pool has kept it.
	warmUpQueries = 600
	// copyQuery returns copyMegabytes, and costs the server little.
	copyQuery     = "copy (select repeat('x', 32000) from generate_series(1, 8000)) to stdout (format binary)"
	copyMegabytes = 256
)

// workload is one row of the results.
type workload struct {
	subject string // for -only
	name    string
	unit    string // of work
	start   func(t *harness.Script, port string) load
}

// load is a workload on one contender. It runs only during turn.
type load struct {
	turn func() (units float64, elapsed time.Duration)
	stop func()
}

// selects returns a workload whose sessions last for all turns. Between them pgbench is suspended.
func selects(clients int) func(*harness.Script, string) load {
	return func(t *harness.Script, port string) load {
		dir := t.TempDir()
		cmd := client("pgbench", port, "--select-only", "--protocol=prepared", "--no-vacuum", "--time=3600",
			fmt.Sprint("--client=", clients), "--jobs=2", "--log", "--log-prefix="+filepath.Join(dir, "log"))
		cmd.Stderr = os.Stderr
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}

		queries := 0
		turn := func() (float64, time.Duration) {
			start := time.Now()
			_ = cmd.Process.Signal(syscall.SIGCONT)
			time.Sleep(turnLength)
			_ = cmd.Process.Signal(syscall.SIGSTOP)
			elapsed := time.Since(start)

			before := queries
			queries = countLines(t, dir)
			return float64(queries - before), elapsed
		}
		harness.Await(t, time.Minute, "the sessions are warmed up", func() (string, bool) {
			turn()
			return fmt.Sprint(queries, " queries"), queries >= clients*warmUpQueries
		})
		return load{turn: turn, stop: func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}}
	}
}

// countLines returns the number of lines in the files of a directory.
func countLines(t *harness.Script, dir string) (lines int) {
	paths, _ := filepath.Glob(filepath.Join(dir, "*")) // the pattern is valid
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		lines += bytes.Count(data, []byte("\n"))
	}
	return lines
}

func connects(t *harness.Script, port string) load {
	return load{stop: func() {}, turn: func() (float64, time.Duration) {
		out := runClient(t, "pgbench", port,
			"--select-only", "--no-vacuum", "--connect", "--client=4", "--jobs=4", "--transactions=25")
		connections := field(t, out, "actually processed: ")
		return connections, time.Duration(connections / field(t, out, "tps = ") * float64(time.Second))
	}}
}

func copyOut(t *harness.Script, port string) load {
	return load{stop: func() {}, turn: func() (float64, time.Duration) {
		start := time.Now()
		runClient(t, "psql", port, "--no-psqlrc", "--output="+os.DevNull, "--command="+copyQuery)
		return copyMegabytes, time.Since(start)
	}}
}

// client returns the command for one of PostgreSQL's programs.
func client(name, port string, args ...string) *exec.Cmd {
	cmd := exec.Command(program(name), args...)
	cmd.Env = append(cmd.Environ(),
		"PGHOST=127.0.0.1", "PGPORT="+port, "PGUSER="+user, "PGSSLMODE=disable", "PGGSSENCMODE=disable")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// runClient runs one of PostgreSQL's programs and returns its output.
func runClient(t *harness.Script, name, port string, args ...string) string {
	out, err := client(name, port, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, args, err, out)
	}
	return string(out)
}
