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
			"median of the store's election 1.00 s, median of PostgreSQL's shutdown and promotion 0.10 s": {
			scenario: scenario{fault: faults["silent-master"], synchronous: true}, system: "Patroni", runs: "3",
			median: 4500 * time.Millisecond, maximum: 5 * time.Second, storeElection: time.Second,
		},
		"stolon, kill-master, sync false, in use: n 5, median 0.61 s, maximum 1.20 s, 5 failovers, " +
			"1 acknowledged rows lost, median of PostgreSQL's shutdown and promotion 0.10 s": {
			scenario: scenario{fault: faults["kill-master"], inUse: true}, system: "stolon", runs: "5",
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
