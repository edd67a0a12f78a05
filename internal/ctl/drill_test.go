package ctl

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/flagutil"
)

func TestUnsafeDrillIsRejected(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustFail("drill not started: keeper keeper1 runs a version that doesn't support --kill", "", "drill", "--kill")
	f.upgradeProcesses()
	f.mustFail("drill not started: keeper doesn't exist", "", "drill", "--yes", "--to", "keeper9")
	f.mustFail("drill not started: create table stolon_drill: ", "", "drill", "--yes", "--connect",
		"host=127.0.0.1 port=1 user=app password=x sslmode=disable")
	f.mustFail("--to can't be combined with --kill: ", "", "drill", "--kill", "--to", "keeper0")
	f.mustFail("drill not started: replication is asynchronous, so a crash may lose the last commits of all clients; ",
		"", "drill", "--kill")
	f.mustFail("drill not started: create table stolon_drill: ", "", "drill", "--kill", "--allow-loss", "--connect",
		"host=127.0.0.1 port=1 user=app password=x sslmode=disable")
}

func TestCrashWaitsForFailoverOrRestart(t *testing.T) {
	for _, tt := range []struct {
		name      string
		then      func(f *fixture)
		out, fail string
	}{
		{"another takes over", func(f *fixture) {
			f.elect("keeper2")
			f.updateKeeperInfo("keeper1", func(*cluster.KeeperInfo) {})
		}, "PostgreSQL was killed on keeper keeper1; keeper keeper2 has the master now\n", ""},
		{"no keeper takes over", func(f *fixture) {
			f.updateKeeperInfo("keeper1", func(info *cluster.KeeperInfo) { info.PostgresState.Healthy = true })
		}, "", `no failover was seen: PostgreSQL was started again on keeper keeper1; "stolonctl history" may show why`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.load("async")
				f.upgradeProcesses()
				var out bytes.Buffer
				flags := flagutil.Common{StorePrefix: "stolon/cluster", ClusterName: "bench", StoreTimeout: time.Second}
				e := &env{System: f.system(nil, &out, nil), flags: flags, store: f.store}
				target := f.data().TargetOf(f.data().Master())
				f.daemons.Go(func() {
					time.Sleep(time.Second)
					f.updateKeeperInfo("keeper1", func(info *cluster.KeeperInfo) {
						info.Results = cluster.Results{cluster.OpCrash: {ID: "0badcafe", State: cluster.OperationSucceeded}}
						info.PostgresState.Healthy = false
					})
					time.Sleep(time.Second)
					tt.then(f)
				})
				began := time.Now()
				err := crashMaster(e, target)
				got := ""
				if err != nil {
					got = err.Error()
				}
				if out.String() != tt.out || got != tt.fail || time.Since(began) != 2*time.Second {
					t.Errorf("after %s: %q, %q; want %q, %q", time.Since(began), out.String(), got, tt.out, tt.fail)
				}
			})
		})
	}
}
