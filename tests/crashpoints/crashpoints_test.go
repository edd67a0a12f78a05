//go:build integration

// Package crashpoints kills a keeper, its PostgreSQL or both before each call with which the keeper changes the
// instance or its files (doc/internals/testing.md). Start with TestCrashPoints, then read scenarios_test.go.
package crashpoints

import (
	"reflect"
	"slices"
	"strconv"
	"testing"

	"stolon/internal/keeper"
)

// Wherever a crash falls, no acknowledged synchronous commit is lost, and the cluster converges without an operator.
func TestCrashPoints(t *testing.T) {
	env := newEnvironment(t)
	if *update {
		updatePoints(t, env)
		return
	}

	for _, s := range scenarios() {
		if *sampleSeed != "" && !s.isSampled() {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			for _, c := range selectCrashes(t, env, s) {
				t.Run(c.String(), func(t *testing.T) {
					t.Parallel()
					tryCrash(t, env, s, c)
				})
			}
		})
	}
}

// tryCrash runs the trial of a crash, which must reach its point unless mayBeMissedFile lists it. A keeper's loops run
// concurrently, so any point can be missed by chance, and gets a few attempts.
func tryCrash(t *testing.T, env *environment, s scenario, c crash) {
	const attempts = 3
	for attempt := range attempts {
		missed := false
		t.Run(strconv.Itoa(attempt+1), func(t *testing.T) { missed = !runTrial(t, env, s, c).calls.hasCrashed() })
		if !missed || t.Failed() {
			return
		}

		if mayBeMissed(t, s.name, c.point) {
			// Job crashpoints runs this.
			t.Skip("the point was not reached, which depends on timing")
		}
	}
	t.Errorf("%d trials have not reached the point; if the keeper's calls have changed, run ./test crashpoints -update, "+
		"and if the call depends on timing, add it to %s", attempts, mayBeMissedFile)
}

// selectCrashes returns the crashes to try in a scenario. A sample is taken from the stored points alone, because some
// calls occur only in some runs, so a recording would make it differ from run to run.
func selectCrashes(t *testing.T, env *environment, s scenario) []crash {
	points := storedPoints(t, s.name)
	if *sampleSeed != "" {
		return sample(crashesAt(points), *sampleSeed+s.name)
	}

	t.Run("record", func(t *testing.T) {
		for _, p := range record(t, env, s) {
			if !slices.ContainsFunc(points, p.hasSameName) {
				t.Logf("%s lacks %s", pointsFile, p.name)
				points = append(points, p)
			}
		}
	})
	return crashesAt(points)
}

// record runs a scenario without a crash, and returns its points.
func record(t *testing.T, env *environment, s scenario) []point {
	points := runTrial(t, env, s, crash{}).calls.recorded()
	if !slices.ContainsFunc(points, func(p point) bool { return p.name == s.essential }) {
		t.Fatalf("the scenario has not reached %s, only %v", s.essential, points)
	}
	return points
}

// The compiler finds a new method that package intercept doesn't know, and this test finds a new interface.
func TestEveryInterfaceIsIntercepted(t *testing.T) {
	intercepted := []string{"Postmaster", "Client", "DataDirectory", "Upgrader", "Backlog", "Files"}
	changeNothing := []string{"DataReader", "PeerListener", "Prober", "Metrics", "Environment"}
	// The same idempotent check is called ten times a second beside the steps, so no call of it is a point in a sequence.
	polled := []string{"Tablespaces"}
	for field := range reflect.TypeFor[keeper.Options]().Fields() {
		isKnown := slices.Contains(slices.Concat(intercepted, changeNothing, polled), field.Name)
		if field.Type.Kind() == reflect.Interface && !isKnown {
			t.Errorf("keeper.Options.%s is new: wrap it in package intercept, unless it changes nothing", field.Name)
		}
	}
}
