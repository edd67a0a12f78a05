//go:build integration

package integration

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
)

// switchOverTo makes k the master of a synchronous cluster, and waits until the cluster is whole.
func switchOverTo(c *harness.Cluster, k *harness.Keeper) {
	c.AwaitHealthy(2*waitTimeout, len(c.Keepers))
	c.AwaitSynchronous(waitTimeout)
	c.Ctl("switchover", "--yes", "--to="+k.UID)
	c.AwaitMaster(waitTimeout, k)
	c.AwaitHealthy(waitTimeout, len(c.Keepers))
	c.AwaitSynchronous(waitTimeout)
}

// awaitNoOldData waits until the keeper keeps no old data directory.
func awaitNoOldData(t *testing.T, k *harness.Keeper) {
	t.Helper()
	harness.Await(t, waitTimeout, "no old data is kept", func() (string, bool) {
		asides, err := filepath.Glob(k.PGDir() + ".aside*")
		return strings.Join(asides, " "), err == nil && len(asides) == 0
	})
}

// A primary creates a relation's files before it flushes the WAL that reserves their number (protocol.md K34).
func TestFilesOfACrashedMasterCorruptNoTable(t *testing.T) {
	t.Parallel()
	for _, hints := range []string{"on", "off"} {
		t.Run("wal_log_hints "+hints, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
				"synchronousReplication": true,
				"newConfig":              harness.Spec{"dataChecksums": false},
				"pgParameters":           harness.Parameters(map[string]string{"wal_log_hints": hints}),
			})})
			c.AwaitSynchronous(waitTimeout)
			first, standbys := c.Roles()
			first.SQL().Query("create unlogged table u (n int)")
			rewindable := hints == "on" || first.SQL().Query("show data_checksums") == "on"
			crashed := standbys[0]
			switchOverTo(c, crashed) // a new master has reserved no numbers yet

			crashed.SQL().Query("checkpoint")
			crashed.StopWriters(waitTimeout)
			crashed.SQL().Query("select txid_current(), pg_logical_emit_message(true, 'flush', '')")
			c.AwaitCaughtUp(waitTimeout, crashed, first, standbys[1])
			crashed.SQL().Session()("begin; truncate u")
			crashed.Kill()
			crashed.KillAllOfPostgres()

			successor := c.AwaitNewMaster(waitTimeout, crashed)
			c.AwaitMaster(waitTimeout, successor)
			successor.SQL().Query("create table rows as select generate_series(1, 1000) as n")
			initFork := filepath.Join(crashed.PGDir(), successor.SQL().Query("select pg_relation_filepath('rows')")+"_init")
			if _, err := os.Stat(initFork); err != nil {
				t.Fatalf("the successor has not reused the number of a leftover file: %v", err)
			}

			mark := crashed.Mark()
			crashed.Start()
			crashed.SQL().AwaitQuery(2*waitTimeout, "select count(*) from rows", "1000")
			successor.SQL().Query("checkpoint")
			c.AwaitCaughtUp(waitTimeout, successor, crashed)
			crashed.SQL().Query("checkpoint")
			switchOverTo(c, crashed)

			if got := crashed.SQL().Query("select count(*) from rows"); got != "1000" {
				t.Errorf("the table has %s rows, want 1000", got)
			}
			if copied := crashed.Logged(mark, "pg_basebackup"); copied == rewindable {
				t.Errorf("base backup: %t, want %t", copied, !rewindable)
			}
			awaitNoOldData(t, crashed)
		})
	}
}

// A fast shutdown during crash recovery leaves the state of a standby in pg_control (protocol.md K34).
func TestMasterThatIsStoppedInCrashRecoveryStartsAsAPrimary(t *testing.T) {
	t.Parallel()
	if harness.MajorVersion(t) < 15 {
		// Job all runs this.
		t.Skip("crash recovery has a checkpointer, which writes that state, only since PostgreSQL 15")
	}
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"full_page_writes": "off"}),
	})})
	first, standbys := c.Roles()
	master := standbys[0]
	first.SQL().Query("create table rows as select 1 as n; create table other as select 1 as n")
	first.SQL().Query("checkpoint")
	c.AwaitCaughtUp(waitTimeout, first, master)
	master.SQL().Query("checkpoint")
	first.SQL().Query("create table dirty with (fillfactor = 10) as select repeat('x', 800) from generate_series(1, 700)")
	c.AwaitCaughtUp(waitTimeout, first, master)
	first.KillBoth()
	c.AwaitMaster(2*waitTimeout, master)

	master.SQL().Load("create table filler as select generate_series(1, 1000000)") // so that the recovery takes a while
	master.SQL().Query("insert into other values (2); drop table other; " + insert(2))
	if timeline := master.SQL().Query("select timeline_id from pg_control_checkpoint()"); timeline != "1" {
		t.Fatalf("the last checkpoint is on timeline %s, want 1", timeline)
	}
	mark := master.Mark()
	master.KillAllOfPostgres()
	harness.AwaitEvery(t, time.Millisecond, waitTimeout, "crash recovery has begun", func() (string, bool) {
		return "", master.Logged(mark, "redo starts at")
	})
	must(t, unix.Kill(master.Postmaster(), unix.SIGINT))
	master.Kill()
	master.AwaitLog(waitTimeout, mark, "database system is shut down")

	mark = master.Mark()
	master.Start()
	master.AwaitLog(waitTimeout, mark, "database system was shut down in recovery")
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)", "00000002")
	wantFollowing(t, master, mark, "1,2")
}

