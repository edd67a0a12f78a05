package postgresql

import (
	"time"
)

// Activity is what the process table shows of a server's work. It needs no query, so it is known for a server that
// starts, shuts down or hangs. The counters are in bytes, and don't include the processes that have exited.
type Activity struct {
	Startup StartupActivity

	// CheckpointerWrote is what the checkpointer has written. Before PostgreSQL 15, crash recovery has no checkpointer,
	// and the startup process takes its place.
	CheckpointerWrote uint64
	// BackendsWrote and BackendsCPU are the work of the children that must exit before the shutdown checkpoint.
	BackendsWrote uint64
	BackendsCPU   time.Duration

	// SendersRead is what the WAL senders have read from files.
	SendersRead uint64
	// SentWAL is opaque, and changes when a WAL sender sends more WAL. That requires update_process_title.
	SentWAL string

	// AwaitsDisk reports that a child of the postmaster waits in the kernel for a disk.
	AwaitsDisk bool
	// ReceiverAwaitsDisk reports that the WAL receiver does so.
	ReceiverAwaitsDisk bool
	// ShutdownAwaitsDisk reports that a process on which the shutdown checkpoint depends does so.
	ShutdownAwaitsDisk bool
	// OnlyLastChildren reports that the postmaster has no children but those that outlive its shutdown checkpoint, and
	// that its checkpointer doesn't wait for a disk.
	OnlyLastChildren bool

	// LacksCPU reports that a child of the postmaster keeps waiting for a processor, and gets hardly any time on one. It
	// may hold a lock meanwhile, so any other process may be waiting for it.
	LacksCPU bool
}

// StartupActivity is the work of the startup process, which replays the WAL. A process that has been stopped neither
// works nor sleeps: a restart of the server helps it, but the termination of clients' sessions doesn't.
type StartupActivity struct {
	// IO is what the process has read and written.
	IO uint64
	// Works reports that it uses the CPU, or waits for the CPU, for a disk, or possibly for another process that is in a
	// long wait for a disk.
	Works bool
	// Sleeps reports that it waits for something else, which may be a client's backend.
	Sleeps bool
}
