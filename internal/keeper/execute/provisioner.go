package keeper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// This file executes the steps that give the first DB of a cluster its data. resync.go gives the others theirs.

// initNew executes reconcile.InitNew. Existing data is set aside.
func (r *reconciler) initNew(ctx context.Context, run reconcile.Run) error {
	r.log.Info("initializing the database cluster", zap.String("db", run.DB.UID))
	if err := r.saveForCluster(func(s *state.State) { s.DB = state.DB{UID: run.DB.UID, Initializing: true} }); err != nil {
		return err
	}
	if err := r.stopAndReset(ctx); err != nil {
		return err
	}
	err := r.stored.Update(func(s *state.State) { s.Promotion, s.Followed = state.Promotion{}, state.Followed{} })
	if err != nil {
		return err
	}
	if err := r.oldData.setAside(ctx, run.DB.UID); err != nil {
		return err
	}

	passwords := r.credentials.Passwords()
	options := r.credentials.InitDB(passwords)
	if c := run.DB.Spec.NewConfig; c != nil {
		options.Config = *c
	}
	if err := r.dataDir.InitDB(ctx, options); err != nil {
		return err
	}

	parameters, err := r.firstStart(ctx, run, func(ctx context.Context) error {
		if err := r.waitReady(ctx); err != nil {
			return err
		}
		return r.sql.SetRoles(ctx, r.credentials.Roles(passwords))
	})
	if err != nil {
		// The new data was never used. If each failed attempt set it aside, it would fill the disk.
		return errors.Join(err, r.removeData(ctx))
	}
	return r.recordNewData(run.DB, parameters)
}

// adopt executes reconcile.Adopt. Until that is recorded, the data still belongs to its previous DB, so an interruption
// leaves nothing half done.
func (r *reconciler) adopt(ctx context.Context, run reconcile.Run) error {
	r.log.Info("adopting the existing data", zap.String("db", run.DB.UID))
	parameters, err := r.firstStart(ctx, run, r.waitReady)
	if err == nil {
		return r.recordNewData(run.DB, parameters)
	}

	if errors.Is(err, postgresql.ErrLoginRejected) {
		err = fmt.Errorf("%w; existing data must have the superuser %s with this keeper's password (--pg-su-username): "+
			"start it as before, create that role, and stop it", err, r.credentials.Superuser())
	}
	return errors.Join(err, r.dataDir.RollbackAdoption(context.WithoutCancel(ctx)))
}

// restore executes reconcile.Restore. Its progress is stored, so that a retry neither sets the previous data aside
// twice nor repeats a command that has succeeded.
func (r *reconciler) restore(ctx context.Context, run reconcile.Run) error {
	progress := r.stored.State().Restored
	if progress.DB != run.DB.UID {
		progress = state.Restored{DB: run.DB.UID}
	}
	r.log.Info("restoring the database cluster", zap.String("db", run.DB.UID), zap.Bool("backupRestored", progress.Data))
	err := r.saveForCluster(func(s *state.State) {
		s.Restored = progress
		s.DB = state.DB{UID: run.DB.UID, Initializing: true}
	})
	if err != nil {
		return err
	}

	if !progress.Aside {
		if err := r.oldData.setAside(ctx, run.DB.UID); err != nil {
			return err
		}
		if err := r.stored.Update(func(s *state.State) { s.Restored.Aside = true }); err != nil {
			return err
		}
	}

	status, err := r.dataDir.Inspect(ctx)
	if err != nil {
		return err
	}

	// PostgreSQL removes the signal file before the checkpoint that ends its recovery. If it crashed in between, crash
	// recovery would replay beyond the target (protocol.md K22).
	reachedTarget := run.Mode == conf.Primary && !status.RecoverySignal && !status.StandbySignal
	checkpointed := status.State == postgresql.InProduction || status.State == postgresql.ShutDown
	hasData := progress.Data && status.Initialized && !status.Incomplete
	switch {
	case !hasData, reachedTarget && !checkpointed:
		if err := r.dataDir.RestoreBackup(ctx, run.DB.Spec.PITRConfig.DataRestoreCommand, r.logRestoreOutput); err != nil {
			return fmt.Errorf("data restore command: %w", err)
		}
		if err := r.stored.Update(func(s *state.State) { s.Restored.Data = true }); err != nil {
			return err
		}
		r.log.Info("backup restored, recovering", zap.String("db", run.DB.UID))
	case reachedTarget:
		run.Config.Recovery = nil // recovery has finished, and would not reach its target a second time
	}
	return r.recoverRestored(ctx, run)
}

func (r *reconciler) logRestoreOutput(line string) {
	r.log.Info("data restore command", zap.String("output", line))
	r.conditions.activity.recordProgress()
}

