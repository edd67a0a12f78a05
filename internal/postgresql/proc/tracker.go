package proc

import (
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// Tracker knows the postmaster of one data directory and its children. The postmaster, the client
// and the data directory of an instance share one Tracker. Its methods may be called concurrently.
type Tracker struct {
	dataDir string

	mu         sync.Mutex    // never held across I/O or a wait
	postmaster *Process      // the latest postmaster, which may have exited
	replaced   chan struct{} // closed when postmaster changes
	refusing   PIDFile       // see RecordLoginRefused
	waiter     lockWaiter    // see FindLockWaiter

	meters map[int]childMeters // by process ID, for Activity; replaced under mu, and never modified
}

// NewTracker returns the tracker of a data directory. It does no I/O.
func NewTracker(dataDir string) *Tracker {
	return &Tracker{dataDir: dataDir, replaced: make(chan struct{})}
}

// Track records that p is the postmaster.
func (t *Tracker) Track(p *Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setPostmaster(p)
}

// setPostmaster requires t.mu.
func (t *Tracker) setPostmaster(p *Process) {
	t.postmaster = p
	close(t.replaced)
	t.replaced = make(chan struct{})
}

// Replaced returns a channel that is closed when the result of Latest changes after this call.
func (t *Tracker) Replaced() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.replaced
}

// Latest returns the latest postmaster that was started or found, even if it has exited, or nil.
func (t *Tracker) Latest() *Process {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.postmaster
}

// Running returns the running postmaster, or nil. It adopts a postmaster that another process has started.
func (t *Tracker) Running() (*Process, error) {
	if p := t.Latest(); p != nil && p.Alive() {
		return p, nil
	}
	pid, pidfd, err := findPostmaster(t.dataDir)
	if err != nil || pid == 0 {
		return nil, err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.postmaster != nil && t.postmaster.Alive() { // a concurrent call has found the postmaster
		_ = unix.Close(pidfd)
		return t.postmaster, nil
	}
	t.setPostmaster(watch(pid, pidfd, nil))
	return t.postmaster, nil
}

// RequireStopped returns an error that names the operation if a postmaster is running.
func (t *Tracker) RequireStopped(operation string) error {
	postmaster, err := t.Running()
	if err != nil {
		return err
	}
	if postmaster != nil {
		return fmt.Errorf("%s: postmaster %d is running", operation, postmaster.PID)
	}
	return nil
}

// RecordLoginRefused records whether the server with that postmaster.pid has refused the latest login because it
// accepts no connections. With restart_after_crash, nothing else shows when a standby recovers from a crash.
func (t *Tracker) RecordLoginRefused(file PIDFile, refused bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refusing = PIDFile{}
	if refused {
		t.refusing = file
	}
}

// IsReady reports whether the server with that postmaster.pid accepts connections, as far as that is known.
func (t *Tracker) IsReady(file PIDFile) bool {
	t.mu.Lock()
	refusing := t.refusing
	t.mu.Unlock()
	return file.Status == StatusReady && file != refusing && !t.AwaitsLock()
}

// findPostmaster returns the postmaster that owns a data directory, or pid 0. It opens the process
// before it checks its identity, because the ID in postmaster.pid may have been reused.
func findPostmaster(dataDir string) (pid, pidfd int, err error) {
	file, err := ReadPIDFile(dataDir)
	if err != nil || file.PID <= 0 {
		return 0, 0, err
	}

	pidfd, err = unix.PidfdOpen(file.PID, 0)
	isThread := errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT)
	if isThread || errors.Is(err, unix.ESRCH) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, fmt.Errorf("open process %d: %w", file.PID, err)
	}

	if !ServerIn(dataDir).Matches(file.PID) || Title(file.PID) != "" {
		_ = unix.Close(pidfd)
		return 0, 0, nil
	}
	return file.PID, pidfd, nil
}
