package keeper

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

// createResync writes cluster data in which db1 is to be resynchronized from db2, the master.
func (h *harness) createResync() {
	h.t.Helper()
	spec := &cluster.DBSpec{
		InitMode:     cluster.InitResync,
		Role:         cluster.RoleStandby,
		FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"},
	}
	h.create(spec, func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Master = "db2"
		cd.DBs["db2"] = &cluster.DB{UID: "db2", Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster},
			Status: cluster.DBStatus{ListenAddress: "host2", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100}}
	})
}

// resyncing starts a keeper whose base backup of db2 lasts for as long as pg.block is set.
func resyncing(t *testing.T, probes *health.Health) *harness {
	h := newHarness(t)
	h.health, h.pg.block = probes, true
	h.createResync()
	h.start()
	return h
}

// Failed base backups are retried with a backoff, because each costs the source a checkpoint. A new address of the
// source is tried at once.
func TestFailingBaseBackupsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.pg.fails["basebackup host2"] = errors.New("no space in the archive")
		h.createResync()
		h.start()
		defer h.stop()
		synctest.Sleep(10 * time.Minute)
		h.pg.set(func() {
			if n := h.pg.attempts; n < 10 || n > 20 {
				t.Errorf("%d base backups in 10 minutes, want 10 to 20", n)
			}
		})
		if p := problemTexts(h.info().Problems); !strings.Contains(p, "no space in the archive") {
			t.Errorf("published problems = %q", p)
		}
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.ListenAddress = "host9" })
		synctest.Sleep(time.Second)
		h.wantCalls("another address", "basebackup host9", "start")
		synctest.Sleep(time.Minute)
		if p := h.info().Problems; len(p) > 0 {
			t.Errorf("problems after the success = %q", p)
		}
	})
}

// An attempt costs an unavailable source nothing, so the base backup begins soon after the source returns.
func TestBaseBackupBeginsWhenSourceReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		away := errors.New("connection refused")
		h.pg.fails["basebackup host2"], h.pg.fails["replication login"] = away, away
		h.createResync()
		h.start()
		defer h.stop()
		synctest.Sleep(10 * time.Minute)
		h.pg.takeCalls()
		h.pg.set(func() { clear(h.pg.fails) })
		synctest.Sleep(10 * time.Second)
		h.wantCalls("the source is back", "basebackup host2", "start")
	})
}

// The keeper was killed after the base backup was complete, but before it was moved into place. It may now be the only
// copy of the data.
func TestCompleteBaseBackupIsMovedIntoPlaceAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.save("dbstate", string(store.Encode(state.DB{UID: "db1", Initializing: true})))
		h.editSaved(func(s *state.State) {
			s.Rejoin = state.Rejoin{IntactFor: "db1", BackupID: "boot0-1", BackupSource: "db2"}
		})
		h.pg.unfinishedBackupID = "boot0-1"
		h.pg.fails["basebackup host2"] = errors.New("no route to host")
		h.pg.fails["space"] = errors.New("no route to host")
		h.createResync()
		h.start()
		defer h.stop()
		synctest.Sleep(time.Minute)
		h.wantCalls("the base backup is complete", "finish basebackup", "start")
		if st := h.keeper.stored.State(); st.DB.Initializing || st.Followed.DB != "db2" {
			t.Errorf("recorded %+v, following %+v", st.DB, st.Followed)
		}
	})
}

// A new standby connects once the master has applied the generation that creates its replication slot. A master that
// can't apply it, perhaps because it lacks this standby, delays the base backup only briefly.
func TestBaseBackupWaitsForItsReplicationSlot(t *testing.T) {
	for _, applies := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			h.createResync()
			h.edit(func(cd *cluster.ClusterData) {
				master := cd.DBs["db2"]
				master.Status.Healthy = true
				master.Generation = master.Status.CurrentGeneration + 2
			})
			h.start()
			defer h.stop()
			synctest.Sleep(2 * time.Second)
			h.wantCalls("the slot does not exist")

			if applies {
				h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.CurrentGeneration = cd.DBs["db2"].Generation })
				synctest.Sleep(time.Second)
			} else {
				synctest.Sleep(5 * time.Second)
			}
			h.wantCalls("after the wait", "basebackup host2", "start")
		})
	}
}

func TestObsoleteBaseBackupIsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := resyncing(t, nil)
		defer h.stop()
		synctest.Sleep(30 * time.Second)
		first := h.info().InfoUID
		synctest.Sleep(6 * time.Second)
		if h.info().InfoUID == first {
			t.Error("no heartbeat during a base backup")
		}
		h.pg.set(func() { h.pg.block = false })
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.ListenAddress = "host9" })
		synctest.Sleep(time.Second)
		h.wantCalls("another address", "basebackup host9", "start")
	})
}

func TestCompleteBaseBackupIsNotRepeatedAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		h.stop()
		h.pg.takeCalls()
		// As if the keeper had been killed just before it recorded the base backup.
		h.save("dbstate", `{"UID":"db1","Generation":0,"Initializing":true,"InitPGParameters":null}`)
		h.editSaved(func(s *state.State) {
			s.Rejoin = state.Rejoin{BackupID: h.pg.dataDir.BackupID}
		})
		h.edit(func(cd *cluster.ClusterData) {
			cd.Keepers["keeper1"].Status.BootUUID = "boot2"
			cd.DBs["db1"].Spec.InitMode = cluster.InitResync
		})
		h.start()
		defer h.stop()
		synctest.Sleep(time.Second)
		h.wantCalls("after the crash", "start")
	})
}

// Another master was elected before the keeper returned. Its timeline has the same number as the base backup's, but a
// different history.
func TestCompleteBaseBackupRemembersItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		h.stop()
		h.pg.takeCalls()
		h.save("dbstate", `{"UID":"db1","Generation":0,"Initializing":true,"InitPGParameters":null}`)
		h.editSaved(func(s *state.State) {
			s.Rejoin = state.Rejoin{BackupID: h.pg.dataDir.BackupID, BackupSource: "db2"}
		})
		h.editSaved(func(s *state.State) {
			s.Followed = state.Followed{}
		})
		if _, err := h.client.Raw().Commit(t.Context(), nil,
			[]kv.Op{{Key: h.client.Raw().ExtKey("timelines/cluster1/2"), Value: []byte(`{"db2":"","db3":"db0"}`)}}); err != nil {
			t.Fatal(err)
		}
		h.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.Status.Master, cd.Keepers["keeper1"].Status.BootUUID = "db3", "boot2"
			cd.DBs["db3"] = &cluster.DB{
				UID:        "db3",
				Generation: 1,
				Spec:       &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleMaster},
				Status:     cluster.DBStatus{ListenAddress: "host3", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100},
			}
			cd.DBs["db1"].Spec.InitMode = cluster.InitResync
			cd.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db3"}
		})
		h.start()
		defer h.stop()
		synctest.Sleep(3 * time.Second)
		if got := h.pg.config.Recovery.PrimaryConninfo; got != "" {
			t.Errorf("the base backup of db2 follows %q", got)
		}
		if s := h.info().PostgresState; !s.NeedsResync {
			t.Errorf("reported %+v, want NeedsResync", s)
		}
	})
}

// A keeper may be killed after it has recorded a base backup as the DB's data, but before it has cleared the backup ID.
// It must not take that data for a fresh backup after it has been a master's.
func TestEarlierBaseBackupIsNotUsedForNextDB(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := returnedMaster(t, false, func(h *harness, cd *cluster.ClusterData) {
			h.pg.set(func() { h.pg.dataDir.BackupID = "boot0-1" })
			h.editSaved(func(s *state.State) {
				s.Rejoin = state.Rejoin{IntactFor: "db1", BackupID: "boot0-1", Forced: true}
			})
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			if db := cd.DBs["db4"]; db != nil {
				db.Spec.UsePgrewind = true
			}
		}, `{"db2":""}`)
		defer h.stop()
		synctest.Sleep(time.Minute)
		h.wantCalls("past the fork", "start", "stop fast", "prepare", "rewind", "start")
	})
}

// A lack of space for a base backup is published, and the backup is taken once there is enough.
func TestBaseBackupWithoutSpaceIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := returnedMaster(t, true, func(h *harness, cd *cluster.ClusterData) {
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			h.pg.set(func() { h.pg.free = 9 })
		}, `{"db2":""}`)
		defer h.stop()
		synctest.Sleep(20 * time.Second)
		h.wantCalls("no space", "stop fast")
		if got := h.info().Refusal; got == nil || !strings.Contains(got.Text, "--resync-without-aside") {
			t.Errorf("published refusal = %q", got)
		}
		h.pg.set(func() { h.pg.free = 10 })
		synctest.Sleep(20 * time.Second)
		h.wantCalls("room", "basebackup host2", "start")
		if got := h.info().Refusal; got != nil {
			t.Errorf("published refusal = %q", got)
		}
	})
}

