package event

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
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
	}
}

func TestEveryCodeConstantIsDefined(t *testing.T) {
	files, err := filepath.Glob("catalog_*.go")
	if err != nil {
		t.Fatal(err)
	}

	constant := regexp.MustCompile(`(?m)^(?:const)?\s+\w+\s+Code = "(.*)"$`)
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
		templates := []string{d.Detail, d.Message}
		for _, a := range d.Remedy {
			templates = append(templates, a.Do, a.Command)
		}
		for _, template := range templates {
			for _, match := range placeholderPattern.FindAllStringSubmatch(template, -1) {
				if !slices.Contains(declared, match[1]) {
					t.Errorf("%s uses %s, which is not in its Params", d.Code, match[0])
				}
			}
		}
		if placeholderPattern.MatchString(d.Text) {
			t.Errorf("%s: Text is %q, want a constant message", d.Code, d.Text)
		}
	}
}

func TestUnknownCodeIsDisplayedAsItIs(t *testing.T) {
	const code Code = "of-a-later-version"
	if got := code.Text(); got != string(code) {
		t.Errorf("text = %q, want the code", got)
	}
}
