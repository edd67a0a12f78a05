//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// The scenarios of 0.17 in this file omit synchronousReplication, and so get a minimum of 0. Each of them removes the
// standby for which commits wait.

// defaultCluster is a cluster of three keepers that has the table of insert. other is a standby, or has no DB.
type defaultCluster struct {
	*harness.Cluster
	master, listed, other *harness.Keeper
}

func startDefaultCluster(t *testing.T, more harness.Spec) defaultCluster {
	t.Helper()
	c := harness.Start(t, harness.Options{Keepers: 3, Spec: harness.FastSpec(more)})
	c.AwaitData(waitTimeout, "a standby is in sync, and all keepers are registered", func(cd *cluster.ClusterData) bool {
		return len(cd.Master().Status.SynchronousStandbys) == 1 && len(cd.Keepers) == 3
	})

	master, _ := c.Roles()
	listed := c.SyncStandby()
	other := slices.DeleteFunc(slices.Clone(c.Keepers), func(k *harness.Keeper) bool { return k == master || k == listed })
	master.SQL().Query("create table rows (n int); " + insert(1))
	return defaultCluster{Cluster: c, master: master, listed: listed, other: other[0]}
}

func (c defaultCluster) awaitCounts(keepers, dbs int) {
	c.AwaitData(2*waitTimeout, fmt.Sprintf("%d keepers and %d dbs", keepers, dbs), func(cd *cluster.ClusterData) bool {
		return len(cd.Keepers) == keepers && len(cd.DBs) == dbs
	})
}

func awaitRowCount(k *harness.Keeper, n int) {
	k.SQL().AwaitQuery(2*waitTimeout, "select count(*) from rows", fmt.Sprint(n))
}

// HA-9.
func TestDefaultClusterReplacesAFailedStandby(t *testing.T) {
	t.Parallel()
	c := startDefaultCluster(t, harness.Spec{"maxStandbysPerSender": 1})
	c.listed.Stop()
	c.AwaitData(waitTimeout, "the spare has a db, and the failed db is removed", func(cd *cluster.ClusterData) bool {
		return cd.DBOf(c.other.UID) != nil && cd.DBOf(c.listed.UID) == nil
	})
	c.master.SQL().Query(insert(2))
	awaitRowCount(c.other, 2)
}

// HA-10.
func TestDefaultClusterRemovesASurplusStandby(t *testing.T) {
	t.Parallel()
	c := startDefaultCluster(t, harness.Spec{"maxStandbysPerSender": 2})
	c.Patch(`{"maxStandbysPerSender": 1}`)
	c.awaitCounts(3, 2)
	c.master.SQL().Query(insert(2))
}

// HA-11.
func TestDefaultClusterRemovesDeadKeepers(t *testing.T) {
	t.Parallel()
	c := startDefaultCluster(t, harness.Spec{"maxStandbysPerSender": 1, "deadKeeperRemovalInterval": "10s"})
	c.other.Stop()
	c.listed.Stop()
	c.master.Stop()
	c.awaitCounts(2, 2)

	c.master.Start()
	c.other.Start()
	awaitRowCount(c.other, 1)
	c.AwaitData(2*waitTimeout, "the dead keeper is removed", func(cd *cluster.ClusterData) bool {
		return cd.Keepers[c.listed.UID] == nil
	})
	c.master.SQL().Query(insert(2))
}

// HA-12.
func TestDefaultClusterTakesARemovedKeeperBack(t *testing.T) {
	t.Parallel()
	c := startDefaultCluster(t, nil)
	c.WantCtl(1, "master", "removekeeper", c.master.UID)
	old := c.DB(c.listed).UID
	c.listed.Stop()
	c.Ctl("removekeeper", c.listed.UID)
	c.awaitCounts(2, 2)

	c.master.SQL().Query(insert(2))
	c.listed.Start()
	awaitRowCount(c.listed, 2)
	if uid := c.DB(c.listed).UID; uid == old {
		t.Errorf("the keeper still has the db %s", uid)
	}
}

// HA-13.
func TestDefaultClusterResyncsAStandbyThatLacksWAL(t *testing.T) {
	t.Parallel()
	wal := harness.Parameters(map[string]string{"min_wal_size": "32MB", "max_wal_size": "32MB", "wal_keep_size": "0"})
	c := startDefaultCluster(t, harness.Spec{"pgParameters": wal})
	old := c.DB(c.listed).UID
	c.listed.Stop()
	for n := range 10 {
		c.master.SQL().Query(insert(2+n) + "; select pg_switch_wal()")
	}
	c.master.SQL().Query("checkpoint")
	c.AwaitCaughtUp(waitTimeout, c.master, c.other)
	c.other.SQL().Query("checkpoint")

	c.master.Stop()
	c.AwaitMaster(2*waitTimeout, c.other)
	c.listed.Start()
	awaitRowCount(c.listed, 11)
	if uid := c.DB(c.listed).UID; uid == old {
		t.Errorf("the standby has kept its db %s, so it has not lacked WAL", uid)
	}
}
