// Package provision gives a DB its data: it initialises new data, adopts existing data,
// restores a backup, or turns the data into that of a standby, by a copy if necessary. Data that may be the
// only copy of something is kept beside the new one (aside.go).
//
// Start with Provisioner. Which of these is right is decided in keeper/reconcile.
package provision

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/credentials"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/keeper/timelines"
	"stolon/internal/log"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Provisioner gives a DB its data. Only one goroutine may use it at a time.
type Provisioner struct {
	opts Options
	*log.Transitions
	asides *asides

	copies         copies
	copyNumber     int    // of the last one that this process began
	awaitedSlotFor string // db whose replication slot was last waited for
}

// Options is what a maker needs.
type Options struct {
	Transitions   *log.Transitions
	Cluster       *clusterview.Reader
	Saved         *statefile.Store
	Monitor       *monitor.Monitor
	Credentials   *credentials.Manager
	Timelines     *timelines.Registry
	Postmaster    Postmaster
	Client        Client
	DataDirectory DataDirectory
	Runner        Runner
	DataDir       string // absolute
	BootUUID      string // of this process
	// WithoutAside lets the old data go before a copy is made where there is no room for both.
	WithoutAside bool
}

// New returns a maker that has done nothing yet.
func New(o Options) *Provisioner {
	return &Provisioner{opts: o, Transitions: o.Transitions, asides: &asides{opts: o, Transitions: o.Transitions}}
}

// RemoveOldData removes old data directories once the new copy streams, if nothing in them can
// be missing from the cluster's history (doc/protocol.md K9).
func (m *Provisioner) RemoveOldData(ctx context.Context, in reconcile.Input) error {
	return m.asides.removeUnneeded(ctx, in)
}

// DataDirectory is the part of datadir.Dir that a Provisioner uses.
type DataDirectory interface {
	Inspect(ctx context.Context) (postgresql.DataDirStatus, error)

	InitDB(ctx context.Context, o postgresql.InitDBOptions) error
	Restore(ctx context.Context, command string, progress func(string)) error
	ExistingConfig(ctx context.Context) (postgresql.ExistingConfig, error)
	RollbackAdoption(ctx context.Context) error

	EstimateSpace(ctx context.Context, from postgresql.Source) (postgresql.Space, error)
	BaseBackup(ctx context.Context, from postgresql.Source, meta postgresql.BackupMetadata, progress func(string)) error
	FinishBaseBackup(id string) (bool, error)
	PrepareRewind(ctx context.Context, from postgresql.Source) error
	Rewind(ctx context.Context, from postgresql.Source, progress func(string)) error

	SetAside(ctx context.Context, note string) (name string, err error)
	Asides(ctx context.Context) ([]postgresql.Aside, error)
	DropAside(ctx context.Context, name string) error
}

// Postmaster is the part of postmaster.Postmaster that a Provisioner uses.
type Postmaster interface {
	Start(ctx context.Context, c conf.Config, firstStart bool) error
	WaitReady(ctx context.Context) error
}

// Client is the part of client.Client that a Provisioner uses.
type Client interface {
	SetRoles(ctx context.Context, r postgresql.Roles) error
	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
}

// Runner runs the instance for a maker, and tells others how that goes.
type Runner interface {
	StartWithConfig(ctx context.Context, run reconcile.Run) error
	Stop(ctx context.Context) error
	// ResetInstanceState drops what was known of an instance that was stopped, or was run
	// otherwise than by StartWithConfig.
	ResetInstanceState()
	// Apply passes a result to the reconciler's state.
	Apply(reconcile.Result)
	SetWaiting(what string)
	RecordProgress()
	SetTransferProgress(*cluster.BaseBackupProgress)
	RecordResync(Attempt)
	Refuse(why string)
}

// Attempt is an attempt to make the data here a standby's.
type Attempt struct {
	Method    reconcile.ResyncMethod
	Succeeded bool
	From      string // keeper of the followed db
	Duration  time.Duration
	Size      string // of the databases that were copied; "" if that isn't known
}

func (m *Provisioner) forgotten() error { m.opts.Runner.ResetInstanceState(); return nil }

// Save changes what the local state says of the data directory, which is the present
// cluster's from then on.
func (m *Provisioner) Save(edit func(*state.State)) error {
	cd := m.opts.Cluster.View().Data
	err := m.opts.Saved.Update(func(s *state.State) {
		s.Origin = s.Origin.UsedIn(cd)
		edit(s)
	})
	m.opts.Monitor.RequestRefresh()
	return err
}
