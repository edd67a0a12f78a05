// Command chaos injects faults into a cluster under load, and judges them as a client does. It has three modes:
//
//	./test soak                                    one fault a minute; checks rows, status, archive and resources
//	./test chaos -seeds 20 -n 10                   random clusters, workloads and faults; checks all that clients see
//	./test measure -n 5 -sync -fault kill-master   the longest time without a commit
//
// The cluster is three hosts in network namespaces, each with a member of the store and either a keeper, a sentinel
// and a proxy, or Patroni and HAProxy. Start with faults.go and degradations.go, which have the faults, and site.go.
// The files chaos*.go add what only chaos needs; start with chaos.go.
//
// It needs root, or a kernel that lets ordinary users create namespaces. Package harness describes the variables
// that select other binaries. The data is on tmpfs, unless STOLON_TEST_SCRATCH names a directory.
package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

var (
	modeName    = flag.String("mode", "", "one of "+names(modes))
	faultNames  = flag.String("fault", "", "soak, measure: comma-separated faults (default: all that suit the mode)")
	seed        = flag.Uint64("seed", 1, "soak: selects the order of the faults; chaos: the first seed")
	runs        = flag.Int("n", 5, "chaos: number of events of each seed; measure: number of runs of each fault")
	duration    = flag.Duration("duration", 0, "soak: how long to run (default 90m); chaos: start no event after it")
	interval    = flag.Duration("interval", time.Minute, "soak: time between faults; the cluster recovers first anyway")
	lasting     = flag.Duration("lasts", 0, "measure: replaces the duration of faults that have a fixed one")
	synchronous = flag.Bool("sync", false, "measure: use synchronous replication, as the other modes do")
	hostList    = flag.Bool("host-list", false, "measure: with -sync, set directClients, and bypass stolon's proxies")
	inUse       = flag.Bool("in-use", false, "measure: add pgbench, 60 databases and 300 idle sessions")
	onDisk      = flag.Bool("disk", false, "measure: verify that PostgreSQL and etcd flush to a disk; allows power-cut")
	proxyCount  = flag.Int("proxies", hostCount, "measure: number of stolon's proxies; only the first three have clients")
	systemName  = flag.String("system", "stolon", "one of "+names(systems)+"; Patroni only for measure; not for chaos")
	extraSpec   = flag.String("spec", "{}", `fields of stolon's cluster spec, such as {"silenceTimeout": "3s"}`)
	programs    = flag.String("bin", "", "absolute path of a directory with stolon's programs (default: build them)")
	busyLoops   = flag.Int("busy-loops", 2*runtime.NumCPU(), `number of processes that saturate the CPUs in "saturate"`)
)

// A mode is a use of the table of faults.
type mode struct {
	// suits reports whether the mode can inject the fault.
	suits func(fault) bool
	run   func(context.Context, []fault) (exitStatus int)
}

var modes = map[string]mode{
	"soak":    {suits: func(f fault) bool { return !f.benchmarkOnly }, run: runSoak},
	"chaos":   {suits: func(f fault) bool { return !f.benchmarkOnly }, run: runChaos},
	"measure": {suits: isMeasurable, run: runMeasurements},
}

func names[T any](m map[string]T) string { return strings.Join(slices.Sorted(maps.Keys(m)), ", ") }

func main() {
	defineDimensionFlags(flag.CommandLine, fixedDimensions)
	flag.Parse()
	m := modes[*modeName]
	needsStolon := *modeName != "measure" || *proxyCount != hostCount
	if m.run == nil || *runs < 1 || systems[*systemName].start == nil || (isPatroni() && needsStolon) {
		flag.Usage()
		os.Exit(2)
	}

	selected, err := selectFaults(*faultNames, func(f fault) bool { return m.suits(f) && (f.anySystem || !isPatroni()) })
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}

	if *programs != "" && !network.IsIsolated() { // the isolated process has copies of them
		harness.UsePrograms(*programs)
	}
	os.Exit(harness.RunIsolated(func() int {
		// Signals to the caller's process group must not reach the store. The parent process forwards them.
		_ = syscall.Setpgid(0, 0) // it fails only for the leader of a session
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		return m.run(ctx, selected)
	}))
}

// selectFaults returns the faults in the comma-separated list, or all suitable ones if it is empty.
func selectFaults(list string, suitable func(fault) bool) ([]fault, error) {
	var all []fault
	byName := map[string]fault{}
	for _, f := range allFaults() {
		if suitable(f) {
			all = append(all, f)
			byName[f.name] = f
		}
	}
	if list == "" {
		return all, nil
	}

	var selected []fault
	for name := range strings.SplitSeq(list, ",") {
		f, ok := byName[name]
		if !ok {
			return nil, fmt.Errorf("-fault: %q is none of %s", name, names(byName))
		}
		selected = append(selected, f)
	}
	return selected, nil
}