// protocol.md K34.
func TestEndAtCrashHoldsUntilATransactionFollows(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	n := newNode(t, "crashed", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{})
	n.must(n.try(ctx, "create table t ()"))
	n.must(n.postmaster.Stop(ctx, postgresql.Immediate))
	crash, err := n.dataDir.WALEndAtCrash(ctx, 0, 0)
	n.must(err)

	n.must(n.dataDir.RecoverCrash(ctx, n.config(nil), crash.Position, nil))
	if end, err := n.dataDir.WALEndAtCrash(ctx, 1, crash.Position); err != nil || end.Position != crash.Position {
		t.Errorf("after the recovery, the end is %s, %v; want %s", end.Position, err, crash.Position)
	}
	if err := n.dataDir.RecoverCrash(ctx, n.config(nil), crash.Position+walSegmentSize, nil); err == nil {
		t.Error("a recovery that has ended early counts as a success")
	}

	n.start(nil)
	n.must(n.try(ctx, "insert into t default values"))
	n.must(n.postmaster.Stop(ctx, postgresql.Fast))
	if end, err := n.dataDir.WALEndAtCrash(ctx, 1, crash.Position); err != nil || end.Position <= n.look().Checkpoint {
		t.Errorf("after a commit, the end is %s, %v; want it after %s", end.Position, err, n.look().Checkpoint)
	}
}

// The checkpoint of a recovery in place is past the fork, but discarding it needs no usePgrewind (protocol.md K34).
func TestMasterThatIsReplacedDuringItsRecoveryInPlaceIsRewound(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true,
	})})
	c.AwaitSynchronous(waitTimeout)
	old, successor := pair(c)
	old.SQL().Query("create table rows as select 1 as n")
	c.AwaitCaughtUp(waitTimeout, old, successor)

	c.Sentinels[0].Stop()
	successor.SignalServer("startup", unix.SIGSTOP) // so that it doesn't reconnect
	mark := old.Mark()
	old.KillAllOfPostgres()
	old.AwaitLog(waitTimeout, mark, "database system is ready to accept connections")
	old.Kill()
	old.KillAllOfPostgres()
	successor.SignalServer("startup", unix.SIGCONT)
	c.Sentinels[0].Start()
	c.AwaitMaster(2*waitTimeout, successor)

	old.Start()
	old.AwaitLog(waitTimeout, mark, "sync succeeded")
	successor.SQL().Query(insert(2))
	wantFollowing(t, old, mark, "1,2")
}

// pg_rewind copies only the blocks of a relation that WAL refers to. If an unlogged table of the old master has the
// number of a new table, its rows would remain in that table's empty pages. The start that finds the end of the WAL
// resets unlogged tables, and must therefore precede pg_rewind even after a clean shutdown.
func TestRewindLeavesNoRowsOfAnUnloggedTable(t *testing.T) {
	t.Parallel()
	spec := asyncOnly.with(harness.Spec{"usePgrewind": true, "maxStandbyLag": 1 << 30})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	successor, old := pair(c)
	successor.SQL().Query("create unlogged table u (n int)")
	c.Ctl("switchover", "--yes", "--to="+old.UID) // a new master has reserved no numbers yet
	c.AwaitHealthy(waitTimeout, 2)
	old.SQL().Query("checkpoint")
	c.AwaitCaughtUp(waitTimeout, old, successor)

	old.SignalServer("walsender", unix.SIGSTOP)
	old.SQL().Query("truncate u; copy u from program 'seq 1000001 1150000'")
	path := old.SQL().Query("select pg_relation_filepath('u')")
	old.Freeze()
	c.AwaitMaster(2*waitTimeout, successor)
	successor.SQL().Query("create table rows (n int); copy rows from program 'seq 1 30000'")
	if got := successor.SQL().Query("select pg_relation_filepath('rows')"); got != path {
		t.Fatalf("the new table is in %s, want %s", got, path)
	}

	mark := old.Mark()
	old.Resume()
	old.AwaitLog(2*waitTimeout, mark, "pg_rewind succeeded")
	old.SQL().AwaitQuery(waitTimeout, "select count(*) from rows", "30000")
}

