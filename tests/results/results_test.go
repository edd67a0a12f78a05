package main

import (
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
	text := "pg13 passed 2027-01-30 0123abcd\npg17 passed 2027-01-30 0123abcd\npg19 not-run no package\n"
	sections, err := render(replaceLine(text, "pg17 failed 2027-01-31 4567cdef.dirty TestFailover"))
	if err != nil {
		t.Fatal(err)
	}

	got := sections[0].content + sections[1].content
	for _, want := range []string{
		"| pg17 | `./test pg 17` | failed: TestFailover | 2027-01-31 | 4567cdef.dirty |\n",
		"| pg18 | `./test pg 18` | not run |  |  |\n",
		"| pg19 | `./test pg 19` | not run: no package |  |  |\n",
		"| PostgreSQL | 13 to 19 | 13 | 15, 17 (**failed**), 18, a prerelease of 19 |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got:\n%s\nwant the line %q", got, want)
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
