package keeper

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/store/kv"
)

// restoring returns a keeper, not started yet, whose db1 is to be restored from a backup.
func restoring(t *testing.T) *harness {
	h := newHarness(t)
	h.createResync()
	h.edit(func(cd *cluster.ClusterData) {
		cd.Cluster.Spec.ResyncConfig = &cluster.ResyncConfig{DataRestoreCommand: "restore %d", RestoreCommand: "get %f %p"}
	})
	return h
}

// addHealthyStandby adds db3, a standby on another keeper.
func addHealthyStandby(cd *cluster.ClusterData) {
	cd.Keepers["keeper3"] = &cluster.Keeper{UID: "keeper3"}
	cd.DBs["db3"] = &cluster.DB{
		UID:    "db3",
		Spec:   &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleStandby},
		Status: cluster.DBStatus{Healthy: true, CurrentGeneration: 1},
	}
}

func TestRestoredStandbyIsVerifiedBeforeItIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := restoring(t)
		h.start()
		defer h.stop()

		synctest.Sleep(time.Second)
		h.pg.set(func() {
			if r := h.pg.config.Recovery; r == nil || r.TargetTimeline != "2" || r.RestoreCommand != "get %f %p" {
				t.Errorf("it recovers with %+v, want timeline 2 from the archive", r)
			}
		})
		if st := h.info().PostgresState; st.Healthy {
			t.Errorf("unverified data is reported as %+v", st)
		}

		synctest.Sleep(time.Minute)
		if st := h.info().PostgresState; !st.Healthy || h.pg.attempts != 0 || h.pg.config.Recovery.RestoreCommand != "" {
			t.Errorf("got %+v after %d base backups, want a standby without the archive", st, h.pg.attempts)
		}
	})
}

func TestUnusableBackupFallsBackToBaseBackup(t *testing.T) {
	for name, spoil := range map[string]func(*harness){
		"the command fails": func(h *harness) { h.pg.fails["restore standby"] = errors.New("no backup") },
		"WAL is missing":    func(h *harness) { h.pg.cannotStream = true },
		"another cluster": func(h *harness) {
			h.pg.onRestore = func() { h.pg.dataDir.SystemID = "8" }
		},
		"another history": func(h *harness) {
			h.pg.onRestore = func() { h.pg.sample.History = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 40}} }
			h.edit(func(cd *cluster.ClusterData) {
				cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 50}}
			})
		},
		"an ambiguous timeline": func(h *harness) {
			creators := kv.Op{Key: h.client.Raw().ExtKey("timelines/cluster1/2"), Value: []byte(`{"db2":"","db3":""}`)}
			if _, err := h.client.Raw().Commit(h.t.Context(), nil, []kv.Op{creators}); err != nil {
				h.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := restoring(t)
				spoil(h)
				h.start()
				defer h.stop()
				synctest.Sleep(5 * time.Minute)

				h.pg.set(func() {
					if h.pg.restores != 1 || h.pg.attempts != 1 || len(h.pg.asides) != 0 {
						t.Errorf("got %d restores, %d base backups and old data %v, want 1, 1 and none",
							h.pg.restores, h.pg.attempts, h.pg.asides)
					}
				})
			})
		})
	}
}

// protocol.md K9. The master left timeline 1 at position 50.
func TestRestoreOverwritesOnlyRedundantData(t *testing.T) {
	for name, c := range map[string]struct {
		old          postgresql.DataDirStatus
		otherStandby bool
		wantAside    bool
	}{
		"a prefix":               {postgresql.DataDirStatus{State: postgresql.ShutDown, Checkpoint: 40}, true, false},
		"the master's only copy": {postgresql.DataDirStatus{State: postgresql.ShutDown, Checkpoint: 40}, false, true},
		"past the fork":          {postgresql.DataDirStatus{State: postgresql.ShutDown, Checkpoint: 60}, true, true},
		"an unknown end": {
			postgresql.DataDirStatus{State: postgresql.InArchiveRecovery, Checkpoint: 40}, true, true,
		},
		"an interrupted restore's": {postgresql.DataDirStatus{Incomplete: true, Checkpoint: 60}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := restoring(t)
				h.pg.dataDir = c.old
				h.pg.dataDir.StandbySignal = true
				h.pg.dataDir.Initialized, h.pg.dataDir.SystemID, h.pg.dataDir.CheckpointTimeline = true, "7", 1
				h.pg.fails["start"] = errors.New("damaged") // so it can neither follow nor find the end of its WAL
				h.pg.block = true
				h.edit(func(cd *cluster.ClusterData) {
					cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 50}}
					if c.otherStandby {
						addHealthyStandby(cd)
					}
				})
				h.start()
				defer h.stop()
				synctest.Sleep(time.Minute)

				h.pg.set(func() {
					if h.pg.restores != 1 || (len(h.pg.asides) == 1) != c.wantAside {
						t.Errorf("got %d restores and old data %v, want 1, and old data: %t", h.pg.restores, h.pg.asides, c.wantAside)
					}
				})
			})
		})
	}
}

// The restored data is ahead of the master's last report, which must not make it look like data to protect.
func TestRecoveryOfRestoredStandbyResumesAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := restoring(t)
		h.pg.cannotStream = true
		h.pg.onRestore = func() { h.pg.dataDir.Checkpoint = 200 }
		h.start()
		synctest.Sleep(10 * time.Second)
		h.stop()

		h.pg.set(func() { h.pg.cannotStream = false })
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		h.start()
		defer h.stop()
		synctest.Sleep(time.Minute)

		if st := h.info().PostgresState; !st.Healthy || h.pg.restores != 1 || h.pg.attempts != 0 {
			t.Errorf("got %+v after %d restores and %d base backups, want a standby after 1 and 0",
				st, h.pg.restores, h.pg.attempts)
		}
	})
}

func TestBaseBackupIsLimitedUnlessCommitsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.pg.block = true
		h.createResync()
		h.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.Spec.MaxBaseBackupRate, cd.Cluster.Spec.SynchronousReplication = new(uint32(50)), new(true)
			addHealthyStandby(cd)
		})
		h.start()
		defer h.stop()
		wantRates := func(when string, want ...uint32) {
			synctest.Sleep(time.Minute)
			h.pg.set(func() {
				if !slices.Equal(h.pg.rates, want) {
					t.Errorf("%s: got base backups at rates %v, want %v", when, h.pg.rates, want)
				}
			})
		}

		wantRates("with another standby", 50)
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db3"].Status.Healthy = false })
		wantRates("after its failure", 50, 0)
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.ListenAddress = "host9" })
		wantRates("from another address", 50, 0, 0)
	})
}
