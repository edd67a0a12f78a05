// Command waits measures what users wait for, other than a change of master. Each figure has a peer from the same
// run, so that their ratio hardly depends on the machine. It needs an otherwise idle machine.
//
//	./test bench waits [-short] [-only rejoin]
//
// It prints details as it goes, and one table at the end. The subjects are in proxy.go, storm.go, guard.go,
// direct.go, synchronous.go, standbys.go, commands.go and lifecycle.go.
//
// As root it re-executes itself as an ordinary user. Package tests/lib/harness describes that, and the
// variables that select other binaries.
package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"stolon/tests/lib/harness"
)

var (
	short = flag.Bool("short", false, "fewer runs, keepers and data")
	only  = flag.String("only", "", "regular expression that selects among queries, copy, logins, storm, idle, "+
		"guard, direct, synchronous, rejoin, reinit, commands and lifecycle")
	variants = flag.Bool("variants", false, "also PgBouncer as a daemon, and with a Unix socket to PostgreSQL")
)

// timeout bounds every wait.
const timeout = 5 * time.Minute

func main() {
	flag.Parse()
	os.Exit(harness.RunUnprivileged(func() (exitStatus int) {
		var results table
		subjects := []func(*harness.Script, *table){
			measureProxy, measureStorm, measureGuard, measureDirectClients, measureSynchronous, measureStandbys,
			measureCommands, measureLifecycle,
		}
		for _, measure := range subjects {
			exitStatus = max(exitStatus, harness.Run(func(t *harness.Script) { measure(t, &results) }))
		}
		results.print()
		return exitStatus
	}))
}

// selected reports whether -only matches one of the subjects.
func selected(subjects ...string) bool {
	return slices.ContainsFunc(subjects, regexp.MustCompile(*only).MatchString)
}

// sized returns one of the values, depending on -short.
func sized[T any](full, reduced T) T {
	if *short {
		return reduced
	}
	return full
}

// table has the rows of the summary.
type table struct {
	rows []string
	// withData has the times of the commands on the cluster of measureStandbys.
	withData []timing
}

func (t *table) add(what string, own float64, peerName string, peer float64) {
	ratio := "-"
	if peer > 0 {
		ratio = fmt.Sprintf("%.2f", own/peer)
	}
	t.rows = append(t.rows, strings.Join([]string{what, figure(own), peerName, figure(peer), ratio}, "\t"))
}

func (t *table) print() {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\nwhat\tstolon\tpeer\t\tratio\n%s\n", strings.Join(t.rows, "\n"))
	_ = w.Flush()
}

// figure formats a number with three significant digits, or as an integer.
func figure(n float64) string {
	if n >= 100 {
		return fmt.Sprintf("%.0f", n)
	}
	return fmt.Sprintf("%.3g", n)
}

// timed returns the seconds that f takes.
func timed(f func()) float64 {
	start := time.Now()
	f()
	return time.Since(start).Seconds()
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
