package keeper

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// synchronousMaster starts a primary with db2 as its streaming synchronous standby.
func synchronousMaster(t *testing.T) *harness {
	h := running(t, nil)
	h.goSynchronous()
	h.pg.stream(20, "db2")
	synctest.Sleep(3 * time.Second)
	h.wantReport("synchronous", []string{"db2"}, nil)
	h.pg.takeCalls()
	return h
}

// goSynchronous makes db2 the master's synchronous standby.
func (h *harness) goSynchronous() {
	h.t.Helper()
	on := true
	h.edit(func(cd *cluster.ClusterData) {
		cd.Cluster.Spec.SynchronousReplication = &on
		db := cd.DBs["db1"]
		db.Generation = 2
		db.Spec.SynchronousReplication = true
		db.Spec.SynchronousStandbys = []string{"db2"}
	})
}

// wantReport checks what is published about the synchronous standbys.
func (h *harness) wantReport(when string, inSync, doubted []string) {
	h.t.Helper()
	if s := h.info().PostgresState; !slices.Equal(s.SynchronousStandbys, inSync) ||
		!slices.Equal(s.UnverifiedStandbys, doubted) {
		h.t.Errorf("%s: in sync %q, unverified %q; want %q, %q", when, s.SynchronousStandbys, s.UnverifiedStandbys, inSync,
			doubted)
	}
}

func TestImpostorMakesStandbyUnverified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := synchronousMaster(t)
		defer h.stop()
		// The impostor connects next to the standby, which then dies.
		impostor := postgresql.ReplicationRow{
			ApplicationName: conf.ApplicationName("db2"), State: "streaming", SyncState: "sync", Flush: 1000, PID: 7,
		}
		h.pg.set(func() { h.pg.sample.Standbys = append(h.pg.sample.Standbys, impostor) })
		synctest.Sleep(3 * time.Second)
		h.wantCalls("an impostor", "terminate sender")
		h.wantReport("the standby still streams", []string{"db2"}, nil)
		h.pg.set(func() { h.pg.sample.Standbys, h.pg.sample.Position = []postgresql.ReplicationRow{impostor}, 50 })
		synctest.Sleep(3 * time.Second)
		h.wantReport("the standby is gone, and so is the impostor", nil, []string{"db2"})

		h.pg.stream(49, "db2")
		synctest.Sleep(3 * time.Second)
		h.wantReport("the standby is back and may lack what was confirmed", nil, []string{"db2"})
		h.pg.stream(50, "db2")
		synctest.Sleep(3 * time.Second)
		h.wantReport("the standby has caught up", []string{"db2"}, nil)
	})
}

func TestReplayPositionsOfStandbysAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := synchronousMaster(t)
		defer h.stop()
		h.pg.set(func() { h.pg.sample.Standbys[0].Replay = 19 })
		synctest.Sleep(10 * time.Second)
		if got := h.info().PostgresState.ReplayPositions["db2"]; got != 19 {
			t.Errorf("replayed %d, want 19", got)
		}
	})
}

// A slot that PostgreSQL has invalidated is recreated at a position that the standby has never reached.
func TestRecreatedSlotDoesNotShowStandbyPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := synchronousMaster(t)
		defer h.stop()
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.Followers = []string{"db2"} })
		synctest.Sleep(3 * time.Second)
		h.pg.takeCalls()
		h.pg.stream(0)
		h.pg.set(func() {
			h.pg.slots = []postgresql.Slot{{Name: conf.SlotName("db2"), Lost: true}}
			h.pg.sample.SlotPositions = map[string]wal.LSN{conf.SlotName("db2"): 20}
		})
		synctest.Sleep(10 * time.Second)
		if calls := h.pg.takeCalls(); !slices.Contains(calls, "slot stolon_db2") {
			t.Fatalf("the slot was not recreated: %v", calls)
		}
		h.pg.set(func() { h.pg.sample.SlotPositions = map[string]wal.LSN{conf.SlotName("db2"): 500} })
		synctest.Sleep(10 * time.Second)
		if at, reported := h.info().PostgresState.FlushPositions["db2"]; reported {
			t.Errorf("flushed position = %d, but the standby had flushed 20", at)
		}
	})
}

// A standby's disk may have been restored since it was last in sync. So with each generation it must reach the
// primary's current position again (protocol.md K8).
func TestNewGenerationRechecksInSyncStandbys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		h.elect()
		h.pg.stream(100, "db3")
		synctest.Sleep(time.Second)
		h.pg.set(func() { h.pg.sample.Position = 200 })
		h.pg.stream(150, "db3")
		synctest.Sleep(time.Second)
		if s := h.info().PostgresState; !slices.Equal(s.SynchronousStandbys, []string{"db3"}) {
			t.Fatalf("reported %+v, want db3 in sync", s)
		}
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Generation++ })
		synctest.Sleep(time.Second)
		if s := h.info().PostgresState; s.Generation != 3 || len(s.SynchronousStandbys) != 0 {
			t.Errorf("reported %+v in the new generation, want db3 not to be in sync yet", s)
		}
		h.pg.stream(200, "db3")
		synctest.Sleep(time.Second)
		if s := h.info().PostgresState; !slices.Equal(s.SynchronousStandbys, []string{"db3"}) {
			t.Errorf("reported %+v, want db3 in sync again", s)
		}
	})
}

func TestUserLockoutSurvivesKeeperCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		h.goSynchronous()
		synctest.Sleep(time.Second)
		h.wantCalls("synchronous", "reload", "request feedback", "checkpoint", "checkpoint")
		h.pg.kill()
		synctest.Sleep(time.Second)
		h.wantCalls("started again", "start")
		h.crash()
		h.start()
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		synctest.Sleep(5 * time.Second)
		for _, l := range h.pg.config.HBA {
			if strings.HasPrefix(l, "host all all ") {
				t.Errorf("users are admitted by %q", l)
			}
		}
		h.pg.stream(20, "db2")
		synctest.Sleep(time.Second)
		if !slices.ContainsFunc(h.pg.config.HBA, func(l string) bool { return strings.HasPrefix(l, "host all all ") }) {
			t.Errorf("users are not admitted: %q", h.pg.config.HBA)
		}

		// Users stay admitted, although the standby is gone when the next keeper starts.
		h.pg.stream(20)
		h.crash()
		h.start()
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot3" })
		synctest.Sleep(5 * time.Second)
		if !slices.ContainsFunc(h.pg.config.HBA, func(l string) bool { return strings.HasPrefix(l, "host all all ") }) {
			t.Errorf("users are not admitted after a restart of the keeper: %q", h.pg.config.HBA)
		}
	})
}

// A list is not in effect immediately after the reload (protocol.md K29).
func TestCheckpointFollowsConfirmationOfSyncList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		h.pg.set(func() { h.pg.staleShows = 3 })
		h.goSynchronous()
		synctest.Sleep(time.Second)
		h.wantCalls("synchronous", "reload", "request feedback", "checkpoint", "checkpoint")
	})
}

// protocol.md K29.
func TestChangedSyncListCancelsCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.pg.set(func() { h.pg.hangs = "checkpoint" })
		h.goSynchronous()
		synctest.Sleep(time.Second)
		h.wantCalls("synchronous", "reload", "request feedback")

		replace := func(standby string) {
			h.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				db.Generation++
				db.Spec.Followers = append(db.Spec.Followers, standby)
				db.Spec.SynchronousStandbys = []string{standby}
			})
			h.pg.stream(20, standby)
			synctest.Sleep(time.Second)
		}
		replace("db3")
		h.wantCalls("the standby is replaced", "slot stolon_db3", "reload", "request feedback")
		if s := h.info().PostgresState; s.Generation != 1 || len(s.SynchronousStandbys) > 0 {
			t.Errorf("reported %+v before the checkpoints, want generation 1 and no standby in sync", s)
		}

		h.pg.set(func() { h.pg.hangs = "" })
		replace("db4")
		h.wantCalls("checkpoints complete", "slot stolon_db4", "reload", "request feedback", "checkpoint", "checkpoint")
		h.wantReport("checkpoints complete", []string{"db4"}, nil)
	})
}

// protocol.md K29.
func TestRestartedKeeperRepeatsCheckpointsOnlyInDoubt(t *testing.T) {
	setList := func(h *harness, standbys ...string) {
		h.edit(func(cd *cluster.ClusterData) {
			db := cd.DBs["db1"]
			db.Generation++
			db.Spec.SynchronousReplication = len(standbys) > 0
			db.Spec.SynchronousStandbys = standbys
		})
		synctest.Sleep(time.Second)
	}
	for name, tt := range map[string]struct {
		before func(*harness)
		want   int
	}{
		"nothing has changed":  {func(*harness) {}, 0},
		"the list has changed": {func(h *harness) { setList(h, "db2", "db3") }, 0},
		"the checkpoints of a new list were interrupted": {func(h *harness) {
			setList(h)
			h.pg.set(func() { h.pg.hangs = "checkpoint" })
			setList(h, "db2")
		}, 2},
		"another server runs":            {func(h *harness) { h.pg.set(func() { h.pg.sample.CheckpointerPID++ }) }, 2},
		"the server shows an empty list": {func(h *harness) { h.pg.set(func() { h.pg.sample.SyncNames = "" }) }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := running(t, nil)
				defer func() { h.stop() }()
				h.pg.set(func() { h.pg.sample.CheckpointerPID = 7 })
				h.goSynchronous()
				h.pg.stream(20, "db2")
				synctest.Sleep(3 * time.Second)

				tt.before(h)
				h.crash()
				h.pg.set(func() { h.pg.hangs = "" })
				h.pg.takeCalls()
				h.start()
				h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
				synctest.Sleep(5 * time.Second)

				calls := h.pg.takeCalls()
				if got := strings.Count(strings.Join(calls, ","), "checkpoint"); got != tt.want {
					t.Errorf("calls %q, want %d checkpoints", calls, tt.want)
				}
				h.wantReport("restarted", []string{"db2"}, nil)
			})
		})
	}
}
