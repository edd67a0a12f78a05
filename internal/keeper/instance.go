package keeper

import (
	"context"

	"stolon/internal/cluster"
	"stolon/internal/keeper/catchup"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/provision"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// The keeper reaches PostgreSQL through three interfaces. The methods are documented at their
// implementations below internal/postgresql; pgtest has simulated ones. Every call ends with its
// context.

// Postmaster controls the server process. See postmaster.Postmaster.
type Postmaster interface {
	monitor.Postmaster
	provision.Postmaster

	Version(ctx context.Context) (major, minor int, err error)
	Exited() <-chan struct{}
	Stop(ctx context.Context, mode postgresql.StopMode) error
	StopForSwitchover(ctx context.Context, target string) (wal.LSN, error)
	Promote(ctx context.Context) error
	Reload(ctx context.Context, c conf.Config) error
	ReloadCertificates(ctx context.Context, parameters map[string]string) (bool, error)
	ValidateParameters(ctx context.Context, parameters map[string]string) (map[string]conf.Refusal, error)
	TerminateWALReceiver(pid int)
}

// Client runs SQL on the server and on its peers. See client.Client.
type Client interface {
	catchup.Client
	monitor.Client
	provision.Client

	SetPassword(current, previous string)
	CheckLogin(ctx context.Context) error
	Checkpoint(ctx context.Context, unlogged bool) error
	Inventory(ctx context.Context, maxNames int) cluster.Inventory

	Show(ctx context.Context, name string) (string, error)
	RestartOnlyParameters(ctx context.Context) ([]string, error)
	PendingRestart(ctx context.Context) (map[string]string, error)
	ConfigFileErrors(ctx context.Context) (map[string]string, error)
	HBAFileError(ctx context.Context) (line int, reason string, err error)

	RequestStandbyFeedback(ctx context.Context) error
	TerminateStaleWALSenders(ctx context.Context) (bool, error)
	Slots(ctx context.Context) ([]postgresql.Slot, error)
	CreateSlot(ctx context.Context, name string) error
	DropSlot(ctx context.Context, name string) error
}

// DataDirectory reads and changes the server's files. See datadir.Dir.
type DataDirectory interface {
	provision.DataDirectory

	HasWALUpTo(ctx context.Context, position wal.LSN) (bool, error)
	StandbyMinimums(ctx context.Context) (map[string]int, error)
	RemoveUserSlots(ctx context.Context) ([]string, error)
}
