package event

import (
	"fmt"
	"go/format"
	"go/token"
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

		if !token.IsExported(d.Name) || d.Class == "" || d.Text == "" {
			t.Errorf("%s has no exported name, no class or no text", d.Code)
		}
	}
}

func TestConstantsAreCurrent(t *testing.T) {
	var b strings.Builder
	b.WriteString(`// Code generated from catalog_*.go by "go test ./internal/event -update". DO NOT EDIT.` + "\n\n")
	b.WriteString("package event\n\n")
	b.WriteString("// The codes of the catalog. To find the Definition of one, search for its value.\nconst (\n")
	for _, d := range Catalog() {
		fmt.Fprintf(&b, "%s Code = %q\n", d.Name, d.Code)
	}
	b.WriteString(")\n")

	source, err := format.Source([]byte(b.String()))
	if err != nil {
		t.Fatalf("a definition has no valid Name: %v", err)
	}
	compareGenerated(t, "codes.go", string(source))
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

func TestFirstAdviceLosesNoData(t *testing.T) {
	for _, d := range Catalog() {
		if err := CheckRemedy(d.Remedy); err != nil {
			t.Errorf("%s: %v", d.Code, err)
		}
	}

	safe, restore := Action{Do: "look"}, Action{Do: "restore", Command: RestoreCommand}
	for _, remedy := range [][]Action{{safe, restore}, {{Do: "drop", LastResort: true}, safe}} {
		if CheckRemedy(remedy) == nil {
			t.Errorf("%v was accepted", remedy)
		}
	}
}

func TestUnknownCodeIsDisplayedAsItIs(t *testing.T) {
	const code Code = "of-a-later-version"
	if got := code.Text(); got != string(code) {
		t.Errorf("text = %q, want the code", got)
	}
}
