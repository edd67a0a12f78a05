// Command chart renders tests/bench/results.txt as the chart and the table of measured times in doc/performance.md.
// Run it in the root of the repository:
//
//	go run ./tests/bench/chart
//
// That file has the summary lines of "./test measure". A line that starts with "#" describes the setup in which the
// following ones were measured. "./test bench" records each row with
//
//	go run ./tests/bench/chart FILE
//
// which first adds the results in FILE, of the same format, and removes those that they replace.
package main

import (
	"fmt"
	"os"

	"stolon/internal/doctest"
)

const (
	resultsFile  = "tests/bench/results.txt"
	chartFile    = "doc/images/benchmark.svg"
	tablePage    = "doc/performance.md"
	tableSection = "results"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "chart:", err)
		os.Exit(1)
	}
}

func run() error {
	results, err := readResults(append([]string{resultsFile}, os.Args[1:]...)...)
	if err != nil {
		return err
	}
	if err := os.WriteFile(resultsFile, []byte(formatResults(results)), 0o644); err != nil {
		return err
	}
	if err := os.WriteFile(chartFile, []byte(chart(results)), 0o644); err != nil {
		return err
	}
	return doctest.Write(tablePage, tableSection, table(results))
}
