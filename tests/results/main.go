// Command results renders tests/results/results.txt as the table of results in doc/internals/testing.md and the table
// of tested versions in doc/support.md. Run it in the root of the repository:
//
//	go run ./tests/results
//	go run ./tests/results pg17 passed 2027-01-31 0123abcd
//
// Arguments are a line of results.txt, which first replaces the line of the same job. "./test scheduled" records its
// results in this way. Each run also marks the results that are older than the last change of the programs.
package main

import (
	"fmt"
	"os"
	"strings"

	"stolon/internal/doctest"
)

const (
	resultsFile = "tests/results/results.txt"
	jobsScript  = "tests/ci/jobs.sh"
)

// A section is a generated part of a page.
type section struct{ page, name, content string }

func main() {
	if err := run(strings.Join(os.Args[1:], " ")); err != nil {
		fmt.Fprintln(os.Stderr, "results:", err)
		os.Exit(1)
	}
}

func run(newLine string) error {
	data, err := os.ReadFile(resultsFile)
	if err != nil {
		return err
	}
	text := string(data)
	if newLine != "" {
		text = replaceLine(text, newLine)
	}
	text = markEarlier(text, programsChangedSince)

	sections, err := render(text)
	if err != nil {
		return err
	}
	if err := os.WriteFile(resultsFile, []byte(text), 0o644); err != nil {
		return err
	}
	for _, s := range sections {
		if err := doctest.Write(s.page, s.name, s.content); err != nil {
			return err
		}
	}
	return nil
}

// render returns the generated sections for the text of results.txt.
func render(text string) ([]section, error) {
	script, err := os.ReadFile(jobsScript)
	if err != nil {
		return nil, err
	}
	jobs := scheduledJobs(string(script))
	if err := jobs.addResults(text); err != nil {
		return nil, err
	}

	versions, err := versionTable(jobs)
	if err != nil {
		return nil, err
	}
	return []section{
		{"doc/internals/testing.md", "results", resultTable(jobs)},
		{"doc/support.md", "tested", versions},
	}, nil
}
