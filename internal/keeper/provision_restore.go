package keeper

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// recoveryLogInterval is how often a recovery in progress is logged.
const recoveryLogInterval = time.Minute

// Restore creates the DB's data with the restore command and recovers it. Its progress is stored, so
// that a retry neither sets the previous data aside twice nor repeats a command that has succeeded.
func (p *provisioner) Restore(ctx context.Context, run reconcile.Run) error {
	progress := p.opts.Saved.State().Restored
	if progress.DB != run.DB.UID {
		progress = state.Restored{DB: run.DB.UID}
	}
	p.log.Info("restoring the database cluster", zap.String("db", run.DB.UID), zap.Bool("backupRestored", progress.Data))
	err := p.Save(func(s *state.State) {
		s.Restored = progress
		s.DB = state.DB{UID: run.DB.UID, Initializing: true}
	})
	if err != nil {
		return err
	}

	if !progress.Aside {
		if err := p.oldData.setAside(ctx, run.DB.UID); err != nil {
			return err
		}
		progress.Aside = true
		if err := p.saveRestoreProgress(progress); err != nil {
			return err
		}
	}

	status, err := p.opts.DataDirectory.Inspect(ctx)
	if err != nil {
		return err
	}
	config := run.Config
	switch {
	case !progress.Data || !status.Initialized:
		if err := p.runRestoreCommand(ctx, run); err != nil {
			return err
		}
		progress.Data = true
		if err := p.saveRestoreProgress(progress); err != nil {
			return err
		}
	case run.Mode == conf.Primary && !status.RecoverySignal && !status.StandbySignal:
		config.Recovery = nil // recovery has finished, and would not reach its target a second time
	}
	return p.recoverRestored(ctx, run, config)
}

func (p *provisioner) saveRestoreProgress(progress state.Restored) error {
	return p.opts.Saved.Update(func(s *state.State) { s.Restored = progress })
}

func (p *provisioner) runRestoreCommand(ctx context.Context, run reconcile.Run) error {
	command := run.DB.Spec.PITRConfig.DataRestoreCommand
	if err := p.opts.DataDirectory.Restore(ctx, command, p.logRestoreOutput); err != nil {
		return fmt.Errorf("data restore command: %w", err)
	}
	p.log.Info("backup restored, recovering", zap.String("db", run.DB.UID))
	p.opts.Runner.SetWaiting("the restored data is being recovered")
	return nil
}

func (p *provisioner) logRestoreOutput(line string) {
	p.log.Info("data restore command", zap.String("output", line))
	p.opts.Runner.RecordProgress()
}

// recoverRestored starts the restored data with config, waits for its recovery, and adopts it.
func (p *provisioner) recoverRestored(ctx context.Context, run reconcile.Run, config conf.Config) error {
	if err := p.opts.Postmaster.Start(ctx, config, true); err != nil {
		return fmt.Errorf("start of the restored data: %w", err)
	}
	defer p.opts.Runner.ResetInstanceState()

	if err := p.waitForRecovery(ctx); err != nil {
		return errors.Join(fmt.Errorf("recovery of the restored data: %w", err), p.opts.Runner.Stop(ctx))
	}
	if err := p.finishAdoption(ctx, run); err != nil {
		return err
	}

	p.log.Info("db restored", zap.String("db", run.DB.UID))
	if run.Config.Parameters["archive_mode"] == "off" {
		p.log.Warn("the new cluster does not archive its WAL: the backup's archive is another cluster's; " +
			"set archive_mode and archive_command in pgParameters to give it its own")
	}
	return p.saveRestoreProgress(state.Restored{})
}

// waitForRecovery waits until the instance accepts connections, or its recovery has not advanced for syncTimeout.
func (p *provisioner) waitForRecovery(ctx context.Context) error {
	return p.opts.Monitor.WhileAdvancing(ctx, p.opts.Cluster.View().Settings().SyncTimeout.Duration, p.logUntilReady)
}

func (p *provisioner) logUntilReady(ctx context.Context) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, recoveryLogInterval)
		err := p.opts.Postmaster.WaitReady(attemptCtx)
		cancel()
		if err == nil || ctx.Err() != nil || errors.Is(err, postgresql.ErrLoginRejected) {
			return err
		}

		status, inspectErr := p.opts.DataDirectory.Inspect(ctx)
		if inspectErr != nil || !status.Running {
			return errors.Join(err, inspectErr)
		}
		p.log.Info("the restored data is still recovering", zap.Error(err))
	}
}
