//go:build integration

package integration

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"syscall"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const barmanConfig = `[barman]
barman_user = %[1]s
barman_home = %[2]s
log_file = %[2]s/log
path_prefix = %[3]s
[main]
conninfo = host=%[4]s port=%[5]s user=barman password=secret dbname=postgres
streaming_conninfo = host=%[4]s port=%[5]s user=barman password=secret
backup_method = postgres
immediate_checkpoint = true
streaming_archiver = on
slot_name = stolon_backup
`

// Barman is down during a switchover and during a crash. Its first backup is restored with all later commits.
func TestBarmanRestoresAfterChangesOfMaster(t *testing.T) {
	t.Parallel()
	harness.RequireProgram(t, "barman")
	c, first, second, third := startRetaining(t, harness.Spec{
		"additionalMasterReplicationSlots": []string{"backup"},
		"pgHBA":                            []string{"host all,replication barman all md5"},
	})
	proxy, home := c.Proxies[0].SQL(), harness.NewArchive(t)
	account, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	config := home.Path("barman.conf")
	servers.WriteFile(t, config, fmt.Sprintf(barmanConfig, account.Username, home.Path(""), harness.PGBin(),
		proxy.Host, proxy.Port))
	t.Cleanup(func() {
		if t.Failed() { // Barman prints only that a check has failed, and logs which one
			log, err := os.ReadFile(home.Path("log"))
			t.Logf("log of Barman (%v):\n%s", err, log)
		}
	})
	barman := func(args ...string) { home.Run("barman", append([]string{"-c", config}, args...)...) }

	// receive runs Barman's WAL receiver until it has stored the current segment, and calls during before it stops it.
	receive := func(during func()) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		receiver := exec.CommandContext(ctx, "barman", "-c", config, "receive-wal", "main")
		receiver.Stderr = t.Output()
		receiver.Cancel = func() error { return receiver.Process.Signal(syscall.SIGINT) }
		if err := receiver.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() {
			stop()
			_ = receiver.Wait() // it was interrupted
		}()

		proxy.AwaitQuery(waitTimeout, "select state from pg_stat_replication where application_name ~ 'barman'", "streaming")
		proxy.Query("insert into t default values")
		segment := proxy.Query("select pg_walfile_name(pg_switch_wal())")
		proxy.Query("select txid_current()") // Barman archives the last complete segment only if a partial one exists
		for _, pattern := range []string{segment, "*.partial"} {
			harness.Await(t, waitTimeout, "Barman has received "+pattern, func() (string, bool) {
				files, err := filepath.Glob(home.Path("main/streaming/" + pattern))
				return fmt.Sprint(err), len(files) > 0
			})
		}
		barman("archive-wal", "main")
		during()
	}

	proxy.Query("create user barman superuser replication password 'secret'")
	proxy.Query("create table t ()")
	receive(func() {
		barman("backup", "main")
		c.AwaitRetained(waitTimeout, backupSlot, c.Keepers...)
	})
	ageWAL(c, first, second, third)
	c.Ctl("switchover", "--yes", "--to", second.UID)
	c.AwaitHealthy(waitTimeout, 3)
	receive(func() {})

	ageWAL(c, second, first, third)
	c.AwaitSynchronous(waitTimeout)
	second.KillBoth()
	c.AwaitNewMaster(waitTimeout, second)
	c.AwaitHealthy(waitTimeout, 2)
	receive(func() {})

	barman("check-backup", "main", "latest")
	restored := harness.Restore(t, harness.Spec{
		"dataRestoreCommand":      "barman -c " + config + " recover --target-tli latest main latest %d",
		"archiveRecoverySettings": harness.Spec{"restoreCommand": "cp barman_wal/%f %p"},
	})
	restored.AwaitQuery(waitTimeout, "select count(*) from t", "3")
}
