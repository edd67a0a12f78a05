package reconcile

import "time"

const (
	// fillWindow is the time by which the growth on a disk is judged, and fillLeast the
	// shortest from which anything is concluded: a checkpoint or a copy would tell wrong
	// things of minutes.
	fillWindow, fillLeast = time.Hour, 20 * time.Minute
	fillEvery             = time.Minute
)

// DiskFill is how the free space of a disk went in the last hour.
type DiskFill struct {
	samples []freeAt // oldest first, at least fillEvery apart
}

type freeAt struct {
	at   time.Duration // by the keeper's clock
	free uint64
}

// Next returns what is known after another measure, which found so many bytes free.
func (f DiskFill) Next(now time.Duration, free uint64) DiskFill {
	if n := len(f.samples); n > 0 && now-f.samples[n-1].at < fillEvery {
		return f
	}
	kept := f.samples
	for len(kept) > 0 && now-kept[0].at > fillWindow {
		kept = kept[1:]
	}
	return DiskFill{append(kept[:len(kept):len(kept)], freeAt{now, free})}
}

// FullIn returns when the disk is full if it goes on to fill up as it did; 0 if it doesn't
// fill up, or that isn't known yet.
func (f DiskFill) FullIn() time.Duration {
	if len(f.samples) == 0 {
		return 0
	}
	first, last := f.samples[0], f.samples[len(f.samples)-1]
	if last.at-first.at < fillLeast || last.free >= first.free {
		return 0
	}
	left := float64(last.free) / float64(first.free-last.free) * float64(last.at-first.at)
	if left > float64(longestFill) {
		return 0
	}
	return max(time.Duration(left), time.Second)
}

// longestFill is the longest time that is reported.
const longestFill = 100 * 24 * time.Hour
