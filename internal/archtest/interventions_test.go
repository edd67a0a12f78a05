package archtest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// documentedInterventions returns the first column of the page's tables of actions, without the targets of links.
func documentedInterventions(t *testing.T, page string) []string {
	t.Helper()
	table := regexp.MustCompile(`(?m)^\| action \| evidence \|\n\|---\|---\|\n((?:\|.*\n)+)`)
	link := regexp.MustCompile(`\[([^]]*)\]\([^)]*\)`)

	var actions []string
	for _, m := range table.FindAllStringSubmatch(readFile(t, page), -1) {
		for row := range strings.Lines(m[1]) {
			action, _, _ := strings.Cut(strings.TrimPrefix(row, "| "), " | ")
			actions = append(actions, link.ReplaceAllString(action, "$1"))
		}
	}
	if len(actions) < 20 {
		t.Fatalf("found only %d actions in %s", len(actions), page)
	}
	return actions
}

// Each documented intervention has kinds of work in tests/workloads that must not cause it, or a reason why not.
func TestInterventionsNameExistingWorkloads(t *testing.T) {
	const (
		page = "doc/reference/automatic_actions.md"
		list = "tests/workloads/testdata/interventions.txt"
	)
	declaration := regexp.MustCompile(`return work\{\s+name: +"([a-z-]+)"`)

	exists := map[string]bool{}
	for _, file := range findFiles(t, "tests/workloads", ".go") {
		for _, m := range declaration.FindAllStringSubmatch(readFile(t, file), -1) {
			exists[m[1]] = true
		}
	}

	documented := documentedInterventions(t, page)
	listed := map[string]bool{}
	for line := range strings.Lines(readFile(t, list)) {
		if strings.HasPrefix(line, "#") {
			continue
		}

		action, work, _ := strings.Cut(strings.TrimSpace(line), " | ")
		listed[action] = true
		if !slices.Contains(documented, action) {
			t.Errorf("%s has %q, which is not in %s", list, action, page)
		}
		if strings.HasPrefix(work, "none: ") {
			continue
		}
		for name := range strings.SplitSeq(work, ", ") {
			if !exists[name] {
				t.Errorf("%s: there is no workload %q", list, name)
			}
		}
	}

	for _, action := range documented {
		if !listed[action] {
			t.Errorf("%s names no workload for %q", list, action)
		}
	}
}
