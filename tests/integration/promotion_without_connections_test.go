//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/proc"
	"stolon/tests/lib/harness"
)

// overflowSnapshot makes a restartpoint on the standbys at which a transaction with 100 savepoints is open. A standby
// that starts from there accepts no connections until a primary has sent it a complete snapshot.
func overflowSnapshot(c *harness.Cluster) {
	master, standbys := c.Roles()
	checkpointWithSavepoints(master)
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	for _, standby := range standbys {
		standby.SQL().Query("checkpoint")
	}
}

// checkpointWithSavepoints makes the checkpoint for such a restartpoint, and then commits a row with the value 2.
func checkpointWithSavepoints(primary *harness.Keeper) {
	primary.SQL().Query("create table savepoints (n int)")
	primary.SQL().Hold("begin; " + strings.Repeat("savepoint s; insert into savepoints values (1); ", 100))
	primary.SQL().Query("checkpoint")
	primary.SQL().Query("insert into savepoints values (2)")
}

// awaitSnapshotStatus waits until status says that a standby awaits a snapshot.
func awaitSnapshotStatus(t *testing.T, c *harness.Cluster) {
	t.Helper()
	harness.Await(t, waitTimeout, "status says that a standby awaits a snapshot", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status")
		return out, strings.Contains(out, "awaits a snapshot")
	})
}

func TestSynchronousStandbyWithoutSnapshotTakesOver(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	overflowSnapshot(c)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)

	cutPower(c)
	w.Stop()
	restorePower(c, standbys...)
	successor := c.AwaitNewMaster(waitTimeout, master)
	c.AwaitRoute(waitTimeout, successor)
	w.WantAll(t, successor.SQL())
	successor.WantLog("standby awaits a snapshot")
	c.AwaitSynchronous(2 * waitTimeout)

	// The old master recovers from the same checkpoint.
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
}

// A recovery that has streamed keeps its last segment open, and a WAL receiver that is refused exits at once. So a new
// keeper sees neither of them show the end of the WAL (protocol.md K32).
func TestRestartedKeeperOfStandbyWithoutSnapshotTakesOver(t *testing.T) {
	t.Parallel()
	// Otherwise the keeper would see one of the WAL receivers by chance.
	parameters := harness.Parameters(map[string]string{"wal_retrieve_retry_interval": "1h"})
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1,
		Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true, "pgParameters": parameters}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standby := pair(c)
	overflowSnapshot(c)
	standby.Restart()
	awaitSnapshotStatus(t, c)
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 200)

	standby.Kill()
	master.Kill()
	master.KillAllOfPostgres()
	standby.Start()
	c.AwaitMaster(waitTimeout, standby)
	w.WantAll(t, standby.SQL())
}

func TestOperatorContinuesWithStandbyWithoutSnapshot(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	_, standbys := c.Roles()
	overflowSnapshot(c)

	cutPower(c)
	restorePower(c)
	inSync := c.SyncStandby()
	other := slices.DeleteFunc(standbys, func(k *harness.Keeper) bool { return k == inSync })[0]
	other.Start()
	awaitSnapshotStatus(t, c)
	continueWithDataOf(t, c, other)
	if got := other.SQL().Query("select sum(n) from savepoints"); got != "2" {
		t.Errorf("the sum of the committed rows is %s, want 2", got)
	}
}

// The external primary is lost, and the standby cluster is restarted before its promotion.
func TestStandbyClusterWithoutSnapshotIsPromoted(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 1, streaming(primary), nil)
	k := c.Keepers[0]
	checkpointWithSavepoints(primary)
	k.SQL().AwaitQuery(waitTimeout, "select sum(n) from savepoints", "2")
	k.SQL().Query("checkpoint")

	primary.Kill()
	primary.KillAllOfPostgres()
	k.Restart()
	awaitProblem(t, c, "awaits a snapshot", "no eligible masters")

	c.Ctl("promote", "-y")
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery(), sum(n) from savepoints", "false|2")
}

