package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"stolon/internal/doctest"
)

func TestChartAndTableShowTheResults(t *testing.T) {
	t.Chdir("../../..")
	results, err := readResults(resultsFile)
	if err != nil {
		t.Fatal(err)
	}

	doctest.Section(t, tablePage, tableSection, table(results), false)
	if got, err := os.ReadFile(chartFile); err != nil || string(got) != chart(results) {
		t.Errorf("%s is out of date (error: %v); run: go run ./tests/bench/chart", chartFile, err)
	}
}

func summary(label, median string) string {
	return label + ": n 5, median " + median + " s, maximum 40.00 s, 5 failovers\n"
}

func resultsOf(t *testing.T, files ...string) []result {
	t.Helper()
	var paths []string
	for _, content := range files {
		path := filepath.Join(t.TempDir(), "results.txt")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}
	results, err := readResults(paths...)
	if err != nil {
		t.Fatal(err)
	}
	return results
}

func TestNewResultReplacesOnlyItsRow(t *testing.T) {
	kept := "# On tmpfs.\n" + summary("stolon, kill-master, sync true", "1.00")
	added := "# On ext4.\n" + summary("stolon, switchover, sync true", "3.00")
	results := resultsOf(t, kept+summary("stolon, switchover, sync true", "2.00"), added)

	if got := formatResults(results); got != added+kept {
		t.Errorf("got\n%swant\n%s", got, added+kept)
	}
	for _, want := range []string{"| 3.0 | 40.0 | 5 [1] |", "| 1.0 | 40.0 | 5 [2] |", "[1] On ext4.", "[2] On tmpfs."} {
		if got := table(results); !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:\n%s", want, got)
		}
	}
}

func TestChartShowsTheBetterRouteOfEachFault(t *testing.T) {
	got := chart(resultsOf(t, "# On ext4.\n"+
		summary("patroni, switchover, sync true", "7.00")+
		summary("patroni, switchover, sync true, host list", "3.00")+
		summary("patroni, silent-master, sync true", "31.00")+
		summary("patroni, silent-master, sync true, host list", "32.00")))

	for label, want := range map[string]bool{
		"7.0 s": false, "3.0 s (list of hosts": true, "31.0 s (HAProxy": true, "32.0 s": false,
	} {
		if strings.Contains(got, label) != want {
			t.Errorf("the chart has %q: %t, want %t", label, !want, want)
		}
	}
}

func TestClusterInUseFollowsTheEmptyOne(t *testing.T) {
	withoutPatroni := "# On ext4.\n" +
		summary("patroni, switchover, sync true", "1.00") +
		summary("patroni, kill-master, sync true", "4.00") +
		summary("stolon, switchover, sync true, in use", "2.00")
	if got := chart(resultsOf(t, withoutPatroni)); strings.Contains(got, "in use") {
		t.Errorf("the chart mentions a cluster in use, in which only stolon was measured:\n%s", got)
	}

	results := resultsOf(t, withoutPatroni+summary("patroni, switchover, sync true, in use, host list", "3.00"))
	order := regexp.MustCompile(`(?s)1\.0 .*switchover, cluster in use.*2\.0 .*3\.0 .*is killed.*4\.0 `)
	for _, got := range []string{table(results), chart(results)} {
		if !order.MatchString(got) {
			t.Errorf("got\n%s\nwant a match of %s", got, order)
		}
	}
}

func TestParseResult(t *testing.T) {
	for line, want := range map[string]result{
		"patroni, silent-master, sync true: n 3, median 4.50 s, maximum 5.00 s, 3 failovers, " +
			"median of the store's election 1.00 s, median of PostgreSQL's shutdown and promotion 0.10 s": {
			scenario: scenario{fault: indexOf(faults, "silent-master"), synchronous: true},
			system:   indexOf(systems, "patroni"), runs: "3",
			median: 4500 * time.Millisecond, maximum: 5 * time.Second, storeElection: time.Second,
		},
		"stolon, kill-master, sync false, in use: n 5, median 0.61 s, maximum 1.20 s, 5 failovers, " +
			"1 acknowledged rows lost, median of PostgreSQL's shutdown and promotion 0.10 s": {
			scenario: scenario{fault: indexOf(faults, "kill-master"), inUse: true},
			system:   indexOf(systems, "stolon"), runs: "5",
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
