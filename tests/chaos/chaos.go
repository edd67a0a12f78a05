package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/powercut"
)

// Chaos draws a cluster from each seed, and a series of trials for it (chaos_draw.go). A trial (chaos_trial.go) is one
// event (chaos_events.go) during a workload (chaos_workloads.go) and a standing condition (chaos_conditions.go). What
// the clients have observed (chaos_clients.go) and what the instances contain is then checked (chaos_checks.go) against
// stated limits (chaos_limits.go). The hosts have real file systems, for power cuts (chaos_power.go).
//
//	./test chaos -seed 1 -duration 3m                 consecutive seeds; no event starts after 3 minutes
//	./test chaos -seeds 20 -n 10 -continue            200 events of about 20 s, with a new cluster after a finding
//	./test chaos -workload copy -event kill-master    flags fix dimensions; -h lists the values
//
// The checks use the clients' observations, SQL and the data directories, but not stolon's own verdict:
//
//   - Safety. The master has every row that was acknowledged or read through a proxy, except after an asynchronous
//     failover. All instances have the same rows, and amcheck passes on each. With directClients, what clients read and
//     write without a proxy is linearizable.
//   - Liveness. Clients are served again within a limit that derives from the timeouts, and all keepers stream again
//     without an operator. A base backup needs a reason.
//   - Rate. After each recovery, clients commit at 60 % or more of their earlier rate.
//   - Restraint. The master stays if the event has left it working, with enough standbys for its commits.
//   - Truth. The condition in "stolonctl status" agrees with the clients.
//
// A finding prints the directory with the logs, in which chaos.log has the steps, and the command that repeats the same
// choices. The processes' timing is not repeated, so a finding may need several runs. Turn each finding into a directed
// test. If it is a real limit, state it in doc/guarantees.md before you change a check.
//
// Several runs can share a machine, with -noisy; each needs about 3 GB in /dev/shm. Without root or loop devices, a
// power cut only kills and disconnects its hosts. Chaos doesn't fill or roll back disks, run 0.17, or restore the
// archive, and it doesn't measure an asynchronous loss against maxStandbyLag. A replay that lags is paused, not slow.

var (
	seedCount  = flag.Int("seeds", 0, "chaos: number of consecutive seeds (default 1, or any number with -duration)")
	firstEvent = flag.Int("first", 1, "chaos: the number of the first event of each seed; it skips the earlier ones")
	keepGoing  = flag.Bool("continue", false, "chaos: continue after a finding, with a new cluster")
	dryRun     = flag.Bool("dry-run", false, "chaos: only print the choices")
	noisy      = flag.Bool("noisy", false, "chaos: draw no degradations, because this machine has other load")

	fixedDimensions = restrictions{}
)

// A campaign is one run of chaos.
type campaign struct {
	started time.Time
	seeds   int
	events  int
	// failures has a description of each event with a finding.
	failures []string
}

// runChaos runs the events of consecutive seeds, and prints a line for each event and a summary.
func runChaos(ctx context.Context, _ []fault) int {
	if *faultNames != "" {
		fmt.Fprintln(os.Stderr, "-fault doesn't apply to chaos; use -event")
		return 2
	}
	if *noisy && fixedDimensions[dimEvent] == nil {
		fixedDimensions[dimEvent] = slices.DeleteFunc(slices.Sorted(maps.Keys(events)), isDegradation)
	}
	seeds := cmp.Or(*seedCount, 1)
	if *duration > 0 {
		seeds = cmp.Or(*seedCount, math.MaxInt)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, *duration)
		defer cancel()
	}

	if err := powercut.Check(); err != nil && !*dryRun {
		fmt.Printf("left out: the loss of unflushed data. A power cut only kills its hosts, because %v\n", err)
	}

	c := &campaign{started: time.Now()}
	for ; c.seeds < seeds && c.continues(ctx); c.seeds++ {
		seed := *seed + uint64(c.seeds)
		trials, err := draw(seed, *runs, fixedDimensions)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 2
		}
		fmt.Printf("seed %d: %s\n", seed, trials[0].describe(clusterDimensions))
		for next := max(*firstEvent, 1); next <= len(trials) && c.continues(ctx); {
			if *dryRun {
				fmt.Printf("  event %d: %s\n", next, trials[next-1].describe(trialDimensions))
				next++
			} else {
				next = c.runCluster(ctx, seed, trials, next)
			}
		}
	}

	c.printSummary()
	return min(len(c.failures), 1)
}

