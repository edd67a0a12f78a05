package proc

import (
	"context"

	"golang.org/x/sys/unix"
)

// SignalChild sends a signal to a process if it belongs to the server.
func (t *Tracker) SignalChild(pid int, signal unix.Signal) { ServerIn(t.dataDir).Signal(pid, signal) }

// TerminateChildren sends SIGTERM to those of the processes that still belong to the server. It doesn't wait for them.
func (t *Tracker) TerminateChildren(pids ...int) {
	for _, pid := range pids {
		t.SignalChild(pid, unix.SIGTERM)
	}
}

// TerminateArchiveCommand sends SIGTERM to the archiver's process group, which includes its running command
// (InitPostmasterChild in miscinit.c).
func (t *Tracker) TerminateArchiveCommand() {
	for _, pid := range t.Archivers() {
		_ = unix.Kill(-pid, unix.SIGTERM) // the archiver may have exited
	}
}

// TerminateOrphans terminates the children of a dead postmaster. A backend notices the postmaster's death only between
// statements. Until then the orphans hold the shared memory, which prevents a new postmaster from starting, and could
// still acknowledge a commit.
func (t *Tracker) TerminateOrphans(ctx context.Context) error {
	return ServerIn(t.dataDir).Terminate(ctx)
}
