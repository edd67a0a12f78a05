package proc_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

func TestPlanOmitsUnusableDirectories(t *testing.T) {
	o := testutil.Options(t)
	exclusive := t.TempDir()
	shared := t.TempDir()
	squatted := t.TempDir()
	testutil.Must(t, os.Chmod(exclusive, 0o755))
	testutil.Must(t, os.Chmod(shared, 0o777))
	testutil.Must(t, os.Mkdir(proc.NewSocketLayout(o).Path(squatted)+".lock", 0o700))
	testutil.Must(t, os.Mkdir(o.DataDir, 0o700))
	testutil.Must(t, os.Symlink(shared, proc.NewSocketLayout(o).PrivateDir()))
	o.SocketDir = strings.Join([]string{squatted, shared, "/missing", exclusive}, ",")

	plan := proc.NewSocketLayout(o).Plan()

	private := plan.All[0]
	if got, want := strings.Join(plan.All, ","), private+","+shared+","+exclusive; got != want {
		t.Errorf("all: got %s, want %s", got, want)
	}
	if got, want := strings.Join(plan.Exclusive, ","), private+","+exclusive; got != want {
		t.Errorf("exclusive: got %s, want %s", got, want)
	}
	info, err := os.Lstat(filepath.Join(filepath.Dir(o.DataDir), filepath.Base(private)))
	if err != nil || info.Mode() != os.ModeDir|0o700 {
		t.Errorf("private directory %s: %v, %v", private, info, err)
	}
}

func TestLockFileOfListeningSocketIsKept(t *testing.T) {
	o := testutil.Options(t)
	o.SocketDir = testutil.SocketDir(t)
	testutil.DataDir(t, o.DataDir, 1)
	lock := filepath.Join(o.SocketDir, ".s.PGSQL.5432.lock")
	testutil.Must(t, os.WriteFile(lock, fmt.Appendf(nil, "%d\n/data\n", os.Getpid()), 0o600))
	l, err := net.Listen("unix", filepath.Join(o.SocketDir, ".s.PGSQL.5432"))
	testutil.Must(t, err)
	defer l.Close()
	proc.NewSocketLayout(o).RemoveStaleLockFiles()
	if !testutil.Exists(lock) {
		t.Error("the lock of another server's socket was removed")
	}
}
