package status

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

var findingSections = []struct {
	severity      event.Severity
	plural, title string
}{
	{event.Critical, "critical", "Critical (clients suffer now, or would at the next failure)"},
	{event.Warning, "warnings", "Warnings (the next failure would do more harm than necessary)"},
	{event.Note, "notes", "Notes"},
}

// RenderFindings returns the output of "stolonctl doctor": the problems, grouped by severity.
func RenderFindings(clusterName string, problems []event.Problem, s Style) string {
	var counts []string
	var body strings.Builder
	for _, section := range findingSections {
		matching := slices.DeleteFunc(slices.Clone(problems), func(p event.Problem) bool {
			return p.Severity != section.severity
		})
		switch len(matching) {
		case 0:
			continue
		case 1:
			counts = append(counts, fmt.Sprintf("1 %s", section.severity))
		default:
			counts = append(counts, fmt.Sprintf("%d %s", len(matching), section.plural))
		}

		body.WriteString("\n" + section.title + ":\n")
		for _, p := range matching {
			body.WriteString(problemItem(p, s))
		}
	}

	if strings.Contains(body.String(), "doc/") {
		body.WriteString("\nThe directory doc is in stolon's sources, and with its packages in /usr/share/stolon.\n")
	}

	if len(counts) == 0 {
		counts = []string{"no problems found"}
	}
	return fmt.Sprintf("Cluster %s: %s.\n%s", cluster.Printable(clusterName), strings.Join(counts, ", "), &body)
}
