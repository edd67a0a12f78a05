// Package mono provides monotonic time and the ways of waiting that all programs share.
//
// Intervals that safety depends on are measured with a [Clock], as differences of [Time] values
// (protocol.md C2). Retries wait as a [Backoff] says. A loop sleeps on a [Signal].
package mono

import "time"

// Time is an instant on a monotonic clock, in nanoseconds since an unspecified origin. Instants
// of one Clock are ordered and can be compared with < and ==; those of different clocks or
// machines must never be compared. The zero value precedes every reading, and means "never".
type Time int64

// Add returns the instant that is d after t.
func (t Time) Add(d time.Duration) Time { return t + Time(d) }

// Sub returns the duration from u to t.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// IsZero reports whether t is unset.
func (t Time) IsZero() bool { return t == 0 }

// String returns the time since the clock's origin, such as "1m30s".
func (t Time) String() string { return time.Duration(t).String() }

// Clock returns the current Time. Programs use [Now]; tests and the simulator substitute their own.
type Clock func() Time

// Since returns the time that has elapsed since t.
func (c Clock) Since(t Time) time.Duration { return c().Sub(t) }

// Until returns the time that remains until t. It is negative if t has passed.
func (c Clock) Until(t Time) time.Duration { return t.Sub(c()) }
