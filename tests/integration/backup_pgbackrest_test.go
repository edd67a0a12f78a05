//go:build integration

package integration

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

// The procedures in doc/getting-started/install_by_hand.md and pitr.md; internal/archtest compares them.
var (
	//go:embed testdata/backup.sh
	backupHostScript string
	//go:embed testdata/backup_archive.sh
	backupArchiveScript string
	//go:embed testdata/restore.sh
	restoreScript string
	//go:embed testdata/resync.sh
	resyncScript string
)

// backupScript has steps 2 to 4 of "Making backups", for the master's host. It restarts the master in place, because
// the keepers of a test share one configuration of pgBackRest, which names that master's data directory.
var backupScript = backupHostScript + "~/pgbackrest-on-master stanza-create\n" +
	strings.Replace(backupArchiveScript, "restart --pending", "restart --pending --in-place", 1)

// The walk-through of doc/getting-started/install_by_hand.md: a cluster archives with pgBackRest, a second one is
// restored from it to a point in time without touching its archive, and standbys of the first are created
// from the backup instead of the master.
func TestPgBackRestFromBackupToRestore(t *testing.T) {
	t.Parallel()
	harness.RequireProgram(t, "pgbackrest")
	// The default directories are per user, so keep them apart from those of other tests.
	directories := []string{"PGBACKREST_LOCK_PATH=" + t.TempDir(), "PGBACKREST_LOG_PATH=" + t.TempDir()}
	const hba = "host all all 127.0.0.1/32 md5"
	c := harness.Start(t, harness.Options{
		Keepers: 2, Spec: harness.FastSpec(harness.Spec{"pgHBA": []string{hba}}),
		Keeper: func(k *harness.Keeper) { k.Env = directories },
	})
	master, _ := pair(c)
	master.SQL().Query("create table rows as select 1 as n")
	repo, config := filepath.Join(c.Dir, "repo"), filepath.Join(c.Dir, "pgbackrest.conf")
	if err := os.Mkdir(repo, 0o700); err != nil {
		t.Fatal(err)
	}
	env := func(c *harness.Cluster, more ...string) []string {
		own := append(os.Environ(), "HOME="+c.Dir, "PATH="+filepath.Dir(programs.ctl)+":"+os.Getenv("PATH"),
			"config="+config, "stanza=main", "repo="+repo)
		return slices.Concat(own, directories, c.Environment(), more)
	}
	run := func(env []string, name string, args ...string) string {
		t.Helper()
		cmd := exec.Command(name, args...)
		cmd.Env = env
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	pgbackrest := func(args ...string) string {
		t.Helper()
		return run(env(c), filepath.Join(c.Dir, "pgbackrest-on-master"), args...)
	}

	run(env(c, "keeper="+master.DataDir, "port="+master.Port, "sockets=/tmp", "su="+harness.Superuser,
		"su_passwordfile="+filepath.Join(c.Dir, "su.password")), "bash", "-c", backupScript)
	// The keepers share one configuration file here, which names the first master's data directory.
	c.Patch(`{"pgParameters": {"archive_command": "flock ` + repo + `/main.lock pgbackrest --config=` + config +
		` --stanza=main --pg1-path=$PWD archive-push %p"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(4*waitTimeout, "show archive_mode", "always")
	}
	c.AwaitHealthy(2*waitTimeout, 2)
	pgbackrest("check")
	pgbackrest("backup")

	// pgBackRest records the end of a backup in whole seconds, and restores only to a later time.
	done := master.SQL().Query("select (date_trunc('second', clock_timestamp()) + interval '2 s')::text")
	master.SQL().AwaitQuery(waitTimeout, "select clock_timestamp() > '"+done+"'::timestamptz", "true")
	master.SQL().Query("insert into rows values (2)")
	then := master.SQL().Query("select (clock_timestamp() + interval '100 ms')::text")
	master.SQL().AwaitQuery(waitTimeout, "select clock_timestamp() > '"+then+"'::timestamptz", "true")
	master.SQL().Query("insert into rows values (3)")
	archiveAll(master)

	// A new cluster beside it.
	trial := c.Sibling("trial")
	k := trial.AddKeeper()
	k.Env = directories
	run(env(trial, "production="+c.Name, "trial="+k.DataDir, "time="+then), "bash", "-c", restoreScript)
	trial.AddSentinel("").Start()
	k.Start()
	awaitNormal(trial, "")
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
	trial.AddProxy().Start()
	trial.Ctl("wait", "--timeout=25s") // it would be impaired if archive_mode were merely unset
	if got := trial.Data().Cluster.Spec.PGHBA; len(got) != 1 || got[0] != hba {
		t.Errorf("pgHBA of the restored cluster is %q, want production's %q", got, hba)
	}
	k.SQL().Query("insert into rows values (100)")
	k.SQL().Query("select pg_switch_wal()")
	if got := k.SQL().Query("show archive_mode"); got != "off" {
		t.Errorf("archive_mode of the restored cluster is %s", got)
	}
	archiveAll(master)
	if files, _ := filepath.Glob(filepath.Join(repo, "archive", "main", "*", "00000002*")); len(files) > 0 {
		t.Errorf("the restored cluster has written to the archive of the first: %v", files)
	}

	// A new keeper of the first, which begins with the backup.
	seeded := c.AddKeeper()
	seeded.Env = directories
	pgbackrest("--pg1-path="+seeded.PGDir(), "--type=none", "restore")
	seeded.Start()
	c.AwaitHealthy(4*waitTimeout, 3)
	seeded.SQL().AwaitQuery(waitTimeout, allRows, "1,2,3")
	seeded.WantLog("rejoined with the existing data")

	run(env(c), "bash", "-c", resyncScript)
	checkStandbysAreRestored(t, c)
}

// checkStandbysAreRestored creates a standby in a cluster of three keepers with resyncConfig, and rebuilds it.
func checkStandbysAreRestored(t *testing.T, c *harness.Cluster) {
	const restored, baseBackup = "the restored backup streams", "pg_basebackup"

	// The backup is of an earlier timeline, and only the archive has the WAL since then.
	c.Patch(`{"pgParameters": {"wal_keep_size": "0"}}`)
	c.Ctl("switchover", "--yes")
	c.AwaitHealthy(4*waitTimeout, 3)
	master, _ := c.Roles()
	master.SQL().Query("insert into rows values (4)")
	archiveAll(master)
	master.SQL().Query("checkpoint")

	k := c.AddKeeper()
	k.Env = master.Env
	k.Start()
	c.AwaitHealthy(4*waitTimeout, 4)
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2,3,4")
	if !k.Logged(0, restored) || k.Logged(0, baseBackup) {
		t.Fatal("the new standby was not restored from the backup")
	}

	// A delta restore leaves unchanged files in place.
	unchanged, link := filepath.Join(k.PGDir(), "global", "pg_filenode.map"), filepath.Join(c.Dir, "link")
	if err := os.Link(unchanged, link); err != nil {
		t.Fatal(err)
	}
	mark := k.Mark()
	c.Ctl("reinit", "--yes", k.UID)
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2,3,4")
	before, _ := os.Stat(link)
	after, _ := os.Stat(unchanged)
	if !k.Logged(mark, restored) || !os.SameFile(before, after) {
		t.Error("the standby was not rebuilt by a restore in place")
	}

	c.Patch(`{"maxBaseBackupRate": 100, "resyncConfig": {"dataRestoreCommand": "rm -rf %d/base; exit 1"}}`)
	c.AwaitHealthy(4*waitTimeout, 4)
	mark = k.Mark()
	c.Ctl("reinit", "--yes", k.UID)
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2,3,4")
	if !k.Logged(mark, baseBackup) {
		t.Error("no base backup has followed the failed restore")
	}
	harness.Await(t, waitTimeout, "no directory is left beside the data", func() (string, bool) {
		siblings, _ := filepath.Glob(k.PGDir() + ".*") // including the WAL backlog, until that is archived
		return strings.Join(siblings, " "), len(siblings) == 0
	})
}
