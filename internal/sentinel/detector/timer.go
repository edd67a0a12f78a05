package detector

import (
	"slices"
	"time"

	"stolon/internal/mono"
)

// Timer is the time of one decision. Each package whose decisions compare it with deadlines lists these in a function
// named Deadlines, so that the sentinel can decide again when the next of them expires.
type Timer struct {
	Now mono.Time
	// Wall is Now on the wall clock. It is used for records and schedules, never for timeouts.
	Wall time.Time
}

// Expired reports whether the deadline has passed.
func (t Timer) Expired(deadline mono.Time) bool { return t.Now > deadline }

// NextExpiry returns an instant just after the earliest deadline that has not passed, or zero if all have.
func (t Timer) NextExpiry(deadlines []mono.Time) mono.Time {
	pending := slices.DeleteFunc(slices.Clone(deadlines), t.Expired)
	if len(pending) == 0 {
		return 0
	}
	return slices.Min(pending).Add(time.Millisecond)
}

// WallAt converts an instant to the wall clock.
func (t Timer) WallAt(at mono.Time) time.Time { return t.Wall.Add(at.Sub(t.Now)) }

// InstantOf converts a time of the wall clock to an instant.
func (t Timer) InstantOf(wall time.Time) mono.Time { return t.Now.Add(wall.Sub(t.Wall)) }

// Condition is a boolean observation and the time of its last change.
type Condition struct {
	Active bool      `json:",omitempty"`
	Since  mono.Time `json:",omitempty"`
}

// HeldFor reports whether the condition has been active for longer than d.
func (c Condition) HeldFor(d time.Duration, t Timer) bool {
	return c.Active && t.Expired(c.Deadline(d))
}

// Deadline returns when the condition will have been active for d. It is zero if the condition is not active.
func (c Condition) Deadline(d time.Duration) mono.Time {
	if !c.Active {
		return 0
	}
	return c.Since.Add(d)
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
