package sim

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/bugs"
	"stolon/tests/sim/scenarios"
)

// The flags that select seeds.
var (
	seedCount = flag.Int("seeds", 0, "number of seeds (default 200, or 40 with -short)")
	firstSeed = flag.Uint64("start", 1, "first seed")
	oneSeed   = flag.Uint64("seed", 0, "run only this seed, and print its trace and all logs")
)

// The flags that change what a seed does.
var (
	faultName    = flag.String("fault", "", "enable this optional fault wherever it applies")
	scenarioName = flag.String("scenario", "", "run only this near miss")
	upgradeName  = flag.String("upgrade", "", "run this upgrade instead of faults")
	disturbances = flag.String("disturbances", "", "run these comma-separated disturbances, or all, instead of faults")
	bugName      = flag.String("bug", "", "inject this bug")
	liveness     = flag.Int("liveness", 0, "end each seed with this many liveness checks")
)

// The other flags.
var (
	hours       = flag.Float64("hours", 0, "run only TestNoNeedlessFailover, for this many simulated hours")
	maxFailures = flag.Int("failures", 10, "stop after this many seeds have failed")
	workerCount = flag.Int("workers", runtime.NumCPU(), "number of worker processes")
	printCalls  = flag.Bool("calls", false, "with -seed: also print each call to the store or an instance")
	exact       = flag.Bool("exact", false, "the binary has the runtime overlay, so a seed must repeat exactly")
	measureBugs = flag.Int("bug-rates", 0, "run this many seeds of each injected bug, and log how many catch it")
)

