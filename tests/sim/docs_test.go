package sim

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"stolon/tests/sim/invariants"
	"stolon/tests/sim/scenarios"
)

func readDoc(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../doc/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestInvariantsMatchProtocol(t *testing.T) {
	index := readDoc(t, "internals/protocol.md")
	table := readDoc(t, "internals/protocol/invariants.md")
	var ids []string
	for _, invariant := range invariants.All() {
		id := string(invariant.ID)
		ids = append(ids, id)
		isNumbered := id != strings.ToLower(id)
		if isNumbered && !strings.Contains(table, "\n| "+id+" |") && !strings.Contains(index, "["+id+"](") {
			t.Errorf("protocol.md has no rule or invariant %s", id)
		}
	}

	for _, row := range regexp.MustCompile(`(?m)^\| (I\d+) \|`).FindAllStringSubmatch(table, -1) {
		if !slices.Contains(ids, row[1]) {
			t.Errorf("protocol/invariants.md has the invariant %s, which the simulation lacks", row[1])
		}
	}
}

func TestUpgradesMatchGuide(t *testing.T) {
	_, table, found := strings.Cut(readDoc(t, "getting-started/upgrade.md"), "| replaced | what happens |\n|---|---|\n")
	if !found {
		t.Fatal("doc/getting-started/upgrade.md has no table of replacements")
	}

	table, _, _ = strings.Cut(table, "\n\n")
	for line := range strings.SplitSeq(table, "\n") {
		row, _, _ := strings.Cut(strings.TrimPrefix(line, "| "), " |")
		if scenarios.Upgrades()[row] == nil {
			t.Errorf("doc/getting-started/upgrade.md has the row %q, but no upgrade has that name", row)
		}
	}
}
