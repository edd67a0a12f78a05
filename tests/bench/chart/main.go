// Command chart renders tests/bench/results.txt as the chart in README.md and the table of measured times in the
// documentation. Run it in the root of the repository:
//
//	go run ./tests/bench/chart
//
// "./test bench" writes that file, with the summary lines of "./test measure". Lines that start with "#" say what was
// measured, and on which machine.
package main

import (
	"fmt"
	"os"

	"stolon/internal/doctest"
)

const (
	resultsFile  = "tests/bench/results.txt"
	chartFile    = "doc/images/benchmark.svg"
	tablePage    = "doc/getting-started/comparison.md"
	tableSection = "results"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "chart:", err)
		os.Exit(1)
	}
}

func run() error {
	header, results, err := readResults(resultsFile)
	if err != nil {
		return err
	}
	if err := os.WriteFile(chartFile, []byte(chart(results)), 0o644); err != nil {
		return err
	}
	return doctest.Write(tablePage, tableSection, table(header, results))
}
