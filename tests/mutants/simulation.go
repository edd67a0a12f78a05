package main

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// A seed is a run of the simulation that passes without a mutant.
type seed struct {
	number  string
	hash    string       // of its trace
	reached map[int]bool // the mutants that would make a difference to it
}

// seedLine matches what the simulation logs for a seed: its hash, or its violation.
var seedLine = regexp.MustCompile(`(?m)^\s+\S+: seed (\d+)(?: \([^)]*\))?: (.*)`)

// simulationArgs returns the arguments that run the seeds until one fails.
func simulationArgs(seeds ...string) []string {
	return []string{
		"-test.run=^TestSim$", "-test.v", "-test.failfast",
		"-liveness=3", "-workers=1", "-seed-list=" + strings.Join(seeds, ","),
	}
}

// runSimulation runs the seeds that reach the mutant until one fails.
func (r *runner) runSimulation(ctx context.Context, m mutant) outcome {
	p := r.program(ctx, "./tests/sim", []string{"-overlay", r.simulationOverlay}, func(p *program) error {
		return p.profileSeeds(ctx, r.seeds)
	})
	if p.err != nil {
		return outcome{err: p.err}
	}

	var numbers []string
	hashes := map[string]string{}
	for _, s := range p.seeds {
		if s.reached[m.id] {
			numbers = append(numbers, s.number)
			hashes[s.number] = s.hash
		}
	}
	if len(numbers) == 0 {
		return outcome{noEffect: true}
	}

	out, err := p.runMutant(ctx, m, simulationArgs(numbers...)...)
	lines := seedLine.FindAllStringSubmatch(out, -1)
	if err == nil {
		for _, line := range lines {
			if hashes[line[1]] != line[2] {
				return outcome{}
			}
		}
		return outcome{noEffect: true}
	}
	if len(lines) == 0 {
		return outcome{err: fmt.Errorf("run the simulation: %w\n%s", err, out)}
	}

	last := lines[len(lines)-1]
	number, err := strconv.Atoi(last[1])
	return outcome{killedBy: "seed " + last[1] + ", " + last[2], seed: number, err: err}
}

// profileSeeds runs each seed without a mutant.
func (p *program) profileSeeds(ctx context.Context, count int) error {
	for n := range count {
		number := strconv.Itoa(n + 1)
		reached, out, err := p.runUnmutated(ctx, simulationArgs(number)...)
		switch line := seedLine.FindStringSubmatch(out); {
		case line == nil:
			return fmt.Errorf("run seed %s without a mutant: %w\n%s", number, err, out)
		case err != nil:
			fmt.Printf("skipping seed %s, which fails without a mutant: %s\n", number, line[2])
		default:
			p.seeds = append(p.seeds, seed{number: number, hash: line[2], reached: reached})
		}
	}
	return nil
}
