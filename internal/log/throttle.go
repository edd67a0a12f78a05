package log

import (
	"time"

	"stolon/internal/mono"
)

const (
	minReminderInterval = time.Minute
	maxReminderInterval = 6 * time.Hour
)

// Throttle limits how often a persistent condition is logged: immediately, after a minute, and then
// at intervals that double up to six hours. So the condition appears in any long excerpt of the log
// without flooding it. The zero value is ready for use.
type Throttle struct {
	// Every, unless 0, replaces the growing intervals with a fixed one.
	Every time.Duration

	count int // how often Due has returned true
	next  mono.Time
}

// Due reports whether to log the condition now. If so, the caller must log it, because Due then starts the next
// interval.
func (t *Throttle) Due(now mono.Time) bool {
	if t.count > 0 && now < t.next {
		return false
	}

	t.count++
	interval := t.Every
	if interval == 0 {
		interval = mono.Backoff{Min: minReminderInterval, Max: maxReminderInterval}.Delay(t.count)
	}
	t.next = now.Add(interval)
	return true
}

// Condition is a Throttle for a condition with several states. Each change of state resets the throttle. The zero value
// is in the healthy state "".
type Condition struct {
	state    string
	throttle Throttle
}

// Due reports whether to log the state now: because it has changed, or as a reminder.
// There are no reminders of the healthy state "".
func (c *Condition) Due(state string, now mono.Time) bool {
	changed := state != c.state
	if changed {
		*c = Condition{state: state}
	}
	if state == "" {
		return changed
	}
	return c.throttle.Due(now)
}
