package diskhealth

import (
	"slices"
	"time"

	"stolon/internal/mono"
)

const (
	sampleInterval = time.Minute
	// A trend covers at most maxWindow. A window shorter than minWindow yields no forecast, because a checkpoint or
	// a base backup would distort it.
	minWindow = 20 * time.Minute
	maxWindow = time.Hour
	// maxForecast is the longest time until a disk is full that is reported.
	maxForecast = 100 * 24 * time.Hour
)

// Trend is the recent history of the free space on a disk. The zero value has no samples.
type Trend struct {
	samples []sample // oldest first, at least sampleInterval apart
}

type sample struct {
	at   mono.Time
	free uint64
}

// Next returns the trend after a measurement that found that many bytes free.
func (t Trend) Next(now mono.Time, free uint64) Trend {
	if n := len(t.samples); n > 0 && now.Sub(t.samples[n-1].at) < sampleInterval {
		return t
	}

	recent := t.samples
	for len(recent) > 0 && now.Sub(recent[0].at) > maxWindow {
		recent = recent[1:]
	}
	return Trend{append(slices.Clip(recent), sample{now, free})}
}

// FullIn returns the time until the disk is full at the current rate. It returns 0 if usage isn't growing, or if
// there are too few samples.
func (t Trend) FullIn() time.Duration {
	if len(t.samples) == 0 {
		return 0
	}

	first, last := t.samples[0], t.samples[len(t.samples)-1]
	window := last.at.Sub(first.at)
	if window < minWindow || last.free >= first.free {
		return 0
	}

	remaining := float64(last.free) / float64(first.free-last.free) * float64(window)
	if remaining > float64(maxForecast) {
		return 0
	}
	return max(time.Duration(remaining), time.Second)
}
