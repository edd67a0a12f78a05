package log

import "time"

const (
	firstReminder   = time.Minute
	longestReminder = 6 * time.Hour
)

// Throttle decides when a condition that goes on is told again: at once, after a
// minute, and then after pauses that double up to six hours, so that a log that
// begins in the middle has it too, and none is filled with it. The zero value is
// for a condition that has not been told yet.
type Throttle struct {
	// Every, unless 0, is the pause instead.
	Every time.Duration

	told, pause time.Duration // by the clock of Due
}

// Due reports whether to tell the condition now, and takes it for told.
func (l *Throttle) Due(now time.Duration) bool {
	if l.pause != 0 && now-l.told < l.pause {
		return false
	}
	l.told, l.pause = now, min(max(2*l.pause, firstReminder), longestReminder)
	if l.Every != 0 {
		l.pause = l.Every
	}
	return true
}

// A Condition is one of which more than one thing can be told, one at a time.
type Condition struct {
	state string
	Throttle
}

// Due reports whether to tell the state now: it is a new one, or has lasted for
// long enough to be told again. State "" is that all is well, which is told once.
func (c *Condition) Due(state string, now time.Duration) bool {
	changed := state != c.state
	if changed {
		*c = Condition{state: state}
	}
	if state == "" {
		return changed
	}
	return c.Throttle.Due(now)
}
