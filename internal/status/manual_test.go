package status_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/doctest"
	"stolon/internal/status"
)

// exampleCluster returns the cluster of doc/getting-started/install.md, which all samples of the manual show.
func exampleCluster() members {
	return members{
		cluster:   "main",
		port:      "5433",
		keepers:   [3]string{"db1", "db2", "db3"},
		addresses: [3]string{"10.77.0.11", "10.77.0.12", "10.77.0.13"},
		sentinels: []string{"db3-1259344c", "db1-5a1c07de", "db2-97f3ab21"},
		proxies:   []string{"db1-0c2e9b1f", "db2-ce81f9c9", "db3-d81b6a33"},
	}
}

func TestManualShowsCurrentStatus(t *testing.T) {
	s := newFixtureOf(exampleCluster())
	s.silenceKeeper("db1", 8*time.Second)
	s.verdicts.KeptWithoutKeeper = true

	text := status.RenderStatus(s.build(), status.Style{Width: 80})
	doctest.Section(t, "../../doc/operations/status.md", "status", codeBlock(text), *update)
}

// testdata/history.json is the history of a real failover in a cluster on one machine. Its processes get the names of
// the example cluster, and all else is shown as it was recorded.
func TestManualShowsCurrentExplanation(t *testing.T) {
	recorded, err := os.ReadFile("testdata/history.json")
	if err != nil {
		t.Fatal(err)
	}
	m := exampleCluster()
	renamed := strings.NewReplacer(
		"keeper1", m.keepers[0], "keeper2", m.keepers[1], "keeper0", m.keepers[2],
		"vm-1259344c", m.sentinels[0], "vm-ce81f9c9", m.proxies[1],
	).Replace(string(recorded))

	failover := cluster.ParseHistory([]byte(renamed)).MasterChanges()[0]
	text := status.RenderExplanation(failover, time.UTC, status.Style{Width: 80})
	doctest.Section(t, "../../doc/operations/failover.md", "explanation", codeBlock(text), *update)
}

func codeBlock(text string) string { return "```\n" + text + "```\n" }
