package status

import (
	"os"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

// doc/operations/failover.md explains a real failover, whose history is in testdata/history.json, as
// "stolonctl history --explain" does.
func TestDocumentationShowsCurrentHistory(t *testing.T) {
	page, err := os.ReadFile("../../doc/operations/failover.md")
	if err != nil {
		t.Fatal(err)
	}
	recorded, err := os.ReadFile("testdata/history.json")
	if err != nil {
		t.Fatal(err)
	}

	text := RenderExplanation(cluster.ParseHistory(recorded).MasterChanges()[0], time.UTC, Style{Width: 80})
	if !strings.Contains(string(page), "\n```\n"+text+"```\n") {
		t.Errorf("doc/operations/failover.md doesn't show this:\n%s", text)
	}
}
