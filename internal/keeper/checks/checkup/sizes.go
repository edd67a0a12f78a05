package checkup

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

const (
	// sizesInterval is how often the sizes are measured while the disks' free space stays the same.
	sizesInterval = time.Hour
	// sizesSpacePercent is the change of a disk's free space, in percent of its size, that makes the sizes outdated.
	sizesSpacePercent = 2
	// sizesCostFactor limits the load: a measurement is not repeated before this multiple of its duration has passed.
	sizesCostFactor = 20
)

// sizesMeasurement is the last attempt to measure cluster.Sizes. That is expensive, because PostgreSQL stats each file.
// But "stolonctl doctor" compares the sizes with the current free space, so they must not be from before a bulk load.
type sizesMeasurement struct {
	at       mono.Time // zero before the first
	took     time.Duration
	volumes  []cluster.Volume // when it began
	timeouts int              // consecutive attempts that have timed out, including this one
}

// next returns the attempt that follows m.
func (m sizesMeasurement) next(
	at mono.Time, took time.Duration, volumes []cluster.Volume, timedOut bool,
) sizesMeasurement {
	next := sizesMeasurement{at: at, took: took, volumes: volumes}
	if timedOut {
		next.timeouts = m.timeouts + 1
	}
	return next
}

// interval returns the time until the next attempt. A timeout may be due to a passing load. But with millions of files
// each attempt times out, so the interval grows.
func (m sizesMeasurement) interval() time.Duration {
	if m.timeouts == 0 {
		return sizesInterval
	}
	return min(sizesInterval, time.Duration(m.timeouts)*sizesCostFactor*m.took)
}

// isDue reports whether the sizes must be measured at the next checkup.
func (m sizesMeasurement) isDue(now mono.Time, volumes []cluster.Volume) bool {
	return m.at.IsZero() || now.Sub(m.at) >= m.interval() || m.isOutdated(now, volumes)
}

// isOutdated reports whether a disk has filled or emptied since the measurement, and another one is affordable.
func (m sizesMeasurement) isOutdated(now mono.Time, volumes []cluster.Volume) bool {
	isSimilar := func(a, b cluster.Volume) bool {
		return max(a.Free, b.Free)-min(a.Free, b.Free) <= a.Total/100*sizesSpacePercent
	}
	return now.Sub(m.at) >= sizesCostFactor*m.took && !slices.EqualFunc(m.volumes, volumes, isSimilar)
}
