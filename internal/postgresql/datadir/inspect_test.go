package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

func TestInspect(t *testing.T) {
	ctx := t.Context()
	d := newDir(t, testutil.Options(t))
	inspect := func() postgresql.DataDirStatus {
		t.Helper()
		l, err := d.Inspect(ctx)
		testutil.Must(t, err)
		return l
	}
	if got := inspect(); !reflect.DeepEqual(got, postgresql.DataDirStatus{}) {
		t.Errorf("Inspect of nothing = %+v", got)
	}
	testutil.DataDir(t, d.Path(), 2)
	testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), "standby.signal"), nil, 0o600))
	want := postgresql.DataDirStatus{Initialized: true, MajorVersion: 15, SystemID: "7654321098765432109",
		State: postgresql.ShutDownInRecovery, StateTime: time.Unix(1700000000, 0),
		Checkpoint: 0x2000028, CheckpointTimeline: 1, Redo: 0x2000000, StandbySignal: true, ForeignConfig: true}
	if got := inspect(); !reflect.DeepEqual(got, want) {
		t.Errorf("Inspect = %+v, want %+v", got, want)
	}
	// The number in a postmaster.pid that was left behind may belong to any process.
	testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), "postmaster.pid"), []byte("1\n"+d.Path()+"\n"), 0o600))
	if got := inspect(); got.Running {
		t.Errorf("Inspect with another process under the postmaster's number = %+v", got)
	}
	// A zombie keeps PostgreSQL from starting until it is reaped.
	child := exec.Command("true")
	testutil.Must(t, child.Start())
	defer func() { _ = child.Wait() }()
	testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), "postmaster.pid"),
		fmt.Appendf(nil, "%d\n%s\n", child.Process.Pid, d.Path()), 0o600))
	testutil.Must(t, unix.Waitid(unix.P_PID, child.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)) // it has ended
	if got := inspect(); got.Running || got.ZombiePID != child.Process.Pid {
		t.Errorf("Inspect with a zombie, %d = %+v", child.Process.Pid, got)
	}
	testutil.Must(t, child.Wait())
	if got := inspect(); !reflect.DeepEqual(got, want) {
		t.Errorf("Inspect after that = %+v, want %+v", got, want)
	}
	control := filepath.Join(d.Path(), "global/pg_control")
	testutil.Must(t, os.Truncate(control, 10))
	want = postgresql.DataDirStatus{Damaged: control + ": damaged: it is too short"}
	if got := inspect(); !reflect.DeepEqual(got, want) {
		t.Errorf("Inspect of a damaged data directory = %+v", got)
	}
	testutil.Must(t, os.Remove(filepath.Join(d.Path(), "pg_xact")))
	if got := inspect(); got.Initialized {
		t.Errorf("Inspect of an incomplete data directory = %+v", got)
	}
}

// A hung disk must not block callers, and must be read again once it responds.
func TestInspectTimesOutOnHungDisk(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "postgres")
	for _, part := range layout.RequiredEntries {
		if err := os.MkdirAll(filepath.Join(dir, part), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	hangs := filepath.Join(dir, "PG_VERSION") // reading a pipe waits until it is written
	if err := errors.Join(os.Remove(hangs), unix.Mkfifo(hangs, 0o600)); err != nil {
		t.Fatal(err)
	}
	o := testutil.Options(t)
	o.DataDir, o.RequestTimeout = dir, 50*time.Millisecond
	d := newDir(t, o)
	for range 3 {
		if _, err := d.Inspect(t.Context()); err == nil || !strings.Contains(err.Error(), "does not respond") {
			t.Errorf("Inspect of a hung disk: %v", err)
		}
	}
	d.inspectTimeout = time.Minute
	canceled, cancel := context.WithCancel(t.Context())
	time.AfterFunc(10*time.Millisecond, cancel)
	if _, err := d.Inspect(canceled); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled Inspect: %v", err)
	}
	if err := os.WriteFile(hangs, []byte("none"), 0); err != nil { // which ends the read
		t.Fatal(err)
	}
	if err := errors.Join(os.Remove(hangs), os.WriteFile(hangs, []byte("none"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if l, err := d.Inspect(t.Context()); err != nil || l.Damaged == "" {
		t.Errorf("after the disk has recovered: %+v, %v", l, err)
	}
}

func TestReadingSelectsNoVersion(t *testing.T) {
	o, second := testutil.Options(t), testutil.Options(t)
	testutil.Script(t, o.BinDir, "postgres", "echo 'postgres (PostgreSQL) 14.1'")
	programs := proc.NewRunner(o.BinDir)
	testutil.Must(t, programs.AddInstallation(t.Context(), second.BinDir))
	testutil.DataDir(t, o.DataDir, 1)
	requireVersion := func(when string, want int) {
		t.Helper()
		if got, _, err := programs.Version(t.Context()); got != want || err != nil {
			t.Errorf("%s: the programs have version %d, %v, want %d", when, got, err, want)
		}
	}

	status, err := NewReader(o, proc.NewTracker(o.DataDir), programs).Inspect(t.Context())
	testutil.Must(t, err)
	requireVersion("after Inspect", 14)
	programs.Select(status.MajorVersion)
	requireVersion("after Select", 15)
	programs.Select(0)
	requireVersion("without data", 15)
}
