// Command soak injects a fault every minute into a cluster under load, and verifies that no acknowledged
// commit is lost, that the status agrees with the clients, that the archive restores to the last row, and that
// the daemons' resources stay flat.
//
//	./test soak
//	./test soak -duration 0 -interval 0 -fault switchover,silent-master
//
// It prints a line for each fault, and a report in Markdown. After a violation it saves the logs and continues.
// SIGINT or SIGTERM ends it early, with the report.
//
// Start with soak.run. site.go has the cluster, faults.go the faults, and checks.go the checks. It needs root, or a
// kernel that lets ordinary users create namespaces.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"stolon/internal/mono"
	"stolon/tests/harness"
)

var (
	duration = flag.Duration("duration", 90*time.Minute, "how long to run; every fault is injected at least once")
	interval = flag.Duration("interval", time.Minute, "time between faults; the cluster recovers first in any case")
	seed     = flag.Uint64("seed", 1, "selects the order of the faults")
	only     = flag.String("fault", "", "comma-separated names of faults (default all)")
)

func main() {
	flag.Parse()
	selected, err := selectFaults(*only)
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(2)
	}

	os.Exit(harness.RunIsolated(func() int {
		// Signals to the caller's process group must not reach etcd. The parent process forwards them.
		_ = syscall.Setpgid(0, 0) // it fails only for the leader of a session
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		return harness.Run(func(script *harness.Script) {
			s := &soak{site: newSite(&recorder{Script: script}), resources: resources{}}
			s.run(ctx, selected)
			s.report()
		})
	}))
}

func selectFaults(list string) ([]fault, error) {
	all := slices.Concat(processFaults, networkFaults, serviceFaults)
	if list == "" {
		return all, nil
	}

	var names []string
	for _, f := range all {
		names = append(names, f.name)
	}
	var selected []fault
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("-fault: %q is none of %s", name, strings.Join(names, ", "))
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

// A soak is a site and what has been observed on it.
type soak struct {
	*site
	started   time.Time
	rounds    []round
	resources resources
	backup    harness.Spec // the pitrConfig of the latest base backup
	restores  int          // that had all rows
	lostRows  int
}

// A round is one fault and the recovery from it.
type round struct {
	fault      string
	gap        time.Duration // the longest time in which no client got an acknowledgement
	recovery   time.Duration // from the repair until the cluster was healthy
	newMaster  bool
	violations int
}

// run injects the faults in passes, and restores the archive after each. The first pass is the warm-up for the
// resources: caches fill, and the store gets the records that exist once for each kind of event.
func (s *soak) run(ctx context.Context, faults []fault) {
	s.started = time.Now()
	fmt.Printf("%s seed %d, %d kinds of faults\n", s.started.Format(time.TimeOnly), *seed, len(faults))
	rng := rand.New(rand.NewPCG(*seed, 0))

	for pass, more := 0, true; more; pass++ {
		s.t.step("backup", s.renewBackup)
		rng.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
		for _, f := range faults {
			recovered := s.inject(f)
			next := s.started.Add(*interval * time.Duration(len(s.rounds)))
			mono.Sleep(ctx, time.Until(next))

			finished := len(s.rounds) >= len(faults) && time.Since(s.started) >= *duration
			more = recovered && !finished && ctx.Err() == nil
			if !more {
				break
			}
		}
		s.t.step("all rows", func() { s.checkRows(s.master().SQL(), time.Time{}, time.Now()) })
		s.t.step("restore", s.checkArchive)
		if pass == 0 {
			clear(s.resources)
		}
	}
	s.t.step("resources", func() { s.resources.check(s.t) })
}

// inject runs one round, and reports whether the cluster is healthy afterwards.
func (s *soak) inject(f fault) (recovered bool) {
	r := round{fault: f.name}
	violations := len(s.t.violations())
	saveLogs := s.markLogs()

	var master *harness.Keeper
	start := time.Now()
	s.t.step(f.name, func() {
		s.protectLongLived(f.kills)
		master = s.master()
		start = time.Now()
		f.run(s.site)
	})

	repaired := time.Now()
	recovered = s.t.step(f.name+", recovery", s.awaitHealthy)
	r.recovery = time.Since(repaired)
	if !recovered {
		saveLogs(fmt.Sprintf("%d-%s-unhealthy", len(s.rounds)+1, f.name))
		recovered = s.t.step(f.name+", restart of the keepers", s.restartKeepers)
	}
	r.gap = harness.Gap(start, s.writers...)

	s.t.step(f.name+", checks", func() {
		r.newMaster = s.master() != master
		if r.newMaster && f.keepsMaster {
			s.t.Errorf("the master was replaced")
		}
		// The rows of earlier rounds are checked again at the end of the pass.
		s.checkRows(s.master().SQL(), start.Add(-2*time.Minute), time.Now())
		s.resources.sample(s.site)
	})

	r.violations = len(s.t.violations()) - violations
	s.rounds = append(s.rounds, r)
	fmt.Printf("%s %3d %-26s %5.2f s without a commit, healthy %4.1f s after the repair, new master: %t\n",
		start.Format(time.TimeOnly), len(s.rounds), f.name, r.gap.Seconds(), r.recovery.Seconds(), r.newMaster)
	if r.violations > 0 {
		saveLogs(fmt.Sprintf("%d-%s", len(s.rounds), f.name))
	}
	return recovered
}
