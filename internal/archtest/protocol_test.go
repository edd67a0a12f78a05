package archtest

import (
	"go/ast"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const protocolPage = "doc/internals/protocol.md"

var (
	ruleHeading  = regexp.MustCompile(`(?m)^### ([CDFLPKSUWV][0-9]+)\. `)
	invariantRow = regexp.MustCompile(`(?m)^\| (I[0-9]+) \|`)
	// ruleCitation matches "protocol.md K5 and K8".
	ruleCitation = regexp.MustCompile(`protocol\.md ((?:(?:, | and | to )?[CDFLPKSUWVI][0-9]+)+)`)
	ruleNumber   = regexp.MustCompile(`[CDFLPKSUWVI][0-9]+`)
	backquoted   = regexp.MustCompile("`([^`]+)`")
	doubleQuoted = regexp.MustCompile(`"([^"]+)"`)
)

// protocolRules returns the text of each rule of protocol.md, by its number.
func protocolRules(t *testing.T) map[string]string {
	t.Helper()
	page := readFile(t, protocolPage)
	rules := map[string]string{}
	for _, at := range ruleHeading.FindAllStringSubmatchIndex(page, -1) {
		number := page[at[2]:at[3]]
		if _, duplicate := rules[number]; duplicate {
			t.Errorf("%s is defined twice", number)
		}
		rules[number], _, _ = strings.Cut(page[at[1]:], "\n#")
	}
	if len(rules) < 40 {
		t.Fatalf("found only %d rules", len(rules))
	}
	return rules
}

// Each rule ends with "*Kept in* `path`, ... *Shown by* `Test`, "injected bug", ...".
func TestProtocolRulesNameExistingCodeAndTests(t *testing.T) {
	tests := testNames(t)
	simulator := readSource(t, "tests/sim")

	for number, text := range protocolRules(t) {
		text, shownBy, _ := strings.Cut(text, "*Shown by*")
		_, keptIn, _ := strings.Cut(text, "*Kept in*")

		if strings.TrimSpace(shownBy) == "" {
			t.Errorf("%s names no test", number)
		}
		for _, m := range backquoted.FindAllStringSubmatch(shownBy, -1) {
			if !tests[m[1]] {
				t.Errorf("%s: there is no test %s", number, m[1])
			}
		}
		for _, quoted := range doubleQuoted.FindAllString(shownBy, -1) {
			if !strings.Contains(simulator, quoted) {
				t.Errorf("%s: the simulator has no injected bug %s", number, quoted)
			}
		}
		for _, m := range backquoted.FindAllStringSubmatch(keptIn, -1) {
			if _, err := os.Stat(filepath.Join(repoRoot, m[1])); err != nil && strings.HasPrefix(m[1], "internal/") {
				t.Errorf("%s: %v", number, err)
			}
		}
	}
}

func TestCodeCitesEveryProtocolRuleAndNoOther(t *testing.T) {
	rules := protocolRules(t)
	defined := slices.Collect(maps.Keys(rules))
	for _, m := range invariantRow.FindAllStringSubmatch(readFile(t, protocolPage), -1) {
		defined = append(defined, m[1])
	}

	cited := map[string]bool{} // outside of test files
	for _, f := range repository(t) {
		for _, comment := range f.AST.Comments {
			for _, number := range citedRules(comment.Text()) {
				if !slices.Contains(defined, number) {
					t.Error(f.finding(comment.Pos(), "cites %s, which is not in %s", number, protocolPage))
				}
				cited[number] = cited[number] || !f.Test
			}
		}
	}

	for number := range rules {
		if !cited[number] {
			t.Errorf("no comment in the code cites %s %s", protocolPage, number)
		}
	}
}

// citedRules returns the numbers of the rules and invariants that a comment cites.
func citedRules(comment string) []string {
	var numbers []string
	for _, m := range ruleCitation.FindAllStringSubmatch(strings.Join(strings.Fields(comment), " "), -1) {
		numbers = append(numbers, ruleNumber.FindAllString(m[1], -1)...)
	}
	return numbers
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
