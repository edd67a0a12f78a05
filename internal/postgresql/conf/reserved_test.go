package conf

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite testdata/parameters.txt")

// testdata/parameters.txt lists every parameter that a configuration file can set in PostgreSQL 13 to
// 19, the versions that have it, and how it is treated in pgParameters. Add the parameters of a new
// version there, and check for each whether it could override something that the keeper manages, or
// lock the keeper out.
func TestTreatmentOfEveryParameter(t *testing.T) {
	path := filepath.Join("testdata", "parameters.txt")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for line := range strings.Lines(string(b)) {
		list, _, _ := strings.Cut(strings.TrimSpace(line), ":")
		name, _, _ := strings.Cut(list, " ")
		out.WriteString(list + ": " + treatment(name) + "\n")
	}
	if *update {
		if err := os.WriteFile(path, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if got := out.String(); got != string(b) {
		was := strings.Split(string(b), "\n")
		for i, line := range strings.Split(got, "\n") {
			if i >= len(was) || line != was[i] {
				t.Errorf("%s\nis not what %s says; go test ./internal/postgresql/conf -update writes it", line, path)
			}
		}
	}
}

// treatment describes what Parameters does with a user parameter.
func treatment(name string) string {
	const odd = "1234"
	out, warnings := Parameters(ParametersInput{
		User: map[string]string{name: odd}, UsePgrewind: true,
		Synchronous: true, Major: MinMajor,
	})
	value, given := out[name]
	switch {
	case len(warnings) > 0:
		return "ignored, " + warnings[0].Reason
	case given && value != odd:
		return "the keeper's"
	}
	return "the user's"
}
