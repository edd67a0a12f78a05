package proc

import (
	"io"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestProcessExecutesNothingAfterItHasCreatedAFile(t *testing.T) {
	dir := t.TempDir()
	cmd := exec.Command("sh", "-c", "read line; : >first; : >second; read line")
	cmd.Dir = dir
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	shell, err := Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = shell.Signal(unix.SIGKILL) })

	watch := func() *Suspender {
		s, err := SuspendOnCreation(shell.PID, dir)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	wantSuspendedAfter := func(s *Suspender, want int) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !s.IsSuspended(); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) || !shell.Alive() {
				t.Fatalf("the process was not suspended after file %d", want)
			}
		}
		if files, err := filepath.Glob(filepath.Join(dir, "*")); len(files) != want {
			t.Fatalf("got the files %v, %v; want %d", files, err, want)
		}
	}

	first := watch()
	if _, err := io.WriteString(input, "\n"); err != nil {
		t.Fatal(err)
	}
	wantSuspendedAfter(first, 1)
	first.Close()

	// The next keeper takes over.
	second := watch()
	defer second.Close()
	wantSuspendedAfter(second, 1)
	if err := second.Resume(); err != nil {
		t.Fatal(err)
	}
	wantSuspendedAfter(second, 2)

	// That keeper stops, and makes a last check.
	second.Close()
	wantSuspendedAfter(second, 2)
	if err := second.Resume(); err != nil || second.IsSuspended() || stateOf(shell.PID) == "T" {
		t.Errorf("after Close and Resume, got the state %s and %v", stateOf(shell.PID), err)
	}
}
