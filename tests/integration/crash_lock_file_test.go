//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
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
