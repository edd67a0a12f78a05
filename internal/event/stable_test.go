package event

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// goldenLines returns the lines of a file in testdata, without comments.
func goldenLines(t *testing.T, name string) []string {
	t.Helper()
	data, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "#") })
}

func TestStoredNamesAreStable(t *testing.T) {
	for _, line := range goldenLines(t, "stored_names.golden") {
		field, name, _ := strings.Cut(line, "\t")
		code := Code(field)
		if got := code.StoredName(); got != name {
			t.Errorf("%s is stored as %q, want %q", code, got, name)
		}
		if got := ParseStoredName(name); got != code {
			t.Errorf("ParseStoredName(%q) = %s, want %s", name, got, code)
		}
		if got := code.Class(); got != ClassHistory {
			t.Errorf("%s has class %q, want %q", code, got, ClassHistory)
		}
	}
}

func TestProblemCodesAreStable(t *testing.T) {
	var got []string
	for _, d := range Catalog() {
		if d.Class == ClassProblem {
			got = append(got, string(d.Code))
		}
	}

	want := goldenLines(t, "problem_codes.golden")
	for _, code := range want {
		if !slices.Contains(got, code) {
			t.Errorf("problem code %s was removed or renamed", code)
		}
	}
	for _, code := range got {
		if !slices.Contains(want, code) {
			t.Errorf("problem code %s is new: add it to testdata/problem_codes.golden", code)
		}
	}
}
