package keeper

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
	"stolon/internal/store"
)

// addAsides adds old data directories on timeline 1, which the master left at position 19.
func addAsides(positions ...uint64) []postgresql.Aside {
	var out []postgresql.Aside
	for n, p := range positions {
		note := fmt.Sprintf(`{"db":"db0","systemID":"7","timeline":1,"position":%d,"exact":true}`, p)
		out = append(out, postgresql.Aside{Name: "postgres.aside." + string(rune('a'+n)), Note: note})
	}
	return out
}

func (h *harness) wantAsides(when string, want ...string) {
	h.t.Helper()
	var got []string
	h.pg.set(func() {
		for _, a := range h.pg.asides {
			got = append(got, a.Name)
		}
	})
	if strings.Join(got, " ") != strings.Join(want, " ") {
		h.t.Errorf("%s: old data directories = %q, want %q", when, got, want)
	}
}

func TestNewDBIsInitializedStartedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(time.Second)
		h.wantCalls("init", "aside", "initdb", "start", "roles", "stop fast", "start")
		if got, want := h.file("dbstate"),
			`{"UID":"db1","Generation":1,"Initializing":false,"InitPGParameters":null}`; got != want {
			t.Errorf("dbstate is %s, want %s", got, want)
		}
		if got, want := h.file("keeperstate"), `{"UID":"keeper1","ClusterUID":"cluster1"}`; got != want {
			t.Errorf("keeperstate is %s, want %s", got, want)
		}
		i := h.info()
		s := i.PostgresState
		isDB1 := s.UID == "db1" && s.Generation == 1 && s.ListenAddress == "host1"
		serves := s.Healthy && s.Primary && s.XLogPos == 20
		if !isDB1 || !serves {
			t.Errorf("reported %+v", s)
		}
		if i.BootUUID != "boot1" || i.PostgresBinaryVersion.Maj != 15 || !i.Protocol.IsExtended() {
			t.Errorf("reported %+v", i)
		}
	})
}

// Repeated attempts to initialize a DB don't fill the disk. Directories that were set aside earlier are kept.
func TestFailedInitializationLeavesNoData(t *testing.T) {
	for _, fails := range []string{"start", "roles"} {
		t.Run(fails, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				h.pg.asides = addAsides(10)
				h.pg.fails[fails] = errors.New("broken")
				h.create(master(), nil)
				h.start()
				defer h.stop()
				synctest.Sleep(time.Minute)
				calls := h.pg.takeCalls()
				if n := slices.Index(calls, "initdb"); n < 0 || !slices.Contains(calls[n+1:], "initdb") {
					t.Errorf("no retry in the calls %q", calls)
				}
				h.wantAsides("after a minute", "postgres.aside.a")
				h.pg.set(func() { clear(h.pg.fails) })
				synctest.Sleep(10 * time.Second)
				h.wantAsides("initialised", "postgres.aside.a")
				if s := h.info().PostgresState; !s.Healthy || !s.Primary {
					t.Errorf("reported %+v", s)
				}
			})
		})
	}
}

// If the store was wiped or swapped, the local data may be the only copy (protocol.md K30).
func TestForeignDataIsReplacedOnlyWithPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.UID, cd.Cluster.Status = "cluster2", cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db9"}
			delete(cd.DBs, "db1")
			spec := master()
			spec.KeeperUID = "keeper1"
			cd.DBs["db9"] = &cluster.DB{UID: "db9", Generation: 1, Spec: spec}
			cd.Proxy.Spec.MasterDBUID = ""
		})
		synctest.Sleep(10 * time.Second)
		if got := h.pg.takeCalls(); slices.Contains(got, "initdb") {
			t.Fatalf("calls = %q, but nobody has allowed discarding the data", got)
		}
		h.put(h.client.Raw().ExtKey(store.ExtInit), `{"clusterUID":"cluster2","discardable":[{"clusterUID":"cluster1"}]}`)
		synctest.Sleep(time.Minute)
		if got := h.pg.takeCalls(); !slices.Contains(got, "initdb") {
			t.Errorf("calls after the permission = %q, want a new database", got)
		}
	})
}

// A recovery can't reach its target twice: PostgreSQL would never start. So a later failure is retried without
// recovery.
func TestFinishedRecoveryIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		spec := master()
		spec.InitMode = cluster.InitPITR
		spec.PITRConfig = &cluster.PITRConfig{
			DataRestoreCommand: "x", RecoveryTargetSettings: &cluster.RecoveryTargetSettings{RecoveryTargetName: "here"},
		}
		h.create(spec, nil)
		h.pg.fails["ready"] = postgresql.ErrLoginRejected
		h.start()
		defer h.stop()
		synctest.Sleep(2*reconcile.PITRRetryInterval + time.Second)
		var recovered []bool
		h.pg.set(func() { recovered = slices.Clone(h.pg.recovered) })
		if len(recovered) < 2 || !recovered[0] || slices.Contains(recovered[1:], true) {
			t.Errorf("starts with recovery: %t, want only the first", recovered)
		}
		h.pg.set(func() { delete(h.pg.fails, "ready") })
		synctest.Sleep(2 * reconcile.PITRRetryInterval)
		running := false
		h.pg.set(func() { running = h.pg.dataDir.Running })
		if !running {
			t.Error("it is not running after the login succeeds")
		}
	})
}

// Old data that may be unique is kept during later base backups, even if they lack space. Data that the cluster also
// has is removed to make space.
func TestBaseBackupKeepsOldDataThatMayBeUnique(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := returnedMaster(t, true, func(h *harness, cd *cluster.ClusterData) {
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			h.pg.set(func() {
				h.pg.history = cd.DBs["db2"].Status.TimelinesHistory
				h.pg.asides = append(addAsides(19, 20), postgresql.Aside{Name: "postgres.aside.x"})
				h.pg.free, h.pg.sizeEstimated = 9, true
			})
		}, `{"db2":""}`)
		defer h.stop()
		synctest.Sleep(20 * time.Second)
		h.wantCalls("no space, and the source may be gone", "stop fast")
		h.pg.set(func() { h.pg.sizeEstimated = false })
		synctest.Sleep(20 * time.Second)
		h.wantCalls("no space", "dropaside")
		h.wantAsides("no space", "postgres.aside.b", "postgres.aside.x")
		if got := h.info().Refusal; got == nil ||
			!strings.Contains(got.Text, "postgres.aside.b (0.0 MB), postgres.aside.x (0.0 MB)") {
			t.Errorf("published refusal = %q", got)
		}
		h.pg.set(func() { h.pg.free = 10 })
		synctest.Sleep(20 * time.Second)
		h.wantCalls("room", "basebackup host2", "start")
		h.wantAsides("copied", "postgres.aside.b", "postgres.aside.x", "postgres.aside.1")
	})
}
