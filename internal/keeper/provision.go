package keeper

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// provisionDataDirectory is the part of datadir.Dir that a Provisioner uses.
type provisionDataDirectory interface {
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
	CheckRestore(tablespaces []string, inPlace bool) error
	RestoreStandby(ctx context.Context, command, id string, progress func(string)) error
	LastWrittenSegment() (wal.LSN, error)

	SetAside(ctx context.Context, note string) (name string, err error)
	Asides(ctx context.Context) ([]postgresql.Aside, error)
	DropAside(ctx context.Context, name string) error
}

// provisionPostmaster is the part of postmaster.Postmaster that a Provisioner uses.
type provisionPostmaster interface {
	Start(ctx context.Context, c conf.Config, firstStart bool) error
	WaitReady(ctx context.Context) error
}

// provisionClient is the part of client.Client that a Provisioner uses.
type provisionClient interface {
	SetRoles(ctx context.Context, r postgresql.Roles) error
	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
}

// stepRunner is the reconciler whose step the Provisioner executes.
type stepRunner interface {
	// StartWithConfig starts the instance with the configuration of run.
	StartWithConfig(ctx context.Context, run reconcile.Run) error
	// Stop stops the instance.
	Stop(ctx context.Context) error
	// ResetInstanceState discards what is known about an instance that was stopped, or that was
	// started without StartWithConfig.
	ResetInstanceState()
	// Apply passes a result to the reconciler's state.
	Apply(reconcile.Result)

	// SetWaiting describes the current activity.
	SetWaiting(activity string)
	// RecordProgress records that the current activity has advanced.
	RecordProgress()
	// SetTransferProgress sets the progress of a base backup or rewind; nil means that none is running.
	SetTransferProgress(*cluster.BaseBackupProgress)
	// RecordResync records a finished attempt.
	RecordResync(resyncAttempt)
	// Refuse reports why there is no space for a base backup; "" means that there is.
	Refuse(why string)
}

// provisionOptions configures a Provisioner.
type provisionOptions struct {
	Transitions   *log.Transitions
	Cluster       *clusterview.Reader
	Saved         *stateStore
	Monitor       *monitor.Monitor
	Credentials   *credentials
	Timelines     *timelineRegistry
	Postmaster    provisionPostmaster
	Client        provisionClient
	DataDirectory provisionDataDirectory
	Runner        stepRunner
	DataDir       string // the keeper's; absolute
	BootUUID      string // of this process
	// WithoutAside allows the old data to be removed before a base backup if both don't fit.
	WithoutAside bool
}

// provisioner gives a DB its data. It is not safe for concurrent use.
type provisioner struct {
	opts    provisionOptions
	log     *zap.Logger
	oldData *oldData

	backups        backupAttempts
	failedRestore  restoreAttempt
	awaitedSlotFor string // the DB whose replication slot was last waited for
}

// newProvisioner returns a Provisioner. It does no I/O.
func newProvisioner(o provisionOptions) *provisioner {
	return &provisioner{opts: o, log: o.Transitions.Logger, oldData: &oldData{opts: o, log: o.Transitions.Logger}}
}

// RemoveOldData removes the old data directories once the new data is streaming, if they contain
// nothing that the cluster's history lacks (doc/protocol.md K9).
func (p *provisioner) RemoveOldData(ctx context.Context, in reconcile.Input) error {
	return p.oldData.removeOnceStreaming(ctx, in.Data.Cluster.UID)
}

// Save edits the stored state, and records that the data directory now belongs to the current cluster.
func (p *provisioner) Save(edit func(*state.State)) error {
	cd := p.opts.Cluster.View().Data
	err := p.opts.Saved.Update(func(s *state.State) {
		s.Origin = s.Origin.UsedIn(cd)
		edit(s)
	})
	p.opts.Monitor.RequestRefresh()
	return err
}

// stopAndReset stops the instance, and resets the reconciler's state of it even if that fails.
func (p *provisioner) stopAndReset(ctx context.Context) error {
	defer p.opts.Runner.ResetInstanceState()
	return p.opts.Runner.Stop(ctx)
}

// snapshotCheckInterval is how often waitStarted checks whether the instance awaits a snapshot.
const snapshotCheckInterval = time.Second

// waitReady is like waitStarted, but fails when recovery has not advanced for dbWaitReadyTimeout.
func (p *provisioner) waitReady(ctx context.Context) error {
	timeout := p.opts.Cluster.View().Settings().DBWaitReadyTimeout.Duration
	return p.opts.Monitor.WhileAdvancing(ctx, timeout, p.waitStarted)
}

// waitStarted waits until the instance accepts connections, or is a standby that awaits a snapshot. That may have
// to come from a master that no longer exists (doc/protocol.md K23).
func (p *provisioner) waitStarted(ctx context.Context) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, snapshotCheckInterval)
		err := p.opts.Postmaster.WaitReady(attemptCtx)
		timedOut := attemptCtx.Err() != nil
		cancel()
		if err == nil || !timedOut || ctx.Err() != nil {
			return err
		}

		if report, err := p.opts.Monitor.Refresh(ctx); err == nil && report.AwaitsSnapshot && !report.Recovering {
			return nil
		}
	}
}

// removeData removes the stopped data directory without keeping it.
func (p *provisioner) removeData(ctx context.Context) error {
	name, err := p.opts.DataDirectory.SetAside(ctx, "")
	if err != nil || name == "" {
		return err
	}
	return p.opts.DataDirectory.DropAside(ctx, name)
}
