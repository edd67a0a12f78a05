package doctor

import (
	"fmt"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/report"
)

// Text returns the findings as text for a terminal.
func Text(name string, findings []Finding, s report.Style) string {
	var b, counts strings.Builder
	for _, severity := range []Severity{Critical, Warning, Note} {
		n := 0
		for _, f := range findings {
			if f.Severity != severity {
				continue
			}
			if n++; n == 1 {
				b.WriteString("\n" + title(severity) + ":\n")
			}
			b.WriteString(report.ListItem(f.Problem, s))
		}
		if n > 0 {
			fmt.Fprintf(&counts, ", %d %s", n, severity)
		}
		if n > 1 && severity != Critical {
			counts.WriteString("s")
		}
	}
	if len(findings) == 0 {
		return fmt.Sprintf("Cluster %s: no problems found.\n", cluster.Printable(name))
	}
	return fmt.Sprintf("Cluster %s: %s.\n", cluster.Printable(name), counts.String()[2:]) + b.String()
}

// title returns the heading above the findings of one severity.
func title(s Severity) string {
	return map[Severity]string{
		Critical: "Critical (clients suffer now, or would at the next failure)", Warning: "Warnings (the next failure would do more harm than necessary)", Note: "Notes",
	}[s]
}

// ExitCode returns 2 if there is a critical finding, 1 if there is a warning, and 0 otherwise.
func ExitCode(findings []Finding) int {
	code := 0
	for _, f := range findings {
		code = max(code, 2-f.Severity.rank())
	}
	return code
}
