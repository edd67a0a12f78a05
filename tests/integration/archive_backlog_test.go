//go:build integration

package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// configurePgBackRest configures a repository and returns the command line up to the subcommand.
func configurePgBackRest(t *testing.T, a harness.Archive) string {
	t.Helper()
	config := fmt.Sprintf("[global]\nrepo1-path=%s\nlock-path=%s\nlog-level-file=off\nstart-fast=y\n"+
		"compress-type=lz4\nrepo1-retention-full=1\narchive-mode-check=n\n", a.Path("wal"), a.Path("lock"))
	must(t, os.WriteFile(a.Path("pgbackrest.conf"), []byte(config), 0o600))
	return "pgbackrest --config=" + a.Path("pgbackrest.conf") + " --stanza=main"
}

// fillSegments completes n WAL segments, each with one new row in the table segments.
func fillSegments(k *harness.Keeper, n int) {
	k.SQL().Query("create table if not exists segments (at timestamptz default now())")
	for range n {
		k.SQL().Query("insert into segments default values")
		k.SQL().Query("select pg_switch_wal()")
	}
}

const countSegments = "select count(*) from segments"

// awaitArchiveProblem waits until status has a problem with that code, or for "" none with the archive.
func awaitArchiveProblem(t *testing.T, c *harness.Cluster, timeout time.Duration, code string) {
	t.Helper()
	harness.Await(t, timeout, fmt.Sprintf("the archive's problem in status is %q", code), func() (string, bool) {
		status, _, _ := c.RunCtl("", "status", "--format", "json-v2")
		_, problems, found := strings.Cut(status, `"problems"`)
		if code == "" {
			return problems, found && !strings.Contains(problems, `"archive-`)
		}
		return problems, strings.Contains(problems, `"`+code+`"`)
	})
}

// awaitArchived waits until all that was written is in the archive, according to PostgreSQL and status.
func awaitArchived(t *testing.T, c *harness.Cluster, timeout time.Duration) {
	t.Helper()
	master, _ := c.Roles()
	fillSegments(master, 1)
	harness.Await(t, timeout, "the master's archiver is idle", func() (string, bool) {
		n := master.ReadyFiles()
		return fmt.Sprint(n, " files are ready"), n == 0
	})
	awaitArchiveProblem(t, c, timeout, "")
}

// Each change of master happens under write load, while the old master has WAL that its slow archive
// command has not stored.
func TestRestoreAfterChangesOfMaster(t *testing.T) {
	t.Parallel()
	for tool, mode := range map[string]string{"plain": "on", "pgbackrest": "always"} {
		t.Run(tool, func(t *testing.T) {
			t.Parallel()
			a := harness.NewArchive(t)
			command := a.ArchiveCommand()
			pgBackRest := configurePgBackRest(t, a)
			if tool == "pgbackrest" {
				harness.RequireProgram(t, tool)
				command = "flock " + a.Path("wal/main.lock") + " " + pgBackRest +
					` --pg1-path="$(pwd -P)" archive-push %p` // the keepers share a host
			}
			slow := fmt.Sprintf("if [ -e %s ]; then sleep 2; fi; %s", a.Path("slow"), command)
			c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
				"synchronousReplication": true,
				"usePgrewind":            true,
				"pgParameters": harness.Parameters(map[string]string{
					"archive_mode": mode, "archive_command": slow,
				}),
			})})

			master, _ := c.Roles()
			var pitr harness.Spec
			if tool == "pgbackrest" {
				onMaster := fmt.Sprintf("%s --pg1-path=%s --pg1-port=%s --pg1-socket-path=/tmp --pg1-user=%s",
					pgBackRest, master.PGDir(), master.Port, harness.Superuser)
				a.Run("sh", "-ec", onMaster+" stanza-create; "+onMaster+" backup")
				pitr = harness.Spec{
					"dataRestoreCommand": pgBackRest + " --pg1-path=%d restore",
					"archiveRecoverySettings": harness.Spec{
						"restoreCommand": pgBackRest + ` --pg1-path="$(pwd -P)" archive-get %f %p`,
					},
				}
			} else {
				pitr = a.BackUp(master)
			}

			must(t, os.WriteFile(a.Path("slow"), nil, 0o600))
			w := harness.StartWriter(c.Proxies[0].SQL())
			changes := 3
			if harness.FullSize() {
				changes = 20
			}
			for i := range changes {
				c.AwaitSynchronous(waitTimeout)
				w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
				changeMasterWithBacklog(t, c, i, mode == "always" && i%8 == 3)
			}
			w.Stop()
			awaitArchived(t, c, 4*waitTimeout)

			master, _ = c.Roles()
			want := master.SQL().Query(countSegments)
			restored := harness.Restore(t, pitr)
			w.WantAll(t, restored)
			if got := restored.Query(countSegments); got != want {
				t.Errorf("rows of %s segments are restored, want %s", got, want)
			}
			t.Logf("%d changes of master, %d acknowledged rows, %s segments", changes, w.Acked(), want)
		})
	}
}

