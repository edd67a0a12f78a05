package postmaster

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

// A stop that waits for an archive command logs the archiver's title.
func TestSlowStopLogsRemainingProcesses(t *testing.T) {
	o := testutil.Options(t)
	core, logs := observer.New(zap.InfoLevel)
	o.Log = zap.New(core)
	p := newPostmaster(t, o)
	testutil.Must(t, os.MkdirAll(o.DataDir, 0o700))
	if p.logRemainingProcesses(); logs.Len() > 0 {
		t.Errorf("logged without a server: %v", logs.All())
	}
	testutil.RunServer(t, o.DataDir, "postgres: archiver archiving 000000010000000000000003", "60")
	deadline := time.Now().Add(10 * time.Second)
	for ; logs.Len() == 0 && time.Now().Before(deadline); time.Sleep(pollInterval) {
		p.logRemainingProcesses() // logs nothing until the process has called exec
	}
	if logs.Len() == 0 {
		t.Fatal("nothing was logged")
	}
	logged, ok := logs.All()[0].ContextMap()["processes"].([]any)
	if !ok || len(logged) != 1 || logged[0] != "archiver archiving 000000010000000000000003" {
		t.Errorf("logged %v", logs.All()[0].ContextMap())
	}
}

// runShellAsPostmaster runs the script under the title, and returns when it has printed something.
func runShellAsPostmaster(t *testing.T, o proc.Options, title, script string) *Postmaster {
	t.Helper()
	shell, err := os.ReadFile("/bin/sh")
	testutil.Must(t, err)
	program := filepath.Join(t.TempDir(), "postgres")
	syscall.ForkLock.RLock() // a child that inherited the open file would make it busy
	err = os.WriteFile(program, shell, 0o700)
	syscall.ForkLock.RUnlock()
	testutil.Must(t, err)

	server := &exec.Cmd{
		Path: program, Dir: o.DataDir, SysProcAttr: &syscall.SysProcAttr{Setpgid: true}, Args: []string{title, "-c", script},
	}
	started, err := server.StdoutPipe()
	testutil.Must(t, err)
	testutil.Must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	_, err = started.Read(make([]byte, 1))
	testutil.Must(t, err)
	process, err := proc.Open(server.Process.Pid)
	testutil.Must(t, err)

	p := newPostmaster(t, o)
	p.tracker.Track(process)
	return p
}

// Clients wait until the switchover is rolled back.
func TestStopForSwitchoverEndsWithACrash(t *testing.T) {
	const inProduction = 6
	o := testutil.Options(t)
	testutil.DataDir(t, o.DataDir, inProduction)
	p := runShellAsPostmaster(t, o, "postgres", "trap 'exit 1' INT; echo; for i in $(seq 300); do sleep 0.1; done")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := p.StopForSwitchover(ctx, "target"); !errors.Is(err, errCrashedInShutdown) {
		t.Errorf("got %v, want %v", err, errCrashedInShutdown)
	}
}

func TestRestartLetsARunningArchiveCommandFinish(t *testing.T) {
	for mode, want := range map[postgresql.StopMode]bool{
		postgresql.FastAfterArchiveCommand: true,
		postgresql.FastWithoutArchiver:     false,
	} {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			o := testutil.Options(t)
			testutil.Must(t, os.MkdirAll(o.DataDir, 0o700))
			// One process stands for both the postmaster and its archiver. The command prints the line for which the test
			// waits, because until its exec it has the archiver's title, and would get the archiver's signal.
			const script = "trap : INT TERM; sh -c 'echo; exec sleep 4' && touch finished"
			p := runShellAsPostmaster(t, o, "postgres: archiver", script)
			testutil.Must(t, p.Stop(t.Context(), mode))
			if got := testutil.Exists(filepath.Join(o.DataDir, "finished")); got != want {
				t.Errorf("the command has finished: %t, want %t", got, want)
			}
		})
	}
}

func TestRestartDoesNotWaitForAnArchiveCommandThatHangsAlready(t *testing.T) {
	for age, want := range map[time.Duration]time.Duration{
		0: 10 * time.Second, 20 * time.Second: 10 * time.Second, 25 * time.Second: 5 * time.Second, time.Hour: time.Second,
	} {
		if got := archiveCommandGracePeriod(age); got != want {
			t.Errorf("after %s: got %s, want %s", age, got, want)
		}
	}
}
