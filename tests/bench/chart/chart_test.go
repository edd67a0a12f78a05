package main

import (
	"os"
	"testing"
	"time"

	"stolon/internal/doctest"
)

func TestChartAndTableShowTheResults(t *testing.T) {
	t.Chdir("../../..")
	header, results, err := readResults(resultsFile)
	if err != nil {
		t.Fatal(err)
	}

	doctest.Section(t, tablePage, tableSection, table(header, results), false)
	if got, err := os.ReadFile(chartFile); err != nil || string(got) != chart(results) {
		t.Errorf("%s is out of date (error: %v); run: go run ./tests/bench/chart", chartFile, err)
	}
}

func TestParseResult(t *testing.T) {
	for line, want := range map[string]result{
		"patroni, silent-master, sync true: n 3, median 4.50 s, maximum 5.00 s, 3 failovers, " +
			"median of the store's election 1.00 s": {
			scenario: scenario{faults["silent-master"], true}, system: "Patroni", runs: "3",
			median: 4500 * time.Millisecond, maximum: 5 * time.Second, storeElection: time.Second,
		},
		"kill-master, sync false, load rows: n 5, median 610ms, longest 1.2s, 0 failed connects, " +
			"1 of 900 acknowledged rows lost; medians: elect 40ms": {
			scenario: scenario{faults["kill-master"], false}, system: "stolon", runs: "5",
			median: 610 * time.Millisecond, maximum: 1200 * time.Millisecond,
		},
	} {
		if got, err := parseResult(line); err != nil || got != want {
			t.Errorf("parseResult(%q) = %+v, %v, want %+v", line, got, err, want)
		}
	}

	const singleRun = "stolon, silent-master, sync true, run 1: 4.50 s without a commit, failover: true"
	if got, err := parseResult(singleRun); err == nil {
		t.Errorf("parseResult(%q) = %+v, want an error", singleRun, got)
	}
}
