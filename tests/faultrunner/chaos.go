package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"stolon/tests/harness"
)

// maxOverlap is how long the faults of a round of chaos last at most. It exceeds failInterval.
const maxOverlap = 25 * time.Second

// runChaos injects one or two faults at once into a cluster with two synchronous standbys, and repairs them after a
// random time. It fails if an acknowledged row is lost, or if the cluster doesn't recover.
func runChaos(ctx context.Context, faults []fault) int {
	return harness.Run(func(t *harness.Script) {
		rng := rand.New(rand.NewPCG(*seed, 1))
		s := newSite(t, harness.Spec{"synchronousReplication": true, "maxSynchronousStandbys": 2})

		for round := 1; round <= *runs && ctx.Err() == nil; round++ {
			s.recordRoles()
			start := time.Now()

			var injected []string
			var repairs []func()
			for _, f := range pickOverlapping(faults, rng) {
				injected = append(injected, f.name)
				repairs = append(repairs, f.inject(s))
			}
			time.Sleep(time.Duration(rng.Int64N(int64(maxOverlap))))
			for _, repair := range repairs {
				repair()
			}
			s.awaitHealthy()

			lost := s.lostRows()
			fmt.Printf("round %d: %s: %.2f s without a commit, %d acknowledged rows lost\n",
				round, strings.Join(injected, " and "), harness.Gap(start, s.writers...).Seconds(), lost)
			if lost > 0 {
				t.Fatalf("seed %d has lost rows", *seed)
			}
		}
	})
}

// pickOverlapping selects a fault and, unless it draws one with the same target, a second one.
func pickOverlapping(faults []fault, rng *rand.Rand) []fault {
	picked := []fault{faults[rng.IntN(len(faults))], faults[rng.IntN(len(faults))]}
	return slices.CompactFunc(picked, func(a, b fault) bool { return a.target == b.target })
}
