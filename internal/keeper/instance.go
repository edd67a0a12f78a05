package keeper

import (
	"context"

	"stolon/internal/cluster"
	"stolon/internal/keeper/catchup"
	"stolon/internal/keeper/observe"
	"stolon/internal/keeper/provision"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Instance is the PostgreSQL instance of a keeper: postgresql.Instance, or
// postgresqltest's made of variables. Every call ends with its context.
type Instance interface {
	Observed
	Operated
}

// Observed is an instance for those who look at it, and help it without changing what it
// is. Several goroutines may call it at a time, also beside a call of Operated.
type Observed interface {
	observe.Instance
	// Version of the programs in the binary directory, asked once: major, minor.
	Version(ctx context.Context) (major, minor int, err error)
	// Exited is closed when the postmaster that runs now has ended, no matter who
	// started it; nil when none runs.
	Exited() <-chan struct{}
	// SetPassword tells the superuser's password, and the one before to try too,
	// for connections to this instance.
	SetPassword(now, before string)
	// Refused returns which of the parameters PostgreSQL would not start with. It
	// touches neither the running instance nor its files.
	Refused(ctx context.Context, parameters map[string]string) (map[string]conf.Refusal, error)
	// Fixed returns the parameters that the running instance takes only when it
	// starts, in lower case.
	Fixed(ctx context.Context) ([]string, error)
	// Inventory lists what the running instance has that is not replicated, with the names of at
	// most maxNames unlogged relations.
	Inventory(ctx context.Context, maxNames int) cluster.Inventory
}

// Operated is an instance for the one who changes it: one goroutine calls it at a time.
type Operated interface {
	provision.Instance
	catchup.Instance
	// TryLogin opens a new connection to the running instance as the superuser, and closes it.
	TryLogin(ctx context.Context) error
	// Reaches reports whether the data directory, which no postmaster uses, holds
	// every record that ends at or before position.
	Reaches(ctx context.Context, position wal.LSN) (bool, error)

	// Stop ends the postmaster and waits for its end. Stopping a stopped one is fine.
	Stop(ctx context.Context, mode postgresql.StopMode) error
	// HandOver begins a fast stop of a primary and waits until its last record,
	// the shutdown checkpoint, is written: from where it begins on there is
	// nothing else. The stop goes on as long as standbys are sent what they lack;
	// those other than the one with that application name that don't keep up are
	// left behind.
	HandOver(ctx context.Context, to string) (wal.LSN, error)
	// RefusedInForce returns which parameters in its files the running instance
	// does not take, and why.
	RefusedInForce(ctx context.Context) (map[string]string, error)
	// RefusedHBA returns the first line of pg_hba.conf, counted from 1, that the
	// running instance does not take, and why; 0 when it takes all.
	RefusedHBA(ctx context.Context) (line int, why string, err error)
	// Pending returns the parameters that wait for a restart, with the values that are
	// in force.
	Pending(ctx context.Context) (map[string]string, error)
	// Reload writes the configuration and has it read.
	Reload(ctx context.Context, c conf.Config) error
	// RenewCertificates has the running instance read its certificates again if
	// their files have changed, and reports whether it did. parameters are those in
	// its configuration files. The error may be that it can't use them.
	RenewCertificates(ctx context.Context, parameters map[string]string) (bool, error)
	// EndReceiver terminates the WAL receiver with that process ID; one that has ended is fine.
	EndReceiver(pid int)
	// Promote makes a standby a primary and waits until it is one.
	Promote(ctx context.Context) error

	// Show returns a setting as a new connection sees it.
	Show(ctx context.Context, name string) (string, error)
	// Checkpoint runs CHECKPOINT and waits for it. With unlogged it writes unlogged
	// tables too, if the server can, as a stop would have to.
	Checkpoint(ctx context.Context, unlogged bool) error
	// WakeStandbys has standbys that are connected tell how far they are.
	WakeStandbys(ctx context.Context) error
	// EndDoubtfulSenders ends the WAL senders that may have been told, before the
	// promotion, that a standby has what the promotion dropped. It reports whether
	// anything was dropped.
	EndDoubtfulSenders(ctx context.Context) (bool, error)
	// Needed is what a standby must have at least, to start, of the parameters
	// that it may not have lower than its primary.
	Needed(ctx context.Context) (map[string]int, error)
	// Slots lists the replication slots that aren't temporary.
	Slots(ctx context.Context) ([]postgresql.Slot, error)
	// CreateSlot makes a physical slot that reserves WAL at once.
	CreateSlot(ctx context.Context, name string) error
	DropSlot(ctx context.Context, name string) error
	// RemoveUserSlots removes the slots of the stopped instance that are neither stolon's nor
	// synchronised, and returns their names.
	RemoveUserSlots(ctx context.Context) ([]string, error)
}
