//go:build integration

// Package workloads runs ordinary work on healthy clusters with the default timings, and fails if stolon intervenes or
// misreports the service. testdata/interventions.txt names the work that resembles the cause of each intervention.
//
// A run is one kind of work (work_test.go) under one set of conditions (conditions_test.go). Start reading at
// runWorkload, which has the phases of a run. The observer (observer_test.go) judges it.
//
//	./test workloads -run Workloads//bulk-load                                one kind of work
//	./test workloads -run Workloads/18-apply                                  one set of conditions
//	./test workloads -exhaustive -run Workloads/15-async-2-fast-idle-writing  any of the combinations
//
// The work continues for longer than the delay of any trigger, and then a switchover is requested. A run also fails at
// an error of any client, and if the work was not in the situation that it is about. To add a kind of work, write a
// function that returns its data, its clients and its situation, and list it in kindsOfWork.
package workloads

import (
	"flag"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

var (
	sampleOnly = flag.Bool("sample", false, "run only the sample of ./test ci")
	exhaustive = flag.Bool("exhaustive", false, "run every combination of conditions; select some with -run")
)

// waitTimeout bounds the wait for a change, which a slow disk may delay.
const waitTimeout = 2 * time.Minute

func TestMain(m *testing.M) {
	harness.SetDefaultParallelism(len(coveringConditions))
	os.Exit(harness.RunIsolated(m.Run))
}

// sample has the kinds of work that run on each commit, by the name of their conditions.
var sample = map[string][]string{
	"18-async-3-slow-idle-reading": {"vector-index", "bulk-load"},
	"15-sync-2-slow-idle-writing":  {"migration"},
}

func TestWorkloads(t *testing.T) {
	t.Parallel()
	selected := coveringConditions
	if *exhaustive {
		selected = allConditions()
	}

	for _, c := range selected {
		works := slices.DeleteFunc(kindsOfWork(), func(w work) bool {
			return !w.runsOn(c) || (*sampleOnly && !slices.Contains(sample[c.String()], w.name))
		})
		if len(works) == 0 {
			continue
		}

		// All clusters share the processors, so the full suite applies one set of conditions at a time.
		t.Run(c.String(), func(t *testing.T) {
			if *sampleOnly {
				t.Parallel()
			}
			runOnSites(t, c, works)
		})
	}
}

// runOnSites distributes the kinds of work over several sites, in their order.
func runOnSites(t *testing.T, c conditions, works []work) {
	queue := make(chan work, len(works))
	for _, w := range works {
		queue <- w
	}
	close(queue)

	var sites sync.WaitGroup
	var starting sync.Mutex
	for range c.concurrentSites() {
		sites.Go(func() {
			s := newSite(t, c, &starting)
			for w := range queue {
				t.Run(w.name, func(t *testing.T) {
					s.acquire(t)
					runWorkload(t, s, w)
				})
			}
		})
	}
	sites.Wait()
}

func TestEachKindOfWorkMeetsEachCondition(t *testing.T) {
	valuesFor := func(w work, sets []conditions) (values []string) {
		for _, c := range sets {
			if w.runsOn(c) {
				values = append(values, c.values()...)
			}
		}
		slices.Sort(values)
		return slices.Compact(values)
	}

	for _, w := range kindsOfWork() {
		if got, want := valuesFor(w, coveringConditions), valuesFor(w, allConditions()); !slices.Equal(got, want) {
			t.Errorf("%s meets %v, want %v", w.name, got, want)
		}
	}
}

func TestSampleIsPartOfTheSuite(t *testing.T) {
	for set, names := range sample {
		i := slices.IndexFunc(coveringConditions, func(c conditions) bool { return c.String() == set })
		for _, name := range names {
			runs := func(w work) bool { return w.name == name && w.runsOn(coveringConditions[i]) }
			if i < 0 || !slices.ContainsFunc(kindsOfWork(), runs) {
				t.Errorf("the suite has no run %s/%s", set, name)
			}
		}
	}
}