// Each call of restore_command takes longer than wal_retrieve_retry_interval, so recovery never waits to retry. Its
// keeper learns that it awaits a snapshot only when PostgreSQL no longer runs the command (protocol.md K33).
func TestStandbyClusterWithoutSnapshotIsPromotedFromASlowArchive(t *testing.T) {
	t.Parallel()
	for name, failed := range map[string]bool{"within failInterval": false, "after failInterval": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := harness.NewArchive(t)
			primary := externalPrimary(t, map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
			restore := fmt.Sprintf("test -e %s && sleep 2; %s", a.Path("slow"), a.RestoreCommand())
			spec := harness.Spec{"pgParameters": harness.Parameters(map[string]string{"wal_retrieve_retry_interval": "100ms"})}
			if !failed {
				spec["failInterval"] = "10m"
			}
			c := standbyCluster(t, primary, 1,
				harness.Spec{"archiveRecoverySettings": harness.Spec{"restoreCommand": restore}}, spec)
			k := c.Keepers[0]
			checkpointWithSavepoints(primary)
			primary.SQL().Query("select pg_switch_wal()")
			k.SQL().AwaitQuery(waitTimeout, "select sum(n) from savepoints", "2")
			k.SQL().Query("checkpoint")

			primary.Kill()
			primary.KillAllOfPostgres()
			k.Stop()
			must(t, os.WriteFile(a.Path("slow"), nil, 0o600))
			mark := k.Mark()
			k.Start()
			k.AwaitLog(waitTimeout, mark, "consistent recovery state reached")
			if failed {
				awaitProblem(t, c, "is not ready", "no eligible masters")
			}

			c.Ctl("promote", "-y")
			k.AwaitLog(waitTimeout, mark, "standby awaits a snapshot")
			c.Proxies[0].SQL().AwaitQuery(2*waitTimeout, "select pg_is_in_recovery(), sum(n) from savepoints", "false|2")
		})
	}
}

// The promotion is requested while the master is down, and its pg_wal has lost the segment of its last restartpoint
// (protocol.md K33).
func TestStandbyClusterThatNeedsItsArchiveToBecomeConsistentIsPromoted(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	primary := externalPrimary(t, map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
	c := standbyCluster(t, primary, 1,
		harness.Spec{"archiveRecoverySettings": harness.Spec{"restoreCommand": a.RestoreCommand()}}, nil)
	k := c.Keepers[0]
	primary.SQL().Query("checkpoint")
	primary.SQL().Query("create table archived as select 1 as n")
	primary.SQL().Query("select pg_switch_wal()")
	k.SQL().AwaitQuery(waitTimeout, "select n from archived", "1")
	k.SQL().Query("checkpoint")
	segment := k.SQL().Query("select redo_wal_file from pg_control_checkpoint()")

	k.Stop()
	must(t, os.Remove(filepath.Join(k.PGDir(), "pg_wal", segment)))
	awaitProblem(t, c, "no eligible masters")
	c.Ctl("promote", "-y")
	k.Start()
	c.Proxies[0].SQL().AwaitQuery(2*waitTimeout, "select pg_is_in_recovery(), n from archived", "false|1")
}

// awaitStandbys returns a statement that waits until that column of pg_stat_replication has reached the flush position
// for all standbys. It is for a session that has locked a catalog, which may keep others from logging in.
func awaitStandbys(column string) string {
	return `do $$ begin
		while exists (select from pg_stat_get_wal_senders() where ` + column + ` < pg_current_wal_flush_lsn()) loop
			perform pg_sleep(0.01);
		end loop; end $$`
}

// killMasterAndAwaitCommits returns the master's successor once that has acknowledged commits and has all earlier ones.
// No process of the master survives, so its open transactions aren't aborted.
func killMasterAndAwaitCommits(
	t *testing.T, c *harness.Cluster, master *harness.Keeper, w *harness.Writer,
) *harness.Keeper {
	t.Helper()
	master.Kill()
	master.KillAllOfPostgres()

	successor := c.AwaitNewMaster(waitTimeout, master)
	c.AwaitRoute(waitTimeout, successor)
	w.AwaitRows(t, waitTimeout, 20)
	w.WantAll(t, c.Proxies[0].SQL())
	return successor
}

// A standby keeps the locks of its master's open transactions until the promotion. VACUUM FULL locks each catalog in
// turn, and so does autovacuum when it truncates one.
func TestFailoverWhileACatalogIsLocked(t *testing.T) {
	t.Parallel()
	// A session that has cached what it needs takes no locks on catalogs, so the keepers must lose theirs.
	endSessions := func(k *harness.Keeper) { k.SignalServer(harness.Superuser, unix.SIGTERM) }
	restartKeeper := func(k *harness.Keeper) {
		k.Kill()
		k.Start()
	}

	for name, tt := range map[string]struct {
		catalog string
		disturb func(*harness.Keeper)
	}{
		"logins wait":          {"pg_class", endSessions},
		"authentication waits": {"pg_authid", endSessions},
		"queries wait":         {"pg_proc", endSessions},
		"keepers restarted":    {"pg_class", restartKeeper},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{
				Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
			})
			c.AwaitSynchronous(waitTimeout)
			master, standbys := c.Roles()
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 20)

			master.SQL().Hold("begin; lock " + tt.catalog + "; select pg_switch_wal(); " + awaitStandbys("replay_lsn"))
			for _, standby := range standbys {
				tt.disturb(standby)
			}
			killMasterAndAwaitCommits(t, c, master, w).WantLog("a lock on a system catalog")

			// The old master's recovery takes the lock too.
			master.Start()
			c.AwaitHealthy(2*waitTimeout, 3)
		})
	}
}

