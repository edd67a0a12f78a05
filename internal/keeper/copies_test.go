package keeper

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/store"
)

// A base backup that fails is tried again ever more rarely, as each costs its
// source a checkpoint; another address of the source is tried at once.
func TestFailingCopiesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.pg.fails["basebackup host2"] = errors.New("no room in the archive")
		b.createCopy()
		b.start()
		defer b.stop()
		settle(10 * time.Minute)
		b.pg.set(func() {
			if n := b.pg.attempts; n < 10 || n > 20 {
				t.Errorf("%d base backups in 10 minutes, want 10 to 20", n)
			}
		})
		if p := problemTexts(b.info().Problems); !strings.Contains(p, "no room in the archive") {
			t.Errorf("the cluster is told %q", p)
		}
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.ListenAddress = "host9" })
		settle(time.Second)
		b.wantCalls("another address", "basebackup host9", "start")
		settle(time.Minute)
		if p := b.info().Problems; len(p) > 0 {
			t.Errorf("still told: %q", p)
		}
	})
}

// An attempt costs a source that is away nothing. So the copy begins soon after that is back,
// however long it was away.
func TestACopyBeginsOnceItsSourceIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		away := errors.New("connection refused")
		b.pg.fails["basebackup host2"], b.pg.fails["serves WAL"] = away, away
		b.createCopy()
		b.start()
		defer b.stop()
		settle(10 * time.Minute)
		b.pg.took()
		b.pg.set(func() { clear(b.pg.fails) })
		settle(10 * time.Second)
		b.wantCalls("the source is back", "basebackup host2", "start")
	})
}

func TestTheProgressOfACopyIsMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.create(master(), nil)
		b.start()
		defer b.stop()
		settle(time.Second)
		provisionRunner{b.keeper.reconciler}.SetTransferProgress(&cluster.BaseBackupProgress{Done: 3, Total: 8})
		if done, total := b.gauge("copy_done_bytes"), b.gauge("copy_total_bytes"); done != 3 || total != 8 {
			t.Errorf("during a copy the metrics are %g of %g, want 3 of 8", done, total)
		}
		provisionRunner{b.keeper.reconciler}.SetTransferProgress(nil)
		if total := b.gauge("copy_total_bytes"); total != 0 {
			t.Errorf("after the copy the metrics tell of %g bytes", total)
		}
	})
}

// How often data was made a standby's, by which way, is counted.
func TestResyncsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.pg.fails["basebackup host2"] = errors.New("no room in the archive")
		b.createCopy()
		b.start()
		defer b.stop()
		settle(100 * time.Millisecond)
		b.pg.set(func() { clear(b.pg.fails) })
		settle(time.Minute)
		count := func(way reconcile.ResyncMethod, outcome string) float64 {
			return testutil.ToFloat64(b.keeper.metrics.resyncs.WithLabelValues(string(way), outcome))
		}
		if done, failed, rewound := count(reconcile.BaseBackup, "done"), count(reconcile.BaseBackup, "failed"), count(reconcile.Rewind, "done"); done != 1 || failed != 1 || rewound != 0 {
			t.Errorf("%v copies were made, %v have failed, %v rewinds were done", done, failed, rewound)
		}
	})
}

// The keeper was killed after the copy was complete, but before it was in its place. It may be the
// last one by now.
func TestACompleteCopyIsPutInItsPlaceAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.save("dbstate", string(store.Encode(state.DB{UID: "db1", Initializing: true})))
		b.save("rejoinstate", string(store.Encode(state.Rejoin{DB: "db1", BackupID: "boot0-1", BackupSource: "db2"})))
		b.pg.outOfPlace, b.pg.fails["basebackup host2"], b.pg.fails["space"] = "boot0-1", errors.New("no route to host"), errors.New("no route to host")
		b.createCopy()
		b.start()
		defer b.stop()
		settle(time.Minute)
		b.wantCalls("the copy is complete", "finish copy", "start")
		if st := b.keeper.stored.State(); st.DB.Initializing || st.Followed.DB != "db2" {
			t.Errorf("recorded %+v, following %+v", st.DB, st.Followed)
		}
	})
}

// A new standby connects once the master has applied the generation that gives it a replication
// slot. A master that can't apply it, perhaps for lack of this standby, delays the copy only briefly.
func TestACopyWaitsForItsReplicationSlot(t *testing.T) {
	for _, applies := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t)
			b.createCopy()
			b.edit(func(cd *cluster.ClusterData) {
				master := cd.DBs["db2"]
				master.Status.Healthy = true
				master.Generation = master.Status.CurrentGeneration + 2
			})
			b.start()
			defer b.stop()
			settle(2 * time.Second)
			b.wantCalls("the slot does not exist")

			if applies {
				b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.CurrentGeneration = cd.DBs["db2"].Generation })
				settle(time.Second)
			} else {
				settle(5 * time.Second)
			}
			b.wantCalls("after the wait", "basebackup host2", "start")
		})
	}
}
