//go:build integration

package hostfaults

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// diskSize fits a small database and a base backup of it.
const diskSize = "400m"

// mountDisk mounts a new file system on the directory until the test ends.
func mountDisk(t *testing.T, dir string) {
	t.Helper()
	mountDiskOfSize(t, dir, diskSize)
}

func mountDiskOfSize(t *testing.T, dir, size string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=0700,size="+size); err != nil {
		t.Fatalf("mount a file system on %s: %v", dir, err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// mountKeeperDisks returns a BeforeStart function that gives each of these keepers a file system of its own.
func mountKeeperDisks(t *testing.T, uids ...string) func(*harness.Cluster) {
	return func(c *harness.Cluster) {
		for _, uid := range uids {
			mountDisk(t, filepath.Join(c.Dir, uid))
		}
	}
}

// zeros is an endless reader of zero bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// fill writes a file until its file system is full.
func fill(t *testing.T, file string) {
	t.Helper()
	f, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := io.Copy(f, zeros{}); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling %s: %v, want no space left", file, err)
	}
}

// PostgreSQL is killed, or crashes on a full disk, and has no space to restart. The failover happens
// long before failInterval and loses nothing with synchronous replication. The old master rejoins when
// space is available.
func TestFailoverWhenDiskIsTooFullToRestart(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *harness.Keeper){
		"killed": func(_ *testing.T, k *harness.Keeper) { k.KillPostgres() },
		"ended by itself": func(t *testing.T, k *harness.Keeper) {
			harness.Await(t, waitTimeout, "no WAL can be written", func() (string, bool) {
				lsn, err := k.SQL().Try(time.Second, "select pg_switch_wal()")
				return lsn, err != nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			network.Require(t)
			c := harness.Start(t, harness.Options{
				Keepers: 3, Proxies: 1,
				// With fastFailover the crash itself could cause the failover.
				Spec: harness.FastSpec(harness.Spec{
					"synchronousReplication": true, "failInterval": "120s", "fastFailover": false,
				}),
				BeforeStart: mountKeeperDisks(t, "keeper0", "keeper1", "keeper2"),
			})
			c.AwaitSynchronous(waitTimeout)
			master, _ := c.Roles()
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 20)
			ballast := filepath.Join(master.DataDir, "ballast")
			fill(t, ballast)
			at := time.Now()
			end(t, master)
			now := c.AwaitNewMaster(waitTimeout, master)
			w.AwaitRowsSince(t, waitTimeout, at, 20)
			c.WantExplained(
				t,
				w,
				at,
				master,
				now,
				"the master's PostgreSQL does not start",
				"PostgreSQL could not be started",
				"space left on device", // the keeper or PostgreSQL may notice first
				"No acknowledged commit.",
			)
			w.WantAll(t, c.Proxies[0].SQL())
			if err := os.Remove(ballast); err != nil {
				t.Fatal(err)
			}
			c.AwaitHealthy(2*waitTimeout, 3)
		})
	}
}

// A master whose disk is filling up is reported, and can be switched over before PostgreSQL fails.
// Nothing is lost, even with asynchronous replication.
func TestSwitchoverBeforeDiskIsFull(t *testing.T) {
	t.Parallel()
	network.Require(t)
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1,
		Spec:        harness.FastSpec(asynchronous()),
		BeforeStart: mountKeeperDisks(t, "keeper0", "keeper1"),
	})
	c.AwaitHealthy(waitTimeout, 2)
	master, _ := c.Roles()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	ballast := filepath.Join(master.DataDir, "ballast")
	fill(t, ballast)
	const free = 18 << 20 // of 400 MB: less than minFreeDiskSpace, and more than a WAL file
	if file, err := os.Stat(ballast); err != nil || os.Truncate(ballast, file.Size()-free) != nil {
		t.Fatalf("make some room: %v", err)
	}

	c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "status", "stolonctl switchover"))
	c.AwaitNewMaster(waitTimeout, master)
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	w.WantAll(t, c.Proxies[0].SQL())
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	c.AwaitHealthy(2*waitTimeout, 2)
}

// awaitFullDisks waits until status reports each of the directories as full.
func awaitFullDisks(t *testing.T, c *harness.Cluster, dirs ...string) {
	t.Helper()
	harness.Await(t, waitTimeout, "status reports the full disks", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status", "--format", "json-v2")
		return out, !slices.ContainsFunc(dirs, func(dir string) bool { return !strings.Contains(out, dir+" has less") })
	})
}

