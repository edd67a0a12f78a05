package postmaster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/client"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

func newPostmaster(t *testing.T, o proc.Options) *Postmaster {
	t.Helper()
	tracker := proc.NewTracker(o.DataDir)
	programs := proc.NewRunner(o.BinDir)
	sql, err := client.New(o, tracker, programs)
	testutil.Must(t, err)
	t.Cleanup(sql.Close)
	return New(o, tracker, programs, datadir.New(o, tracker, programs, sql), sql)
}

func TestStandbyDataDoesNotStartAsPrimary(t *testing.T) {
	for state, name := range map[uint32]postgresql.ControlState{
		2: postgresql.ShutDownInRecovery, 5: postgresql.InArchiveRecovery,
	} {
		o := testutil.Options(t)
		testutil.DataDir(t, o.DataDir, state)
		testutil.Must(t, os.WriteFile(filepath.Join(o.DataDir, "standby.signal"), nil, 0o600))
		err := newPostmaster(t, o).Start(t.Context(), conf.Config{}, false)
		if err == nil || !strings.Contains(err.Error(), "promote") {
			t.Errorf("%s: Start = %v", name, err)
		}
		if !testutil.Exists(filepath.Join(o.DataDir, "standby.signal")) {
			t.Errorf("%s: standby.signal is gone", name)
		}
	}
}

// The keeper records that a former master's data is a standby's, and then starts it. If the start is canceled at once,
// as when the successor's promotion ends, data without standby.signal would look as if an operator had promoted it, and
// would be replaced by a base backup.
func TestCanceledStartStillWritesStandbySignal(t *testing.T) {
	o := testutil.Options(t)
	testutil.DataDir(t, o.DataDir, 1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	err := newPostmaster(t, o).Start(ctx, conf.Config{Recovery: &conf.Recovery{Standby: true}}, false)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Start = %v, want %v", err, context.Canceled)
	}
	if !testutil.Exists(filepath.Join(o.DataDir, "standby.signal")) {
		t.Error("standby.signal is missing")
	}
}

// A restore_command must not fail to write its messages because the keeper was killed:
// PostgreSQL would take that for the end of the archive.
func TestRecoveryOutputIsNotCaptured(t *testing.T) {
	own, err := os.Readlink("/proc/self/fd/2")
	testutil.Must(t, err)
	for name, tt := range map[string]struct {
		recovery *conf.Recovery
		same     bool
	}{"recovery": {&conf.Recovery{}, true}, "none": {nil, false}} {
		o := testutil.Options(t)
		testutil.DataDir(t, o.DataDir, 1)
		o.BinDir = t.TempDir()
		testutil.Must(t,
			os.WriteFile(filepath.Join(o.BinDir, "postgres"), []byte("#!/bin/sh\nreadlink /proc/$$/fd/2 >$0.fd\n"), 0o700))
		if err := newPostmaster(t, o).Start(t.Context(), conf.Config{Recovery: tt.recovery}, true); err == nil {
			t.Fatal("Start of a program that ends = nil")
		}
		got, err := os.ReadFile(filepath.Join(o.BinDir, "postgres.fd"))
		testutil.Must(t, err)
		if (strings.TrimSpace(string(got)) == own) != tt.same {
			t.Errorf("%s: PostgreSQL prints to %s, the keeper to %s", name, got, own)
		}
	}
}

