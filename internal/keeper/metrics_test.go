package keeper

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/checks/logins"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store/kv/memory"
)

// gauge returns the value of one of the keeper's gauges or counters. The labels' values are in the order of
// their names.
func (h *harness) gauge(name string, labels ...string) float64 {
	h.t.Helper()
	families, err := h.gauges.Gather()
	if err != nil {
		h.t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			var values []string
			for _, label := range m.GetLabel() {
				values = append(values, label.GetValue())
			}
			if f.GetName() == "stolon_keeper_"+name && (labels == nil || slices.Equal(values, labels)) {
				return m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	h.t.Fatalf("there is no metric stolon_keeper_%s", name)
	return 0
}

func TestBaseBackupProgressIsMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(time.Second)
		h.keeper.progress.Activity.SetTransfer(&cluster.BaseBackupProgress{Done: 3, Total: 8})
		if done, total := h.gauge("copy_done_bytes"), h.gauge("copy_total_bytes"); done != 3 || total != 8 {
			t.Errorf("progress during a base backup = %g of %g, want 3 of 8", done, total)
		}
		h.keeper.progress.Activity.SetTransfer(nil)
		if total := h.gauge("copy_total_bytes"); total != 0 {
			t.Errorf("total after the base backup = %g bytes, want 0", total)
		}
	})
}

func TestResyncsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.pg.fails["basebackup host2"] = errors.New("no space in the archive")
		h.createResync()
		h.start()
		defer h.stop()
		synctest.Sleep(100 * time.Millisecond)
		h.pg.set(func() { clear(h.pg.fails) })
		synctest.Sleep(time.Minute)
		count := func(method reconcile.ResyncMethod, outcome string) float64 {
			return h.gauge("resyncs_total", string(method), outcome)
		}
		done, failed := count(reconcile.BaseBackup, "done"), count(reconcile.BaseBackup, "failed")
		if rewound := count(reconcile.Rewind, "done"); done != 1 || failed != 1 || rewound != 0 {
			t.Errorf("%v base backups succeeded, %v failed, %v rewinds succeeded; want 1, 1, 0", done, failed, rewound)
		}
	})
}

// Alerts written for 0.17 fire when this metric is old, which must mean that the keeper can't read the cluster data.
func TestClusterDataMetricIsRecentWhileStoreIsReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var away atomic.Bool
		h := newHarness(t)
		h.setHook(func(_ context.Context, r memory.Request) error {
			if away.Load() && r.Stage == memory.Before {
				return errors.New("no store")
			}
			return nil
		})
		h.create(master(), nil)
		h.start()
		defer h.stop()
		age := func() time.Duration {
			return time.Since(time.Unix(0, int64(h.gauge("clusterdata_last_valid_update_seconds")*1e9)))
		}
		synctest.Sleep(10 * time.Second)
		for range 20 {
			synctest.Sleep(3 * time.Second)
			if age() > 6*time.Second { // sleepInterval is 5s
				t.Fatalf("in a healthy cluster the cluster data is %s old", age())
			}
		}
		away.Store(true)
		synctest.Sleep(time.Minute)
		if age() < 50*time.Second {
			t.Errorf("after a minute without the store the cluster data is %s old", age())
		}
		away.Store(false)
		synctest.Sleep(10 * time.Second)
	})
}

func TestNeedsReloadIsSetUntilReloadSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		change := func(params map[string]string) {
			h.edit(func(cd *cluster.ClusterData) {
				cd.DBs["db1"].Generation++
				cd.DBs["db1"].Spec.PGParameters = params
			})
			synctest.Sleep(time.Second)
		}
		want := func(what string, want float64) {
			t.Helper()
			if got := h.gauge("needs_reload"); got != want {
				t.Errorf("%s: needs_reload is %v, want %v", what, got, want)
			}
		}
		want("initially", 0)
		change(map[string]string{"work_mem": "8MB"})
		want("a successful reload", 0)
		change(map[string]string{"work_mem": "9MB", "wrong": "1"})
		want("a parameter that PostgreSQL rejects", 1)
		h.pg.set(func() { h.pg.fails["reload"] = errors.New("no space left on device") })
		change(map[string]string{"work_mem": "10MB"})
		want("a reload that fails", 1)
		h.pg.set(func() { delete(h.pg.fails, "reload") })
		synctest.Sleep(10 * time.Second)
		want("when it succeeds", 0)

		rejected := &postgresql.LoginError{Failure: cluster.LoginRejected, Cause: errors.New("wrong password")}
		h.pg.set(func() { h.pg.fails["log in"] = rejected })
		synctest.Sleep(logins.LoginInterval + 10*time.Second)
		change(map[string]string{"work_mem": "11MB"})
		if problems := h.info().Problems; !event.Contains(problems, event.NoLogin) {
			t.Fatalf("problems = %v, want %s", problems, event.NoLogin)
		}
		want("a problem that is not about settings", 0)
		if h.gauge("problem") != 1 || h.gauge("login_fails") != 1 {
			t.Error("the rejected login has no metrics of its own")
		}
	})
}

// An instance that is not known to be a primary has none of these metrics, because a value of 0 could trigger alerts.
func TestOnlyPrimaryExposesStandbyAndArchiveMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Spec.SynchronousReplication = true
			cd.DBs["db2"] = &cluster.DB{
				UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleStandby},
			}
		})
		defer h.stop()
		ofPrimary := func() map[string]float64 {
			families, err := h.gauges.Gather()
			if err != nil {
				t.Fatal(err)
			}
			out := map[string]float64{}
			for _, f := range families {
				switch name := strings.TrimPrefix(f.GetName(), "stolon_keeper_"); name {
				case "synchronous_standbys", "standby_lag_bytes", "wal_stage_stalled", "wal_files_to_archive":
					for _, m := range f.GetMetric() {
						for _, l := range m.GetLabel() {
							name += " " + l.GetValue()
						}
						out[name] = m.GetGauge().GetValue()
					}
				}
			}
			return out
		}
		h.pg.set(func() {
			h.pg.sample.Position = 1000
			h.pg.sample.AwaitsDisk, h.pg.sample.SyncNames = true, ""
			h.pg.sample.Unarchived = 3
			h.pg.sample.Standbys = []postgresql.ReplicationRow{
				{ApplicationName: conf.ApplicationName("db2"), State: "streaming", Replay: 900},
				{ApplicationName: "pg_receivewal"},
			}
		})
		synctest.Sleep(20 * time.Second)
		want := map[string]float64{
			"synchronous_standbys":           0,
			"standby_lag_bytes keeper2":      100,
			"wal_stage_stalled disk commit ": 1,
			"wal_files_to_archive":           3,
		}
		if got := ofPrimary(); !maps.Equal(got, want) {
			t.Errorf("metrics of a primary = %v, want %v", got, want)
		}
		if got := h.gauge("instance_up"); got != 1 {
			t.Errorf("instance_up = %v while PostgreSQL answers", got)
		}
		h.pg.set(func() { h.pg.silent = true })
		synctest.Sleep(20 * time.Second)
		if got := ofPrimary(); len(got) > 0 {
			t.Errorf("metrics of an unresponsive instance = %v, want none", got)
		}
		if got := h.gauge("instance_up"); got != 0 {
			t.Errorf("instance_up = %v while PostgreSQL doesn't answer", got)
		}
	})
}
