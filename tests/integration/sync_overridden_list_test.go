//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// An operator empties the list, so that the master acknowledges a commit that its standby lacks (protocol.md K8).
func TestOverriddenListIsNoticedAndRestored(t *testing.T) {
	t.Parallel()
	overrides := map[string]func(*testing.T, *harness.Keeper){
		"the file is deleted": func(t *testing.T, k *harness.Keeper) {
			must(t, os.Remove(filepath.Join(k.PGDir(), "pg_serial", "stolon.conf")))
		},
	}
	if harness.MajorVersion(t) < 17 {
		overrides["ALTER SYSTEM on a volume that was made writable"] = func(t *testing.T, k *harness.Keeper) {
			must(t, os.Chmod(filepath.Join(k.PGDir(), "postgresql.auto.conf.tmp"), 0o660))
			k.SQL().Query("alter system set synchronous_standby_names = ''")
		}
	}

	for name, override := range overrides {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
				"synchronousReplication": true, "failInterval": "20s",
			})})
			c.AwaitSynchronous(waitTimeout)
			master, standby := pair(c)
			master.SQL().Query("create table rows as select 1 as n")

			master.Process.Freeze()
			override(t, master)
			master.SQL().Query("select pg_reload_conf()")
			master.SQL().AwaitQuery(waitTimeout, "select sync_state from pg_stat_replication", "async")
			standby.SignalServer("walreceiver", unix.SIGSTOP)
			master.SQL().Query(insert(2))
			master.Process.Resume()

			standbyDB := c.DB(standby).UID
			c.AwaitData(waitTimeout, "the standby is no longer known to be in sync", func(cd *cluster.ClusterData) bool {
				return !slices.Contains(cd.Master().Status.SynchronousStandbys, standbyDB)
			})
			master.SQL().AwaitQuery(waitTimeout, "select current_setting('synchronous_standby_names') <> ''", "true")
			if _, err := master.SQL().Try(waitTimeout, "alter system reset all"); err == nil {
				t.Error("ALTER SYSTEM still works")
			}

			standby.SignalServer("walreceiver", unix.SIGCONT)
			c.AwaitSynchronous(2 * waitTimeout)
			master.KillBoth()
			c.AwaitRoute(waitTimeout, standby)
			standby.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
		})
	}
}
