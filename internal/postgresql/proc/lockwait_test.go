package proc

import (
	"os/exec"
	"testing"
	"time"
)

// startBackends starts a shell as a postmaster whose children have the titles. The function stop ends them all.
func startBackends(t *testing.T, titles ...string) (tracker *Tracker, stop func()) {
	t.Helper()
	const script = `for title; do exec -a "postgres: $title" cat <&0 & done; wait`
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-c", script, "bash"}, titles...)...)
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

	tracker = NewTracker(t.TempDir())
	tracker.Track(&Process{PID: cmd.Process.Pid})
	hasTitle := func(title string) bool { return title != "" }
	deadline := time.Now().Add(10 * time.Second)
	for ; len(tracker.backends(hasTitle)) < len(titles); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			t.Fatalf("backends = %v, want %q", tracker.backends(hasTitle), titles)
		}
	}
	return tracker, stop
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
			tracker, stop := startBackends(t, tt.title)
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

// protocol.md K21.
func TestLockWaitHasWaitingCommitsAndMaintenance(t *testing.T) {
	const waits, runs = "stolon postgres [local] startup waiting", "stolon postgres [local] SELECT"
	for _, tt := range []struct {
		keeper, command      string
		commits, maintenance int
	}{
		{waits, "VACUUM waiting for 0/14070F00", 1, 1},
		{waits, "REINDEX waiting for A/1", 1, 1},
		{waits, "CLUSTER waiting", 0, 1},
		{waits, "COMMIT waiting for 0/1", 1, 0},
		{waits, "UPDATE waiting", 0, 0},
		{waits, "VACUUM", 0, 0},
		{runs, "VACUUM waiting for 0/1", 0, 0},
	} {
		tracker, _ := startBackends(t, tt.keeper, "app shop 10.0.0.1(40000) "+tt.command)
		got := tracker.LockWait("stolon", []string{"postgres"})
		if len(got.Commits) != tt.commits || len(got.Maintenance) != tt.maintenance {
			t.Errorf("%q and %q: got %+v, want %d commits and %d commands",
				tt.keeper, tt.command, got, tt.commits, tt.maintenance)
		}
	}
}