func (c *campaign) continues(ctx context.Context) bool {
	return ctx.Err() == nil && (*keepGoing || len(c.failures) == 0)
}

// runCluster starts a cluster and runs the trials on it from number first on, until one has a finding or has used the
// cluster up. It returns the number of the next trial.
func (c *campaign) runCluster(ctx context.Context, seed uint64, trials []choices, first int) (next int) {
	next = first
	harness.Run(func(script *harness.Script) {
		t := &recorder{Script: script}
		cl := &chaosCluster{t: t, choices: trials[0], lostEarlier: map[int]bool{}}
		if !t.step(fmt.Sprintf("seed %d, start", seed), cl.start) {
			c.recordFailure(cl, seed, first, first)
			next = len(trials) + 1
			return
		}

		for usable := true; usable && next <= len(trials) && ctx.Err() == nil; next++ {
			x := newTrial(cl, trials[next-1])
			t.step(fmt.Sprintf("seed %d, event %d", seed, next), func() { c.runTrial(x) })
			c.events++
			fmt.Printf("%s event %d: %s: %s\n", x.began.Format(time.TimeOnly), next, x.choices.summary(), x.outcome())

			failed := len(t.violations()) > 0
			if failed {
				c.recordFailure(cl, seed, first, next)
			}
			usable = !failed && x.choices[dimEvent] != "promote"
		}
	})
	return next
}

// runTrial reports the trial's findings as violations.
func (c *campaign) runTrial(x *trial) {
	defer func() { // a fatal error ends the trial, but its earlier findings count
		for _, f := range x.findings {
			x.t.Errorf("%s: %s", f.symptom, f.text)
		}
	}()
	x.run()
}

// recordFailure saves the logs of a cluster that has run the events from first to last.
func (c *campaign) recordFailure(cl *chaosCluster, seed uint64, first, last int) {
	violations := strings.Join(cl.t.violations(), "\n  ")
	report := fmt.Sprintf("%s\n  repeat it with: %s", violations, repeatCommand(seed, first, last))
	if cl.site != nil && cl.Cluster != nil {
		cl.t.step("save the logs", func() {
			dir := cl.saveLogs(fmt.Sprintf("chaos-seed%d-event%d", seed, last), logMarks{})
			cl.saveLog(dir, "chaos", cl.journal.String()+report+"\n")
			report += "\n  logs: " + dir
			cl.printExcerpts()
		})
	}
	c.failures = append(c.failures, report)
	fmt.Printf("FINDING %s\n", report)
}

// repeatCommand returns the command that makes the same choices for the events from first to last.
func repeatCommand(seed uint64, first, last int) string {
	command := fmt.Sprintf("./test chaos -seed %d -first %d -n %d", seed, first, last)
	flag.Visit(func(f *flag.Flag) {
		if fixedDimensions[f.Name] != nil || f.Name == "bin" || f.Name == "noisy" {
			command += fmt.Sprintf(" -%s=%s", f.Name, f.Value)
		}
	})
	if *extraSpec != "{}" {
		command += fmt.Sprintf(" -spec '%s'", *extraSpec)
	}
	return command
}

func (c *campaign) printSummary() {
	fmt.Printf("\n%d events of %d seeds in %s; %d with findings, which is %.1f per 100 events\n", c.events, c.seeds,
		time.Since(c.started).Round(time.Second), len(c.failures), 100*float64(len(c.failures))/float64(max(c.events, 1)))
	for _, report := range c.failures {
		fmt.Printf("- %s\n", report)
	}
}