// Neither a rejected login nor a restart of the host says anything about the data.
func TestRejoinKeepsItsDataWhileLoginsFail(t *testing.T) {
	t.Parallel()
	for _, diverged := range []bool{false, true} {
		t.Run("diverged "+strconv.FormatBool(diverged), func(t *testing.T) {
			t.Parallel()
			spec := harness.FastSpec(harness.Spec{"usePgrewind": true, "dbWaitReadyTimeout": "20s"})
			c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
			old, standbys := c.Roles()
			successor := standbys[0]
			old.SQL().Query("create table rows as select 1 as n")
			role := old.SQL().Query("select usename from pg_stat_replication")
			c.AwaitCaughtUp(waitTimeout, old, successor)
			if diverged {
				old.Kill()
				old.SignalServer("walsender", unix.SIGSTOP)
				old.SQL().Query(insertLocally(9))
				old.KillAllOfPostgres()
			} else {
				old.Stop()
			}
			c.AwaitMaster(2*waitTimeout, successor)
			successor.SQL().Query(insert(2))
			successor.SQL().Query("alter role " + role + " nologin")

			mark := old.Mark()
			old.Start()
			old.AwaitLog(2*waitTimeout, mark, "failed to resync from followed instance")
			old.Kill()
			old.KillAllOfPostgres()
			successor.SQL().Query("alter role " + role + " login")
			old.Start()

			c.AwaitHealthy(2*waitTimeout, 2)
			wantFollowing(t, old, mark, "1,2")
			if old.Logged(mark, `"method": "basebackup"`) {
				t.Error("a base backup was attempted")
			}
		})
	}
}

// Only pg_rewind needs the superuser, and commits wait for the former master.
func TestCrashedMasterIsCopiedIfOnlyItsSuperuserIsRejected(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true,
	})})
	c.AwaitSynchronous(waitTimeout)
	old, successor := pair(c)
	old.SQL().Query("create table rows as select 1 as n")
	old.StopWriters(waitTimeout)
	c.AwaitCaughtUp(waitTimeout, old, successor)
	old.Kill()
	old.KillAllOfPostgres()
	c.AwaitMaster(2*waitTimeout, successor)

	mark := old.Mark()
	old.Flags = append(old.Flags, "--pg-su-auth-method=trust", "--pg-su-passwordfile") // it has no password
	old.Start()
	old.AwaitLog(waitTimeout, mark, postgresql.ErrLoginRejected.Error())
	old.AwaitLog(waitTimeout, mark, "pg_rewind can't be used")

	c.AwaitHealthy(2*waitTimeout, 2)
	successor.SQL().Query(insert(2))
	old.SQL().AwaitQuery(waitTimeout, "select count(*) from rows", "2")
}

// After the recovery, only the keeper's record shows where the WAL ended at the crash (protocol.md K34).
func TestEndAtCrashSurvivesAReadError(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	old, successor := pair(c)
	c.AwaitCaughtUp(waitTimeout, old, successor)
	successor.SignalServer("startup", unix.SIGSTOP) // it is never promoted, so the old master keeps its DB
	old.Kill()
	old.KillAllOfPostgres()
	c.AwaitData(waitTimeout, "the standby is elected", func(cd *cluster.ClusterData) bool {
		return cd.Master() != nil && cd.Master().Spec.KeeperUID == successor.UID
	})
	successor.Kill()
	successor.KillAllOfPostgres()

	recordOnceParked := func() state.Crash {
		old.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()::text", "true")
		text, err := os.ReadFile(filepath.Join(old.DataDir, state.FileName))
		must(t, err)
		var stored state.State
		must(t, json.Unmarshal(text, &stored))
		return stored.Crash
	}
	old.Start()
	want := recordOnceParked()
	old.Stop()

	segment := filepath.Join(old.PGDir(), "pg_wal", wal.SegmentName(want.Timeline, want.End, walSegmentSize))
	must(t, os.Chmod(segment, 0))
	mark := old.Mark()
	old.Start()
	old.AwaitLog(waitTimeout, mark, "find the end of the crashed primary's WAL")
	must(t, os.Chmod(segment, 0o600))

	if got := recordOnceParked(); got != want {
		t.Errorf("after the read error, the record is %+v, want %+v", got, want)
	}
}

// A rollback removes a new unlogged table's init fork at once, and its main fork only at the next checkpoint. Without
// the abort record, recovery creates the init fork again and fails to copy it (ResetUnloggedRelations in reinit.c).
func TestMasterRestartsAfterFailedResetOfAnUnloggedTable(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"autovacuum": "off"}),
	})})
	master, _ := c.Roles()
	master.StopWriters(waitTimeout)
	session := master.SQL().Session()
	session("begin; create unlogged table u (n int)")
	master.SQL().Query("create table kept as select 1 as n") // flushes the creation of u
	session("rollback")

	mark := master.Mark()
	master.KillAllOfPostgres()
	master.AwaitLog(waitTimeout, mark, "File exists")
	master.SQL().AwaitQuery(waitTimeout, "select n from kept", "1")
	c.AwaitHealthy(waitTimeout, 1)
}