func TestMain(m *testing.M) {
	flag.Parse()
	only := ""
	switch {
	case *oneSeed != 0:
		only = "^TestSim$"
	case *hours != 0:
		only = "^TestNoNeedlessFailover$"
	}
	if only != "" {
		if err := flag.Set("test.run", only); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}

// shortOr returns short under -short, and otherwise full.
func shortOr(short, full int) int {
	if testing.Short() {
		return short
	}
	return full
}

func TestSim(t *testing.T) {
	template := Job{
		Fault: *faultName, Scenario: *scenarioName, Upgrade: *upgradeName, Disturbances: *disturbances, Bug: *bugName,
		Liveness: *liveness,
	}
	if err := template.Validate(); err != nil {
		t.Fatal(err)
	}

	var jobs []Job
	for _, seed := range selectedSeeds(t) {
		job := template
		job.Seed = seed
		job.Print, job.PrintCalls = *oneSeed != 0, *printCalls
		jobs = append(jobs, job)
	}
	runAndReport(t, jobs)
}

// TestNoNeedlessFailover runs clusters with the default timeouts under disturbances. Each four consecutive seeds have
// two and three keepers, with and without synchronous replication.
func TestNoNeedlessFailover(t *testing.T) {
	template := Job{Disturbances: cmp.Or(*disturbances, "all")}
	if err := template.Validate(); err != nil {
		t.Fatal(err)
	}

	jobs := make([]Job, shortOr(4, 12))
	if *hours != 0 {
		jobs = make([]Job, int(math.Ceil(*hours/scenarios.DisturbancePeriod.Hours())))
	}
	for i := range jobs {
		jobs[i] = template
		jobs[i].Seed = *firstSeed + uint64(i)
	}
	runAndReport(t, jobs)
}

func TestNeedlessFailoversDoNotRecur(t *testing.T) {
	var jobs []Job
	for n := range shortOr(2, 8) {
		jobs = append(jobs, Job{Seed: *firstSeed + uint64(n), Disturbances: scenarios.Regressions})
	}
	runAndReport(t, jobs)
}

func TestSlowStoreKeepsClusterAvailable(t *testing.T) {
	var jobs []Job
	for _, s := range scenarios.NearMisses() {
		if !strings.HasPrefix(s.Name, "slow-store-") {
			continue
		}
		for n := range shortOr(1, 4) {
			jobs = append(jobs, Job{Seed: *firstSeed + uint64(n), Scenario: s.Name})
		}
	}
	runAndReport(t, jobs)
}

// TestLastingFaults checks I19 and I20. Use -scenario for more seeds.
func TestLastingFaults(t *testing.T) {
	var jobs []Job
	for n := range shortOr(4, 60) {
		jobs = append(jobs, Job{Seed: *firstSeed + uint64(n), Scenario: scenarios.LastingFaults})
	}
	runAndReport(t, jobs)
}

// TestAsynchronousMasterIsRolledBack requires a recovery without an operator, unless a store outage hides the lag of
// the standbys (protocol.md S22).
func TestAsynchronousMasterIsRolledBack(t *testing.T) {
	var jobs []Job
	for _, scenario := range []string{"async-master-rolled-back", "master-rolled-back-in-store-outage"} {
		for n := range shortOr(1, 8) {
			jobs = append(jobs, Job{Seed: *firstSeed + uint64(n), Scenario: scenario})
		}
	}
	runAndReport(t, jobs)
}

func selectedSeeds(t *testing.T) []uint64 {
	if *oneSeed != 0 {
		return []uint64{*oneSeed}
	}

	var seeds []uint64
	for n := range cmp.Or(*seedCount, shortOr(40, 200)) {
		seeds = append(seeds, *firstSeed+uint64(n))
	}
	return seeds
}

// runAndReport runs jobs that must all pass.
func runAndReport(t *testing.T, jobs []Job) {
	const progressInterval = 5 * time.Minute

	limit := *maxFailures
	if flag.Lookup("test.failfast").Value.String() == "true" {
		limit = 1
	}

	var total Result
	var ran, failed int
	start, reported := time.Now(), time.Now()
	report := func() {
		t.Logf("%d runs, %d failed, in %s: %.1f simulated hours, %d acknowledged writes, %d elections (%d switchovers), "+
			"%d fences, %d disconnections, %d depositions", ran, failed, time.Since(start).Round(time.Second),
			total.Duration.Hours(), total.Acks, total.Elections, total.Switchovers, total.Fences, total.Disconnections,
			total.Depositions)
	}
	for o := range newPool(t, os.Stdout).run(jobs) {
		ran++
		total.Duration += o.Duration
		total.Add(o.Stats)
		if time.Since(reported) > progressInterval {
			reported = time.Now()
			report()
		}

		switch {
		case o.err != nil:
			failed++
			t.Errorf("seed %d: %v", o.job.Seed, o.err)
		case o.Violation != nil:
			failed++
			t.Errorf("seed %d (%s): %s\nreplay: %s\n%s",
				o.job.Seed, o.Profile, o.Violation, replayCommand(o.job), strings.Join(o.Violation.Trace, "\n"))
		case *oneSeed != 0:
			t.Logf("seed %d: %x", o.job.Seed, o.Hash)
		}
		if failed >= limit {
			break
		}
	}
	report()
}

func replayCommand(job Job) string {
	command := fmt.Sprintf("./test sim -v -seed %d", job.Seed)
	for _, option := range [][2]string{
		{"fault", job.Fault}, {"scenario", job.Scenario}, {"upgrade", job.Upgrade}, {"bug", job.Bug},
		{"disturbances", job.Disturbances},
	} {
		if option[1] != "" {
			command += fmt.Sprintf(" -%s %q", option[0], option[1])
		}
	}
	if job.Liveness != 0 {
		command += fmt.Sprintf(" -liveness %d", job.Liveness)
	}
	return command
}

func TestUpgrade(t *testing.T) {
	var jobs []Job
	for i, name := range cluster.SortedKeys(scenarios.Upgrades()) {
		if i%shortOr(10, 1) == 0 {
			jobs = append(jobs, Job{Seed: *firstSeed + uint64(i), Upgrade: name})
		}
	}
	runAndReport(t, jobs)
}

// TestInjectedBugsAreCaught searches the seeds of each bug until one catches it. It doesn't depend
// on particular seeds: the conditions of a bug must expose it in at least 1 seed of 50, so that the
// search fails by chance less than once in 10^8 times. -bug-rates measures that.
func TestInjectedBugsAreCaught(t *testing.T) {
	const maxSeeds = 1000

	pool := newPool(t, os.Stdout)
	for i, bug := range bugs.All() {
		if i%shortOr(6, 1) != 0 {
			continue
		}
		t.Run(bug.Name, func(t *testing.T) {
			var jobs []Job
			for n := range cmp.Or(*measureBugs, maxSeeds) {
				jobs = append(jobs, Job{Seed: *firstSeed + uint64(n), Bug: bug.Name})
			}

			var caught []outcome
			for o := range pool.run(jobs) {
				if o.err != nil {
					t.Fatalf("%s: %v", replayCommand(o.job), o.err)
				}
				if o.Violation != nil && slices.Contains(bug.CaughtBy, o.Violation.ID) {
					caught = append(caught, o)
				}
				if len(caught) > 0 && *measureBugs == 0 {
					break
				}
			}
			if len(caught) == 0 {
				t.Fatalf("none of %d seeds violates %v", len(jobs), bug.CaughtBy)
			}

			t.Logf("seed %d: %s", caught[0].job.Seed, caught[0].Violation)
			if *measureBugs != 0 {
				t.Logf("%s: caught by %d of %d seeds", bug.Name, len(caught), len(jobs))
			}
			expectControlPasses(t, pool, caught[0].job)
		})
	}
}

// expectControlPasses checks that it was the bug that failed the job, not its conditions.
func expectControlPasses(t *testing.T, pool *pool, job Job) {
	job.Control = true
	for o := range pool.run([]Job{job}) {
		if o.err != nil {
			t.Errorf("seed %d without the bug: %v", job.Seed, o.err)
		} else if v := o.Violation; v != nil {
			t.Errorf("seed %d fails without the bug too: %s\n%s", job.Seed, v, strings.Join(v.Trace, "\n"))
		}
	}
}

func TestSeedsRepeatExactly(t *testing.T) {
	if !*exact {
		// Job sim runs this.
		t.Skip("this needs the runtime overlay, which ./test sim uses where it can")
	}

	var jobs []Job
	for _, printed := range []bool{false, true} { // as a failure is found, and as it is replayed
		for n := range uint64(40) {
			jobs = append(jobs, Job{Seed: 1_000_000 + n, Print: printed})
		}
	}

	hashes := map[uint64]uint64{}
	for o := range newPool(t, nil).run(jobs) {
		if o.err != nil {
			t.Fatalf("seed %d: %v", o.job.Seed, o.err)
		}
		if first, ok := hashes[o.job.Seed]; ok && first != o.Hash {
			t.Errorf("seed %d: got the hashes %x and %x, want the same twice", o.job.Seed, first, o.Hash)
		}
		hashes[o.job.Seed] = o.Hash
	}
}
