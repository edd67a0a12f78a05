package sentinel

import "time"

const (
	// firstRetry is the pause before the third attempt of a store call.
	firstRetry = 50 * time.Millisecond
	// lastRetry is the longest pause.
	lastRetry = time.Second
)

// retry counts how often one kind of store call has failed in a row. The second attempt follows
// at once: if the store's leader died with the master's machine, a pause would make every
// failover longer. The zero value is ready for use.
type retry struct{ failures int }

// nextPause records a failure and returns the pause before the next attempt: none at first, then
// twice as long each time.
func (r *retry) nextPause() time.Duration {
	r.failures++
	if r.failures == 1 {
		return 0
	}
	return min(firstRetry<<min(r.failures-2, 10), lastRetry)
}

func (r *retry) succeeded() { r.failures = 0 }

// failing reports whether the last call has failed.
func (r *retry) failing() bool { return r.failures > 0 }
