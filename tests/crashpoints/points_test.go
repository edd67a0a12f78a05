//go:build integration

package crashpoints

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	pointsFile      = "testdata/points.txt"
	mayBeMissedFile = "testdata/may_be_missed.txt"
	// sampleSize is the number of trials of each scenario in a sample.
	sampleSize = 3
)

// pointsText has a line for each point: the scenario, the name, and whether PostgreSQL runs.
//
//go:embed testdata/points.txt
var pointsText string

//go:embed testdata/may_be_missed.txt
var mayBeMissedText string

// mayBeMissed reports whether mayBeMissedFile lists the point of the scenario.
func mayBeMissed(t *testing.T, scenario, point string) bool {
	for line := range strings.Lines(mayBeMissedText) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		matches, err := path.Match(strings.TrimSpace(line), scenario+"/"+point)
		if err != nil {
			t.Fatalf("%s: %q: %v", mayBeMissedFile, line, err)
		}
		if matches {
			return true
		}
	}
	return false
}

// A point is the moment before a call.
type point struct {
	// name consists of the keeper's role at the beginning of the scenario, the call, and how often that keeper has
	// made it: sync-Reload-2.
	name         string
	postgresRuns bool
}

func (p point) hasSameName(other point) bool { return p.name == other.name }

// A victim is what a crash kills.
type victim string

const (
	both         victim = "both"
	keeperOnly   victim = "keeper"
	postgresOnly victim = "postgres"
)

// A crash is the fault of one trial. The zero value is none.
type crash struct {
	victim victim
	point  string
}

func (c crash) String() string { return string(c.victim) + "/" + c.point }

// crashesAt returns the crashes that are possible at the points.
func crashesAt(points []point) []crash {
	var crashes []crash
	for _, p := range points {
		crashes = append(crashes, crash{both, p.name})
		if p.postgresRuns {
			crashes = append(crashes, crash{keeperOnly, p.name}, crash{postgresOnly, p.name})
		}
	}
	return crashes
}

// sample returns sampleSize of the crashes. They depend only on the arguments.
func sample(crashes []crash, seed string) []crash {
	rank := func(c crash) []byte {
		sum := sha256.Sum256([]byte(seed + c.String()))
		return sum[:]
	}
	ranked := slices.SortedFunc(slices.Values(crashes), func(a, b crash) int { return bytes.Compare(rank(a), rank(b)) })
	return ranked[:sampleSize]
}

// storedPoints returns the points that pointsFile has for a scenario.
func storedPoints(t *testing.T, scenario string) []point {
	var points []point
	for line := range strings.Lines(pointsText) {
		var of string
		var p point
		if _, err := fmt.Sscan(line, &of, &p.name, &p.postgresRuns); err != nil {
			t.Fatalf("%s: %q: %v", pointsFile, line, err)
		}
		if of == scenario {
			points = append(points, p)
		}
	}
	if len(points) < sampleSize {
		t.Fatalf("%s has %d points of %s; run ./test crashpoints -update", pointsFile, len(points), scenario)
	}
	return points
}

// updatePoints records each scenario twice, and stores the points that both recordings have.
func updatePoints(t *testing.T, env *environment) {
	all := scenarios()
	recordings := make([][2][]point, len(all))
	t.Run("record", func(t *testing.T) {
		for i, s := range all {
			for j := range recordings[i] {
				t.Run(s.name, func(t *testing.T) {
					t.Parallel()
					recordings[i][j] = record(t, env, s)
				})
			}
		}
	})

	var text bytes.Buffer
	for i, s := range all {
		first, second := recordings[i][0], recordings[i][1]
		for _, p := range first {
			if slices.ContainsFunc(second, p.hasSameName) {
				fmt.Fprintln(&text, s.name, p.name, p.postgresRuns)
			}
		}
	}
	if err := os.WriteFile(recordedFile(), text.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
