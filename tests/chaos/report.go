package main

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"stolon/tests/lib/harness"
)

// report prints the results as Markdown tables.
func (s *soak) report() {
	acked := 0
	for _, w := range s.writers {
		acked += w.Acked()
	}
	byFault := map[string][]round{}
	for _, r := range s.rounds {
		byFault[r.fault] = append(byFault[r.fault], r)
	}
	violations := s.t.violations()

	fmt.Printf("\n| soak | result |\n|---|---|\n")
	fmt.Printf("| duration | %.0f min, seed %d |\n", time.Since(s.started).Minutes(), *seed)
	fmt.Printf("| faults | %d, of %d kinds |\n", len(s.rounds), len(byFault))
	fmt.Printf("| acknowledged commits | %d, of which %d were lost |\n", acked, s.missingRows)
	fmt.Printf("| checks of the status after 15 s of failures | %d |\n", s.outageChecks.Load())
	fmt.Printf("| restores to the last row | %d |\n", s.restores)
	fmt.Printf("| violations | %d |\n", len(violations))

	fmt.Printf("\n| fault | n | new master | without a commit: median | maximum | " +
		"healthy after the repair: maximum | violations |\n|---|--:|--:|--:|--:|--:|--:|\n")
	for _, name := range slices.Sorted(maps.Keys(byFault)) {
		printFault(name, byFault[name])
	}

	fmt.Printf("\n| process | resource | samples | median of the first third | of the last |\n|---|---|--:|--:|--:|\n")
	for _, x := range s.resources.trends() {
		fmt.Printf("| %s | %s | %d | %.0f | %.0f |\n", x.owner, x.gauge.name, x.samples, x.first, x.last)
	}

	fmt.Println()
	for _, v := range violations {
		fmt.Printf("- %.300s\n", v)
	}
}

func printFault(name string, rounds []round) {
	var gaps []time.Duration
	var recovery time.Duration
	var newMasters, violations int
	for _, r := range rounds {
		gaps = append(gaps, r.gap)
		recovery = max(recovery, r.recovery)
		violations += r.violations
		if r.newMaster {
			newMasters++
		}
	}
	fmt.Printf("| %s | %d | %d | %.1f s | %.1f s | %.0f s | %d |\n", name, len(rounds), newMasters,
		harness.Median(gaps).Seconds(), slices.Max(gaps).Seconds(), recovery.Seconds(), violations)
}
