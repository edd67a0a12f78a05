//go:build integration

package crashpoints

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"stolon/internal/store"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// restorePoint is the target of the point-in-time recovery.
const restorePoint = "target"

// An environment is what all trials share, because creating it would take most of a trial's CPU time.
type environment struct {
	store    []*servers.Store
	clusters atomic.Int64
	// template is a small data directory with the roles and the tables.
	template string

	// The archive has a base backup, a change of timeline, and then a row of the table "archived" in each of lastFiles.
	// The restore point follows the row rowsAtRestorePoint.
	archive   harness.Archive
	backup    harness.Spec // the pitrConfig
	lastFiles []string
}

const (
	archivedRows       = 8
	rowsAtRestorePoint = 4
)

func newEnvironment(t *testing.T) *environment {
	env := &environment{store: servers.StartStore(t, 1), template: createTemplate(t), archive: harness.NewArchive(t)}
	env.fillArchive(t)
	return env
}

// createTemplate creates a data directory that is cheap to copy: it has WAL segments of 1 MB, and no template0.
func createTemplate(t *testing.T) string {
	dir, passwordFile := filepath.Join(t.TempDir(), "postgres"), filepath.Join(t.TempDir(), "password")
	servers.WriteFile(t, passwordFile, harness.SuperuserPassword)
	run := func(stdin, program string, args ...string) {
		cmd := exec.Command(filepath.Join(harness.PGBin(), program), args...)
		cmd.Stdin = strings.NewReader(stdin)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", program, err, out)
		}
	}

	run("", "initdb", "-D", dir, "--no-sync", "--no-locale", "--wal-segsize=1", "--auth=md5",
		"--username="+harness.Superuser, "--pwfile="+passwordFile)
	statements := fmt.Sprintf(`
		create role %s login replication password '%s'
		create table written (n int primary key)
		create table archived (n int)
		alter database template0 is_template false
		drop database template0
	`, harness.Replication, harness.ReplicationPassword)
	run(statements, "postgres", "--single", "-D", dir, "-c", "exit_on_error=on",
		"-c", "min_wal_size=2MB", "-c", "max_wal_size=2MB", "postgres")
	return dir
}

// copyTemplate gives a keeper data before its first start.
func (env *environment) copyTemplate(t *testing.T, k *harness.Keeper) {
	if err := os.MkdirAll(k.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-a", env.template, k.PGDir()).CombinedOutput(); err != nil {
		t.Fatalf("copy the template: %v: %s", err, out)
	}
}

// useNewName gives the cluster a name of which the store has no keys.
func (env *environment) useNewName(c *harness.Cluster) {
	c.Name = "trial" + strconv.FormatInt(env.clusters.Add(1), 10)
	c.Store = store.NewClient(c.Store.Raw().Backend, "stolon/cluster", c.Name)
}

// fillArchive runs a cluster that archives its WAL, and stops it.
func (env *environment) fillArchive(t *testing.T) {
	tr := newTrial(t, env, crash{})
	tr.startFromTemplate(2, harness.Spec{"pgParameters": parameters(map[string]string{
		"archive_mode": "on", "archive_command": env.archive.ArchiveCommand(),
	})})
	master, _ := tr.Roles()
	env.backup = env.archive.BackUp(master)

	master = tr.switchOver()
	master.SQL().Query("insert into archived values (0); select pg_switch_wal()")
	for row := 1; row <= archivedRows; row++ {
		master.SQL().Query(fmt.Sprintf("insert into archived values (%d)", row))
		if row == rowsAtRestorePoint {
			master.SQL().Query("select pg_create_restore_point('" + restorePoint + "')")
		}
		env.lastFiles = append(env.lastFiles, master.SQL().Query("select pg_walfile_name(pg_switch_wal())"))
	}

	harness.Await(t, timeout, "the archive has all WAL", func() (string, bool) {
		files, _ := filepath.Glob(env.archive.Path("wal/" + strings.Repeat("?", 24))) // a valid pattern
		segments := map[int64]bool{}
		first := segmentNumber(env.lastFiles[0])
		for _, file := range files {
			segments[segmentNumber(file)] = true
			first = min(first, segmentNumber(file))
		}
		return fmt.Sprint(files), int64(len(segments)) > segmentNumber(env.lastFiles[archivedRows-1])-first
	})
	tr.killEverything()
}

// segmentNumber returns the last part of the name of a WAL file.
func segmentNumber(file string) int64 {
	n, _ := strconv.ParseInt(file[len(file)-8:], 16, 64) // PostgreSQL has named it
	return n
}
