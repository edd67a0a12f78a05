package proc

import (
	"slices"
	"time"

	"github.com/prometheus/procfs"
)

// longDiskWait is how long a process that waits for a disk must have completed no read and no write, before other
// processes are assumed to wait for it. Between its reads and writes a process releases its locks and handles signals.
const longDiskWait = time.Second

// ioCount is the result of ioOf for a process, and when that result was first seen.
type ioCount struct {
	bytes uint64
	since time.Time
}

// HasLongDiskWait reports whether a child of the postmaster has been waiting for a disk for longDiskWait, as the
// checkpointer does while it flushes its files. It compares the children with what the previous call has found, so a
// first call returns false.
func (t *Tracker) HasLongDiskWait() bool {
	t.mu.Lock()
	postmaster, previous := t.postmaster, t.ioCounts
	t.mu.Unlock()
	if postmaster == nil {
		return false
	}

	found := false
	counts := map[int]ioCount{}
	for _, pid := range children(postmaster.PID) {
		count, known := previous[pid]
		if bytes := ioOf(pid); !known || bytes != count.bytes {
			count = ioCount{bytes: bytes, since: time.Now()}
		}
		counts[pid] = count
		found = found || (time.Since(count.since) >= longDiskWait && AwaitsDisk(pid))
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.ioCounts = counts
	return found
}

// AnyChildAwaitsDisk reports whether a child of the postmaster is waiting for a disk at this moment.
func (p *Process) AnyChildAwaitsDisk() bool { return slices.ContainsFunc(children(p.PID), AwaitsDisk) }

// ioOf returns the number of bytes that a process has read and written, or 0 if that is unknown.
func ioOf(pid int) uint64 {
	counters := ioCounters(pid)
	return counters.RChar + counters.WChar
}

// ioCounters returns the zero value if they are unknown.
func ioCounters(pid int) procfs.ProcIO {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcIO{}
	}
	counters, _ := process.IO() // it may have exited
	return counters
}
