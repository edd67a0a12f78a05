package execute

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// provisioner gives the first DB of a cluster its data. The rejoiner gives the other DBs theirs.
type provisioner struct {
	process interface {
		Start(ctx context.Context, c conf.Config, firstStart bool) error
		WaitReady(ctx context.Context) error
	}
	sql     roleSetter
	dataDir interface {
		Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
		InitDB(ctx context.Context, o postgresql.InitDBOptions) error
		RestoreBackup(ctx context.Context, command string, progress func(string)) error
		ExistingConfig(ctx context.Context) (postgresql.ExistingConfig, error)
		RollbackAdoption(ctx context.Context) error
	}
	credentials Credentials

	instance interface {
		waitReady(ctx context.Context, lacksWAL walShortage) error
		stopAndReset(ctx context.Context) error
	}
	oldData interface {
		setAside(ctx context.Context, dbUID string) error
		removeCurrent(ctx context.Context) error
	}

	reader   *clusterview.Reader
	monitor  *monitor.Monitor
	stored   *statefile.Store
	origin   originWriter
	memory   *Memory
	activity *progress.Activity
	log      *zap.Logger
}

// initNew executes reconcile.InitNew. Existing data is set aside.
func (p *provisioner) initNew(ctx context.Context, run reconcile.Run) error {
	p.memory.apply(reconcile.OutageClosed) // an outage was that of other data
	p.log.Info("initializing the database cluster", zap.String("db", run.DB.UID))
	if err := p.origin.update(state.InitBegun(run.DB.UID)); err != nil {
		return err
	}
	if err := p.instance.stopAndReset(ctx); err != nil {
		return err
	}
	if err := p.stored.Update(state.HistoryDiscarded); err != nil {
		return err
	}
	if err := p.oldData.setAside(ctx, run.DB.UID); err != nil {
		return err
	}

	roles := p.credentials.Roles()
	options := roles.InitDB
	if c := run.DB.Spec.NewConfig; c != nil {
		options.Config = *c
	}
	if err := p.dataDir.InitDB(ctx, options); err != nil {
		return err
	}

	parameters, err := p.firstStart(ctx, run, func(ctx context.Context) error {
		if err := p.instance.waitReady(ctx, p.memory.cannotRecover); err != nil {
			return err
		}
		return p.sql.SetRoles(ctx, roles.Roles)
	})
	if err != nil {
		// The new data was never used. If each failed attempt set it aside, it would fill the disk.
		return errors.Join(err, p.oldData.removeCurrent(ctx))
	}
	return p.recordNewData(run.DB, parameters)
}

// adopt executes reconcile.Adopt. Until the adoption is recorded, the data still belongs to its previous DB, so an
// interruption leaves nothing half done.
func (p *provisioner) adopt(ctx context.Context, run reconcile.Run) error {
	p.memory.apply(reconcile.OutageClosed) // an outage was that of other data
	p.log.Info("adopting the existing data", zap.String("db", run.DB.UID))
	parameters, err := p.firstStart(ctx, run, func(ctx context.Context) error {
		return p.instance.waitReady(ctx, p.memory.cannotRecover)
	})
	if err == nil {
		return p.recordNewData(run.DB, parameters)
	}

	if errors.Is(err, postgresql.ErrLoginRejected) {
		err = fmt.Errorf("%w; existing data must have the superuser %s with this keeper's password (--pg-su-username): "+
			"start it as before, create that role, and stop it", err, p.credentials.Roles().Roles.Superuser)
	}
	return errors.Join(err, p.dataDir.RollbackAdoption(context.WithoutCancel(ctx)))
}

// initPITR executes reconcile.InitPITR. Its progress is stored, so that a retry neither sets the previous data aside
// twice nor repeats a command that has succeeded.
func (p *provisioner) initPITR(ctx context.Context, run reconcile.Run) error {
	p.memory.apply(reconcile.OutageClosed) // an outage was that of other data
	progress := p.stored.State().RestoredFor(run.DB.UID)
	isRestored := progress.Phase == state.BackupRestored
	p.log.Info("restoring the database cluster", zap.String("db", run.DB.UID), zap.Bool("backupRestored", isRestored))
	if err := p.origin.update(state.PITRBegun(run.DB.UID)); err != nil {
		return err
	}

	if progress.Phase == state.KeepsOldData {
		if err := p.oldData.setAside(ctx, run.DB.UID); err != nil {
			return err
		}
		if err := p.stored.Update(state.PITRDataSetAside); err != nil {
			return err
		}
	}

	status, err := p.dataDir.Inspect(ctx)
	if err != nil {
		return err
	}

	// PostgreSQL removes the signal file before the checkpoint that ends its recovery (StartupXLOG in xlog.c). If it
	// crashed in between, crash recovery would replay beyond the target (protocol.md K22).
	reachedTarget := run.Mode == conf.Primary && !status.RecoverySignal && !status.StandbySignal
	checkpointed := status.State == postgresql.InProduction || status.State == postgresql.ShutDown
	hasData := isRestored && status.Initialized && !status.Incomplete
	switch {
	case !hasData, reachedTarget && !checkpointed:
		command := run.DB.Spec.PITRConfig.DataRestoreCommand
		if err := p.dataDir.RestoreBackup(ctx, command, restoreOutput(p.log, p.activity)); err != nil {
			return fmt.Errorf("data restore command: %w", err)
		}
		if err := p.stored.Update(state.PITRBackupRestored); err != nil {
			return err
		}
		p.log.Info("backup restored, recovering", zap.String("db", run.DB.UID))
	case reachedTarget:
		run.Config.Recovery = nil // recovery has finished, and would not reach its target a second time
	}
	return p.recoverRestored(ctx, run)
}