// changeMasterWithBacklog makes the i-th change of master, and waits until the old master has rejoined.
func changeMasterWithBacklog(t *testing.T, c *harness.Cluster, i int, loseDisk bool) {
	old, _ := c.Roles()
	fillSegments(old, 2)
	if old.ReadyFiles() == 0 {
		t.Fatalf("change %d: the master has no backlog", i)
	}

	if i%2 == 0 {
		c.Ctl("switchover", "--yes")
	} else {
		old.KillBoth()
		c.AwaitNewMaster(2*waitTimeout, old)
		if loseDisk {
			must(t, os.RemoveAll(old.PGDir()))
		}
		old.Start()
	}
	c.AwaitHealthy(4*waitTimeout, 3)
}

// The master is lost permanently with an archive backlog. With archive_mode = always both standbys offer its files,
// and the segment with the fork, of which each has other bytes.
func TestStandbysArchiveTheBacklogOfALostMaster(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"archive_command", "archive_library"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := harness.NewArchive(t)
			t.Cleanup(func() { a.SetWritable(true) })
			parameters := map[string]string{"archive_mode": "always"}
			if name == "archive_library" {
				if harness.MajorVersion(t) < 15 {
					// Job all runs this.
					t.Skip("archive_library needs PostgreSQL 15")
				}
				parameters[name] = "basic_archive"
				parameters["basic_archive.archive_directory"] = a.Path("wal")
			} else {
				parameters[name] = a.ArchiveCommand()
			}
			c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1,
				Spec: harness.FastSpec(harness.Spec{"pgParameters": harness.Parameters(parameters)})})
			master, standbys := c.Roles()
			pitr := a.BackUp(master)

			a.SetWritable(false)
			fillSegments(master, 3)
			master.SQL().Query("insert into segments default values")
			c.AwaitCaughtUp(waitTimeout, master, standbys...)
			lastSegment := master.SQL().Query("select pg_walfile_name(pg_current_wal_lsn())")
			master.KillBoth()
			successor := c.AwaitNewMaster(2*waitTimeout, master)

			a.SetWritable(true)
			must(t, os.WriteFile(a.Path("wal/"+lastSegment), []byte("another standby's"), 0o600))
			fillSegments(successor, 1)
			for _, k := range standbys {
				k.SQL().AwaitQuery(waitTimeout, countSegments, "5")
				harness.Await(t, 3*waitTimeout, "the archiver of "+k.UID+" is idle", func() (string, bool) {
					k.SignalServer("archiver", unix.SIGUSR1) // after three failures it would wait for a minute
					n := k.ReadyFiles()
					return fmt.Sprint(n, " files are ready"), n == 0
				})
			}
			awaitArchiveProblem(t, c, waitTimeout, "")
			if got := harness.Restore(t, pitr).Query(countSegments); got != "5" {
				t.Errorf("%s rows are restored, want 5", got)
			}
		})
	}
}