// A recovery that has streamed keeps its last segment open while it waits for more, unless the WAL ends in the first
// page. That is no sign of unfinished replay, and a WAL receiver that fails to connect is none of a live master.
func TestLockedStandbyReportsTheEndOfItsWAL(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standby := pair(c)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)

	master.SQL().Hold("begin; lock pg_class; select pg_switch_wal(); " +
		"select pg_logical_emit_message(false, '', repeat('x', 100000)); " + awaitStandbys("replay_lsn"))
	w.AwaitRows(t, waitTimeout, 20)
	c.Sentinels[0].Freeze()
	master.Kill()
	master.KillAllOfPostgres()
	standby.SignalServer(harness.Superuser, unix.SIGTERM)

	isAtEnd := func() (string, bool) {
		r := reportOf(c, standby)
		return fmt.Sprintf("%+v", r), r.LoginsBlocked && !r.ReceiverUp && r.ReplayPos == r.XLogPos
	}
	harness.Await(t, waitTimeout, "the standby reports that it has replayed all its WAL", isAtEnd)
	// The duration of the fault: PostgreSQL starts two more WAL receivers.
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if observed, ok := isAtEnd(); !ok {
			t.Fatalf("the standby reports %s", observed)
		}
	}

	c.Sentinels[0].Resume()
	c.AwaitMaster(waitTimeout, standby)
	w.WantAll(t, standby.SQL())
}

// A standby without a session may be promoted while its replay is paused in the last segment. The promotion resumes the
// replay, which a reader can then block (protocol.md K32).
func TestFailoverWhileAReaderBlocksThePromotionOfALockedStandby(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{"max_standby_streaming_delay": "-1"})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(
		harness.Spec{"synchronousReplication": true, "convergenceTimeout": "1h", "pgParameters": parameters},
	)})
	c.AwaitSynchronous(waitTimeout)
	master, standby := pair(c)
	master.SQL().Query("create table queried (n int)")
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	c.AwaitCaughtUp(waitTimeout, master, standby)

	onMaster, onStandby := master.SQL().Session(), standby.SQL().Session()
	standby.SQL().Hold("begin; select count(*) from queried")
	onStandby("select pg_wal_replay_pause(), pg_wal_replay_resume()") // caches what it needs from the catalogs
	onMaster("begin; lock pg_class; select pg_switch_wal(); " + awaitStandbys("replay_lsn"))
	standby.SignalServer(harness.Superuser+" postgres [local]", unix.SIGTERM)
	standby.AwaitLog(waitTimeout, 0, "a lock on a system catalog")
	onStandby("select pg_wal_replay_pause()")
	standby.AwaitLog(waitTimeout, 0, "recovery has paused")
	onMaster("lock queried")
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)

	master.Kill()
	master.KillAllOfPostgres()
	c.AwaitMaster(waitTimeout, standby)
	w.WantAll(t, standby.SQL())
	standby.WantLog("its replay is blocked")
}

