package status_test

import (
	"os"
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
		sentinels: []string{"db1-b117b157", "db2-fbba7226", "db3-5a2edba6"},
		proxies:   []string{"db1-650dac2b", "db2-3c5502f3", "db3-90aca204"},
	}
}

func TestManualShowsCurrentStatus(t *testing.T) {
	s := newFixtureOf(exampleCluster())
	s.silenceKeeper("db1", 8*time.Second)
	s.verdicts.KeptWithoutKeeper = true

	text := status.RenderStatus(s.build(), status.Style{Width: 80})
	doctest.Section(t, "../../doc/operations/status.md", "status", codeBlock(text), *update)
}

// testdata/history.json is the history of a failover in that cluster, as the playbook installs it. Two of its hosts had
// other names, which are replaced by db2 and db3.
func TestManualShowsCurrentExplanation(t *testing.T) {
	recorded, err := os.ReadFile("testdata/history.json")
	if err != nil {
		t.Fatal(err)
	}

	failover := cluster.ParseHistory(recorded).MasterChanges()[0]
	text := status.RenderExplanation(failover, time.UTC, status.Style{Width: 80})
	doctest.Section(t, "../../doc/operations/failover.md", "explanation", codeBlock(text), *update)
}

func codeBlock(text string) string { return "```\n" + text + "```\n" }
