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
	// lasted is the time until the first rateWindow begins that has 90 % and follows the lowest rate, or until the repair.
	lasted time.Duration
}

func (s *site) measureSlowdown(start, end time.Time) slowdown {
	const step = 250 * time.Millisecond
	usual := s.commitRate(start)
	result := slowdown{lowest: 1}
	for from := start; from.Add(rateWindow).Before(end); from = from.Add(step) {
		result.last = s.commitRate(from.Add(rateWindow)) / usual
		switch {
		case result.last >= 0.9:
			result.lasted = min(result.lasted, from.Sub(start))
		case result.last < result.lowest:
			result.lasted = end.Sub(start)
		}
		result.lowest = min(result.lowest, result.last)
	}
	return result
}
