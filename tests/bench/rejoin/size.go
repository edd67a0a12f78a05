package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// sizeTimeout bounds the waits that depend on the size of the database.
const sizeTimeout = 2 * time.Hour

// measureSize times failover, rejoin, switchover and new standbys with a database of -size megabytes,
// under write load and with fsync on. Only the creation of a standby should depend on the size.
func measureSize(t *harness.Script) {
	pgbackrest := configureBackups(t)
	defaultFlags := []string{} // a busy disk may delay the store beyond the harness's timeout
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Flags: defaultFlags, Spec: harness.Spec{
		"initMode":               "new",
		"usePgrewind":            true,
		"synchronousReplication": *sync,
		"pgParameters": map[string]string{
			"archive_mode":    "on",
			"archive_command": pgbackrest + ` --pg1-path="$PWD" archive-push %p`,
			"wal_keep_size":   "1GB",
		},
	}})
	master, _ := c.Roles()
	runOnMaster(t, master, pgbackrest+" stanza-create")
	fill(t, c)
	runOnMaster(t, master, pgbackrest+" --start-fast backup")

	w := harness.StartWriter(c.Proxies[0].SQL())
	w.Throttle(50 * time.Millisecond)
	defer startLoad(c, time.Second)()
	fmt.Printf("%-36s %10s %18s\n", "with "+master.SQL().Query("select pg_size_pretty(pg_database_size('postgres'))"),
		"took", "writes paused for")
	measure := func(what string, do func()) {
		w.AwaitRows(t, timeout, 40)
		start := time.Now()
		do()
		took := time.Since(start)
		w.AwaitRows(t, timeout, 20)
		fmt.Printf("%-36s %9.2fs %17.2fs\n", what, took.Seconds(), w.Gap(start).Seconds())
	}
	ctl := func(args ...string) {
		if code := c.StartCtl(args...).AwaitExit(sizeTimeout); code != 0 {
			t.Fatalf("stolonctl %s: exit status %d", args[0], code)
		}
	}
	awaitStandbys := func() {
		c.AwaitHealthy(sizeTimeout, 3)
		ctl("wait", "--timeout=0")
	}

	added := c.AddKeeper()
	measure("new standby by a base backup", func() {
		added.Start()
		awaitStandbys()
	})

	c.Patch(fmt.Sprintf(`{"resyncConfig": {"dataRestoreCommand": %q, "restoreCommand": %q}}`,
		pgbackrest+" --pg1-path=%d --delta --type=none restore", pgbackrest+` --pg1-path="$PWD" archive-get %f %p`))
	measure("rebuilt standby by a delta restore", func() {
		ctl("reinit", "--yes", added.UID)
		added.WantLog("the restored backup streams")
		awaitStandbys()
	})

	for range *runs {
		master, _ = c.Roles()
		measure("failover", func() {
			killDiverged(master)
			c.AwaitNewMaster(sizeTimeout, master)
		})
		mark := master.Mark()
		measure("rejoin of the old master", func() {
			master.Start()
			awaitStandbys()
		})
		fmt.Printf("  it rejoined %s\n", name(rejoinMethod(master, mark)))
		measure("switchover, until all stream", func() {
			ctl("switchover", "--yes")
			awaitStandbys()
		})
	}

	w.Stop()
	if *sync {
		w.WantAll(t, c.Proxies[0].SQL())
	}
}

// killDiverged kills the master after it has written WAL that no standby receives, so that it needs a rewind.
func killDiverged(master *harness.Keeper) {
	senders := master.SignalServer("walsender", unix.SIGSTOP)
	master.SQL().Query("set synchronous_commit = local; insert into filler values ('')")
	master.KillBoth()
	for _, pid := range senders {
		_ = unix.Kill(pid, unix.SIGKILL) // it may have ended
	}
}

// configureBackups returns the beginning of a pgbackrest command line for an empty repository.
func configureBackups(t *harness.Script) string {
	program, err := exec.LookPath("pgbackrest")
	if err != nil {
		t.Fatalf("-size needs pgBackRest: %v", err)
	}
	dir := t.TempDir()
	text := fmt.Sprintf("[global]\nrepo1-path=%[1]s/repo\nlock-path=%[1]s\nlog-path=%[1]s\ncompress-type=lz4\n", dir)
	config := servers.WriteFile(t, filepath.Join(dir, "pgbackrest.conf"), text)
	return program + " --config=" + config + " --stanza=main"
}

// runOnMaster runs a pgbackrest command that connects to the master.
func runOnMaster(t *harness.Script, master *harness.Keeper, command string) {
	args := append(strings.Fields(command), "--pg1-path="+master.PGDir(), "--pg1-port="+master.Port,
		"--pg1-socket-path=/tmp", "--pg1-user="+harness.Superuser)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "PGPASSWORD="+harness.SuperuserPassword)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// fill writes -size megabytes, and waits until the standbys have them. Each row has a page of its own, so there
// is little WAL.
func fill(t *harness.Script, c *harness.Cluster) {
	const batch, rowsPerMegabyte = 100, 128
	master, standbys := c.Roles()
	master.SQL().Query("create table filler (b text) with (fillfactor = 10, autovacuum_enabled = off)")
	for done := 0; done < *size; done += batch {
		insert := fmt.Sprintf("insert into filler select repeat(md5(n::text), 13) from generate_series(1, %d) n",
			min(batch, *size-done)*rowsPerMegabyte)
		if _, err := master.SQL().Try(sizeTimeout, insert); err != nil {
			t.Fatal(err)
		}
	}
	c.AwaitCaughtUp(sizeTimeout, master, standbys...)
}
