package monitor

import (
	"maps"
	"time"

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

// saturation is the state of a disk that is saturated.
type saturation struct {
	advancedAt   mono.Time
	promptWrites int // since then
}

// pendingWrite is the test write to one disk, while it is running.
type pendingWrite struct {
	path    string // "" if no disk is being measured
	began   mono.Time
	counter postgresql.WriteCounter // nil if the device is unknown
	written uint64                  // the counter when the write began, or when the device last advanced
}

func beginWrite(path string, counter postgresql.WriteCounter, now mono.Time) pendingWrite {
	write := pendingWrite{path: path, began: now, counter: counter}
	if counter != nil {
		write.written = counter()
	}
	return write
}

// Saturated reports whether a disk of the instance is saturated.
func (d *Disks) Saturated() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observeSaturation(d.transitions.Clock())
	return len(d.saturated) > 0
}

// observeSaturation updates d.saturated. The caller must hold d.mu.
func (d *Disks) observeSaturation(now mono.Time) {
	maps.DeleteFunc(d.saturated, func(_ string, s saturation) bool {
		return now.Sub(s.advancedAt) >= saturationExpiry || s.promptWrites >= promptWritesAfterLoad
	})

	write := &d.current
	if write.counter == nil || now.Sub(write.began) < minQueueWait {
		return
	}
	if written := write.counter(); written >= write.written+minProgress {
		write.written = written
		d.saturated[write.path] = saturation{advancedAt: now}
	}
}

// observeEndOfWrite updates d.saturated when the current write has returned. The caller must hold d.mu.
func (d *Disks) observeEndOfWrite(now mono.Time) {
	write := d.current
	s, isSaturated := d.saturated[write.path]
	if isSaturated && write.counter != nil && now.Sub(write.began) < minQueueWait {
		s.promptWrites++
		d.saturated[write.path] = s
	}
	d.observeSaturation(now)
}
