package proc

import (
	"os/exec"
	"testing"
	"time"
)

// startBackend starts a shell as a postmaster whose only child has the title. The function stop ends both.
func startBackend(t *testing.T, title string) (postmaster *Process, stop func()) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-c", `(exec -a "$0" cat); exit`, "postgres: "+title)
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	stop = func() {
		_ = stdin.Close()
		_ = cmd.Wait() // fails if it is called again
	}
	t.Cleanup(stop)

	postmaster = &Process{PID: cmd.Process.Pid}
	for deadline := time.Now().Add(10 * time.Second); postmaster.childOfType(title) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("no child has the title %q", title)
		}
	}
	return postmaster, stop
}

// protocol.md K32.
func TestLockWaitOfTheKeeperIsFoundByItsTitle(t *testing.T) {
	for _, tt := range []struct {
		title        string
		found        bool
		afterTimeout bool
	}{
		{"stolon postgres [local] startup waiting", true, true},
		{"main: stolon postgres [local] authentication waiting", true, true},
		{"stolon postgres [local] SELECT waiting", true, false},
		{"stolon postgres [local] SELECT", false, false},
		{"stolon shop [local] SELECT waiting", false, false},
		{"app postgres [local] SELECT waiting", false, false},
		{"stolon postgres 127.0.0.1(40000) SELECT waiting", false, false},
		{"startup recovering 000000010000000000000003 waiting", false, false},
	} {
		t.Run(tt.title, func(t *testing.T) {
			postmaster, stop := startBackend(t, tt.title)
			tracker := NewTracker(t.TempDir())
			tracker.Track(postmaster)

			found := tracker.FindLockWaiter("stolon", []string{"postgres"})
			if awaits := tracker.AwaitsLock(); found != tt.found || awaits != tt.found {
				t.Errorf("found = %t and awaits = %t, want %t", found, awaits, tt.found)
			}
			tracker.waiter.since = time.Now().Add(-queryWaitTimeout)
			if got := tracker.AwaitsLock(); got != tt.afterTimeout {
				t.Errorf("after the timeout: awaits = %t, want %t", got, tt.afterTimeout)
			}
			stop()
			if tracker.AwaitsLock() {
				t.Error("a backend that has exited awaits a lock")
			}
		})
	}
}
