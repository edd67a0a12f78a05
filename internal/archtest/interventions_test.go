package archtest

import (
	"regexp"
	"strings"
	"testing"
)

// The last column of each row names kinds of work of tests/workloads, or says why there is none.
func TestInterventionsNameExistingWorkloads(t *testing.T) {
	const page = "doc/operations/interventions.md"
	declaration := regexp.MustCompile(`return work\{\s+name: +"([a-z-]+)"`)

	var source strings.Builder
	for _, file := range findFiles(t, "tests/workloads", ".go") {
		source.WriteString(readFile(t, file))
	}
	exists := map[string]bool{}
	for _, m := range declaration.FindAllStringSubmatch(source.String(), -1) {
		exists[m[1]] = true
	}

	rows := regexp.MustCompile(`(?m)^\| (.*) \| .* \| (.*) \|$`).FindAllStringSubmatch(readFile(t, page), -1)
	if len(rows) < 20 {
		t.Fatalf("found only %d rows", len(rows))
	}
	for _, row := range rows {
		action, work := row[1], row[2]
		if action == "action" || strings.HasPrefix(work, "none: ") {
			continue
		}

		names := backquoted.FindAllStringSubmatch(work, -1)
		if len(names) == 0 {
			t.Errorf("%s names no workload for %q", page, action)
		}
		for _, name := range names {
			if !exists[name[1]] {
				t.Errorf("%s: there is no workload %s", page, name[1])
			}
		}
	}
}
