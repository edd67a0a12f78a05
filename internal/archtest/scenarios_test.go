package archtest

import (
	"fmt"
	"go/ast"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestScenariosAreShownByTestsThatExist reads the table tests/SCENARIOS.md.
func TestScenariosAreShownByTestsThatExist(t *testing.T) {
	text, err := os.ReadFile("../../tests/SCENARIOS.md")
	if err != nil {
		t.Fatal(err)
	}
	files := repository(t)
	tests := testNames(files)
	row := regexp.MustCompile(`(?m)^\| ([A-Z][A-Za-z0-9., -]*) \| .* \| (.*) \|$`)
	name := regexp.MustCompile("`([^`]+)`")
	rows := row.FindAllStringSubmatch(string(text), -1)
	if len(rows) < 90 {
		t.Fatalf("only %d rows are read", len(rows))
	}
	for _, r := range rows {
		if r[1] == "Id" {
			continue
		}
		names := name.FindAllStringSubmatch(r[2], -1)
		if len(names) == 0 {
			t.Errorf("%s: no test", r[1])
		}
		for _, m := range names {
			if err := shownBy(tests, m[1]); err != nil {
				t.Errorf("%s: %v", r[1], err)
			}
		}
	}
}

// TestEachRowOfOperationsIsShown compares the table of doc/operations.md with that of
// tests/SCENARIOS.md, which names the tests.
func TestEachRowOfOperationsIsShown(t *testing.T) {
	page, err := os.ReadFile("../../doc/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	scenarios, err := os.ReadFile("../../tests/SCENARIOS.md")
	if err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile("../../tests/integration/operations_test.go")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile(`(?m)^\| \*\*(.*?)\*\*.*\| (.*) \|$`).FindAllStringSubmatch(string(page), -1)
	if len(rows) < 20 {
		t.Fatalf("only %d rows are read", len(rows))
	}
	command := regexp.MustCompile("`(stolonctl (?:update|removekeeper)[^`]*)`")
	for _, r := range rows {
		if !strings.Contains(string(scenarios), " | "+r[1]+" | ") {
			t.Errorf("no test is named for %q", r[1])
		}
		for _, m := range command.FindAllStringSubmatch(r[2], -1) {
			if m[1] != "stolonctl update" && !strings.Contains(string(script), "`"+m[1]) {
				t.Errorf("%q tells to type %q, which no test does", r[1], m[1])
			}
		}
	}
}

// testNames returns the names of all test functions.
func testNames(files []File) map[string]bool {
	tests := map[string]bool{}
	for _, f := range files {
		for _, d := range f.AST.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && f.Test {
				tests[fn.Name.Name] = true
			}
		}
	}
	return tests
}

// shownBy returns an error unless name is a test function or a decide script.
func shownBy(tests map[string]bool, name string) error {
	if strings.HasSuffix(name, ".txt") {
		_, err := os.Stat("../sentinel/plan/testdata/" + name)
		return err
	}
	if !tests[name] {
		return fmt.Errorf("there is no %s", name)
	}
	return nil
}
