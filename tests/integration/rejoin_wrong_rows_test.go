//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
)

// A standby sets hint bits without WAL, so pg_rewind would leave those of a commit that the new master lacks
// (protocol.md K47).
func TestDivergedStandbyIsRewoundOnlyIfNoTransactionHasEnded(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ diverge, rowsOnSpare, history string }{
		// A standby sets hints only once its minimum recovery point has passed the commit, which the DROP ensures.
		"commit":    {"drop table dropped; commit", "400", "from a base backup"},
		"bulk load": {"insert into dropped select generate_series(1, 10000)", "1000", "after pg_rewind"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 3, Spec: harness.FastSpec(harness.Spec{
				"synchronousReplication": true, "usePgrewind": true,
				"pgParameters": harness.Parameters(map[string]string{"autovacuum": "off"}),
			})})
			c.AwaitSynchronous(waitTimeout)
			master, standbys := c.Roles()
			successor := c.SyncStandby()
			spare := standbys[1-slices.Index(standbys, successor)]

			// The deletion precedes the last common checkpoint, so pg_rewind finds its pages in no WAL that it reads.
			master.SQL().Query("create table rows as select generate_series(1, 1000) as n; create table dropped (n int)")
			session := master.SQL().Session()
			session("begin; set local synchronous_commit = local; delete from rows where n <= 600")
			master.SQL().Query("checkpoint")
			c.AwaitCaughtUp(waitTimeout, master, standbys...)

			c.Sentinels[0].Stop() // it would make the spare synchronous
			successor.Stop()
			session(tt.diverge)
			master.SQL().Query("select pg_switch_wal()")
			c.AwaitCaughtUp(waitTimeout, master, spare)
			spare.SQL().AwaitQuery(waitTimeout, "select count(*) from rows", tt.rowsOnSpare)
			spare.Stop()
			master.KillBoth()

			successor.Start()
			c.Sentinels[0].Start()
			successor.SQL().AwaitQuery(2*waitTimeout, "select pg_is_in_recovery()", "false")
			mark := spare.Mark()
			spare.Start()
			spare.AwaitLog(2*waitTimeout, mark, "sync succeeded")
			c.AwaitMaster(waitTimeout, successor)
			c.AwaitCaughtUp(waitTimeout, successor, spare)

			if got := spare.SQL().Query("select count(*) from rows"); got != "1000" {
				t.Fatalf("the spare has %s of 1000 acknowledged rows", got)
			}
			rest := c.AwaitHistory(waitTimeout, spare.UID+": became a standby "+tt.history)
			if name != "commit" {
				awaitNoOldData(t, spare)
				return
			}
			if !strings.Contains(rest, "has replayed transactions that the master lacks") {
				t.Errorf("the history doesn't say why: %s", rest)
			}
			spare.AwaitLog(waitTimeout, mark, "keeping the old data directory") // it has the only copy of the commit
		})
	}
}

// startWithoutReservation returns a cluster whose master has reserved no OIDs, and flushes WAL only at a commit.
func startWithoutReservation(t *testing.T, v variant) (c *harness.Cluster, master, standby *harness.Keeper) {
	t.Helper()
	c = harness.Start(t, harness.Options{Keepers: 2, Spec: v.with(harness.Spec{
		"usePgrewind": true,
		// With few shared buffers, COPY adds one page at a time.
		"pgParameters": harness.Parameters(map[string]string{
			"shared_buffers": "128MB", "wal_buffers": "16MB", "autovacuum": "off",
		}),
	})})
	standby, master = pair(c)
	standby.SQL().Query("create table clustered (n int primary key)")
	standby.SQL().Load("insert into clustered select generate_series(-50000, -1)")
	standby.SQL().Query("vacuum freeze")
	handOver(c, master)

	master.SQL().Query("checkpoint")
	master.StopWriters(waitTimeout)
	master.SQL().Query("select txid_current(), pg_logical_emit_message(true, 'flush', '')")
	c.AwaitCaughtUp(waitTimeout, master, standby)
	return c, master, standby
}

// beginCluster lets a CLUSTER fill a file without flushing its WAL, and returns the path of that file in the data
// directory.
func beginCluster(t *testing.T, master *harness.Keeper) (file string) {
	t.Helper()
	session := master.SQL().Session()
	session("begin; cluster clustered using clustered_pkey")
	session("select set_config('application_name', pg_relation_filepath('clustered'), true)")
	file = master.SQL().Query("select application_name from pg_stat_activity where application_name like 'base/%'")
	if info, err := os.Stat(filepath.Join(master.PGDir(), file)); err != nil || info.Size() == 0 {
		t.Fatalf("CLUSTER has not filled %s: %v", file, err)
	}
	return file
}

// handOver makes k the master of a cluster of two.
func handOver(c *harness.Cluster, k *harness.Keeper) {
	c.AwaitHealthy(2*waitTimeout, 2)
	c.Ctl("switchover", "--yes", "--to="+k.UID)
	c.AwaitMaster(waitTimeout, k)
	c.AwaitHealthy(waitTimeout, 2)
}

// createOther creates a table on the master. Since PostgreSQL 16, COPY adds pages that it doesn't use.
func createOther(master *harness.Keeper) {
	master.SQL().Query("create table other (n int)")
	master.SQL().Query("copy other from program 'seq 1 10000'")
}

