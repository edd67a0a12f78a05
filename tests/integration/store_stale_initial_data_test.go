//go:build integration

package integration

import (
	"encoding/json"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// Cluster data from just after "stolonctl init" is restored, twice. The cluster's data is neither set
// aside nor overwritten, and is served again when the newest cluster data is restored.
func TestInitialClusterDataIsRestored(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	old := c.Data().Cluster.UID
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(nil)))
	awaitNormal(c, old)
	c.AwaitHealthy(2*waitTimeout, 2)
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select 1", "1")
	c.Proxies[0].SQL().Query("create table rows (n int)")
	c.Proxies[0].SQL().Query(insert(1))
	keptBefore := kept(t, c)

	newest := c.Ctl("clusterdata", "read")
	text, err := json.Marshal(cluster.New(c.Data().Cluster.UID, c.Data().Cluster.Spec, time.Now()))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		write(t, c, string(text))
		// A keeper that has not reported since may be chosen; then it refuses.
		awaitProblem(t, c, "the store wiped or swapped?", "stolonctl clusterdata write")
		harness.Consistently(t, 5*time.Second, "nothing is made or set aside", func() (string, bool) {
			cd, now := c.Data(), kept(t, c)
			return harness.Summary(cd) + now, cd.Cluster.Status.Phase == cluster.Initializing && now == keptBefore
		})
	}
	write(t, c, newest)
	awaitRecovered(t, c, "1")
}
