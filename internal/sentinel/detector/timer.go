package detector

import (
	"time"

	"stolon/internal/mono"
)

// Timer is the time of one decision. It collects the deadlines that the decision depends on, so
// that the sentinel decides again when the first of them expires.
type Timer struct {
	Now mono.Time
	// Wall is Now on the wall clock. It is used for records and schedules, never for timeouts.
	Wall time.Time

	wake mono.Time
}

// Expired reports whether the deadline has passed. If it has not, Expired schedules a wake-up.
func (t *Timer) Expired(deadline mono.Time) bool {
	t.WakeAfter(deadline)
	return t.Now > deadline
}

// WakeAfter schedules a wake-up just after the deadline, unless that has passed.
func (t *Timer) WakeAfter(deadline mono.Time) {
	if t.Now > deadline {
		return
	}
	if at := deadline.Add(time.Millisecond); t.wake.IsZero() || at < t.wake {
		t.wake = at
	}
}

// Wake returns the earliest scheduled wake-up, or zero if there is none.
func (t *Timer) Wake() mono.Time { return t.wake }

// WallAt converts an instant to the wall clock.
func (t *Timer) WallAt(at mono.Time) time.Time { return t.Wall.Add(at.Sub(t.Now)) }

// Condition is a boolean observation and the time of its last change.
type Condition struct {
	Active bool      `json:",omitempty"`
	Since  mono.Time `json:",omitempty"`
}

// HeldFor reports whether the condition has been active for longer than d. If it is active but
// more recent, HeldFor schedules a wake-up.
func (c Condition) HeldFor(d time.Duration, t *Timer) bool {
	return c.Active && t.Expired(c.Since.Add(d))
}

func (c *Condition) update(active bool, now mono.Time) {
	if active != c.Active {
		*c = Condition{Active: active, Since: now}
	}
}

// Tracked is an observed value and the time at which it was first observed.
type Tracked[T comparable] struct {
	Value T
	Since mono.Time
}

func (t *Tracked[T]) update(value T, now mono.Time) {
	if value != t.Value {
		*t = Tracked[T]{Value: value, Since: now}
	}
}