func TestMasterStaysWithFullTablespaceAndLogVolume(t *testing.T) {
	t.Parallel()
	network.Require(t)
	parameters := harness.Parameters(map[string]string{"allow_in_place_tablespaces": "on", "logging_collector": "on"})
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"pgParameters": parameters}),
	})
	master, _ := c.Roles()

	// Only the master's tablespace gets a small volume.
	master.SQL().Query("create tablespace scratch location ''")
	versionDirs, _ := filepath.Glob(filepath.Join(master.PGDir(), "pg_tblspc/*/PG_*"))
	space, logs := filepath.Dir(versionDirs[0]), filepath.Join(master.PGDir(), "log")
	mountDiskOfSize(t, space, "4m")
	if err := os.Mkdir(versionDirs[0], 0o700); err != nil {
		t.Fatal(err)
	}
	mountDiskOfSize(t, logs, "1m")
	fill(t, filepath.Join(logs, "ballast"))
	master.SQL().Query("select pg_rotate_logfile()")

	master.SQL().Query("create role ordinary; grant create on tablespace scratch to ordinary")
	master.SQL().Hold(`set role ordinary; create temporary table hog (n int) tablespace scratch;
		do $$ begin insert into hog select generate_series(1, 1000000); exception when disk_full then null; end $$`)
	awaitFullDisks(t, c, space, logs)

	harness.WantSameMaster(t, c, 5*time.Second) // even without a client
	harness.StartWriter(c.Proxies[0].SQL()).AwaitRows(t, waitTimeout, 20)
	c.AwaitMaster(waitTimeout, master)
}

// Temporary files can fill the data volume too. PostgreSQL continues with the WAL segments that it has.
func TestMasterWithFullDataVolumeStaysUntilWritesFail(t *testing.T) {
	t.Parallel()
	network.Require(t)
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, BeforeStart: mountKeeperDisks(t, "keeper0", "keeper1")})
	master, _ := c.Roles()
	client := c.Proxies[0].SQL()
	client.Query("create table counter as select 0 as n; create table empty (n int)")
	client.Query("vacuum counter")
	fill(t, filepath.Join(master.PGDir(), "base", "pgsql_tmp_ballast"))
	awaitFullDisks(t, c, master.PGDir())

	// A new row needs a new page, and an update doesn't.
	const insert = "insert into empty values (1)"
	harness.Consistently(t, 8*time.Second, "the master stays while some clients commit", func() (string, bool) {
		_, insertErr := client.Try(waitTimeout, insert)
		port, err := client.Try(waitTimeout, "update counter set n = n + 1 returning inet_server_port()")
		time.Sleep(200 * time.Millisecond)
		return fmt.Sprint(port, err, insertErr), port == master.Port && insertErr != nil
	})
	updates := client.Query("select n from counter")

	harness.Await(t, waitTimeout, "a new master accepts the row", func() (string, bool) {
		_, err := client.Try(waitTimeout, insert)
		return fmt.Sprint(err), err == nil
	})
	c.AwaitHistory(waitTimeout, "a disk of the master can't be written")
	client.AwaitQuery(waitTimeout, "select n from counter", updates)
}

func TestStatusIsDownWhileAllWritesFailOnAFullVolume(t *testing.T) {
	t.Parallel()
	network.Require(t)
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, BeforeStart: mountKeeperDisks(t, "keeper0")})
	client := c.Proxies[0].SQL()
	client.Query("create table empty (n int)")
	ballast := filepath.Join(c.Keepers[0].PGDir(), "base", "pgsql_tmp_ballast")
	awaitSummary := func(want string, wantCommit bool) {
		t.Helper()
		harness.Await(t, waitTimeout, "status says: "+want, func() (string, bool) {
			_, err := client.Try(waitTimeout, "insert into empty values (1)")
			out := c.Ctl("status", "--format", "table")
			return fmt.Sprint(err, out), (err == nil) == wantCommit && strings.Contains(out, want)
		})
	}

	fill(t, ballast)
	awaitSummary("down. Clients of keeper0 can't commit.", false)
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	awaitSummary("Clients are served by keeper0.", true)
}

