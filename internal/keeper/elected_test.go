package keeper

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// put writes below the cluster's keys, as another process does.
func (b *bench) put(key, value string) {
	b.t.Helper()
	if _, err := b.client.Commit(b.t.Context(), nil, []store.Op{{Key: key, Value: []byte(value)}}); err != nil {
		b.t.Fatal(err)
	}
}

// A sentinel of 0.17 elects while clients still write to the old master (doc/protocol.md
// V5): whoever is promoted at once lacks its last commits.
func TestWhoIsElectedEarlyWaitsForTheLastWAL(t *testing.T) {
	for name, old := range map[string]bool{"by 0.17": true, "by ours, after the cut": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := elected(t, false)
				defer b.stop()
				if _, err := b.client.Campaign(t.Context(), b.client.ElectionKey(), "s", time.Hour); err != nil {
					t.Fatal(err)
				}
				info := `{"uid":"s"}`
				if !old {
					info = `{"uid":"s","infoUID":"1"}`
				}
				b.put(b.client.SentinelKey("s"), info)
				b.elect()
				settle(lastWALTimeout / 2)
				if promoted := slices.Contains(b.pg.took(), "promote"); promoted == old {
					t.Errorf("promoted while the old master still sends: %t", promoted)
				}
				b.pg.set(func() { b.pg.sample.ReceiverUp = false })
				settle(500 * time.Millisecond)
				if promoted := slices.Contains(b.pg.took(), "promote"); promoted != old {
					t.Errorf("promoted once that has ended: %t", promoted)
				}
			})
		})
	}
}

// A standby's disk may have been restored since it was last seen in sync. A new
// generation asks again, from where the primary is then (doc/protocol.md K8).
func TestANewGenerationAsksAnewWhoIsInSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, true)
		defer b.stop()
		b.elect()
		b.pg.stream(100, "db3")
		settle(time.Second)
		b.pg.set(func() { b.pg.sample.Position = 200 })
		b.pg.stream(150, "db3")
		settle(time.Second)
		if s := b.info().PostgresState; !slices.Equal(s.SynchronousStandbys, []string{"db3"}) {
			t.Fatalf("reported %+v, want db3 in sync", s)
		}
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Generation++ })
		settle(time.Second)
		if s := b.info().PostgresState; s.Generation != 3 || len(s.SynchronousStandbys) != 0 {
			t.Errorf("reported %+v under the new generation, want db3 to show itself first", s)
		}
		b.pg.stream(200, "db3")
		settle(time.Second)
		if s := b.info().PostgresState; !slices.Equal(s.SynchronousStandbys, []string{"db3"}) {
			t.Errorf("reported %+v, want db3 in sync again", s)
		}
	})
}

// The store was wiped or swapped: the data here may be the only copy (doc/protocol.md K9).
func TestAnotherClustersDataIsReplacedOnceAnOperatorGaveItUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		b.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.UID, cd.Cluster.Status = "cluster2", cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db9"}
			delete(cd.DBs, "db1")
			spec := master()
			spec.KeeperUID = "keeper1"
			cd.DBs["db9"] = &cluster.DB{UID: "db9", Generation: 1, Spec: spec}
			cd.Proxy.Spec.MasterDBUID = ""
		})
		settle(10 * time.Second)
		if got := b.pg.took(); slices.Contains(got, "initdb") {
			t.Fatalf("the instance was told %q, though nobody gave up its data", got)
		}
		b.put(b.client.ExtKey(cluster.ExtInit), `{"clusterUID":"cluster2","givenUp":[{"clusterUID":"cluster1"}]}`)
		settle(time.Minute)
		if got := b.pg.took(); !slices.Contains(got, "initdb") {
			t.Errorf("once it was given up the instance was told %q, want a new database", got)
		}
	})
}
