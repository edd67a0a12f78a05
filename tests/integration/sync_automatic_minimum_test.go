//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

func awaitMinimum(c *harness.Cluster, want uint16) {
	c.AwaitData(waitTimeout, fmt.Sprint("the minimum is ", want), func(cd *cluster.ClusterData) bool {
		return *cd.Cluster.Spec.MinSynchronousStandbys == want
	})
}

// protocol.md S27.
func TestNewClusterOfThreeKeepersWaitsForAStandby(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	client := c.Proxies[0].SQL()
	client.Query("create table rows (n int)")
	awaitMinimum(c, 0)
	c.AddKeeper().Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	c.Patch(`{"maxStandbyLag": 100000}`) // it doesn't name the minimum
	awaitMinimum(c, 1)

	master, standbys := c.Roles()
	for _, k := range standbys {
		k.KillBoth()
	}
	awaitProblem(t, c, `"minSynchronousStandbys": 0`)
	if _, err := client.Try(3*time.Second, insert(1)); err == nil {
		t.Fatal("a commit that only the master has was acknowledged")
	}

	c.Ctl("removekeeper", standbys[0].UID)
	awaitMinimum(c, 0)
	client.Query(insert(2))

	for _, k := range standbys {
		k.Start()
	}
	awaitMinimum(c, 1)
	c.AwaitSynchronous(waitTimeout)
	master.KillBoth()
	c.AwaitNewMaster(2*waitTimeout, master)
	client.AwaitQuery(waitTimeout, "select count(*) from rows where n = 2", "1")
	client.Query(insert(3))
}

func TestChosenMinimumStays(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	c.Patch(`{"minSynchronousStandbys": 0}`) // the value that it has
	c.AddKeeper().Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	c.AwaitSynchronous(waitTimeout)

	_, standbys := c.Roles()
	for _, k := range standbys {
		k.Stop()
	}
	c.Proxies[0].SQL().Query("create table rows (n int)")
	awaitMinimum(c, 0)
}
