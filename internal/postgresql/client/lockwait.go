package client

import (
	"context"
	"errors"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

// lockWaitDelay is how long a query may take before the client checks whether it waits for a lock.
const lockWaitDelay = time.Second

// standbyLockTimeout is the lock_timeout on a standby. Replay may hold the lock and wait for the query's
// snapshot, which PostgreSQL doesn't detect as a deadlock. It exceeds lockWaitDelay, so that the wait is noticed
// (protocol.md K32).
const standbyLockTimeout = 3 * lockWaitDelay

// lockTimeout returns the lock_timeout that a session needs now, or 0 for none.
func (e endpoint) lockTimeout() time.Duration {
	if e.mayBeStandby != nil && e.mayBeStandby() {
		return standbyLockTimeout
	}
	return 0
}

// unlessCatalogLocked calls f, and cancels it if the server is a standby that keeps the superuser waiting for a lock.
// While that wait lasts, later calls fail at once, and the server counts as accepting no connections (protocol.md K32).
//
// A standby keeps the locks of its master's open transactions. If the master has died, only a promotion releases them.
func (l *localServer) unlessCatalogLocked(ctx context.Context, e endpoint, f func(context.Context) error) error {
	if l.tracker.AwaitsLock() && e.mayBeStandby() {
		return postgresql.ErrCatalogLocked
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	check := time.AfterFunc(lockWaitDelay, func() {
		l.slowQueries.Add(1)
		context.AfterFunc(ctx, func() { l.slowQueries.Add(-1) })
		if e.mayBeStandby() && l.tracker.FindLockWaiter(e.config.User, e.databases) {
			cancel(postgresql.ErrCatalogLocked)
		}
	})
	defer check.Stop()

	err := f(ctx)
	if err != nil && errors.Is(context.Cause(ctx), postgresql.ErrCatalogLocked) {
		return postgresql.ErrCatalogLocked
	}
	return err
}

// LockWait returns the zero value unless a query or a login of the keeper has taken lockWaitDelay, and waits for a
// lock. It needs no session, but update_process_title.
func (c *Client) LockWait() postgresql.LockWait {
	if c.server.slowQueries.Load() == 0 {
		return postgresql.LockWait{}
	}
	return c.server.tracker.LockWait(c.local.config.User, c.local.databases)
}

// TerminateBackend sends SIGTERM to a backend if it still has that title, and reports whether it has. It needs no
// session. Unlike a cancellation, that doesn't acknowledge a commit that waits for a synchronous standby
// (SyncRepWaitForLSN in syncrep.c).
func (c *Client) TerminateBackend(b postgresql.Backend) bool {
	if proc.Title(b.PID) != b.Title {
		return false
	}
	c.server.tracker.TerminateChildren(b.PID)
	return true
}
