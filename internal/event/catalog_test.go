package event

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	codePattern        = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	placeholderPattern = regexp.MustCompile(`\{(\w+)\}`)
)

func TestCodesAreUniqueAndWellFormed(t *testing.T) {
	seen := map[Code]bool{}
	for _, d := range Catalog() {
		if seen[d.Code] || !codePattern.MatchString(string(d.Code)) {
			t.Errorf("code %q is malformed or defined twice", d.Code)
		}
		seen[d.Code] = true

		if d.Class == "" || d.Text == "" {
			t.Errorf("%s has no class or no text", d.Code)
		}
		if got := ParseStoredName(d.Code.StoredName()); d.Class == ClassHistory && got != d.Code {
			t.Errorf("%s is read back from the history as %s", d.Code, got)
		}
	}
}

func TestEveryCodeConstantIsDefined(t *testing.T) {
	files, err := filepath.Glob("catalog_*.go")
	if err != nil {
		t.Fatal(err)
	}

	constant := regexp.MustCompile(`(?m)^\s+\w+\s+Code = "(.*)"$`)
	count := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range constant.FindAllSubmatch(source, -1) {
			count++
			if _, ok := definitions[Code(match[1])]; !ok {
				t.Errorf("%s: code %s has no definition", file, match[1])
			}
		}
	}
	if want := len(Catalog()); count != want {
		t.Errorf("found %d constants, want %d", count, want)
	}
}

func TestTemplatesUseOnlyDeclaredParameters(t *testing.T) {
	for _, d := range Catalog() {
		declared := slices.Concat(d.Params, []string{"db", "keeper", "proxy"})
		for _, template := range d.templates() {
			for _, match := range placeholderPattern.FindAllStringSubmatch(template, -1) {
				if !slices.Contains(declared, match[1]) {
					t.Errorf("%s uses %s, which is not in its Params", d.Code, match[0])
				}
			}
		}
		if d.Class != ClassReason && placeholderPattern.MatchString(d.Text) {
			t.Errorf("%s: Text is %q, want a constant message", d.Code, d.Text)
		}
	}
}

// Scripts and alerts that were written for 0.17 match these lines.
func TestLogLinesOf017AreKept(t *testing.T) {
	for _, line := range goldenLines(t, "log_lines_017.golden") {
		fields := strings.Split(line, "\t")
		code, want := Code(fields[0]), fields[1:]
		if got := code.LogLines(); !slices.Equal(got, want) {
			t.Errorf("%s logs %q, want %q", code, got, want)
		}
	}
}

func TestUnknownCodeIsDisplayedAsItIs(t *testing.T) {
	code := ParseStoredName("written by a later version")
	if code.Text() != "written by a later version" || code.StoredName() != "written by a later version" {
		t.Errorf("text = %q, stored name = %q, want both unchanged", code.Text(), code.StoredName())
	}
}
