package keeper

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store/kv/memory"
)

// gauge is the present value of one of the keeper's metrics without labels.
func (b *bench) gauge(name string) float64 {
	b.t.Helper()
	families, err := b.gauges.Gather()
	if err != nil {
		b.t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "stolon_keeper_"+name {
			return f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	b.t.Fatalf("there is no metric stolon_keeper_%s", name)
	return 0
}

// Alerts of 0.17 fire when this is old, and then something is wrong: the keeper
// doesn't know its cluster data.
func TestTheClusterDataOfAHealthyKeeperIsNeverOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var away atomic.Bool
		b := newBench(t)
		b.hook = func(_ context.Context, r memory.Request) error {
			if away.Load() && r.Stage == memory.Before {
				return errors.New("no store")
			}
			return nil
		}
		b.create(master(), nil)
		b.start()
		defer b.stop()
		age := func() time.Duration {
			return time.Since(time.Unix(0, int64(b.gauge("clusterdata_last_valid_update_seconds")*1e9)))
		}
		settle(10 * time.Second)
		for range 20 {
			settle(3 * time.Second)
			if age() > 6*time.Second { // sleepInterval is 5s
				t.Fatalf("in a healthy cluster the cluster data is %s old", age())
			}
		}
		away.Store(true)
		settle(time.Minute)
		if age() < 50*time.Second {
			t.Errorf("after a minute without the store the cluster data is %s old", age())
		}
		away.Store(false)
		settle(10 * time.Second)
	})
}

func TestNeedsReloadIsSetUntilAReloadHasTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		change := func(params map[string]string) {
			b.edit(func(cd *cluster.ClusterData) {
				cd.DBs["db1"].Generation++
				cd.DBs["db1"].Spec.PGParameters = params
			})
			settle(time.Second)
		}
		want := func(what string, want float64) {
			t.Helper()
			if got := b.gauge("needs_reload"); got != want {
				t.Errorf("%s: needs_reload is %v, want %v", what, got, want)
			}
		}
		want("at first", 0)
		change(map[string]string{"work_mem": "8MB"})
		want("a reload that took", 0)
		change(map[string]string{"work_mem": "9MB", "wrong": "1"})
		want("a parameter that PostgreSQL refuses", 1)
		b.pg.set(func() { b.pg.fails["reload"] = errors.New("no space left on device") })
		change(map[string]string{"work_mem": "10MB"})
		want("a reload that fails", 1)
		b.pg.set(func() { delete(b.pg.fails, "reload") })
		settle(10 * time.Second)
		want("when it succeeds", 0)
	})
}

// What is not known to be a primary has no such metric: an alert would take a 0 for a
// master in trouble.
func TestAPrimaryTellsOfItsStandbysAndItsArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Spec.SynchronousReplication = true
			cd.DBs["db2"] = &cluster.DB{UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleStandby}}
		})
		defer b.stop()
		ofPrimary := func() map[string]float64 {
			families, err := b.gauges.Gather()
			if err != nil {
				t.Fatal(err)
			}
			out := map[string]float64{}
			for _, f := range families {
				switch name := strings.TrimPrefix(f.GetName(), "stolon_keeper_"); name {
				case "synchronous_standbys", "standby_lag_bytes", "commit_wait_seconds", "wal_files_to_archive":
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
		b.pg.set(func() {
			b.pg.sample.Position, b.pg.sample.CommitWait, b.pg.sample.Unarchived = 1000, 1500*time.Millisecond, 3
			b.pg.sample.Standbys = []postgresql.ReplicationRow{{ApplicationName: conf.ApplicationName("db2"), State: "streaming", Replay: 900}, {ApplicationName: "pg_receivewal"}}
		})
		settle(20 * time.Second)
		want := map[string]float64{"synchronous_standbys": 0, "standby_lag_bytes keeper2": 100, "commit_wait_seconds": 1.5, "wal_files_to_archive": 3}
		if got := ofPrimary(); !maps.Equal(got, want) {
			t.Errorf("a primary tells %v, want %v", got, want)
		}
		if got := b.gauge("instance_up"); got != 1 {
			t.Errorf("instance_up = %v while PostgreSQL answers", got)
		}
		b.pg.set(func() { b.pg.silent = true })
		settle(20 * time.Second)
		if got := ofPrimary(); len(got) > 0 {
			t.Errorf("an instance that doesn't answer tells %v, want nothing", got)
		}
		if got := b.gauge("instance_up"); got != 0 {
			t.Errorf("instance_up = %v while PostgreSQL doesn't answer", got)
		}
	})
}
