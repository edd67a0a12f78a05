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

const (
	protocolPage   = "doc/internals/protocol.md" // the index, whose name the comments cite
	protocolDir    = "doc/internals/protocol"    // the pages with the rules
	invariantsPage = protocolDir + "/invariants.md"
)

var (
	ruleHeading  = regexp.MustCompile(`(?m)^## ([CDFLPKSUWV][0-9]+)\. `)
	invariantRow = regexp.MustCompile(`(?m)^\| (I[0-9]+) \|`)
	keptIn       = regexp.MustCompile(`\*Kept in\*([^*\n]*)`)
	shownBy      = regexp.MustCompile(`\*Shown by\*(.*)`)
	// ruleCitation matches "protocol.md K5 and K8".
	ruleCitation = regexp.MustCompile(`protocol\.md ((?:(?:, | and | to )?[CDFLPKSUWVI][0-9]+)+)`)
	ruleNumber   = regexp.MustCompile(`[CDFLPKSUWVI][0-9]+`)
	backquoted   = regexp.MustCompile("`([^`]+)`")
	doubleQuoted = regexp.MustCompile(`"([^"]+)"`)
)

// A protocolRule is a section of a page in protocolDir.
type protocolRule struct {
	page string // the file's name
	text string // from the title up to the next rule
}

// protocolRules returns the rules by their numbers.
func protocolRules(t *testing.T) map[string]protocolRule {
	t.Helper()
	rules := map[string]protocolRule{}
	for _, file := range findFiles(t, protocolDir, ".md") {
		page := readFile(t, file)
		for _, at := range ruleHeading.FindAllStringSubmatchIndex(page, -1) {
			number := page[at[2]:at[3]]
			if _, duplicate := rules[number]; duplicate {
				t.Errorf("%s is defined twice", number)
			}
			text, _, _ := strings.Cut(page[at[1]:], "\n## ")
			rules[number] = protocolRule{page: path.Base(file), text: text}
		}
	}
	if len(rules) < 40 {
		t.Fatalf("found only %d rules", len(rules))
	}
	return rules
}

// allAfter returns the text that follows each occurrence of the label, which is keptIn or shownBy.
func (r protocolRule) allAfter(label *regexp.Regexp) string {
	var parts []string
	for _, m := range label.FindAllStringSubmatch(r.text, -1) {
		parts = append(parts, m[1])
	}
	return strings.Join(parts, "\n")
}

// Comments cite a rule by its number alone, so a reader needs the index to find its page.
func TestIndexListsEveryProtocolRule(t *testing.T) {
	index := readFile(t, protocolPage)
	for number, rule := range protocolRules(t) {
		if link := "[" + number + "](protocol/" + rule.page + "#"; !strings.Contains(index, link) {
			t.Errorf("%s has no link that begins with %s", protocolPage, link)
		}
	}
}

// Each rule, or each of its parts, ends with "*Kept in* `path`, ... *Shown by* `Test`, "injected bug", ...".
func TestProtocolRulesNameExistingCodeAndTests(t *testing.T) {
	tests := testNames(t)
	simulator := readSource(t, "tests/sim")

	for number, rule := range protocolRules(t) {
		evidence := rule.allAfter(shownBy)
		if strings.TrimSpace(evidence) == "" {
			t.Errorf("%s names no test", number)
		}
		for _, m := range backquoted.FindAllStringSubmatch(evidence, -1) {
			if !tests[m[1]] {
				t.Errorf("%s: there is no test %s", number, m[1])
			}
		}
		for _, quoted := range doubleQuoted.FindAllString(evidence, -1) {
			if !strings.Contains(simulator, quoted) {
				t.Errorf("%s: the simulator has no injected bug %s", number, quoted)
			}
		}
		for _, m := range backquoted.FindAllStringSubmatch(rule.allAfter(keptIn), -1) {
			if _, err := os.Stat(filepath.Join(repoRoot, m[1])); err != nil && strings.HasPrefix(m[1], "internal/") {
				t.Errorf("%s: %v", number, err)
			}
		}
	}
}

func TestCodeCitesEveryProtocolRuleAndNoOther(t *testing.T) {
	rules := protocolRules(t)
	defined := slices.Collect(maps.Keys(rules))
	for _, m := range invariantRow.FindAllStringSubmatch(readFile(t, invariantsPage), -1) {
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