// Status names a slot that fills the master's disk while most of that is still free. Its command frees the space,
// although no checkpoint is due.
func TestSlotThatFillsTheDiskIsReportedAndDropped(t *testing.T) {
	t.Parallel()
	network.Require(t)
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1,
		Spec: harness.FastSpec(harness.Spec{"pgParameters": harness.Parameters(map[string]string{
			"wal_level": "logical", "wal_keep_size": "16MB", "min_wal_size": "32MB", "max_wal_size": "32MB",
			"checkpoint_timeout": "1h",
		})}),
		BeforeStart: mountKeeperDisks(t, "keeper0", "keeper1"),
	})
	master, standbys := c.Roles()
	const walIsLarge = "select sum(size) > 100e6 from pg_ls_waldir()"
	retainAndDrop := func(command string, run func(string)) {
		t.Helper()
		for range 8 {
			master.SQL().Query("select pg_logical_emit_message(false, 'test', ''), pg_switch_wal()")
		}
		master.SQL().Query("checkpoint") // it completes the one that this WAL has caused
		master.SQL().AwaitQuery(waitTimeout, walIsLarge, "true")

		suggested := c.AwaitRemedy(waitTimeout, "status", command)
		harness.Await(t, waitTimeout, "status names the slot", func() (string, bool) {
			problems := c.Problems("status")
			return fmt.Sprint(problems), event.Contains(problems, event.SlotFillsDisk)
		})
		run(suggested)
		master.SQL().AwaitQuery(waitTimeout, walIsLarge, "false")
		c.AwaitResolved(waitTimeout, "status", event.SlotFillsDisk)
	}
	paste := func(line string) { c.Paste(waitTimeout, line) }

	master.SQL().Query("select pg_create_logical_replication_slot('forgotten', 'pgoutput')")
	retainAndDrop("pg_drop_replication_slot", func(sql string) { master.SQL().Query(sql) })

	c.Patch(`{"additionalMasterReplicationSlots": ["backup"]}`)
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_replication_slots", "2")
	retainAndDrop("additionalMasterReplicationSlots", paste)

	standbys[0].KillBoth()
	retainAndDrop("stolonctl removekeeper", paste)
}

// A standby gives up the WAL of a dead consumer when its disk gets short, and at maxRetainedWal even if its keeper was
// started without the store (protocol.md K35).
func TestDeadConsumerDoesNotFillAStandbysDisk(t *testing.T) {
	t.Parallel()
	network.Require(t)
	c := harness.Start(t, harness.Options{
		Keepers: 2,
		Spec: harness.FastSpec(harness.Spec{
			"maxRetainedWal": 10000, "sleepInterval": "1s",
			"pgParameters": harness.Parameters(map[string]string{
				"wal_keep_size": "0", "min_wal_size": "32MB", "max_wal_size": "32MB",
			}),
		}),
		BeforeStart: func(c *harness.Cluster) {
			mountDiskOfSize(t, filepath.Join(c.Dir, "keeper0"), "320m")
			mountDiskOfSize(t, filepath.Join(c.Dir, "keeper1"), "320m")
		},
	})
	master, standbys := c.Roles()
	standby := standbys[0]
	addDeadConsumer := func(name string, limit int) {
		harness.CycleWAL(waitTimeout, 1, master, standby)
		redo := master.SQL().Query("select redo_lsn from pg_control_checkpoint()")
		master.SQL().AwaitQuery(waitTimeout, "select restart_lsn >= '"+redo+"'"+harness.FromRetentionSlot, "true")
		c.Patch(fmt.Sprintf(`{"additionalMasterReplicationSlots": [%q], "maxRetainedWal": %d}`, name, limit))
		c.AwaitRetained(waitTimeout, cluster.WALConsumer{Slot: "stolon_" + name}, standby)
	}
	const holdsWAL = "select pg_last_wal_replay_lsn() - restart_lsn > 40e6" + harness.FromRetentionSlot
	exceedLimit := func(segments int) {
		harness.CycleWAL(waitTimeout, 3, master, standby)
		harness.Consistently(t, 3*time.Second, "the standby retains WAL", func() (string, bool) {
			got := standby.SQL().Query(holdsWAL)
			return got, got == "true"
		})
		harness.CycleWAL(waitTimeout, segments-3, master, standby)
		standby.SQL().AwaitQuery(waitTimeout, holdsWAL, "false")
		harness.CycleWAL(waitTimeout, 1, master, standby)
		standby.SQL().AwaitQuery(waitTimeout, "select sum(size) < 90e6 from pg_ls_waldir()", "true")
	}

	addDeadConsumer("first", 10000)
	exceedLimit(10)
	harness.Await(t, waitTimeout, "status says that WAL was given up", func() (string, bool) {
		problems := c.Problems("status")
		return fmt.Sprint(problems), event.Contains(problems, event.WALGivenUp)
	})

	addDeadConsumer("second", 64)
	c.Server.Kill()
	standby.Kill()
	standby.Start()
	exceedLimit(6)
}

