package status

import (
	"os"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

// doc/operations/failover.md shows the history of a real failover, which is in testdata/history.json, as
// "stolonctl history" prints it.
func TestDocumentationShowsCurrentHistory(t *testing.T) {
	page, err := os.ReadFile("../../doc/operations/failover.md")
	if err != nil {
		t.Fatal(err)
	}
	recorded, err := os.ReadFile("testdata/history.json")
	if err != nil {
		t.Fatal(err)
	}
	h, style := cluster.ParseHistory(recorded), Style{Width: 80}
	explained := RenderExplanation(h.MasterChanges()[0], time.UTC, style)
	for _, text := range []string{RenderHistory(h, 5, time.UTC, style), explained} {
		if !strings.Contains(string(page), "\n```\n"+text+"```\n") {
			t.Errorf("doc/operations/failover.md doesn't show this:\n%s", text)
		}
	}
}
