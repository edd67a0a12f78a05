//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/tests/lib/harness"
)

// After a crash the number in postmaster.pid and in the socket's lock file may be
// a thread's, or any program's: PostgreSQL itself would take that for a running
// postmaster and never start.
func TestPostgresStartsDespiteReusedPID(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	tasks, err := filepath.Glob("/proc/self/task/*")
	n.must(err)
	thread := ""
	for _, task := range tasks {
		if id := filepath.Base(task); id != fmt.Sprint(os.Getpid()) {
			thread = id
		}
	}
	stranger := exec.Command("sleep", "600")
	n.must(stranger.Start())
	defer func() {
		_ = stranger.Process.Kill()
		_ = stranger.Wait() // it was killed
	}()
	for _, text := range []string{thread, fmt.Sprint(stranger.Process.Pid), ""} {
		exited := n.postmaster.Exited()
		n.must(unix.Kill(n.look().PID, unix.SIGKILL))
		<-exited
		if text != "" {
			text += "\n" + n.options.DataDir + "\n1700000000\n" + n.options.Port + "\n" + n.options.SocketDir + "\n127.0.0.1\n"
		}
		for _, file := range []string{
			filepath.Join(n.options.DataDir, "postmaster.pid"),
			filepath.Join(n.options.SocketDir, ".s.PGSQL."+n.options.Port+".lock"),
		} {
			n.must(os.WriteFile(file, []byte(text), 0o600))
		}
		n.start(nil)
		if got := n.query("select 1"); got != "1" {
			t.Errorf("select 1 = %q", got)
		}
		if removed := n.logs.FilterMessageSnippet("removing a stale lock file").Len(); removed != 2 {
			t.Errorf("%d lock files were said to be removed, want 2", removed)
		}
		n.logs.TakeAll()
	}
}

// lingering is the status of a keeper that waits for a postmaster to be reaped.
const lingering = "waiting for the postmaster to be reaped by its parent process"

// ourPostmaster starts the killed keeper's PostgreSQL as a child of this process. reap waits for it.
func ourPostmaster(t *testing.T, k *harness.Keeper) (reap func()) {
	t.Helper()
	k.StopPostgres()
	cmd := exec.Command(programs.pgbin+"/postgres", "-D", k.PGDir(), "-c", "unix_socket_directories=/tmp")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	reaped := false
	reap = func() {
		if !reaped {
			reaped = true
			_ = cmd.Wait() // it was killed
		}
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // unless that was the test
		reap()
	})
	k.SQL().AwaitQuery(waitTimeout, "select 1", "1")
	return reap
}

// A postmaster that was killed and is not reaped keeps PostgreSQL from starting
// beside it: "lock file already exists". The keeper waits, and then starts it in
// place, without a failover.
func TestKeeperWaitsForZombiePostmaster(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"failInterval": "120s", "fastFailover": false})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	master, _ := c.Roles()
	master.Kill()
	reap := ourPostmaster(t, master)
	master.Start()
	c.AwaitHealthy(waitTimeout, 2)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	mark := master.Mark()
	master.KillPostgres()
	master.AwaitLog(waitTimeout, mark, lingering)
	harness.WantSameMaster(t, c, 3*time.Second) // two starts that fail take less
	reap()
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	harness.WantSameMaster(t, c, time.Second)
	if master.Logged(mark, "lock file") {
		t.Error("PostgreSQL was started beside its last postmaster")
	}
	w.WantAll(t, c.Proxies[0].SQL())
}

// The same applies before a keeper determines how a killed master can rejoin: it must not fall back to
// a base backup because it couldn't start the instance.
func TestZombieMasterRejoinsWithoutBaseBackup(t *testing.T) {
	t.Parallel()
	// The standby must catch up within failInterval, while the master has no keeper.
	spec := harness.FastSpec(harness.Spec{"failInterval": "15s", "fastFailover": false, "usePgrewind": true})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	old, standbys := c.Roles()
	old.Kill()
	reap := ourPostmaster(t, old)
	c.AwaitCaughtUp(waitTimeout, old, standbys...)
	old.KillPostgres()
	c.AwaitMaster(2*waitTimeout, standbys[0])
	mark := old.Mark()
	old.Start()
	old.AwaitLog(waitTimeout, mark, lingering)
	harness.Consistently(t, 2*time.Second, "nothing is done with its data", func() (string, bool) {
		return "", !old.Logged(mark, "the data has crashed as a primary")
	})
	reap()
	old.AwaitLog(waitTimeout, mark, "pg_rewind succeeded")
	c.AwaitHealthy(2*waitTimeout, 2)
	if old.Logged(mark, "pg_basebackup") {
		t.Error("its data was copied")
	}
}
