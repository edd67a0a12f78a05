package archtest

import (
	"go/ast"
	"path"
	"regexp"
	"strings"
	"testing"
)

func TestScenariosNameExistingTests(t *testing.T) {
	tests := testNames(t)
	row := regexp.MustCompile(`(?m)^\| ([A-Z][A-Za-z0-9., -]*) \| .* \| (.*) \|$`)
	rows := row.FindAllStringSubmatch(readFile(t, "tests/SCENARIOS.md"), -1)
	if len(rows) < 90 {
		t.Fatalf("found only %d rows in tests/SCENARIOS.md", len(rows))
	}

	for _, r := range rows {
		id, shownBy := r[1], r[2]
		if id == "Id" {
			continue
		}
		names := backquoted.FindAllStringSubmatch(shownBy, -1)
		if len(names) == 0 {
			t.Errorf("%s names no test", id)
		}
		for _, m := range names {
			if !tests[m[1]] {
				t.Errorf("%s: there is no test %s", id, m[1])
			}
		}
	}
}

// Each row of the table in doc/operations/runbook.md must be in tests/SCENARIOS.md, which names its tests.
func TestEveryOperationIsTested(t *testing.T) {
	scenarios := readFile(t, "tests/SCENARIOS.md")
	integrationTests := readSource(t, "tests/integration")
	row := regexp.MustCompile(`(?m)^\| \*\*(.*?)\*\*.*\| (.*) \|$`)
	rows := row.FindAllStringSubmatch(readFile(t, "doc/operations/runbook.md"), -1)
	if len(rows) < 20 {
		t.Fatalf("found only %d rows in doc/operations/runbook.md", len(rows))
	}

	command := regexp.MustCompile("`(stolonctl (?:update|removekeeper)[^`]*)`")
	for _, r := range rows {
		operation, steps := r[1], r[2]
		if !strings.Contains(scenarios, " | "+operation+" | ") {
			t.Errorf("tests/SCENARIOS.md has no row for %q", operation)
		}
		for _, m := range command.FindAllStringSubmatch(steps, -1) {
			if m[1] != "stolonctl update" && !strings.Contains(integrationTests, "`"+m[1]) {
				t.Errorf("%q says to run %q, which no test does", operation, m[1])
			}
		}
	}
}

// testNames returns the names of all test functions, and of the sentinel's decision scripts.
func testNames(t *testing.T) map[string]bool {
	t.Helper()
	tests := map[string]bool{}
	for _, f := range repository(t) {
		for _, d := range f.AST.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && f.Test {
				tests[fn.Name.Name] = true
			}
		}
	}
	for _, script := range findFiles(t, "internal/sentinel", ".txt") {
		tests[path.Base(script)] = true
	}
	return tests
}
