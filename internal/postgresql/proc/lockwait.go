package proc

import (
	"slices"
	"strings"
	"time"
)

// queryWaitTimeout is for how long a backend whose query waits for a lock counts as evidence. That backend may be an
// operator's, and its lock may be one that the keeper doesn't need. All logins need the same locks.
const queryWaitTimeout = 10 * time.Second

// lockWaiter is a backend that was found to wait for a lock.
type lockWaiter struct {
	pid   int
	title string
	since time.Time
}

// FindLockWaiter looks for a backend of the user that is connected to one of the databases through a Unix socket, and
// waits for a lock. If there is one, AwaitsLock is true as long as it waits. It requires update_process_title.
func (t *Tracker) FindLockWaiter(user string, databases []string) bool {
	postmaster := t.Latest()
	if postmaster == nil {
		return false
	}

	for _, pid := range children(postmaster.PID) {
		title := Title(pid)
		isSession := func(database string) bool { return strings.Contains(title, user+" "+database+" [local] ") }
		if strings.HasSuffix(title, " waiting") && slices.ContainsFunc(databases, isSession) {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.waiter = lockWaiter{pid: pid, title: title, since: time.Now()}
			return true
		}
	}
	return false
}

// AwaitsLock reports whether the backend that FindLockWaiter has found is still waiting.
func (t *Tracker) AwaitsLock() bool {
	t.mu.Lock()
	w := t.waiter
	t.mu.Unlock()
	return w.pid != 0 && Title(w.pid) == w.title && (w.logsIn() || time.Since(w.since) < queryWaitTimeout)
}

func (w lockWaiter) logsIn() bool {
	_, activity, _ := strings.Cut(w.title, " [local] ")
	return slices.Contains([]string{"initializing", "authentication", "startup"}, strings.TrimSuffix(activity, " waiting"))
}