// Unreadable data doesn't block the base backup that is to replace it.
func TestDamagedDataIsReplacedByBaseBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := returnedMaster(t, false, func(h *harness, cd *cluster.ClusterData) {
			h.pg.set(func() { h.pg.dataDir = postgresql.DataDirStatus{Damaged: "pg_control: damaged"} })
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
		}, `{"db2":""}`)
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		h.wantCalls("damaged", "basebackup host2", "start")
	})
}

// At an operator's request, reusable data is replaced by a base backup, once. That also holds if the DB for which it
// was requested is replaced first. The old data is removed once the new standby streams, because the cluster has all of
// it.
func TestForcedResyncTakesBaseBackup(t *testing.T) {
	for _, tt := range []struct {
		name   string
		order  map[string]cluster.ForceResync
		breaks bool // the first base backup fails, and another DB replaces the one that it was for
		want   []string
	}{
		{name: "not requested", want: []string{"stop fast", "start", "stop fast", "start"}},
		{
			name:  "requested",
			order: map[string]cluster.ForceResync{"db4": {ClusterUID: "cluster1"}},
			want:  []string{"stop fast", "start", "stop fast", "basebackup host2", "start", "dropaside"},
		},
		{
			name:  "requested for another DB",
			order: map[string]cluster.ForceResync{"db1": {ClusterUID: "cluster1"}},
			want:  []string{"stop fast", "start", "stop fast", "start"},
		},
		{
			name:  "requested in another cluster",
			order: map[string]cluster.ForceResync{"db4": {ClusterUID: "cluster0"}},
			want:  []string{"stop fast", "start", "stop fast", "start"},
		},
		{
			name:   "the db is replaced",
			order:  map[string]cluster.ForceResync{"db4": {ClusterUID: "cluster1"}},
			breaks: true,
			want:   []string{"basebackup host2", "start", "dropaside"},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, false)
				defer h.stop()
				h.pg.takeCalls()
				value := store.Encode(cluster.LeaderState{ForceResync: tt.order})
				if _, err := h.client.Raw().Commit(t.Context(), nil,
					[]kv.Op{{Key: h.client.Raw().ExtKey(store.ExtState), Value: value}}); err != nil {
					t.Fatal(err)
				}
				h.pg.set(func() { h.pg.block = tt.breaks })
				h.replaceDB()
				if tt.breaks {
					h.pg.takeCalls()
					h.pg.set(func() { h.pg.block = false })
					h.edit(func(cd *cluster.ClusterData) {
						db := cd.DBs["db4"]
						delete(cd.DBs, "db4")
						db.UID = "db5"
						cd.DBs["db5"] = db
					})
				}
				synctest.Sleep(time.Minute)
				h.wantCalls(tt.name, tt.want...)
			})
		})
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
	synctest.Sleep(5 * time.Second)
}

// Its master may have lost WAL that only this standby has, so replacing its data is left to the operator.
func TestStandbyWithoutWALRequestsNoResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.Healthy = true })
		h.pg.set(func() { h.pg.sample.ReceiverUp, h.pg.sample.AwaitsWAL = false, true })

		synctest.Sleep(20 * time.Minute)
		if s := h.info().PostgresState; s.NeedsResync || s.ReceiverUp || !s.Healthy {
			t.Errorf("it reported %+v, want a healthy standby without a WAL receiver", s)
		}
	})
}

// The origin tells a keeper that its data is from before an upgrade (protocol.md U3).
func TestDataKeepsItsOriginIfTheClusterIsReplacedDuringAStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		replaced := make(chan struct{})
		h.pg.onBaseBackup = func() { <-replaced }
		h.createResync()
		h.start()
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		want := h.saved().Origin.ClusterUID

		h.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.UID = "upgraded"
			delete(cd.DBs, "db1")
		})
		synctest.Sleep(10 * time.Second)
		close(replaced)
		synctest.Sleep(time.Second)
		if got := h.saved(); got.Origin.ClusterUID != want || want == "" || got.DB.Initializing {
			t.Errorf("got %+v of cluster %q, want a complete backup of cluster %q", got.DB, got.Origin.ClusterUID, want)
		}
	})
}