// After the failover, commits wait for a standby whose keeper has no session to resume its replay (protocol.md K21).
func TestPausedStandbyWithALockedCatalogFollowsTheNewMaster(t *testing.T) {
	t.Parallel()
	// The first lock blocks logins. The second one blocks only queries, which end at their lock_timeout.
	for _, catalog := range []string{"pg_class", "pg_stat_wal_receiver"} {
		t.Run(catalog, func(t *testing.T) {
			t.Parallel()
			c := startSyncCluster(t, nil)
			c.AwaitCaughtUp(waitTimeout, c.master, c.spare)

			onMaster, onSpare := c.master.SQL().Session(), c.spare.SQL().Session()
			onSpare("select pg_wal_replay_pause(), pg_wal_replay_resume()") // caches what it needs from the catalogs
			onMaster("begin; lock " + catalog + "; select pg_switch_wal(); " + awaitStandbys("replay_lsn"))
			c.spare.SignalServer(harness.Superuser+" postgres [local]", unix.SIGTERM)
			c.spare.AwaitLog(waitTimeout, 0, "a lock on a system catalog")
			onSpare("select pg_wal_replay_pause()")
			c.spare.AwaitLog(waitTimeout, 0, "recovery has paused")
			c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)

			// The spare must not receive more than the elected standby, which can't query it for that WAL. It would be
			// resynced instead of restarted (protocol.md K17). A paused replay starts no other WAL receiver.
			harness.Await(t, waitTimeout, "the spare has no WAL receiver", func() (string, bool) {
				return "", len(c.spare.SignalServer("walreceiver", unix.SIGTERM)) == 0
			})
			c.writer.AwaitRows(t, waitTimeout, 2)

			if successor := killMasterAndAwaitCommits(t, c.Cluster, c.master, c.writer); successor != c.sync {
				t.Fatalf("%s was elected, want the synchronous standby %s", successor.UID, c.sync.UID)
			}
			c.spare.WantLog("its replay is blocked")
		})
	}
}

// The keepers' queries queue behind the lock that replay waits for, so they can't cancel the readers (protocol.md K21).
func TestFailoverWhileReadersBlockTheLockOfACatalog(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{"max_standby_streaming_delay": "-1"})
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1,
		Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true, "pgParameters": parameters}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)

	for _, standby := range standbys {
		standby.SQL().Hold("begin; select count(*) from pg_class")
	}
	master.SQL().Hold("begin; lock pg_class; select pg_switch_wal(); " + awaitStandbys("flush_lsn"))
	for _, standby := range standbys { // a session that has cached the catalogs could still cancel the reader
		standby.SignalServer(harness.Superuser+" postgres [local]", unix.SIGTERM)
	}
	w.AwaitRows(t, waitTimeout, 20)
	killMasterAndAwaitCommits(t, c, master, w).WantLog("its replay is blocked")
}