// A synchronous standby with a full disk is replaced, and rejoins automatically when space is
// available.
func TestSyncStandbyWithFullDiskIsReplaced(t *testing.T) {
	t.Parallel()
	network.Require(t)
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1,
		Spec:        harness.FastSpec(harness.Spec{"synchronousReplication": true, "failInterval": "120s"}),
		BeforeStart: mountKeeperDisks(t, "keeper0", "keeper1", "keeper2"),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	listed := c.DB(master).Spec.SynchronousStandbys[0]
	full := standbys[slices.IndexFunc(standbys, func(k *harness.Keeper) bool { return c.DB(k).UID == listed })]
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	ballast := filepath.Join(full.DataDir, "ballast")
	fill(t, ballast)
	at := time.Now()
	harness.Await(t, waitTimeout, "the standby can't write WAL", func() (string, bool) {
		lsn, _ := master.SQL().Try(time.Second, "select pg_switch_wal()")
		return lsn, strings.Contains(full.Log(), "No space left on device")
	})
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	t.Logf("%s without an acknowledgement", w.Gap(at).Round(time.Millisecond))
	harness.WantSameMaster(t, c, time.Second)
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	c.AwaitHealthy(2*waitTimeout, 3)
	w.WantAll(t, c.Proxies[0].SQL())
}

// A base backup needs more space than the start that has failed, and would discard intact data.
func TestStandbyThatCannotStartOnAFullDiskIsNotOfferedReinit(t *testing.T) {
	t.Parallel()
	network.Require(t)
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, BeforeStart: mountKeeperDisks(t, "keeper0", "keeper1")})
	master, standbys := c.Roles()
	full := standbys[0]
	before := c.DB(full).UID
	wantNoReinit := func(problems []event.Problem) {
		t.Helper()
		if strings.Contains(fmt.Sprint(problems), "stolonctl reinit") {
			t.Fatalf("status offers reinit for a full disk: %s", problems)
		}
	}

	ballast := filepath.Join(full.DataDir, "ballast")
	fill(t, ballast)
	master.SQL().Query("create table t as select generate_series(1, 100000) as n")
	master.SQL().Query("select pg_switch_wal()")
	harness.AwaitEvery(t, 500*time.Millisecond, waitTimeout, "the disk is reported", func() (string, bool) {
		problems := c.Problems("status")
		wantNoReinit(problems)
		return fmt.Sprint(problems), event.Contains(problems, event.DiskNearlyFull)
	})
	_, all := c.AwaitProblem(waitTimeout, "status", "Make room")
	wantNoReinit(all)

	full.KillAllOfPostgres()
	found, all := c.AwaitProblem(waitTimeout, "status", "does not start")
	wantNoReinit(all)
	if !strings.Contains(found.String(), "Make room") {
		t.Errorf("status reports %s, want it to say to make room", found)
	}

	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	full.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "100000")
	if got := c.DB(full).UID; got != before {
		t.Errorf("the standby has become db %s, want it to keep its data", got)
	}
}

func TestTablespaceNeedsSpaceOnlyOnItsOwnDisk(t *testing.T) {
	t.Parallel()
	network.Require(t)
	space := harness.ShortTempDir(t)
	mountDisk(t, space)
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1})
	master, _ := c.Roles()
	master.SQL().Query("create tablespace apart location '" + space + "'")
	master.SQL().Query("create table t (n int) tablespace apart")
	// PostgreSQL adds up the sizes of the files. An unlogged relation is not copied.
	master.SQL().Query("create unlogged table large (n int) tablespace apart")
	file := filepath.Join(master.PGDir(), master.SQL().Query("select pg_relation_filepath('large')"))
	if err := os.Truncate(file, 1<<30); err != nil {
		t.Fatal(err)
	}

	k := c.AddKeeper()
	mountDisk(t, k.DataDir)
	t.Cleanup(k.KillBoth)
	k.Start()
	harness.Await(t, waitTimeout, "status reports that the tablespace doesn't fit", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status", "--format", "json-v2")
		return out, strings.Contains(out, "no space for a base backup") && strings.Contains(out, space)
	})
	harness.Consistently(t, 3*time.Second, "status reports that once", func() (string, bool) {
		problems := fmt.Sprint(c.Problems("status"))
		return problems, strings.Count(problems, "no space for a base backup") == 1
	})

	if err := unix.Mount("tmpfs", space, "tmpfs", unix.MS_REMOUNT, "size=2g"); err != nil {
		t.Fatal(err)
	}
	c.AwaitHealthy(2*waitTimeout, 2)
	k.SQL().AwaitQuery(waitTimeout, "select count(*) from t", "0")
}
