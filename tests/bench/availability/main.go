// Command availability measures what faults in which no process dies cost the clients of a cluster.
//
//	go run ./tests/bench/availability -n 10 -sync -fault host,receiver
//	go run ./tests/bench/availability -n 1 -fault store -duration 5m -system stolon-consul
//	go run ./tests/bench/availability -n 10 -sync -fault host -system patroni-fastest
//
// It starts three hosts in network namespaces, each with a member of the store and either a keeper, a
// sentinel and a proxy, or Patroni and HAProxy. One client per proxy commits a row every 10 ms, and
// another one logs in twice a second. The result of a run is the longest time in which no client got an
// acknowledgement, so it doesn't depend on the clients' TCP timeouts. faults.go lists the faults.
//
// It needs root, or a kernel that lets ordinary users create namespaces. Package tests/harness
// describes the variables that select other binaries. The data is on tmpfs, unless STOLON_TEST_SCRATCH
// names a directory.
package main

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"stolon/tests/harness"
)

// timeout bounds every wait for a healthy cluster.
const timeout = 3 * time.Minute

var (
	runs        = flag.Int("n", 10, "number of runs of each fault")
	synchronous = flag.Bool("sync", false, "use synchronous replication")
	duration    = flag.Duration("duration", 100*time.Second, "how long a fault lasts, unless the cluster recovers earlier")
	faultNames  = flag.String("fault", "host", "comma-separated list of "+names(faults))
	systemName  = flag.String("system", "stolon", "one of "+names(systems))
	extraSpec   = flag.String("spec", "{}", `fields of stolon's cluster spec, such as {"silenceTimeout": "3s"}`)
	busyLoops   = flag.Int("busy-loops", 2*runtime.NumCPU(), `number of processes that saturate the CPUs during "load"`)
)

func names[T any](m map[string]T) string { return strings.Join(slices.Sorted(maps.Keys(m)), ", ") }

func main() {
	flag.Parse()
	selected := strings.Split(*faultNames, ",")
	unknownFault := slices.ContainsFunc(selected, func(name string) bool { return faults[name].inject == nil })
	if *runs < 1 || unknownFault || systems[*systemName].start == nil {
		flag.Usage()
		os.Exit(2)
	}

	os.Exit(harness.RunIsolated(func() int {
		status := 0
		for _, name := range selected {
			status = max(status, measure(name))
		}
		return status
	}))
}

// A result is what the clients have observed in one run.
type result struct {
	gap          time.Duration // in which no client got an acknowledgement
	clientGap    time.Duration // the longest of any single client
	storeOutage  time.Duration // until the store accepted a write; 0 if not measured
	disconnects  int
	failedLogins int
	failedOver   bool
}

// run injects a fault once, and returns when the cluster is healthy again.
func run(s *site, f fault) result {
	target := s.manager.colocateLeaders()
	for _, w := range s.writers {
		w.AwaitRows(s.t, timeout, 100)
	}
	time.Sleep(f.settle + rand.N(5*time.Second)) // a random phase relative to the heartbeats

	disconnects := s.disconnects()
	failedLogins := s.failedLogins.Load()
	timeline := s.timeline()
	start := time.Now()
	repair := f.inject(s, target)

	var r result
	if f.electsStoreLeader {
		r.storeOutage = s.awaitStore(start, s.members[(target+1)%hostCount])
	}
	if f.lasting {
		time.Sleep(*duration)
	} else {
		s.awaitCommit(start)
		time.Sleep(repairDelay)
	}
	repair()
	s.manager.awaitHealthy()
	if f.lasting {
		time.Sleep(observation)
	}

	r.gap = harness.Gap(start, s.writers...)
	for _, w := range s.writers {
		r.clientGap = max(r.clientGap, w.Gap(start))
	}
	r.disconnects = s.disconnects() - disconnects
	r.failedLogins = int(s.failedLogins.Load() - failedLogins)
	r.failedOver = s.timeline() != timeline
	return r
}

const (
	// repairDelay is how long a fault continues after commits have resumed, so that the repair doesn't
	// interfere with the failover.
	repairDelay = 5 * time.Second
	// observation is how long a run continues after a lasting fault, whose end may cause a failover too.
	observation = 25 * time.Second
)

// measure prints one line for each run and a summary, and returns the exit status.
func measure(name string) int {
	f := faults[name]
	label := fmt.Sprintf("%s, %s, sync %t", *systemName, name, *synchronous)
	runsPerSite := *runs
	if systems[*systemName].singleRun {
		runsPerSite = 1
	}

	var results []result
	lost := 0
	for len(results) < *runs {
		status := harness.Run(func(t *harness.Script) {
			s := newSite(t)
			for range runsPerSite {
				results = append(results, run(s, f))
				printRun(fmt.Sprintf("%s, run %d", label, len(results)), f, results[len(results)-1])
			}
			lost += s.lostRows()
		})
		if status != 0 {
			return status
		}
	}

	printSummary(label, f, results, lost)
	if *synchronous && lost > 0 {
		return 1
	}
	return 0
}

func printRun(label string, f fault, r result) {
	fmt.Printf("%s: %.2f s without a commit, failover: %t", label, r.gap.Seconds(), r.failedOver)
	if f.electsStoreLeader {
		fmt.Printf(", store unavailable for %.2f s", r.storeOutage.Seconds())
	}
	if f.lasting {
		fmt.Printf(", %.2f s for the slowest client, %d sessions closed, %d logins failed",
			r.clientGap.Seconds(), r.disconnects, r.failedLogins)
	}
	fmt.Println()
}

func printSummary(label string, f fault, results []result, lostRows int) {
	var gaps, storeOutages []time.Duration
	failovers := 0
	for _, r := range results {
		gaps = append(gaps, r.gap)
		storeOutages = append(storeOutages, r.storeOutage)
		if r.failedOver {
			failovers++
		}
	}

	fmt.Printf("%s: n %d, median %.2f s, maximum %.2f s, %d failovers, %d acknowledged rows lost",
		label, len(results), harness.Median(gaps).Seconds(), slices.Max(gaps).Seconds(), failovers, lostRows)
	if f.electsStoreLeader {
		fmt.Printf(", median of the store's election %.2f s", harness.Median(storeOutages).Seconds())
	}
	fmt.Println()
}
