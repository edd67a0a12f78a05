package main

import "time"

// rateWindow is the time over which commits are counted for a rate.
const rateWindow = 3 * time.Second

// commitRate returns the commits per second of the fastest writer in the rateWindow before end. A fault may affect the
// proxies of the others.
func (s *site) commitRate(end time.Time) float64 {
	most := 0
	for _, w := range s.writers {
		_, times := w.Acknowledgements()
		most = max(most, len(since(times, end.Add(-rateWindow)))-len(since(times, end)))
	}
	return float64(most) / rateWindow.Seconds()
}

// A slowdown describes the rate of commits during a fault, relative to that before the fault.
type slowdown struct {
	lowest, last float64
	// lasted is the time for which the rate was below half. The usual variation of a disk stays above that.
	lasted time.Duration
}

func (s *site) measureSlowdown(start, end time.Time) slowdown {
	const step = 250 * time.Millisecond
	usual := s.commitRate(start)
	if usual == 0 {
		s.t.Fatal("no commit was acknowledged just before the fault")
	}

	result := slowdown{lowest: 1, last: 1}
	for at := start; !at.Add(step).After(end); at = at.Add(step) {
		// The window is centered, so that it doesn't shift the recovery. The last complete one also counts for the rest.
		if windowEnd := at.Add((step + rateWindow) / 2); windowEnd.Before(end) {
			result.last = s.commitRate(windowEnd) / usual
		}
		if result.last < 0.5 {
			result.lasted += step
		}
		result.lowest = min(result.lowest, result.last)
	}
	return result
}
