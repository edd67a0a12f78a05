package keeper

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

func (h *harness) pause() {
	h.t.Helper()
	may := func(*store.State) error { return nil }
	if err := h.client.Pause(context.Background(), cluster.Pause{ID: "p1", ClusterUID: "cluster1"}, may,
		cluster.HistoryEntry{}); err != nil {
		h.t.Fatal(err)
	}
}

func (h *harness) resume() {
	h.t.Helper()
	if p, err := h.client.Resume(context.Background(), cluster.HistoryEntry{}); err != nil || p == nil {
		h.t.Fatalf("resumed %+v: %v", p, err)
	}
}

func TestPausedKeeperStartsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		synctest.Sleep(time.Second)
		h.pause()
		synctest.Sleep(time.Second)
		if i := h.info(); i.Paused != "p1" || i.Activity != "" {
			t.Errorf("reported %+v", i)
		}
		h.pg.takeCalls()
		h.pg.kill()
		synctest.Sleep(time.Minute)
		h.wantCalls("down while the cluster is paused")
		if i := h.info(); i.Activity != "the cluster is paused; PostgreSQL is down, and would be started otherwise" {
			t.Errorf("the keeper reports %q", i.Activity)
		}
		h.resume()
		synctest.Sleep(100 * time.Millisecond)
		h.wantCalls("after the end of the pause", "start")
		if i := h.info(); i.Paused != "" {
			t.Errorf("the keeper still acknowledges the pause %q", i.Paused)
		}
	})
}

// It has stopped its instance, and has nothing to start again.
func TestKeeperWithoutDBAcknowledgesPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.KeeperUID = "keeper2" })
		synctest.Sleep(time.Minute)
		h.wantCalls("the db is another keeper's", "stop fast")
		h.pause()
		synctest.Sleep(time.Minute)
		if i := h.info(); i.Paused != "p1" {
			t.Errorf("reported %+v", i)
		}
	})
}

// Failed starts before a pause, and unreadable data during it, say nothing about the start after it. Otherwise the
// sentinel would replace a repaired master at once.
func TestPauseResetsStartFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		h.pg.set(func() { h.pg.fails["start"] = errors.New("disk full") })
		h.pg.kill()
		synctest.Sleep(time.Minute)
		if n := h.info().PostgresState.StartFailures; n < cluster.MaxStartFailures {
			t.Fatalf("%d failed starts reported", n)
		}
		h.pause()
		synctest.Sleep(time.Minute)
		if n := h.info().PostgresState.StartFailures; n != 0 {
			t.Errorf("%d failed starts reported while paused", n)
		}
		h.pg.set(func() { h.pg.dataDir.Damaged = "no disk" })
		synctest.Sleep(time.Minute)
		if n := h.info().PostgresState.StartFailures; n != 0 {
			t.Errorf("%d failed starts reported while paused without the disk", n)
		}
	})
}

// Configuration and slots are still applied. Otherwise commits could wait for a dead standby.
func TestPausedKeeperAppliesConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		h.pause()
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		h.edit(func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Spec.PGParameters, cd.DBs["db1"].Generation = map[string]string{"work_mem": "8MB"}, 2
		})
		synctest.Sleep(time.Second)
		h.wantCalls("another parameter", "reload")
		if g := h.info().PostgresState.Generation; g != 2 {
			t.Errorf("generation %d is applied, want 2", g)
		}
	})
}

// PostgreSQL outlives a keeper that is stopped while the cluster is paused, and the next
// one adopts it.
func TestPostgreSQLOutlivesPausedKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		h.pause()
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		h.stop()
		h.wantCalls("the keeper is stopped")
		if !h.info().Stopping {
			t.Error("the keeper has not published that it is stopping")
		}
		h.start()
		synctest.Sleep(5 * time.Second)
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		synctest.Sleep(time.Second)
		h.wantCalls("the next keeper", "reload")
		h.resume()
		synctest.Sleep(time.Second)
		h.wantCalls("after the end of the pause")
		h.stop()
		h.wantCalls("stopped after the pause", "stop fast")
	})
}

// The same holds if the pause begins during the keeper's shutdown.
func TestPostgreSQLOutlivesKeeperPausedDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		var writes atomic.Int32
		h.setHook(func(_ context.Context, r memory.Request) error {
			published := r.Kind == memory.Commit && r.Stage == memory.After && r.Key == h.client.Raw().KeeperKey("keeper1")
			if published && writes.Add(1) == 1 {
				h.pause()
			}
			return nil
		})
		h.stop()
		h.wantCalls("the keeper is stopped")
	})
}

// A keeper that starts during a pause reads it before any action, even if its watch is late.
func TestNewKeeperReadsPauseBeforeActing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		h.stop()
		h.pause()
		h.pg.takeCalls()
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		h.start()
		synctest.Sleep(time.Minute)
		h.wantCalls("started while the cluster is paused")
		h.resume()
		synctest.Sleep(time.Second)
		h.wantCalls("after the end of the pause", "start")
		h.stop()
	})
}

func TestPauseOfAnotherClusterIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		if _, err := h.client.Raw().Commit(t.Context(), nil,
			[]kv.Op{
				{Key: h.client.Raw().ExtKey(store.ExtPause), Value: store.Encode(cluster.Pause{ID: "p1", ClusterUID: "old"})},
			}); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		h.pg.kill()
		synctest.Sleep(time.Second)
		h.wantCalls("another cluster is paused", "start")
	})
}
