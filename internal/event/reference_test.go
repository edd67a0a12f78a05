package event

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "regenerate codes.go and the reference page")

const referencePath = "../../doc/reference/events.md"

const referenceIntroduction = `# Events and problems
<!-- Generated from internal/event by "go test ./internal/event -update". Do not edit. -->

A *problem* is a condition that holds now, and that stolonctl lists in [status and doctor](../operations/status.md). An
*event* is something that has happened, and is kept in the cluster's history. Each has a code that never changes,
whereas its text may be reworded, so match the codes in scripts and alerts.
`

const problemIntroduction = `A **critical** problem affects clients now, or will at the next failure. A **warning**
means that the next failure would do more harm than necessary. A **note** may describe what you intend. Both commands
print each problem with its remedy.`

func TestReferencePageIsCurrent(t *testing.T) { compareGenerated(t, referencePath, referencePage()) }

// compareGenerated checks the content of a generated file. With -update it writes the file first.
func compareGenerated(t *testing.T, path, want string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf(`%s is out of date: run "go test ./internal/event -update"`, path)
	}
}

func referencePage() string {
	var b strings.Builder
	b.WriteString(referenceIntroduction)
	heading := func(title, introduction string) { fmt.Fprintf(&b, "\n%s\n\n%s\n", title, introduction) }

	heading("## Problems", problemIntroduction)
	problems := func(title string, definitions ...[]Definition) {
		fmt.Fprintf(&b, "\n### %s\n", title)
		writeTable(&b, ofClass(slices.Concat(definitions...), ClassProblem), "severity | meaning",
			func(d Definition) []string { return []string{d.Severity.forProblem().String(), d.Text} })
	}
	problems("In status and doctor", statusProblems, sentinelEvents, upgradeEvents)
	problems("In both commands, and in the metric `stolon_keeper_problem`", keeperEvents)
	problems("Only in doctor", doctorProblems)

	heading("## History", "`stolonctl history` prints the text. Its JSON has the code in the field `code`.")
	writeTable(&b, ofClass(Catalog(), ClassHistory), "text", func(d Definition) []string {
		return []string{d.Text}
	})
	return b.String()
}

func ofClass(all []Definition, class Class) []Definition {
	return slices.DeleteFunc(slices.Clone(all), func(d Definition) bool { return d.Class != class })
}

// writeTable writes a table whose first column is the code.
func writeTable(b *strings.Builder, rows []Definition, titles string, cells func(Definition) []string) {
	fmt.Fprintf(b, "\n| code | %s |\n|%s\n", titles, strings.Repeat("---|", 2+strings.Count(titles, "|")))
	for _, d := range rows {
		fmt.Fprintf(b, "| `%s` | %s |\n", d.Code, strings.Join(cells(d), " | "))
	}
}
