package proc

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"stolon/internal/postgresql"
)

// queryWaitTimeout is for how long a backend whose query waits for a lock counts as evidence. That backend may be an
// operator's, and its lock may be one that the keeper doesn't need. All logins need the same locks.
const queryWaitTimeout = 10 * time.Second

var (
	// waitingCommit matches the title of a backend that waits for a synchronous standby to confirm that position
	// (SyncRepWaitForLSN in syncrep.c).
	waitingCommit = regexp.MustCompile(` waiting for [0-9A-F]+/[0-9A-F]+$`)
	// waitingMaintenance matches the title of a command that rewrites a table or an index, and waits for a lock or for a
	// synchronous standby.
	waitingMaintenance = regexp.MustCompile(` (VACUUM|REINDEX|CLUSTER|REPACK) waiting( for [0-9A-F]+/[0-9A-F]+)?$`)
)

// lockWaiter is a backend that was found to wait for a lock.
type lockWaiter struct {
	postgresql.Backend
	since time.Time
}

// FindLockWaiter looks for a backend of the user that is connected to one of the databases through a Unix socket, and
// waits for a lock. If there is one, AwaitsLock is true as long as it waits. It requires update_process_title.
func (t *Tracker) FindLockWaiter(user string, databases []string) bool {
	waiters := t.backends(awaitsLock(user, databases))
	if len(waiters) == 0 {
		return false
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiter = lockWaiter{Backend: waiters[0], since: time.Now()}
	return true
}

// LockWait returns the zero value unless a backend like those of FindLockWaiter waits for a lock.
func (t *Tracker) LockWait(user string, databases []string) postgresql.LockWait {
	if len(t.backends(awaitsLock(user, databases))) == 0 {
		return postgresql.LockWait{}
	}
	return postgresql.LockWait{
		Commits:     t.backends(waitingCommit.MatchString),
		Maintenance: t.backends(waitingMaintenance.MatchString),
		Streaming:   len(t.backends(streamsWAL)),
	}
}

// streamsWAL selects the title of a physical WAL sender that has sent WAL (XLogSendPhysical in walsender.c).
func streamsWAL(title string) bool {
	return titleHasType(title, "walsender") && strings.Contains(title, " streaming ")
}

// awaitsLock selects the titles of a user's local sessions in one of the databases that wait for a lock
// (BackendInitialize in backend_startup.c, WaitOnLock in lock.c).
func awaitsLock(user string, databases []string) func(title string) bool {
	return func(title string) bool {
		isSession := func(database string) bool { return strings.Contains(title, user+" "+database+" [local] ") }
		return strings.HasSuffix(title, " waiting") && slices.ContainsFunc(databases, isSession)
	}
}

// backends returns the children of the latest postmaster whose titles are selected.
func (t *Tracker) backends(selects func(title string) bool) (selected []postgresql.Backend) {
	postmaster := t.Latest()
	if postmaster == nil {
		return nil
	}
	for _, pid := range children(postmaster.PID) {
		if title := Title(pid); selects(title) {
			selected = append(selected, postgresql.Backend{PID: pid, Title: title})
		}
	}
	return selected
}

// AwaitsLock reports whether the backend that FindLockWaiter has found is still waiting.
func (t *Tracker) AwaitsLock() bool {
	t.mu.Lock()
	w := t.waiter
	t.mu.Unlock()
	return w.PID != 0 && Title(w.PID) == w.Title && (w.logsIn() || time.Since(w.since) < queryWaitTimeout)
}

func (w lockWaiter) logsIn() bool {
	_, activity, _ := strings.Cut(w.Title, " [local] ")
	return slices.Contains([]string{"initializing", "authentication", "startup"}, strings.TrimSuffix(activity, " waiting"))
}
