//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// protocol.md S8
func TestSlowSyncStandbyIsReplacedAndReported(t *testing.T) {
	t.Parallel()
	c := startSyncCluster(t, nil)
	crawl := func(k *harness.Keeper) func() { return harness.Crawl(t, k.ServerProcesses("walreceiver")...) }
	awaitOnlyListed := func(k *harness.Keeper) {
		t.Helper()
		began, want := time.Now(), []string{c.DB(k).UID}
		c.AwaitData(2*waitTimeout, "commits wait only for "+k.UID, func(cd *cluster.ClusterData) bool {
			return slices.Equal(cd.Master().Spec.SynchronousStandbys, want)
		})
		t.Logf("%s was listed after %s", k.UID, time.Since(began).Round(time.Millisecond))
	}
	awaitReported := func(standbys int) {
		t.Helper()
		harness.AwaitEvery(t, time.Second, 2*waitTimeout, "the slow standbys are reported", func() (string, bool) {
			slow := slices.DeleteFunc(c.Problems("status"), func(p event.Problem) bool { return p.Code != event.StandbySlow })
			return fmt.Sprint(slow), len(slow) == standbys
		})
	}

	endFirst := crawl(c.sync)
	awaitOnlyListed(c.spare)
	c.AwaitHistory(waitTimeout, c.sync.UID+" is slow")
	c.writer.AwaitRows(t, 2*waitTimeout, 1000) // the keeper sees that the replacement has helped
	awaitReported(1)
	endFirst()

	// Both are slow, at the same moments.
	generation := c.DB(c.master).Generation
	receivers := slices.Concat(c.sync.ServerProcesses("walreceiver"), c.spare.ServerProcesses("walreceiver"))
	endBoth := harness.Crawl(t, receivers...)
	c.AwaitProblem(2*waitTimeout, "status", "All standbys are slow")
	awaitReported(1)
	if got := c.DB(c.master).Generation; got != generation {
		t.Errorf("the master has generation %d, want %d, because no standby is faster", got, generation)
	}
	endBoth()

	endSecond := crawl(c.spare)
	awaitOnlyListed(c.sync)
	endSecond()
	awaitReported(0)
	c.writer.WantAll(t, c.Proxies[0].SQL())
}