// With archive_mode = on no standby archives, and the lost master's successor takes its segments for archived.
func TestSuccessorArchivesWhatALostMasterHadNot(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	t.Cleanup(func() { a.SetWritable(true) })
	parameters := harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1,
		Spec: harness.FastSpec(harness.Spec{"pgParameters": parameters})})
	master, _ := c.Roles()
	pitr := a.BackUp(master)
	awaitArchived(t, c, waitTimeout)
	c.AwaitData(waitTimeout, "the archiver's position is recorded", func(cd *cluster.ClusterData) bool {
		return cd.Master().Status.UnarchivedFrom != 0
	})

	a.SetWritable(false)
	fillSegments(master, 3)
	successor := master
	for range 2 { // the second successor needs the history file of the first
		lost := successor
		lost.SQL().Query("insert into segments default values")
		c.AwaitSynchronous(waitTimeout)
		lost.KillBoth()
		successor = c.AwaitNewMaster(2*waitTimeout, lost)
		awaitArchiveProblem(t, c, waitTimeout, "archive-backlog")
	}

	c.Patch(`{"minSynchronousStandbys": 0}`)
	a.SetWritable(true)
	fillSegments(successor, 1)
	harness.Await(t, 3*waitTimeout, "the successor has archived everything", func() (string, bool) {
		successor.SignalServer("archiver", unix.SIGUSR1) // after three failures it would wait for a minute
		kept, _ := filepath.Glob(successor.PGDir() + ".backlog.*/0*")
		n := successor.ReadyFiles() + len(kept)
		return fmt.Sprint(n, " files are left"), n == 0
	})
	if got := harness.Restore(t, pitr).Query(countSegments); got != "7" {
		t.Errorf("%s rows are restored, want 7", got)
	}
}

// Only the old master has a part of the surviving history, and it also has WAL past the fork.
func TestOldMasterArchivesOnlyTheSurvivingHistory(t *testing.T) {
	t.Parallel()
	for mode, rejoin := range map[string]string{"on": "pg_rewind succeeded", "always": "old data directory"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			a := harness.NewArchive(t)
			t.Cleanup(func() { a.SetWritable(true) })
			walDir := t.TempDir()
			withWALDir := func(k *harness.Keeper) { k.Flags = []string{"--wal-dir=" + walDir} }
			c := harness.Start(t, harness.Options{Keepers: 1, Keeper: withWALDir, Spec: asyncOnly.with(harness.Spec{
				"usePgrewind":   mode == "on",
				"maxStandbyLag": 1 << 30,
				"pgParameters": harness.Parameters(map[string]string{
					"archive_mode": mode, "archive_command": a.ArchiveCommand(),
				}),
			})})
			old := c.Keepers[0]
			pitr := a.BackUp(old)

			a.SetWritable(false)
			fillSegments(old, 2)
			standby := c.AddKeeper()
			standby.Start()
			c.AwaitHealthy(4*waitTimeout, 2)
			old.SQL().Query("checkpoint")
			c.AwaitCaughtUp(waitTimeout, old, standby)
			senders := old.SignalServer("walsender", unix.SIGSTOP)
			fillSegments(old, 2)
			old.KillBoth()
			for _, pid := range senders {
				must(t, unix.Kill(pid, unix.SIGKILL))
			}
			c.AwaitNewMaster(2*waitTimeout, old)
			if mode == "on" {
				awaitArchiveProblem(t, c, 2*waitTimeout, "archive-gap")
			}

			// The rejoin doesn't wait for the archive, and the backlog outlives its keeper.
			old.Start()
			c.AwaitHealthy(4*waitTimeout, 2)
			old.AwaitLog(waitTimeout, 0, rejoin)
			awaitArchiveProblem(t, c, waitTimeout, "archive-backlog")
			if kept, _ := filepath.Glob(filepath.Join(walDir, "*.backlog.*", "0*")); len(kept) == 0 {
				t.Errorf("%s has no backlog", walDir)
			}
			old.Kill()
			previous := c.Data().Keepers[old.UID].Status.BootUUID
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			heartbeats := c.Store.WatchKeepers(ctx)
			old.Start()
			for keepers := range heartbeats {
				if info := keepers[old.UID]; info.BootUUID != "" && info.BootUUID != previous {
					if info.Archive.Backlog == 0 {
						t.Error("the first heartbeat of the keeper's next process has no backlog")
					}
					break
				}
			}
			must(t, ctx.Err())
			c.AwaitHealthy(4*waitTimeout, 2)
			awaitArchiveProblem(t, c, waitTimeout, "archive-backlog")
			a.SetWritable(true)
			awaitArchived(t, c, 3*waitTimeout)
			if got := harness.Restore(t, pitr).Query(countSegments); got != "3" {
				t.Errorf("rows of %s segments are restored, want 3", got)
			}
			wantNothingPastTheFork(t, a)
		})
	}
}

