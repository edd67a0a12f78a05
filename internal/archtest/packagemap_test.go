package archtest

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The package map names each package below internal, and no other. The pure ones are bold.
func TestPackageMapIsComplete(t *testing.T) {
	const page = "doc/internals/architecture.md"
	documentedAsPure := map[string]bool{}
	firstCell := regexp.MustCompile("(?m)^\\| (\\**`.*?) \\|")
	name := regexp.MustCompile("(\\*\\*)?`([a-z0-9/]+)`")
	for _, cell := range firstCell.FindAllStringSubmatch(readFile(t, page), -1) {
		for _, m := range name.FindAllStringSubmatch(cell[1], -1) {
			documentedAsPure["internal/"+m[2]] = m[1] != ""
		}
	}

	isPure := map[string]bool{}
	pure := strings.Split(readFile(t, "internal/archtest/pure.txt"), "\n")
	for _, f := range repository(t) {
		if strings.HasPrefix(f.Package, "internal/") {
			isPure[f.Package] = slices.Contains(pure, f.Package)
		}
	}

	for _, p := range slices.Sorted(maps.Keys(isPure)) {
		if bold, ok := documentedAsPure[p]; !ok {
			t.Errorf("%s lacks the package %s", page, p)
		} else if bold != isPure[p] {
			t.Errorf("%s: %s is bold: %t, want %t, as in pure.txt", page, p, bold, isPure[p])
		}
		delete(documentedAsPure, p)
	}
	for p := range documentedAsPure {
		t.Errorf("%s names the package %s, which doesn't exist", page, p)
	}
}