// The keeper's query waits for a lock of the startup process, which then waits for that query's snapshot. PostgreSQL
// doesn't detect this deadlock (protocol.md K32).
func TestKeeperQueryThatAwaitsALockDoesNotBlockReplay(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"requestTimeout": "10m",
		"pgParameters":   harness.Parameters(map[string]string{"max_standby_streaming_delay": "-1"}),
	})})
	master, standby := pair(c)
	master.SQL().Query("create table pruned (n int) with (vacuum_truncate = off)")
	deleter, locker := master.SQL().Session(), master.SQL().Session()
	const waiting = "select count(*) > 0 from pg_stat_activity where "
	c.Sentinels[0].Freeze()
	master.Process.Freeze() // this keeper's query would wait too, and keep VACUUM from removing the row

	harness.Await(t, waitTimeout, "replay has waited for the keeper's snapshot", func() (string, bool) {
		master.SQL().Query("insert into pruned values (1)")
		deleter("begin; delete from pruned")
		locker("begin; lock pg_stat_wal_receiver; select pg_switch_wal()")
		standby.SQL().AwaitQuery(waitTimeout, waiting+"wait_event = 'relation'", "true")
		deleter("commit")
		master.SQL().Query("vacuum pruned")
		locker("commit")

		end := master.SQL().Query("select pg_current_wal_flush_lsn()")
		var conflicted bool
		harness.Await(t, waitTimeout, "the standby has replayed the release of the lock", func() (string, bool) {
			conflicted = conflicted || standby.SQL().Query(waiting+"wait_event = 'RecoveryConflictSnapshot'") == "true"
			replayed := standby.SQL().Query("select pg_last_wal_replay_lsn() >= '" + end + "'")
			return fmt.Sprintf("conflict: %t", conflicted), replayed == "true"
		})
		return "no conflict", conflicted
	})
	master.Process.Resume()
	c.Sentinels[0].Resume()
}

// Between two segments, an ordinary recovery has no segment open, like one that waits for WAL.
func TestOrdinaryRecoveryDoesNotAwaitASnapshot(t *testing.T) {
	t.Parallel()
	newServer := realServers(t)
	primary := newServer()
	node := primary.conformanceUser.(realUser)
	initdb := exec.Command(filepath.Join(harness.PGBin(), "initdb"),
		"-D", node.options.DataDir, "-U", "su", "--no-sync", "--wal-segsize=1")
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	primary.parameters["wal_keep_size"] = "1GB"
	primary.start(nil)
	standby := newServer().initStandby(primary)
	node.query("select count(pg_logical_emit_message(true, '', repeat('x', 1000))) from generate_series(1, 200000)")
	standby.catchUp(primary)

	for restoreCommand, wantGaps := range map[string]int{"": 8, "false": 50} {
		recovery := withoutSource("latest")
		recovery.RestoreCommand = restoreCommand
		for gaps, starts := 0, 0; gaps < wantGaps; starts++ {
			if starts == 200 {
				t.Fatalf("restore_command %q: only %d samples were taken between two segments", restoreCommand, gaps)
			}
			standby.stop() // no restartpoint is possible, so each start replays all segments
			standby.must(standby.postmaster.Start(short(t), standby.config(recovery), false))
			gaps += sampleUntilReady(standby)
		}
	}
}

// sampleUntilReady fails if a starting standby seems to await a snapshot during its replay. It returns how often it has
// seen no open segment between two open ones.
func sampleUntilReady(standby *conformanceServer) (gaps int) {
	var lastOpen string
	for ctx, closed := short(standby.t), false; ; {
		file, err := proc.ReadPIDFile(standby.conformanceUser.(realUser).options.DataDir)
		standby.must(err)
		if file.Status == proc.StatusReady {
			return gaps
		}

		s, err := standby.dataDir.SampleRecovery(ctx, nil)
		standby.must(err)
		if s != nil && s.Recovering {
			standby.t.Fatalf("a standby that is still replaying its WAL awaits a snapshot: %+v", s)
		}

		status, err := standby.dataDir.Inspect(ctx)
		standby.must(err)
		if !status.Running {
			standby.t.Fatal("the standby has exited")
		}
		open := status.RecoverySegment
		if closed && lastOpen != "" && open > lastOpen {
			gaps++
		}
		closed, lastOpen = open == "", max(lastOpen, open)
	}
}