// wantOnlyRowsOfOther makes k the master, and reads the table there.
func wantOnlyRowsOfOther(t *testing.T, c *harness.Cluster, k *harness.Keeper) {
	t.Helper()
	handOver(c, k)
	const query = "select count(*) filter (where n > 0) || ' own, ' || count(*) filter (where n < 0) from other"
	if got := k.SQL().Query(query); got != "10000 own, 0" {
		t.Errorf("the table has %s foreign rows, want 10000 own, 0", got)
	}
}

// wantRewoundWithoutFile lets the successor use the number of the leftover file, and the crashed master rejoin.
func wantRewoundWithoutFile(t *testing.T, c *harness.Cluster, crashed, successor *harness.Keeper, file string) {
	t.Helper()
	createOther(successor)
	if got := successor.SQL().Query("select pg_relation_filepath('other')"); got != file {
		t.Fatalf("the new table is in %s, want %s", got, file)
	}
	const hasUnusedPages = "select pg_relation_size('other') / 8192 > (max(ctid)::text::point)[0] + 1 from other"
	if harness.MajorVersion(t) >= 16 && successor.SQL().Query(hasUnusedPages) != "true" {
		t.Fatal("COPY has used all the pages that it has added")
	}

	crashed.Start()
	c.AwaitHistory(2*waitTimeout, crashed.UID+": became a standby after pg_rewind")
	wantOnlyRowsOfOther(t, c, crashed)
	crashed.WantLog("removing the files whose numbers") // before PostgreSQL 16, the rows don't show that
}

// protocol.md K48.
func TestRewindKeepsNoFileOfACrashedCluster(t *testing.T) {
	t.Parallel()
	const useOID = "select pg_nextoid('pg_am', 'oid', 'pg_am_oid_index')"
	for name, isFlushed := range map[string]bool{"reservation not flushed": false, "reservation not sent": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, crashed, successor := startWithoutReservation(t, byDefault)
			if isFlushed {
				crashed.SignalServer("walsender", unix.SIGSTOP)
				crashed.SQL().Query("set synchronous_commit = local; " + useOID + ", pg_logical_emit_message(true, 'flush', '')")
			}
			file := beginCluster(t, crashed)
			crashed.Kill()
			crashed.KillAllOfPostgres()

			c.AwaitMaster(2*waitTimeout, successor)
			if isFlushed {
				successor.SQL().Query(useOID)
			}
			wantRewoundWithoutFile(t, c, crashed, successor, file)
		})
	}
}

// protocol.md K48.
func TestNoTableGetsAFileThatARecoveryInPlaceHasLeft(t *testing.T) {
	t.Parallel()
	killWriters := func(k *harness.Keeper) {
		k.SignalServer("walwriter", unix.SIGKILL)
		k.SignalServer("background writer", unix.SIGKILL)
	}
	for name, tt := range map[string]struct {
		variant
		crash func(*harness.Keeper)
	}{
		"started by the keeper":   {byDefault, func(k *harness.Keeper) { k.KillAllOfPostgres() }},
		"restarted by PostgreSQL": {asyncOnly, killWriters}, // restart_after_crash is on only then
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, crashed, standby := startWithoutReservation(t, tt.variant)
			file := beginCluster(t, crashed)
			c.Sentinels[0].Stop() // so that there is no failover
			mark := crashed.Mark()
			tt.crash(crashed)
			crashed.AwaitLog(waitTimeout, mark, "database system is ready to accept connections")
			crashed.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
			c.Sentinels[0].Start()
			crashed.AwaitLog(waitTimeout, mark, "reserved the numbers of the files")
			c.AwaitCaughtUp(waitTimeout, crashed, standby)
			if _, err := os.Stat(filepath.Join(standby.PGDir(), file)); err == nil {
				t.Fatalf("the WAL that creates %s was flushed", file)
			}

			handOver(c, standby)
			createOther(standby)
			if got := standby.SQL().Query("select pg_relation_filepath('other')"); got == file {
				t.Errorf("the new table has the number of the leftover file %s", file)
			}
			wantOnlyRowsOfOther(t, c, crashed)
		})
	}
}

// Without its keeper, nobody skips the numbers of the files. The data is shut down cleanly later, but has crashed.
func TestMasterThatHasRestartedWithoutItsKeeperIsRewound(t *testing.T) {
	t.Parallel()
	c, crashed, successor := startWithoutReservation(t, asyncOnly) // otherwise PostgreSQL doesn't restart by itself
	file := beginCluster(t, crashed)
	c.Sentinels[0].Stop()
	crashed.Kill()
	mark := crashed.Mark()
	crashed.SignalServer("walwriter", unix.SIGKILL)
	crashed.SignalServer("background writer", unix.SIGKILL)
	crashed.AwaitLog(waitTimeout, mark, "database system is ready to accept connections")
	c.AwaitCaughtUp(waitTimeout, crashed, successor)
	c.Sentinels[0].Start()
	c.Ctl("failkeeper", "--yes", crashed.UID)
	c.AwaitMaster(2*waitTimeout, successor)
	wantRewoundWithoutFile(t, c, crashed, successor, file)
}
