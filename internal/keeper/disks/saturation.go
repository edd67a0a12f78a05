package disks

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/stall"
)

// A bulk load can saturate a disk so that one fsync takes longer than any timeout, just as on a disk that hangs. The
// difference is that the device of a saturated disk keeps completing the writes that are ahead in its queue. So a disk
// is saturated if the keeper's test write has waited for minQueueWait, and the device has written minProgress
// meanwhile (protocol.md F1).
//
// NFS, Btrfs and ZFS name no device whose writes could be counted. There, a write that waits always counts as a sign
// of saturation, and only Settings.OverloadTimeout limits the wait.
const (
	minQueueWait = time.Second
	// minProgress is in bytes. It is more than a few blocks, because a device on which one request hangs may still
	// complete some small writes.
	minProgress = 256 << 10
	// maxRequest is the size of a WAL segment, which the kernel may flush in one request. The I/O limit of a cgroup delays
	// each request as a whole, so a load can begin with a long time in which the device completes nothing.
	maxRequest = 16 << 20
	// minLimit is the lowest I/O limit that explains such a time, in bytes per second. At this rate, maxRequest takes
	// nearly the five minutes after which a master is replaced anyway.
	minLimit = 64 << 10
	// saturationExpiry is how long a disk counts as saturated after its device has last advanced. It is long because an
	// I/O limit may be set outside of the keeper's container, where the keeper can't see it.
	saturationExpiry = time.Minute
	// promptWritesAfterLoad is how many test writes in a row must complete without waiting to end the saturation before
	// it expires. Otherwise a disk that hangs just after a bulk load would be excused for saturationExpiry.
	promptWritesAfterLoad = 2
)

// deviceProgress follows the writes that a disk's device completes.
type deviceProgress struct {
	counter postgresql.WriteCounter // may be nil
	meter   stall.Meter[struct{}]
}

// read returns the zero value if the device is unknown.
func (p *deviceProgress) read() postgresql.DeviceWrites {
	if p.counter == nil {
		return postgresql.DeviceWrites{}
	}
	return p.counter()
}

// written returns 0 if the device is unknown.
func (p *deviceProgress) written() uint64 { return p.read().Bytes }

// observe returns stall.Advancing if the device has written another minProgress, and stall.Stuck after saturationExpiry
// without that. It returns stall.Working if the device is unknown, or while its I/O limit may be delaying a request.
func (p *deviceProgress) observe(now mono.Time) stall.State {
	writes := p.read()
	reading := stall.Reading[struct{}]{IO: writes.Bytes, Works: writes.Bytes == 0}
	limits := stall.Limits{MinIO: minProgress, Quiet: saturationExpiry}
	if writes.Bytes != 0 && writes.Limit >= minLimit {
		reading.Works = true
		limits.MaxExcuse = time.Duration(float64(maxRequest) / float64(writes.Limit) * float64(time.Second))
	}
	return p.meter.Observe(now, reading, limits)
}

// saturation is the state of a disk that is saturated. The disks are measured one after the other, so this disk gets no
// test write while the write to another one waits. That is why the state has its own deviceProgress.
type saturation struct {
	device       deviceProgress
	promptWrites int // the test writes that have completed without waiting, since one last had to wait
}

// pendingCall is the call of a measurement that is running.
type pendingCall struct {
	path    string // "" if no disk is being measured
	isWrite bool   // it is the test write, and not a call such as stat
	began   mono.Time
	device  deviceProgress
}

// WALSaturated reports whether the disk of the instance's WAL is saturated.
func (d *Monitor) WALSaturated() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observeSaturation(d.transitions.Clock())
	return slices.ContainsFunc(d.volumes, func(v cluster.Volume) bool { return v.HoldsWAL && d.saturated[v.Path] != nil })
}

// observeSaturation updates d.saturated: it removes the disks whose saturation has ended, and adds the disk of the
// current call if that call waits while its device may advance. The caller must hold d.mu.
func (d *Monitor) observeSaturation(now mono.Time) {
	for path, s := range d.saturated {
		if s.device.observe(now) == stall.Stuck || s.promptWrites >= promptWritesAfterLoad {
			delete(d.saturated, path)
		}
	}

	call := &d.current
	if call.path == "" || now.Sub(call.began) < minQueueWait {
		return
	}
	if state := call.device.observe(now); state == stall.Advancing || state == stall.Working {
		d.saturated[call.path] = &saturation{device: call.device}
	}
}

// observeEndOfCall updates d.saturated when the current call has returned. The caller must hold d.mu.
func (d *Monitor) observeEndOfCall(now mono.Time) {
	call := d.current
	wasPrompt := call.isWrite && now.Sub(call.began) < minQueueWait
	if s := d.saturated[call.path]; s != nil && wasPrompt {
		s.promptWrites++
	}
	d.observeSaturation(now)
}
