// Command mutants measures the tests: it makes one small, wrong change to the code at a time and
// expects a test to fail.
//
//	./test mutants [flags] [words]
//
// runs the mutants whose location, rule or text contains one of the words, or all of them.
//
// Every condition in a pure package is mutated (conditions.go). Other mutants are listed in
// tests/mutants/list, in the format that list.go describes. No file is modified: the compiler gets
// an overlay with all mutants, and an environment variable activates one of them (overlay.go).
//
// A mutant is tried against the unit tests of its package, then those of the packages that depend
// on it (unittests.go), then seeds of the simulation (simulation.go). Each test first runs without
// a mutant, to record which mutants it reaches; only those are tried against it.
//
// The command fails if a mutant survives that is not marked as equivalent, if a marked one is
// killed, or if a listed mutant no longer matches the code.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"hash/fnv"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// options are the command line.
type options struct {
	// Which mutants run.
	words      []string
	quick      bool
	part       string
	sample     int
	sampleSeed int

	// What they run against.
	seeds          int
	simulationOnly bool
	ownPackageOnly bool
	runtimeOverlay string

	jobs int
}

func main() {
	var o options
	flag.BoolVar(&o.quick, "quick", false, "run only the mutants marked as quick, against unit tests")
	flag.StringVar(&o.part, "part", "1/1", "run only this part of the mutants")
	flag.IntVar(&o.sample, "sample", 0, "measure the score on this many random conditions, against unit tests")
	flag.IntVar(&o.sampleSeed, "sample-seed", 0, "select another sample")
	flag.IntVar(&o.seeds, "seeds", 60, "number of simulation seeds for a mutant that survives the unit tests")
	flag.BoolVar(&o.simulationOnly, "sim", false, "skip the unit tests, to measure the simulation")
	flag.BoolVar(&o.ownPackageOnly, "own", false, "skip the unit tests of dependent packages")
	flag.StringVar(&o.runtimeOverlay, "runtime", "", "build the simulation with this overlay of the Go runtime")
	flag.IntVar(&o.jobs, "j", runtime.NumCPU(), "number of mutants to run in parallel")
	flag.Parse()
	o.words = flag.Args()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	all, err := loadMutants(ctx)
	if err != nil {
		return err
	}
	selected, err := o.selectFrom(all)
	if err != nil {
		return err
	}
	fmt.Printf("running %d of %d mutants\n", len(selected), len(all))
	if o.quick || o.sample > 0 {
		o.seeds = 0
		all = selected // the fewer there are, the faster the tests build
	}

	r := &runner{options: o, programs: map[string]*program{}}
	if r.dir, err = os.MkdirTemp("", "stolon-mutants-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(r.dir) }()
	if r.overlay, err = writeOverlay(r.dir, all); err != nil {
		return err
	}
	if r.simulationOverlay, err = combineOverlays(r.dir, r.overlay, o.runtimeOverlay); err != nil {
		return err
	}
	if r.dependents, err = listDependents(ctx); err != nil {
		return err
	}

	s := r.runAll(ctx, selected)
	s.print()
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted after %d of %d mutants", s.total(), len(selected))
	}
	return s.err(o.sample > 0)
}

// selectFrom returns the mutants that the options select.
func (o options) selectFrom(all []mutant) ([]mutant, error) {
	var part, parts int
	if _, err := fmt.Sscanf(o.part, "%d/%d", &part, &parts); err != nil || part < 1 || part > parts {
		return nil, fmt.Errorf("-part %s: want a fraction such as 2/3", o.part)
	}

	selected := slices.DeleteFunc(slices.Clone(all), func(m mutant) bool {
		inPart := m.hash(0)%parts == part-1
		tooSlow := o.quick && !m.quick
		return !inPart || tooSlow || !m.matches(o.words)
	})
	if o.sample == 0 {
		return selected, nil
	}

	selected = slices.DeleteFunc(selected, func(m mutant) bool { return !m.isGenerated() || m.equivalent != "" })
	slices.SortFunc(selected, func(a, b mutant) int { return cmp.Compare(a.hash(o.sampleSeed), b.hash(o.sampleSeed)) })
	return selected[:min(o.sample, len(selected))], nil
}

// hash returns a number that doesn't change when other code does, so that parts and samples are stable.
func (m mutant) hash(seed int) int {
	h := fnv.New32a()
	_, _ = fmt.Fprint(h, strings.Repeat("#", seed), m.file, m.function, m.old, m.new) // never fails
	return int(h.Sum32() >> 1)
}

// matches reports whether the mutant's description contains one of the words, or there are none.
func (m mutant) matches(words []string) bool {
	description := m.String() + " " + m.file
	return len(words) == 0 || slices.ContainsFunc(words, func(w string) bool { return strings.Contains(description, w) })
}
