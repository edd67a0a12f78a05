package keeper

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/store"
)

// starvationTimeout is how long a standby is without WAL before its first resync.
const starvationTimeout = 10 * time.Minute

// wantResyncRequestAfter checks that the standby requests a resync after that time, and not earlier.
func (h *harness) wantResyncRequestAfter(after time.Duration) {
	h.t.Helper()
	settle(after - time.Minute)
	if h.info().PostgresState.Forked {
		h.t.Errorf("it requested a resync a minute too early")
	}
	settle(2 * time.Minute)
	if !h.info().PostgresState.Forked {
		h.t.Errorf("it requested no resync %s after its last WAL", after+time.Minute)
	}
}

// replaceDB assigns the keeper another DB in place of db1, as the sentinel does.
func (h *harness) replaceDB() {
	h.t.Helper()
	h.edit(func(cd *cluster.ClusterData) {
		db := cd.DBs["db1"]
		delete(cd.DBs, "db1")
		db.UID = "db4"
		db.Generation = 1
		db.Spec.InitMode = cluster.InitResync
		cd.DBs["db4"] = db
	})
	settle(5 * time.Second)
}

func TestStarvedStandbyIsResyncedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		h.edit(func(cd *cluster.ClusterData) {
			cd.DBs["db2"].Status.Healthy = true
			cd.DBs["db2"].Status.CurrentGeneration = cd.DBs["db2"].Generation
		})
		settle(time.Hour)
		if h.info().PostgresState.Forked {
			t.Fatal("a streaming standby requested a resync")
		}
		h.pg.set(func() { h.pg.sample.ReceiverUp, h.pg.sample.AwaitsWAL = false, true })
		h.wantResyncRequestAfter(starvationTimeout)
		// The base backup doesn't help.
		h.replaceDB()
		if s := h.info().PostgresState; s.UID != "db4" || s.Forked {
			t.Fatalf("after the base backup it reported %+v", s)
		}
		h.pg.set(func() { h.pg.sample.ReceiverUp, h.pg.sample.AwaitsWAL = false, true })
		h.wantResyncRequestAfter(2 * starvationTimeout)
	})
}

func TestStandbyRequestsNoResyncThatCannotHelp(t *testing.T) {
	for name, edit := range map[string]func(*harness){
		"the master refuses the login": func(h *harness) { h.pg.fails["replication login"] = errors.New("no") },
		"there is no space":            func(h *harness) { h.pg.free = 1 },
		"WAL arrives intermittently":   func(h *harness) { h.pg.sample.Position += 5 },
		"the master is not healthy":    func(h *harness) {},
		"it has WAL left to replay":    func(h *harness) { h.pg.sample.AwaitsWAL = false },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, false)
				defer h.stop()
				h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.Healthy = name != "the master is not healthy" })
				h.pg.set(func() { h.pg.sample.ReceiverUp, h.pg.sample.AwaitsWAL = false, true })
				for range 4 {
					h.pg.set(func() { edit(h) })
					settle(starvationTimeout / 2)
				}
				if s := h.info().PostgresState; s.Forked || s.XLogPos != h.pg.sample.Position {
					t.Errorf("it reported %+v", s)
				}
			})
		})
	}
}

// The master may have lost WAL and written different WAL in its place.
func TestStarvedDataIsKeptAfterBaseBackup(t *testing.T) {
	for _, tt := range []struct{ dry, restarted bool }{{}, {dry: true}, {dry: true, restarted: true}} {
		synctest.Test(t, func(t *testing.T) {
			h := runningStandby(t, false)
			defer h.stop()
			h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.Healthy = true })
			want := []string{}
			if tt.dry {
				h.pg.set(func() { h.pg.sample.ReceiverUp = false; h.pg.sample.AwaitsWAL = true; h.pg.cannotStream = true })
				h.wantResyncRequestAfter(starvationTimeout)
				want = append(want, "postgres.aside.1")
			} else {
				h.pg.set(func() { h.pg.cannotStream = true })
			}
			if tt.restarted {
				h.crash()
				h.start()
				h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
				settle(10 * time.Second)
			}
			h.replaceDB()
			settle(2 * time.Minute)
			if h.pg.setAsides != 1 {
				t.Fatalf("%d base backups, want 1", h.pg.setAsides)
			}
			h.wantAsides("copied", want...)
		})
	}
}

// A rewind would destroy WAL that may exist nowhere else.
func TestStarvedDataIsNotRewound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := returnedMaster(t, false, func(h *harness, cd *cluster.ClusterData) {
			h.save("rejoinstate", string(store.Encode(state.Rejoin{WALStarved: true})))
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			if db := cd.DBs["db4"]; db != nil {
				db.Spec.UsePgrewind = true
			}
		}, `{"db2":""}`)
		defer h.stop()
		settle(2 * time.Minute)
		h.wantCalls("past the fork", "start", "stop fast", "basebackup host2", "start")
		h.wantAsides("copied", "postgres.aside.1")
	})
}

func TestStarvedStandbyIsElectableWhenMasterFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		healthy := func(is bool) { h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.Healthy = is }) }
		healthy(true)
		h.pg.set(func() { h.pg.sample.ReceiverUp, h.pg.sample.AwaitsWAL = false, true })
		h.wantResyncRequestAfter(starvationTimeout)
		healthy(false)
		settle(time.Second)
		if h.info().PostgresState.Forked {
			t.Error("it still requests a resync, and so is not electable")
		}
		if !h.keeper.stored.State().Rejoin.WALStarved {
			t.Error("its data is no longer marked to be kept")
		}
		h.elect()
		settle(time.Minute)
		if h.keeper.stored.State().Rejoin.WALStarved {
			t.Error("a master's data is still marked to be kept, so it could not be rewound")
		}
	})
}