// protocol.md K18. A standby replays a WAL switch without waiting for its padding, so the end of its file may still
// have recycled bytes. The archive has the master's file, and refuses another one of that name.
func TestArchivingContinuesAfterAFailoverInThePaddingOfASwitch(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	parameters := harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()})
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "pgParameters": parameters})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec})
	old, standby := pair(c)
	stallReplication(t, old, 1, 4<<20)
	standby.SQL().AwaitQuery(waitTimeout, "select sender_port <> "+old.Port+" from pg_stat_wal_receiver", "true")
	fillSegments(old, 0)
	c.AwaitData(waitTimeout, "the standby is in sync", func(cd *cluster.ClusterData) bool {
		return len(cd.Master().Status.SynchronousStandbys) == 1
	})

	segment := old.SQL().Query("select pg_walfile_name(pg_switch_wal())")
	standby.SQL().AwaitQuery(waitTimeout, "select pg_last_wal_receive_lsn() < pg_last_wal_replay_lsn()", "true")
	overwriteEnd(t, filepath.Join(standby.PGDir(), "pg_wal", segment))
	old.SQL().AwaitQuery(waitTimeout, "select last_archived_wal from pg_stat_archiver", segment)
	old.KillBoth()
	c.AwaitMaster(2*waitTimeout, standby)
	old.Start()
	c.AwaitHealthy(2*waitTimeout, 2)

	standby.AwaitLog(waitTimeout, 0, "WAL file of the backlog archived")
	content, err := os.ReadFile(filepath.Join(standby.PGDir(), "pg_wal", segment))
	must(t, err)
	if content[len(content)-1] == 0 {
		t.Error("the segment was rewritten while the server was running")
	}

	// PostgreSQL would archive the segment only when a checkpoint is about to remove it, after wal_keep_size.
	fillSegments(standby, 10)
	harness.Await(t, waitTimeout, "the segment is archived and removed", func() (string, bool) {
		standby.SQL().Query("checkpoint")
		_, err := os.Stat(filepath.Join(standby.PGDir(), "pg_wal", segment))
		failed := standby.SQL().Query("select coalesce(last_failed_wal, 'none') from pg_stat_archiver")
		return "the last file that the archive has refused is " + failed, err != nil
	})
	awaitArchived(t, c, waitTimeout)
}

// A master that learns of its successor while it runs shuts down without its archiver.
func TestReplacedMasterStopsArchiving(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	// A file "block" in the data directory makes the next command last until the shutdown has begun.
	command := "if rm block 2>/dev/null; then until grep -q stopping postmaster.pid; do sleep 0.05; done; touch " +
		a.Path("finished") + "; fi; " + a.ArchiveCommand()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: asyncOnly.with(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": command}),
	})})
	old, standby := pair(c)
	must(t, os.WriteFile(filepath.Join(old.PGDir(), "block"), nil, 0o600))
	fillSegments(old, 1)
	old.SQL().Query("insert into segments default values")
	c.AwaitCaughtUp(waitTimeout, old, standby)

	old.Process.Freeze() // PostgreSQL keeps running
	c.Ctl("failkeeper", "--force", old.UID)
	c.AwaitNewMaster(2*waitTimeout, old)
	old.SQL().Query("insert into segments default values")
	old.Process.Resume()
	c.AwaitHealthy(4*waitTimeout, 2)
	awaitArchived(t, c, 2*waitTimeout)
	wantNothingPastTheFork(t, a)
	if _, err := os.Stat(a.Path("finished")); err != nil {
		t.Errorf("the archive_command that was running at the shutdown has not finished: %v", err)
	}
}

// A restore in place needs the segment that the previous cluster's master completes when it is stopped.
func TestInitArchivesTheLastWALOfThePreviousCluster(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()}),
	})})
	k := c.Keepers[0]
	pitr := a.BackUp(k)
	fillSegments(k, 1)
	k.SQL().Query("insert into segments default values")

	old := c.Data().Cluster.UID
	c.Ctl("init", "--yes", "--file", c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": pitr})))
	awaitNormal(c, old)

	k.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	if got := k.SQL().Query(countSegments); got != "2" {
		t.Errorf("got %s rows after the restore, want 2", got)
	}
}

