package execute

import (
	"context"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Postmaster controls the server process. See postmaster.Postmaster.
//
// Postmaster, Client and DataDirectory have what all units together need; each unit declares the part that it uses.
// The methods are documented at their implementations below internal/postgresql, and tests/lib/pgtest has simulated
// ones. Every call returns when its context ends.
type Postmaster interface {
	SelectVersion(major int)

	Start(ctx context.Context, c conf.Config, firstStart bool) error
	WaitReady(ctx context.Context) error
	Exited() <-chan struct{}
	ExitError() error
	Stop(ctx context.Context, mode postgresql.StopMode) error
	StopForSwitchover(ctx context.Context, target string) (wal.LSN, error)

	Reload(ctx context.Context, c conf.Config) error
	ReloadCertificates(ctx context.Context, parameters map[string]string) (bool, error)
	ValidateParameters(ctx context.Context, parameters map[string]string) (map[string]conf.RejectedValue, error)

	WakeRecovery(ctx context.Context) error
	EndConnectionAttempt() error
	TerminateWALReceiver(pid int)
	Promote(ctx context.Context) error
}

// Client runs SQL on the server and on its peers. It is called concurrently. See client.Client.
type Client interface {
	catchUpClient
	commitProber

	Inventory(ctx context.Context, maxNames int) cluster.Inventory
	UnloggedRows(ctx context.Context, maxNames int) cluster.Inventory
	Checkpoint(ctx context.Context, unlogged bool) error

	SetRoles(ctx context.Context, r postgresql.Roles) error
	SkipOIDs(ctx context.Context, last uint32) (wal.LSN, error)

	Show(ctx context.Context, name string) (string, error)
	PendingRestart(ctx context.Context) (map[string]string, error)
	HBAFileError(ctx context.Context) (line int, reason string, err error)
	RegexpError(ctx context.Context, pattern string) (reason string, err error)

	CreateSlot(ctx context.Context, name string) error
	DropSlot(ctx context.Context, name string) error
	CreateMarkers(ctx context.Context, names []string) ([]string, error)
	EnableSlotFailover(ctx context.Context, name string) error
	RequestStandbyFeedback(ctx context.Context) error
	TerminateStaleWALSenders(ctx context.Context) (bool, error)
	TerminateWALSender(ctx context.Context, pid int) error

	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
	IdentifySystem(ctx context.Context, peer postgresql.Source) (postgresql.Identity, error)
	InspectUpstream(ctx context.Context, conninfo string) (postgresql.UpstreamState, error)
}

// checkpointer requests a checkpoint, and waits for it.
type checkpointer interface {
	Checkpoint(ctx context.Context, unlogged bool) error
}

// DataDirectory reads and changes the server's files. See datadir.Dir, pgwal.Fetcher and provision.Provisioner.
type DataDirectory interface {
	rejoinDirectory

	StandbyMinimums(ctx context.Context) (map[string]int, error)
	LastLeftoverOID(ctx context.Context) (uint32, error)
	HasWALUpTo(ctx context.Context, position wal.LSN) (bool, error)
	LastRecord(ctx context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error)
	RecordAt(timeline uint64, position wal.LSN) (wal.Record, error)
	RemoveIncompleteRecord(ctx context.Context, history []wal.HistoryEntry) (wal.LSN, error)
	FetchWAL(ctx context.Context, missing postgresql.MissingWAL) (postgresql.FetchedWAL, error)
	WithdrawWAL() error
	RemoveUserSlots(ctx context.Context) ([]string, error)

	InitDB(ctx context.Context, o postgresql.InitDBOptions) error
	RestoreBackup(ctx context.Context, command string, progress func(string)) error
	ExistingConfig(ctx context.Context) (postgresql.ExistingConfig, error)
	RollbackAdoption(ctx context.Context) error

	SetAside(ctx context.Context, note string) (name string, err error)
	Asides(ctx context.Context) ([]postgresql.Aside, error)
	DropAside(ctx context.Context, name string) error
}
