package proc

import (
	"cmp"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/stall"
)

// longDiskWait is how long a process that waits for a disk must have completed no read and no write, before other
// processes are assumed to wait for it, as for a checkpointer that flushes its files. Between its reads and writes a
// process releases its locks and handles signals.
const longDiskWait = time.Second

// A process lacks processor time if it is runnable for longCPUWait, and runs for less than minCPU meanwhile. That is a
// twentieth of a processor, so a machine that is merely busy has no such process.
const (
	longCPUWait = 2 * time.Second
	minCPU      = 100 * time.Millisecond
)

// childMeters follows one child from one call of Activity to the next.
type childMeters struct {
	io  stall.Meter[uint64]
	cpu stall.Meter[struct{}] // zero unless the child is runnable
}

// observe reports whether the child is in a long wait for a disk, or for a processor.
func (m *childMeters) observe(c child, now mono.Time) (awaitsDisk, lacksCPU bool) {
	io := m.io.Observe(now, stall.Reading[uint64]{Position: c.io()}, stall.Limits{Quiet: longDiskWait})
	if c.state != "R" {
		m.cpu = stall.Meter[struct{}]{}
		return c.state == "D" && io == stall.Stuck, false
	}

	limits := stall.Limits{MinIO: uint64(minCPU), Quiet: longCPUWait}
	return false, m.cpu.Observe(now, stall.Reading[struct{}]{IO: uint64(c.cpu)}, limits) == stall.Stuck
}

// Activity inspects the latest postmaster and each of its children. It returns the zero value if there has been none.
// It recognizes a long wait by what earlier calls have found, so a first call finds none.
func (t *Tracker) Activity() postgresql.Activity {
	t.mu.Lock()
	postmaster, previous := t.postmaster, t.meters
	t.mu.Unlock()
	if postmaster == nil {
		return postgresql.Activity{}
	}

	// The postmaster itself flushes postmaster.pid before it signals its children.
	a := postgresql.Activity{ShutdownAwaitsDisk: AwaitsDisk(postmaster.PID), OnlyLastChildren: true}
	var startup, checkpointer child
	var hasLongDiskWait bool
	meters := map[int]childMeters{}
	for _, pid := range children(postmaster.PID) {
		c := inspectChild(pid)
		c.addTo(&a)
		switch {
		case titleHasType(c.title, "startup"):
			startup = c
		case titleHasType(c.title, "checkpointer"):
			checkpointer = c
		}

		meter := previous[pid]
		awaitsDisk, lacksCPU := meter.observe(c, mono.Now())
		meters[pid] = meter
		hasLongDiskWait = hasLongDiskWait || awaitsDisk
		a.LacksCPU = a.LacksCPU || lacksCPU
	}

	// A postmaster that is stopped admits no client, however much processor time it gets.
	a.LacksCPU = a.LacksCPU && stateOf(postmaster.PID) != "T"
	a.CheckpointerWrote = cmp.Or(checkpointer, startup).written
	a.Startup = postgresql.StartupActivity{
		IO:     startup.io(),
		Works:  startup.state == "R" || startup.state == "D" || hasLongDiskWait,
		Sleeps: startup.state == "S" && !hasLongDiskWait,
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.meters = meters
	return a
}

// child is what /proc shows of one child of a postmaster. The fields of a process that has exited are zero.
type child struct {
	title         string
	state         string // as in ps
	cpu           time.Duration
	read, written uint64
}

func inspectChild(pid int) child {
	stat := statOf(pid)
	c := child{title: Title(pid), state: stat.State, cpu: time.Duration(stat.CPUTime() * float64(time.Second))}
	if process, err := procfs.NewProc(pid); err == nil {
		counters, _ := process.IO() // it may have exited
		c.read = counters.RChar
		c.written = counters.WChar
	}
	return c
}

func (c child) io() uint64 { return c.read + c.written }

// addTo adds the child to the sums and the conditions of a.
func (c child) addTo(a *postgresql.Activity) {
	awaitsDisk := c.state == "D"
	a.AwaitsDisk = a.AwaitsDisk || awaitsDisk
	a.ReceiverAwaitsDisk = a.ReceiverAwaitsDisk || (awaitsDisk && titleHasType(c.title, "walreceiver"))

	switch {
	case titleHasType(c.title, "walsender"):
		// The title ends with the position up to which WAL was sent (XLogSendPhysical in walsender.c).
		a.SentWAL += c.title + "\n"
		a.SendersRead += c.read
	case titleHasType(c.title, "checkpointer"):
		a.ShutdownAwaitsDisk = a.ShutdownAwaitsDisk || awaitsDisk
		a.OnlyLastChildren = a.OnlyLastChildren && !awaitsDisk
	case !c.outlivesShutdownCheckpoint():
		a.BackendsWrote += c.written
		a.BackendsCPU += c.cpu
		a.ShutdownAwaitsDisk = a.ShutdownAwaitsDisk || awaitsDisk
		// A login that has sent no startup packet has no title yet, and doesn't delay the checkpoint.
		a.OnlyLastChildren = a.OnlyLastChildren && c.title == ""
	}
}

// outlivesShutdownCheckpoint follows PostmasterStateMachine in postmaster.c.
func (c child) outlivesShutdownCheckpoint() bool {
	last := []string{"checkpointer", "walsender", "archiver", "logger", "stats collector", "io worker"}
	return slices.ContainsFunc(last, func(backendType string) bool { return titleHasType(c.title, backendType) })
}