// A standby that was down while the password was changed gets the new one from its
// primary's WAL. If WaitReady failed before that, the standby would be resynced.
func TestWaitReadyWaitsForStandbyThatRejectsLogin(t *testing.T) {
	for _, standby := range []bool{false, true} {
		dir := testutil.SocketDir(t)
		o := testutil.Options(t)
		o.DataDir, o.SocketDir = dir, dir
		testutil.Must(t,
			os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte("1\n/x\n1\n5432\n/s\n\n1 1\nready\n"), 0o600))
		if standby {
			testutil.Must(t, os.WriteFile(filepath.Join(dir, "standby.signal"), nil, 0o600))
		}
		p := newPostmaster(t, o)
		self, err := proc.Open(os.Getpid())
		testutil.Must(t, err)
		p.tracker.Track(self)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		server, err := net.Listen("unix", p.sockets.Path(dir))
		testutil.Must(t, err)
		defer server.Close()
		go func() {
			for n := 1; ; n++ {
				c, err := server.Accept()
				if err != nil {
					return
				}
				if n == 3 {
					cancel() // it has been waited for
				}
				_, _ = c.Read(make([]byte, 1024))
				const rejection = "SFATAL\x00C28P01\x00Mpassword authentication failed\x00\x00"
				_, _ = c.Write(append([]byte{'E', 0, 0, 0, byte(4 + len(rejection))}, rejection...))
				c.Close()
			}
		}()
		err = p.WaitReady(ctx)
		if errors.Is(err, context.Canceled) != standby || (!standby && !errors.Is(err, postgresql.ErrLoginRejected)) {
			t.Errorf("standby %t: WaitReady = %v", standby, err)
		}
	}
}

// lockThread returns the ID of a thread other than the main one, and keeps the
// thread alive until the test ends.
func lockThread(t *testing.T) int {
	t.Helper()
	got, end := make(chan int), make(chan struct{})
	t.Cleanup(func() { close(end) })
	for {
		go func() {
			runtime.LockOSThread()
			got <- unix.Gettid()
			<-end
		}()
		if tid := <-got; tid != os.Getpid() {
			return tid
		}
	}
}

func TestStaleLockFilesAreRemoved(t *testing.T) {
	const gone = 1 << 30 // above what Linux gives
	for _, tt := range []struct {
		name, text string
		removed    bool
	}{
		{"of a thread", fmt.Sprintf("%d\n/data\n", lockThread(t)), true},
		{"of a program", fmt.Sprintf("%d\n/data\n", os.Getpid()), true},
		{"of a single-user server whose process ID another program has", fmt.Sprintf("-%d\n/data\n", os.Getpid()), true},
		{"empty after a crash", "", true},
		{"truncated in a crash", "47", true},
		{"of a process that is gone, as PostgreSQL finds by itself", fmt.Sprintf("%d\n/data\n", gone), false},
	} {
		o := testutil.Options(t)
		sockets := []string{t.TempDir(), t.TempDir()}
		o.SocketDir = strings.Join(sockets, ",")
		testutil.DataDir(t, o.DataDir, 6)
		files := []string{filepath.Join(o.DataDir, "postmaster.pid")}
		for _, dir := range sockets {
			files = append(files, filepath.Join(dir, ".s.PGSQL.5432.lock"))
		}
		for _, f := range files {
			testutil.Must(t, os.WriteFile(f, []byte(tt.text), 0o600))
		}
		_ = newPostmaster(t, o).Start(t.Context(), conf.Config{}, false) // the fake postgres exits at once
		for _, f := range files {
			if removed := !testutil.Exists(f); removed != tt.removed {
				t.Errorf("%s: %s was removed: %t, want %t", tt.name, filepath.Base(f), removed, tt.removed)
			}
		}
	}
}

func TestCheckSocketsNamesTheOtherServer(t *testing.T) {
	o := testutil.Options(t)
	o.SocketDir = testutil.SocketDir(t)
	testutil.DataDir(t, o.DataDir, 1)
	socket := filepath.Join(o.SocketDir, ".s.PGSQL.5432")
	testutil.Must(t, os.WriteFile(socket+".lock", []byte("4711\n/other/data\n0\n"), 0o600))
	testutil.Must(t, newPostmaster(t, o).CheckSockets()) // a leftover
	l, err := net.Listen("unix", socket)
	testutil.Must(t, err)
	err = newPostmaster(t, o).CheckSockets()
	if err == nil || !strings.Contains(err.Error(), socket+": process 4711 with data directory /other/data") {
		t.Errorf("CheckSockets beside another server = %v", err)
	}
	l.Close()
	testutil.Must(t, newPostmaster(t, o).CheckSockets())
}
