package proc

import (
	"cmp"
	"slices"
	"strings"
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

// WALSenderTitles returns the titles of the WAL senders, which end with the position up to which each has sent WAL
// (XLogSendPhysical in walsender.c).
func (p *Process) WALSenderTitles() string {
	var titles []string
	for _, pid := range children(p.PID) {
		if title := Title(pid); titleHasType(title, "walsender") {
			titles = append(titles, title)
		}
	}
	return strings.Join(titles, "\n")
}

// CheckpointerWrites returns how many bytes the checkpointer of a postmaster has written, or 0 if that is unknown.
// Before PostgreSQL 15, crash recovery has no checkpointer, and the startup process writes the checkpoint.
func (p *Process) CheckpointerWrites() uint64 {
	return ioCounters(cmp.Or(p.childOfType("checkpointer"), p.StartupPID())).WChar
}

// HasOnlyLastChildren reports whether a postmaster has no children but those that outlive its shutdown checkpoint,
// and its checkpointer doesn't wait for a disk (PostmasterStateMachine in postmaster.c).
func (p *Process) HasOnlyLastChildren() bool {
	return !slices.ContainsFunc(children(p.PID), func(pid int) bool {
		return (!isLastChild(pid) && Title(pid) != "") || (hasType(pid, "checkpointer") && AwaitsDisk(pid))
	})
}

// isLastChild reports whether a child of the postmaster outlives the shutdown checkpoint.
func isLastChild(pid int) bool {
	last := []string{"checkpointer", "walsender", "archiver", "logger", "stats collector", "io worker"}
	return slices.ContainsFunc(last, func(backendType string) bool { return hasType(pid, backendType) })
}

// ShutdownAwaitsDisk reports whether a process on which the shutdown checkpoint depends waits for a disk. The
// postmaster itself flushes postmaster.pid before it signals its children.
func (p *Process) ShutdownAwaitsDisk() bool {
	return AwaitsDisk(p.PID) || slices.ContainsFunc(children(p.PID), func(pid int) bool {
		return AwaitsDisk(pid) && (!isLastChild(pid) || hasType(pid, "checkpointer"))
	})
}

// BackendWork returns how many bytes the children have written that must exit before the shutdown checkpoint, and how
// much processor time they have used. Those that have exited don't count.
func (p *Process) BackendWork() (written uint64, cpu time.Duration) {
	for _, pid := range children(p.PID) {
		if !isLastChild(pid) {
			written += ioCounters(pid).WChar
			cpu += time.Duration(statOf(pid).CPUTime() * float64(time.Second))
		}
	}
	return written, cpu
}

// BytesRead returns how many bytes the processes have read from files. Those that have exited don't count.
func BytesRead(pids []int) (total uint64) {
	for _, pid := range pids {
		total += ioCounters(pid).RChar
	}
	return total
}
