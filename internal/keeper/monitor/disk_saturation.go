package monitor

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// A bulk load can saturate a disk so that one fsync takes longer than any timeout, just as on a disk that hangs. The
// difference is that the device of a saturated disk keeps completing the writes that are ahead in its queue. So a disk
// is saturated if the keeper's test write has waited for minQueueWait, and the device has written minProgress
// meanwhile (protocol.md F1).
const (
	minQueueWait = time.Second
	// minProgress is in bytes. A device on which one request hangs may still complete a few small writes.
	minProgress = 256 << 10
	// saturationExpiry is how long a disk counts as saturated after its device has last advanced. A cgroup's limit
	// delays each request as a whole, so a slow device may complete several megabytes at once, and then nothing.
	saturationExpiry = time.Minute
	// The saturation ends sooner if this many test writes in a row have not waited, so that a disk that hangs after the
	// load is noticed as soon as any other.
	promptWritesAfterLoad = 2
)

// deviceProgress follows the writes that a disk's device completes.
type deviceProgress struct {
	counter postgresql.WriteCounter // nil if the device is unknown
	written uint64                  // the counter at the beginning, or when the device last advanced
}

// advance reports whether the device has written another minProgress.
func (p *deviceProgress) advance() bool {
	if p.counter == nil {
		return false
	}
	written := p.counter()
	if written < p.written+minProgress {
		return false
	}
	p.written = written
	return true
}

// saturation is the state of a disk that is saturated. The disks are measured one after the other, so it keeps
// following its device while the write to another disk waits.
type saturation struct {
	device       deviceProgress
	advancedAt   mono.Time
	promptWrites int // since a test write last had to wait
}

// pendingWrite is the test write to one disk, while it is running.
type pendingWrite struct {
	path   string // "" if no disk is being measured
	began  mono.Time
	device deviceProgress
}

func beginWrite(path string, counter postgresql.WriteCounter, now mono.Time) pendingWrite {
	write := pendingWrite{path: path, began: now, device: deviceProgress{counter: counter}}
	if counter != nil {
		write.device.written = counter()
	}
	return write
}

// WALSaturated reports whether the disk of the instance's WAL is saturated.
func (d *Disks) WALSaturated() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observeSaturation(d.transitions.Clock())
	return slices.ContainsFunc(d.volumes, func(v cluster.Volume) bool { return v.HoldsWAL && d.saturated[v.Path] != nil })
}

// observeSaturation updates d.saturated. The caller must hold d.mu.
func (d *Disks) observeSaturation(now mono.Time) {
	for path, s := range d.saturated {
		if s.device.advance() {
			s.advancedAt = now
		}
		if now.Sub(s.advancedAt) >= saturationExpiry || s.promptWrites >= promptWritesAfterLoad {
			delete(d.saturated, path)
		}
	}

	if write := &d.current; now.Sub(write.began) >= minQueueWait && write.device.advance() {
		d.saturated[write.path] = &saturation{device: write.device, advancedAt: now}
	}
}

// observeEndOfWrite updates d.saturated when the current write has returned. The caller must hold d.mu.
func (d *Disks) observeEndOfWrite(now mono.Time) {
	write := d.current
	wasPrompt := write.device.counter != nil && now.Sub(write.began) < minQueueWait
	if s := d.saturated[write.path]; s != nil && wasPrompt {
		s.promptWrites++
	}
	d.observeSaturation(now)
}
