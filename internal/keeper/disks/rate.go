package disks

import (
	"time"

	"stolon/internal/mono"
)

const (
	// minRateWait is how long each test write must take for its disk to have a Volume.WriteRate.
	minRateWait = 300 * time.Millisecond
	// rateInterval is the least time over which that rate is measured. It spans several test writes, or one that takes
	// very long, so a single delay of an idle disk gives no rate.
	rateInterval = 15 * time.Second
)

// observeRate begins to measure the rate of the current disk if its test write waits, and ends that if the write has
// returned without waiting. The caller must hold d.mu.
func (d *Monitor) observeRate(now mono.Time, hasReturned bool) {
	call := d.current
	waits := now.Sub(call.began) >= minRateWait
	switch {
	case !call.isWrite:
	case waits && d.rates[call.path] == nil:
		d.rates[call.path] = &writeRate{device: call.device, since: now, from: call.device.written()}
	case !waits && hasReturned:
		delete(d.rates, call.path)
	}
}

// writeRate measures Volume.WriteRate for a disk whose test writes have to wait.
type writeRate struct {
	device deviceProgress
	since  mono.Time // when the current interval began
	from   uint64    // what the device had written then
	last   uint64    // the result of the last interval, or 0
}

// observe returns the latest rate. An interval lasts until the device has written something, because a slow one may
// need longer for one request.
func (r *writeRate) observe(now mono.Time) uint64 {
	written, elapsed := r.device.written(), now.Sub(r.since)
	if elapsed >= rateInterval && written > r.from {
		r.last = uint64(float64(written-r.from) / elapsed.Seconds())
		r.since = now
		r.from = written
	}
	return r.last
}
