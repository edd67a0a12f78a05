// Package health tracks the liveness and readiness of a daemon, and serves them over HTTP. A daemon is
// live while none of its loops has stalled. A live daemon is ready if it waits for nothing. DependencyWatcher
// reports what a daemon depends on and can't repair: its certificates, the members of the store, and its log's reader.
//
// Start with Health and Loop. The methods that record state do nothing on a nil *Health or *Loop.
package health

import (
	"slices"
	"sync"
	"time"
)

// StallGracePeriod is how long a heartbeat may be overdue before its loop counts as stalled. A busy
// machine can delay a loop by seconds.
const StallGracePeriod = 30 * time.Second

// Health is the health of one daemon. It is safe for concurrent use.
type Health struct {
	mu      sync.Mutex
	loops   []*Loop
	waiting string
	uid     string
}

// New returns the health of a daemon that is starting.
func New() *Health { return &Health{waiting: "starting"} }

// Loop is the heartbeat of one of the daemon's loops. It is monitored from its first Beat on.
type Loop struct {
	health  *Health
	name    string
	due     time.Time // of the next heartbeat; zero while the loop is not monitored
	blocked error
}

// Loop registers a loop.
func (h *Health) Loop(name string) *Loop {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()

	l := &Loop{health: h, name: name}
	h.loops = append(h.loops, l)
	return l
}

// Beat records a heartbeat, and declares that the next one is due within the given time. That time must cover
// everything that the loop may wait for until then.
func (l *Loop) Beat(within time.Duration) { l.setDue(time.Now().Add(within)) }

// Suspend stops monitoring the loop until its next Beat. Call it when the loop ends, and before an
// operation of unbounded duration, such as a base backup.
func (l *Loop) Suspend() { l.setDue(time.Time{}) }

func (l *Loop) setDue(due time.Time) {
	if l == nil {
		return
	}
	l.health.mu.Lock()
	defer l.health.mu.Unlock()
	l.due = due
}

// SetWaiting records why the daemon is not ready, as text for an operator. "" means that it is ready.
func (h *Health) SetWaiting(reason string) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiting = reason
}

// Waiting returns why the daemon is not ready, or "" if it is.
func (h *Health) Waiting() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.waiting
}

// Stalled returns the sorted names of the loops whose heartbeat is overdue.
func (h *Health) Stalled() []string {
	h.mu.Lock()
	defer h.mu.Unlock()

	var names []string
	for _, l := range h.loops {
		if !l.due.IsZero() && time.Since(l.due) > StallGracePeriod {
			names = append(names, l.name)
		}
	}
	slices.Sort(names)
	return names
}
