//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// Existing sessions continue, but every new login fails. The failover doesn't wait for failInterval.
func TestMasterWithoutDatabaseFilesIsReplaced(t *testing.T) {
	t.Parallel()
	for name, pattern := range map[string]string{"the directory": "base", "its files": "base/*/*"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{
				Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"failInterval": "120s"}),
			})
			master, standbys := c.Roles()
			master.SQL().Query("create table kept as select 1 as n")
			c.AwaitCaughtUp(waitTimeout, master, standbys...)

			paths, _ := filepath.Glob(filepath.Join(master.PGDir(), pattern))
			for _, path := range paths {
				if err := os.RemoveAll(path); err != nil {
					t.Fatal(err)
				}
			}
			harness.Await(t, waitTimeout, "logins fail", func() (string, bool) {
				err := master.SQL().Connect(waitTimeout)
				return fmt.Sprint(err), err != nil
			})

			c.AwaitNewMaster(waitTimeout, master)
			c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select n from kept", "1")
			c.AwaitHistory(waitTimeout, "has lost the files of a database")
			master.SQL().AwaitQuery(2*waitTimeout, "select n, pg_is_in_recovery() from kept", "1|true")
		})
	}
}

// Crash recovery creates a lost file again, with zeros before the blocks that it replays, and pg_rewind would keep
// those zeros. The keeper's own database is intact, so the standby would count as healthy.
func TestDataWithoutDatabaseFilesIsNotRewound(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{"usePgrewind": true})})
	master, standbys := c.Roles()
	master.SQL().Query("create database app")
	app := master.SQL().With("dbname=app")
	app.Query("create table kept with (autovacuum_enabled = off) as select generate_series(1, 10000) as n")
	file := app.Query("select pg_relation_filepath('kept')")
	app.Query("checkpoint")
	app.Query("insert into kept values (0)")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	master.KillBoth()
	if err := os.RemoveAll(filepath.Join(master.PGDir(), filepath.Dir(file))); err != nil {
		t.Fatal(err)
	}
	c.AwaitNewMaster(waitTimeout, master)
	master.Start()
	master.SQL().AwaitQuery(2*waitTimeout, "select pg_is_in_recovery()", "true")
	if rows := app.Query("select count(*) from kept"); rows != "10001" {
		t.Errorf("the old master has %s rows, want 10001", rows)
	}
	master.AwaitLog(waitTimeout, 0, "has lost files")
}

// A master that lacks only the keeper's database still serves the others, but reports no position. A standby that was
// away meanwhile may lack any number of commits.
func TestStandbyIsNotElectedAfterLongServiceWithoutFiles(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	master, standbys := c.Roles()
	master.SQL().Query("create database application")
	client := c.Proxies[0].SQL().With("dbname=application")
	w := harness.StartWriter(client)
	w.Throttle(50 * time.Millisecond)
	w.AwaitRows(t, waitTimeout, 20)
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	standbys[0].KillBoth()
	c.AwaitData(waitTimeout, "the standby has failed", func(cd *cluster.ClusterData) bool {
		return !cd.DBOf(standbys[0].UID).Status.Healthy
	})
	directory := master.SQL().Query("select 'base/' || oid from pg_database where datname = 'postgres'")
	if err := os.RemoveAll(filepath.Join(master.PGDir(), directory)); err != nil {
		t.Fatal(err)
	}
	c.AwaitHistory(waitTimeout, "has lost the files of a database")

	client.Query("alter role " + harness.Replication + " nologin") // as if the standby caught up slowly
	client.Query("create table bulk as select generate_series(1, 100000)")
	w.AwaitRows(t, waitTimeout, 200) // which takes twice proxyTimeout
	standbys[0].Start()
	c.AwaitData(waitTimeout, "the standby has returned", func(cd *cluster.ClusterData) bool {
		return cd.DBOf(standbys[0].UID).Status.Healthy
	})
	harness.WantSameMaster(t, c, 5*time.Second)
	w.WantAll(t, client)
}
