//go:build integration

package integration

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// production is a synchronous cluster with TLS and an archive, whose master has the row 1.
type production struct {
	*harness.Cluster
	master  *harness.Keeper
	archive harness.Archive
	cert    string
}

func startProduction(t *testing.T) production {
	p := production{archive: harness.NewArchive(t)}
	var key string
	p.cert, key = certs.New(t, t.TempDir(), "authority").Sign("server")
	parameters := harness.Parameters(map[string]string{
		"ssl": "on", "ssl_cert_file": p.cert, "ssl_key_file": key,
		"archive_mode": "on", "archive_command": p.archive.ArchiveCommand(),
	})
	p.Cluster = harness.Start(t, harness.Options{
		Keepers: 2, Spec: harness.FastSpec(harness.Spec{"pgParameters": parameters}),
	})
	p.AwaitSynchronous(waitTimeout)
	p.master, _ = pair(p.Cluster)
	p.master.SQL().Query("create table rows as select 1 as n")
	return p
}

// baseBackUp writes a backup with its WAL to dir.
func (p production) baseBackUp(_ *testing.T, dir string) {
	p.archive.Run(filepath.Join(harness.PGBin(), "pg_basebackup"), "-c", "fast", "-D", dir,
		"-d", p.master.SQL().As(harness.Replication, harness.ReplicationPassword).ConnInfo())
}

// restoreWithPgBackRest makes a backup, and restores it to dir.
func (p production) restoreWithPgBackRest(t *testing.T, dir string) {
	harness.RequireProgram(t, "pgbackrest")
	own := t.TempDir()
	config := servers.WriteFile(t, filepath.Join(own, "pgbackrest.conf"), fmt.Sprintf(
		"[global]\nrepo1-path=%[1]s/repo\nlock-path=%[1]s\nlog-path=%[1]s\nstart-fast=y\n"+
			"[main]\npg1-port=%s\npg1-user=%s\npg1-socket-path=/tmp\n", own, p.master.Port, harness.Superuser))
	run := func(dataDir, command string) {
		p.archive.Run("pgbackrest", "--config="+config, "--stanza=main", "--pg1-path="+dataDir, command)
	}

	run(p.master.PGDir(), "stanza-create")
	command := "pgbackrest --config=" + config + " --stanza=main --pg1-path=$PWD archive-push %p"
	p.Patch(`{"pgParameters": {"archive_command": "` + command + `"}}`)
	p.master.SQL().AwaitQuery(waitTimeout, "show archive_command", command)
	run(p.master.PGDir(), "backup")
	run(dir, "restore")
}

// startByHand runs pg_ctl, and stops the server when the test ends.
func startByHand(t *testing.T, dir string, args ...string) (stop func()) {
	t.Helper()
	pgCtl, log := filepath.Join(harness.PGBin(), "pg_ctl"), filepath.Join(t.TempDir(), "log")
	stop = func() { _ = exec.Command(pgCtl, "stop", "-D", dir, "-m", "immediate").Run() } // it may have stopped
	t.Cleanup(stop)
	if err := exec.Command(pgCtl, append([]string{"start", "-D", dir, "-l", log}, args...)...).Run(); err != nil {
		t.Fatalf("pg_ctl start: %v\n%s", err, readBytes(t, log))
	}
	return stop
}

func TestBackupStartsWithoutStolon(t *testing.T) {
	t.Parallel()
	for name, backUp := range map[string]func(production, *testing.T, string){
		"pg_basebackup": production.baseBackUp, "pgBackRest": production.restoreWithPgBackRest,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startProduction(t)
			dir := filepath.Join(t.TempDir(), "restored")
			backUp(p, t, dir)
			must(t, os.Remove(p.cert))

			port := servers.Port(t)
			startByHand(t, dir, "-o", "-p "+strconv.Itoa(port))
			restored := harness.ServerAt(t, port, "").As(harness.Superuser, harness.SuperuserPassword)
			restored.AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
			restored.Query(insert(2))
			restored.Query("alter system set work_mem = '5MB'")
			for query, want := range map[string]string{
				allRows: "1,2", "show listen_addresses": "localhost", "show archive_mode": "off", "show restart_after_crash": "on",
			} {
				if got := restored.Query(query); got != want {
					t.Errorf("%s: got %q, want %q", query, got, want)
				}
			}
		})
	}
}

