package main

import (
	"errors"
	"os"
	"strings"
	"testing"

	"stolon/internal/doctest"
)

func TestPagesShowTheResults(t *testing.T) {
	t.Chdir("../..")
	text, err := os.ReadFile(resultsFile)
	if err != nil {
		t.Fatal(err)
	}
	sections, err := render(string(text))
	if err != nil {
		t.Fatal(err)
	}

	for _, s := range sections {
		doctest.Section(t, s.page, s.name, s.content, false)
	}
}

func TestOnlyTheLastResultOfAJobCounts(t *testing.T) {
	t.Chdir("../..")
	text := "pg13 passed 2027-01-30 0123abcd (earlier) twice\npg17 passed 2027-01-30 0123abcd\npg19 not-run no package\n"
	sections, err := render(replaceLine(text, "pg17 failed 2027-01-31 4567cdef.dirty TestFailover"))
	if err != nil {
		t.Fatal(err)
	}

	got := sections[0].content + sections[1].content
	for _, want := range []string{
		"| pg17 | `./test pg 17` | failed: TestFailover | 2027-01-31 | 4567cdef.dirty |\n",
		"| pg18 | `./test pg 18` | not run |  |  |\n",
		"| pg19 | `./test pg 19` | not run: no package |  |  |\n",
		"| pg13 | `./test pg 13` | passed (earlier): twice | 2027-01-30 | 0123abcd |\n",
		"| PostgreSQL 13 | passed (earlier) | 2027-01-30 |\n",
		"| PostgreSQL 14 | **not run** |  |\n",
		"| PostgreSQL 17 | **failed** | 2027-01-31 |\n",
		"| PostgreSQL 18 | **not run** |  |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got:\n%s\nwant the line %q", got, want)
		}
	}
}

func TestResultIsEarlierIfTheProgramsHaveChanged(t *testing.T) {
	changedSince := func(commit string) (bool, error) {
		if commit == "ccccccc" {
			return false, errors.New("a shallow clone lacks the commit")
		}
		return commit == "aaaaaaa", nil
	}

	const prefix = "pg17 passed 2027-01-31 "
	for before, after := range map[string]string{
		"aaaaaaa":                  "aaaaaaa (earlier)",
		"aaaaaaa.dirty a note":     "aaaaaaa.dirty (earlier) a note",
		"aaaaaaa (earlier)":        "aaaaaaa (earlier)",
		"bbbbbbb":                  "bbbbbbb",
		"bbbbbbb (earlier) a note": "bbbbbbb a note",
		"ccccccc":                  "ccccccc",
		"ccccccc (earlier)":        "ccccccc (earlier)",
	} {
		const others = "# a comment\npg19 not-run\n"
		if got, want := markEarlier(others+prefix+before+"\n", changedSince), others+prefix+after+"\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestInvalidResultsAreRefused(t *testing.T) {
	t.Chdir("../..")
	for _, line := range []string{"pg17 passed", "pg17 passed 2027-01-31", "pg12 not-run", "pg17 ok 2027-01-31 0123abcd"} {
		if _, err := render(line); err == nil {
			t.Errorf("render(%q) succeeded, want an error", line)
		}
	}
}
