package keeper

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

// recordReplayed records db1's replay position under a master, as the sentinel does. With "" it writes the earlier
// format, which names no master.
func (h *harness) recordReplayed(master string, r cluster.Replayed) {
	h.t.Helper()
	value := store.Encode(cluster.LeaderState{Replayed: cluster.ReplayedRecord{
		ClusterUID: "cluster1", Master: master, DBs: map[string]cluster.Replayed{"db1": r},
	}})
	if _, err := h.client.Raw().Commit(context.Background(), nil,
		[]kv.Op{{Key: h.client.Raw().ExtKey(store.ExtState), Value: value}}); err != nil {
		h.t.Fatal(err)
	}
}

func TestMasterThatLostWALIsNotStarted(t *testing.T) {
	for name, tt := range map[string]struct {
		restored wal.LSN // the position to which its disk is restored
		files    bool
		attested wal.LSN // how much of its WAL its standbys have
		master   string  // of whom they have it, "" unless that was recorded
		want     []string
	}{
		"nothing lost":          {restored: 20, want: []string{"start"}},
		"its disk was restored": {restored: 19},
		"its disk was restored, including the state files": {restored: 19, files: true},
		"only its standbys know":                           {restored: 20, files: true, attested: 21, master: "db1"},
		"an older sentinel recorded the position":          {restored: 20, files: true, attested: 21},
		"the standbys' position is of the previous master": {
			restored: 20, files: true, attested: 21, master: "db2", want: []string{"start"},
		},
		"the remaining data has the same size": {restored: 20, files: true, want: []string{"start"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := running(t, nil)
				defer h.stop()
				synctest.Sleep(10 * time.Second)
				h.pg.takeCalls()
				if tt.files {
					h.crash()
					h.recordReplayed(tt.master, cluster.Replayed{Position: 20, Attested: tt.attested})
					h.editSaved(func(s *state.State) { s.Reached = state.Reached{} })
				}
				h.pg.set(func() { h.pg.sample.Position = tt.restored })
				h.pg.kill()
				if tt.files {
					h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
					h.start()
				}
				synctest.Sleep(50 * time.Second)
				h.wantCalls(name, tt.want...)
				if why := h.info().Refusal; (why != nil) != (tt.want == nil) {
					t.Errorf("refused because of %q, want a refusal: %t", why, tt.want == nil)
				}
			})
		})
	}
}

// The disk of a master is from before its promotion. It would create the same timeline again.
func TestMasterRolledBackBeforeItsPromotionIsNotStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		h.elect()
		synctest.Sleep(10 * time.Second)
		h.pg.takeCalls()
		h.pg.set(func() { h.pg.dataDir.StandbySignal = true; h.pg.sample.Primary = false; h.pg.sample.Position = 90 })
		h.pg.kill()
		synctest.Sleep(time.Minute)
		h.wantCalls("its disk was restored")
	})
}

func TestMasterReplacedDuringWALCheckIsNotStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		asPrimary := func() (n int) {
			h.pg.set(func() {
				for _, recovered := range h.pg.recovered {
					if !recovered {
						n++
					}
				}
			})
			return n
		}
		before := asPrimary()
		h.pg.set(func() {
			h.pg.onReadWAL = func() {
				h.edit(func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "db2" })
			}
		})
		h.pg.kill()
		synctest.Sleep(time.Minute)
		if n := asPrimary() - before; n != 0 {
			t.Errorf("the replaced master was started as a primary %d times", n)
		}
	})
}

func TestStandbyReportsLostWAL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		if got := h.saved().Reached; got.DB != "db1" || got.Position != 100 {
			t.Fatalf("stored %+v, want db1 at 100", got)
		}
		h.pg.set(func() { h.pg.sample.Position = 40 })
		h.pg.kill()
		synctest.Sleep(time.Second)
		for _, what := range []string{"after the start", "after another start"} {
			if s := h.info().PostgresState; !s.Healthy || s.LostWAL != 100 || s.ReplayPos != 40 {
				t.Errorf("%s it reported %+v, want position 40 and that 100 is lost", what, s)
			}
			synctest.Sleep(10 * time.Second)
			h.pg.kill()
			synctest.Sleep(time.Second)
		}
		h.recordReplayed("", cluster.Replayed{Position: 40, LostFrom: 100, Losses: 1})
		synctest.Sleep(20 * time.Second)
		if s := h.info().PostgresState; s.LostWAL != 0 {
			t.Errorf("after the loss was recorded it still reported %+v", s)
		}
	})
}

// While the proxies are fenced, the keeper stores no position. If it reported a recorded loss again after a start, that
// would count as another loss.
func TestRecordedLossIsNotReportedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		h.pg.set(func() { h.pg.sample.Position = 40 })
		h.pg.kill()
		synctest.Sleep(time.Second)
		h.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" })
		h.recordReplayed("", cluster.Replayed{Position: 40, LostFrom: 100, Losses: 1})
		h.pg.kill()
		synctest.Sleep(time.Second)
		if s := h.info().PostgresState; !s.Healthy || s.LostWAL != 0 {
			t.Errorf("it reported %+v, want no loss", s)
		}
	})
}

// A check that was wrong once must not keep a master down forever.
func TestFalseLossIsCleared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		synctest.Sleep(10 * time.Second)
		h.crash()
		h.pg.kill()
		r := h.saved().Reached
		r.LostWAL = r.Position
		h.editSaved(func(s *state.State) { s.Reached = r })
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		h.start()
		synctest.Sleep(10 * time.Second)
		if s := h.info().PostgresState; !s.Healthy || s.LostWAL != 0 || h.saved().Reached.LostWAL != 0 {
			t.Errorf("reported %+v, stored %+v", s, h.saved().Reached)
		}
	})
}
