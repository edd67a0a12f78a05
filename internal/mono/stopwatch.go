package mono

import "time"

// A Stopwatch measures for how long a condition has held that is known only from samples. It counts the time between
// two consecutive samples only if both show the condition, so a short occurrence adds nothing, and a short interruption
// takes nothing away. The zero value has seen no sample.
type Stopwatch struct {
	Total time.Duration

	held bool // in the last sample
	at   Time // of that sample
}

// Observe returns the stopwatch after another sample.
func (s Stopwatch) Observe(at Time, holds bool) Stopwatch {
	if holds && s.held {
		s.Total += at.Sub(s.at)
	}
	s.held = holds
	s.at = at
	return s
}
