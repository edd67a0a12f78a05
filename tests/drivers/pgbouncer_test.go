//go:build integration

package drivers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

func TestNoErrorsBehindPgBouncer(t *testing.T) {
	t.Parallel()
	roles := t.TempDir()
	c := startCluster(t, harness.Options{Keeper: func(k *harness.Keeper) {
		k.Flags = append(k.Flags, "--role-hook=echo $STOLON_ROLE >"+filepath.Join(roles, k.UID))
	}})
	proxy := c.AddProxy()
	port, hook := startPgBouncer(t, proxy)
	proxy.Flags = []string{"--pause-hook=" + hook + " pause", "--resume-hook=" + hook + " resume", "--hook-timeout=20s"}
	proxy.Start()
	proxy.SQL().AwaitQuery(waitTimeout, "select 1", "1")
	proxy.SQL().Query("create table history (n int)")

	script := servers.TempFile(t, "script", "begin;\ninsert into history values (1);\ncommit;\n")
	pgbench := exec.Command(filepath.Join(harness.PGBin(), "pgbench"),
		"-h", "127.0.0.1", "-p", port, "-n", "-f", script, "-c", "4", "-R", "200", "-T", "3600", "postgres")
	var report strings.Builder
	pgbench.Stdout = &report
	start(t, pgbench)
	awaitCommits := func() {
		t.Helper()
		before := proxy.SQL().Query("select count(*) from history")
		proxy.SQL().AwaitQuery(waitTimeout, "select (count(*) > "+before+")::text from history", "true")
	}

	awaitCommits()
	for range 20 {
		switchOver(t, c)
		awaitCommits()
	}
	c.AwaitHealthy(waitTimeout, 2)
	c.Ctl("restart", "--all", "--yes")
	awaitCommits()

	_ = pgbench.Process.Signal(syscall.SIGALRM) // as at the end of its -T
	if err := pgbench.Wait(); err != nil {
		t.Errorf("pgbench: %v", err)
	}
	want := fmt.Sprintf("actually processed: %s\n", proxy.SQL().Query("select count(*) from history"))
	if !strings.Contains(report.String(), want) {
		t.Errorf("pgbench reported %q, want %q", report.String(), want)
	}

	master, standbys := c.Roles()
	awaitRole := func(k *harness.Keeper, want string) {
		t.Helper()
		harness.Await(t, waitTimeout, "the role hook of "+k.UID+" reports "+want, func() (string, bool) {
			got, _ := os.ReadFile(filepath.Join(roles, k.UID))
			return string(got), string(got) == want+"\n"
		})
	}
	awaitRole(master, "master")
	awaitRole(standbys[0], "standby")
	standbys[0].Stop()
	awaitRole(standbys[0], "stopped")
}

// The pause hook hangs, and the switchover that waits for it is overtaken by a failover.
func TestFailoverEndsPauseHookAndResumes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, harness.Options{})
	state := filepath.Join(t.TempDir(), "state")
	awaitState := func(want string) {
		t.Helper()
		harness.Await(t, waitTimeout, "the last hook has "+want, func() (string, bool) {
			got, _ := os.ReadFile(state)
			return string(got), string(got) == want+"\n"
		})
	}
	proxy := c.AddProxy()
	proxy.Flags = []string{
		"--pause-hook=echo paused >" + state + "; sleep 600", "--resume-hook=echo resumed >" + state, "--hook-timeout=20s",
	}
	proxy.Start()
	awaitState("resumed")

	master, _ := c.Roles()
	ctl := c.StartCtl("switchover", "--yes")
	awaitState("paused")
	master.KillBoth()
	c.AwaitNewMaster(waitTimeout, master)
	awaitState("resumed")
	proxy.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()::text", "false")
	if code := ctl.AwaitExit(waitTimeout); code == 0 || proxy.Logged(0, "killed after") {
		t.Errorf("stolonctl has exit status %d, want a switchover that has failed before the hook's timeout", code)
	}
}