// restoreOutput returns the function that receives the output of a dataRestoreCommand. Each line counts as progress.
func restoreOutput(log *zap.Logger, activity *progress.Activity) func(line string) {
	return func(line string) {
		log.Info("data restore command", zap.String("output", line))
		activity.RecordProgress()
	}
}

// recoverRestored waits until the restored data accepts connections, or its recovery has not advanced for syncTimeout.
func (p *provisioner) recoverRestored(ctx context.Context, run reconcile.Run) error {
	p.activity.Set("the restored data is being recovered")
	parameters, err := p.firstStart(ctx, run, func(ctx context.Context) error {
		return p.monitor.WhileAdvancing(ctx, p.reader.View().Settings().SyncTimeout.Duration, p.process.WaitReady)
	})
	if err != nil {
		return fmt.Errorf("recovery of the restored data: %w", err)
	}
	if err := p.recordNewData(run.DB, parameters); err != nil {
		return err
	}

	p.log.Info("db restored", zap.String("db", run.DB.UID))
	if run.Config.Parameters["archive_mode"] == "off" {
		p.log.Warn("the new cluster does not archive its WAL: the backup's archive is another cluster's; " +
			"set archive_mode and archive_command in pgParameters to give it its own")
	}
	return p.stored.Update(state.PITREnded)
}

// firstStart starts data that no keeper has configured for the DB, calls prepare, and stops it. prepare must wait until
// the instance is ready. The result is that of importParameters.
func (p *provisioner) firstStart(
	ctx context.Context, run reconcile.Run, prepare func(context.Context) error,
) (map[string]string, error) {
	if err := p.process.Start(ctx, run.Config, true); err != nil {
		return nil, fmt.Errorf("first start: %w", err)
	}
	if err := prepare(ctx); err != nil {
		return nil, errors.Join(err, p.instance.stopAndReset(ctx))
	}
	parameters, err := p.importParameters(ctx, run)
	return parameters, errors.Join(err, p.instance.stopAndReset(ctx))
}

// recordNewData records that the data directory is db's, and has no history in this cluster.
func (p *provisioner) recordNewData(db *cluster.DB, parameters map[string]string) error {
	p.monitor.Record(monitor.DataReplaced{})
	return p.origin.update(state.Initialized(db.UID, parameters))
}

// importParameters returns the data's own parameters if the DB asks for them, and logs those that it
// skips. The instance must be running after a first start.
func (p *provisioner) importParameters(ctx context.Context, run reconcile.Run) (map[string]string, error) {
	existing, err := p.dataDir.ExistingConfig(ctx)
	if err != nil {
		return nil, err
	}

	var imported map[string]string
	var skipped []conf.Warning
	if run.DB.Spec.IncludePreviousConfig {
		imported, skipped = conf.Existing(existing.Parameters)
		if run.ForeignArchive {
			imported = conf.OmitForeignArchive(run.DB, imported)
		}
	}
	if err := conf.CheckPreparedTransactions(run.DB, existing.Prepared, imported); err != nil {
		return nil, err
	}
	if existing.SavedIn == "" {
		return imported, nil // the data is new, or was a keeper's
	}

	p.log.Info("the data's configuration files are kept; pg_hba.conf is replaced by pgHBA of the cluster spec",
		zap.String("directory", existing.SavedIn))
	p.log.Info("parameters imported from the data", zap.Strings("parameters", slices.Sorted(maps.Keys(imported))),
		zap.Bool("mergePgParameters", run.DB.Spec.IncludePreviousConfig))
	for _, w := range skipped {
		p.log.Info("parameter not imported from the data", zap.String("parameter", w.Parameter), zap.String("why", w.Reason))
	}
	return imported, nil
}