// Backup tools fail at such a file, or warn about it.
func TestDataDirectoryHasNoLinkOrSpecialFile(t *testing.T) {
	t.Parallel()
	for _, k := range startProduction(t).Keepers {
		must(t, filepath.WalkDir(k.PGDir(), func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && !entry.Type().IsRegular() {
				t.Errorf("%s has the type %s", path, entry.Type())
			}
			return nil // PostgreSQL may have removed the file
		}))
	}
}

// protocol.md K49.
func TestKeepersDataKeepsItsSynchronousStandbys(t *testing.T) {
	t.Parallel()
	p := startProduction(t)
	const showList = "show synchronous_standby_names"
	want := p.master.SQL().Query(showList)
	p.Sentinels[0].Stop()
	p.master.Kill()
	runOnData(t, p.master, "pg_ctl", "-m", "immediate", "stop")
	wantList := func(when string) {
		t.Helper()
		if got := p.master.SQL().Query(showList); got != want || got == "" {
			t.Errorf("%s: the list is %q, want %q", when, got, want)
		}
	}

	stop := startByHand(t, p.master.PGDir())
	wantList("after a start by hand")
	stop()

	moved := filepath.Join(t.TempDir(), "another volume")
	must(t, os.Rename(p.master.PGDir(), moved))
	must(t, os.Symlink(moved, p.master.PGDir()))
	stop = startByHand(t, p.master.PGDir(), "-o", "-k ''") // the path of the keeper's sockets may be relative
	wantList("through a link")
	stop()
	startByHand(t, moved, "-o", "-k ''")
	wantList("after a move")

	must(t, os.Chmod(filepath.Join(moved, "pg_serial", "stolon.conf"), 0))
	p.master.SQL().Query("select pg_reload_conf()")
	p.master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_file_settings where error like 'could not open%'", "1")
	wantList("after a reload that can't read it")
}

// protocol.md K36. The backup lacks the file with these parameters.
func TestNewClusterInheritsTheSettingsOfABackup(t *testing.T) {
	t.Parallel()
	const show = "select current_setting('ssl'), current_setting('ssl_cert_file'), current_setting('archive_mode')"

	t.Run("restore", func(t *testing.T) {
		t.Parallel()
		p := startProduction(t)
		pitr := p.archive.BackUp(p.master)
		c := harness.Start(t, harness.Options{
			Keepers: 1, Spec: harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": pitr}),
		})
		c.Keepers[0].SQL().AwaitQuery(waitTimeout, show, "on|"+p.cert+"|off")
	})

	t.Run("adoption", func(t *testing.T) {
		t.Parallel()
		p := startProduction(t)
		c := harness.New(t)
		k := c.AddKeeper()
		must(t, os.MkdirAll(k.DataDir, 0o700))
		p.baseBackUp(t, k.PGDir())
		spec := harness.FastSpec(harness.Spec{"initMode": "existing", "existingConfig": harness.Spec{"keeperUID": k.UID}})
		c.AddSentinel(c.WriteSpec(spec)).Start()
		k.Start()
		awaitNormal(c, "")
		k.SQL().AwaitQuery(waitTimeout, show, "on|"+p.cert+"|on")
	})
}

// A command such as WAL-G reports an error after its first line, and may then retry for a long time.
func TestOutputOfARestoreIsLoggedWhileItRuns(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	pitr := harness.Spec{"dataRestoreCommand": "echo begun; echo retrying $((6 * 7)) >&2; sleep 600"}
	c.AddSentinel(c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": pitr}))).Start()
	k := c.AddKeeper()
	k.Start()
	k.AwaitLog(waitTimeout, 0, "retrying 42")
}