// recoverRestored waits until the restored data accepts connections, or its recovery has not advanced for syncTimeout.
func (r *reconciler) recoverRestored(ctx context.Context, run reconcile.Run) error {
	r.conditions.activity.set("the restored data is being recovered")
	parameters, err := r.firstStart(ctx, run, func(ctx context.Context) error {
		return r.monitor.WhileAdvancing(ctx, r.reader.View().Settings().SyncTimeout.Duration, r.process.WaitReady)
	})
	if err != nil {
		return fmt.Errorf("recovery of the restored data: %w", err)
	}
	if err := r.recordNewData(run.DB, parameters); err != nil {
		return err
	}

	r.log.Info("db restored", zap.String("db", run.DB.UID))
	if run.Config.Parameters["archive_mode"] == "off" {
		r.log.Warn("the new cluster does not archive its WAL: the backup's archive is another cluster's; " +
			"set archive_mode and archive_command in pgParameters to give it its own")
	}
	return r.stored.Update(func(s *state.State) { s.Restored = state.Restored{} })
}

// firstStart starts data that no keeper has configured for the DB, calls prepare, and stops it. prepare must wait until
// the instance is ready. The result is that of importParameters.
func (r *reconciler) firstStart(
	ctx context.Context, run reconcile.Run, prepare func(context.Context) error,
) (map[string]string, error) {
	if err := r.process.Start(ctx, run.Config, true); err != nil {
		return nil, fmt.Errorf("first start: %w", err)
	}
	if err := prepare(ctx); err != nil {
		return nil, errors.Join(err, r.stopAndReset(ctx))
	}
	parameters, err := r.importParameters(ctx, run)
	return parameters, errors.Join(err, r.stopAndReset(ctx))
}

// recordNewData records that the data directory is db's, and has no history in this cluster.
func (r *reconciler) recordNewData(db *cluster.DB, parameters map[string]string) error {
	r.monitor.Record(monitor.DataReplaced{})
	return r.saveForCluster(func(s *state.State) {
		s.Promotion = state.Promotion{}
		s.Followed = state.Followed{}
		s.Rejoin.Forced = false
		s.DB = state.DB{UID: db.UID, InitPGParameters: parameters}
	})
}

// importParameters returns the data's own parameters if the DB asks for them, and logs those that it
// skips. The instance must be running after a first start.
func (r *reconciler) importParameters(ctx context.Context, run reconcile.Run) (map[string]string, error) {
	existing, err := r.dataDir.ExistingConfig(ctx)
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

	r.log.Info("the data's configuration files are kept; pg_hba.conf is replaced by pgHBA of the cluster spec",
		zap.String("directory", existing.SavedIn))
	r.log.Info("parameters imported from the data", zap.Strings("parameters", slices.Sorted(maps.Keys(imported))),
		zap.Bool("mergePgParameters", run.DB.Spec.IncludePreviousConfig))
	for _, w := range skipped {
		r.log.Info("parameter not imported from the data", zap.String("parameter", w.Parameter), zap.String("why", w.Reason))
	}
	return imported, nil
}

// saveForCluster edits the stored state, and records that the data now belongs to the current cluster. It doesn't if
// that lacks the data's DB, because an upgrade or an operator may have replaced the cluster during the step.
func (r *reconciler) saveForCluster(edit func(*state.State)) error {
	cd := r.reader.View().Data
	err := r.stored.Update(func(s *state.State) {
		edit(s)
		if cd != nil && cd.DBs[s.DB.UID] != nil {
			s.Origin = s.Origin.UsedIn(cd)
		}
	})
	r.monitor.RequestRefresh()
	return err
}

// removeData removes the stopped data directory without keeping it.
func (r *reconciler) removeData(ctx context.Context) error {
	name, err := r.dataDir.SetAside(ctx, "")
	if err != nil || name == "" {
		return err
	}
	return r.dataDir.DropAside(ctx, name)
}

// snapshotCheckInterval is how often waitStarted checks whether the instance awaits a snapshot.
const snapshotCheckInterval = time.Second

// waitReady is like waitStarted, but fails when recovery has not advanced for dbWaitReadyTimeout.
func (r *reconciler) waitReady(ctx context.Context) error {
	timeout := r.reader.View().Settings().DBWaitReadyTimeout.Duration
	return r.monitor.WhileAdvancing(ctx, timeout, r.waitStarted)
}

// waitStarted waits until the instance accepts connections, or is a standby that awaits a snapshot. That may have to
// come from a master that no longer exists.
func (r *reconciler) waitStarted(ctx context.Context) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, snapshotCheckInterval)
		err := r.process.WaitReady(attemptCtx)
		timedOut := attemptCtx.Err() != nil
		cancel()
		if err == nil || !timedOut || ctx.Err() != nil {
			return err
		}

		switch report, err := r.monitor.Refresh(ctx); {
		case err != nil:
		case report.AwaitsSnapshot && !report.Recovering:
			return nil
		case r.state.get().CannotRecover(report):
			return errors.New("it lacks WAL that it needs to become consistent")
		}
	}
}