// wantNothingPastTheFork checks that the archive's segments of timeline 1 end where timeline 2 begins.
func wantNothingPastTheFork(t *testing.T, a harness.Archive) {
	t.Helper()
	text, err := os.ReadFile(a.Path("wal/" + wal.HistoryFileName(2)))
	must(t, err)
	history, err := wal.ParseHistory(string(text))
	must(t, err)
	fork := wal.SegmentName(1, history[0].SwitchPoint, 16<<20)

	entries, err := os.ReadDir(a.Path("wal"))
	must(t, err)
	pastFork := slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		timeline, _, err := wal.ParseSegmentName(e.Name(), 16<<20)
		return err != nil || timeline != 1 || e.Name() < fork
	})
	if len(pastFork) > 0 {
		t.Errorf("the archive has %v, past the fork at %s", pastFork, history[0].SwitchPoint)
	}
}

// The elected master is promoted and dies before clients reach it. The old one returns, and creates another
// timeline with the same number.
func TestMasterWithoutClientsArchivesNothing(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: asyncOnly.with(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"archive_mode": "on", "archive_command": a.ArchiveCommand()}),
	})})
	old, standby := pair(c)
	pitr := a.BackUp(old)
	fillSegments(old, 1)
	old.SQL().Query("insert into segments default values")
	c.AwaitCaughtUp(waitTimeout, old, standby)

	// The promotion ends only after its keeper is dead, so the sentinel never routes clients to it.
	// It begins only when all WAL is replayed (protocol.md K22). A frozen proxy delays the election until then.
	c.Proxies[0].Freeze()
	old.KillBoth()
	standby.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_wal_receiver", "0")
	standby.SQL().AwaitQuery(waitTimeout, "select pg_last_wal_replay_lsn() >= pg_last_wal_receive_lsn()", "true")
	standby.SignalServer("startup", unix.SIGSTOP)
	c.Proxies[0].Resume()
	harness.Await(t, 2*waitTimeout, "the standby is told to promote", func() (string, bool) {
		_, err := os.Stat(filepath.Join(standby.PGDir(), "promote"))
		return fmt.Sprint(err), err == nil
	})
	standby.Kill()
	must(t, unix.Kill(standby.Postmaster(), unix.SIGUSR1)) // the keeper may not have sent it yet
	standby.SignalServer("startup", unix.SIGCONT)
	standby.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	harness.Consistently(t, time.Second, "the new timeline is not archived", func() (string, bool) {
		_, err := os.Stat(a.Path("wal/" + wal.HistoryFileName(2)))
		return fmt.Sprint(err), err != nil
	})

	standby.KillPostgres()
	old.Start()
	c.AwaitMaster(2*waitTimeout, old)
	standby.Start()
	c.AwaitHealthy(4*waitTimeout, 2)
	awaitArchived(t, c, 2*waitTimeout)
	if got := harness.Restore(t, pitr).Query(countSegments); got != "3" {
		t.Errorf("%s rows are restored, want 3", got)
	}
}

// With archive_mode=always the old master of a standby cluster has a backlog that its successor never received.
func TestStandbyClusterKeepsItsBacklogThroughAReinit(t *testing.T) {
	t.Parallel()
	a := harness.NewArchive(t)
	t.Cleanup(func() { a.SetWritable(true) })
	a.SetWritable(false)
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 1, streaming(primary), harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{
			"archive_mode": "always", "archive_command": a.ArchiveCommand(),
		}),
	})
	old := c.Keepers[0]
	fillSegments(primary, 1)
	lastByte := queryLSN(t, primary, "pg_current_wal_lsn()") - 1
	backlog := primary.SQL().Query("select pg_walfile_name('" + lastByte.String() + "')")
	primary.SQL().Query("checkpoint")
	c.AwaitCaughtUp(waitTimeout, primary, old)
	old.SQL().Query("checkpoint")

	successor := c.AddKeeper()
	successor.Start()
	c.AwaitHealthy(4*waitTimeout, 2)
	if _, err := os.Stat(filepath.Join(successor.PGDir(), "pg_wal", backlog)); err == nil {
		t.Fatalf("the successor has %s too", backlog)
	}
	old.KillBoth()
	awaitStandbyLeader(c, successor)
	old.Start()
	c.AwaitHealthy(4*waitTimeout, 2)
	c.Ctl("reinit", old.UID, "--yes", "--last-standby")

	a.SetWritable(true)
	harness.Await(t, waitTimeout, backlog+" is archived", func() (string, bool) {
		_, err := os.Stat(a.Path("wal/" + backlog))
		return fmt.Sprint(err), err == nil
	})
}
