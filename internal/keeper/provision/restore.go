package provision

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// recoveryNews is how often a recovery that goes on is told of.
const recoveryNews = time.Minute

// Adopt takes the data that is here as the db's. Until that is recorded the
// data belongs to the db that it did before: an interruption leaves nothing half done.
func (m *Provisioner) Adopt(ctx context.Context, run reconcile.Run) error {
	m.Logger.Info("adopting the existing data", zap.String("db", run.DB.UID))
	defer m.opts.Runner.ResetInstanceState()
	err := m.firstRun(ctx, run)
	if err == nil {
		return nil
	}
	return errors.Join(err, m.opts.DataDirectory.RollbackAdoption(context.WithoutCancel(ctx)))
}

// firstRun starts the existing data for the first time and makes it the db's. It
// leaves nothing running.
func (m *Provisioner) firstRun(ctx context.Context, run reconcile.Run) error {
	if err := m.opts.Postmaster.Start(ctx, run.Config, true); err != nil {
		return fmt.Errorf("first start: %w", err)
	}
	err := m.ready(ctx)
	if errors.Is(err, postgresql.ErrLoginRejected) {
		err = fmt.Errorf("%w; existing data must have the superuser %s with this keeper's password (--pg-su-username): "+
			"start it once more as it was before, give it that role, and stop it", err, m.opts.Credentials.Superuser())
	}
	if err != nil {
		return errors.Join(err, m.opts.Runner.Stop(ctx))
	}
	return m.recordAdopted(ctx, run)
}

// recordAdopted records that the data of the instance, which runs for the first time
// for this db, is the db's, and stops the instance.
func (m *Provisioner) recordAdopted(ctx context.Context, run reconcile.Run) error {
	params, err := m.previous(ctx, run)
	if err != nil {
		return errors.Join(err, m.opts.Runner.Stop(ctx))
	}
	if err := m.opts.Runner.Stop(ctx); err != nil {
		return err
	}
	m.opts.Monitor.SetWALEnd(monitor.WALEnd{})
	return m.Save(func(s *state.State) {
		s.Promotion, s.Followed, s.Rejoin.Forced = state.Promotion{}, state.Followed{}, false
		s.DB = state.DB{UID: run.DB.UID, InitPGParameters: params}
	})
}

// Restore makes the db's data by the restore command and lets it recover. What
// was here before is set aside once and stays so whatever fails; a command that
// has succeeded is not run again.
func (m *Provisioner) Restore(ctx context.Context, run reconcile.Run) error {
	st := m.opts.Saved.State().Restored
	if st.DB != run.DB.UID {
		st = state.Restored{DB: run.DB.UID}
	}
	m.Logger.Info("restoring the database cluster", zap.String("db", run.DB.UID), zap.Bool("data is there", st.Data))
	err := m.Save(func(s *state.State) {
		s.Restored, s.DB = st, state.DB{UID: run.DB.UID, Initializing: true}
	})
	if err != nil {
		return err
	}
	save := func() error { return m.opts.Saved.Update(func(s *state.State) { s.Restored = st }) }
	if !st.Aside {
		if err := m.asides.setAside(ctx, run.DB.UID); err != nil {
			return err
		}
		st.Aside = true
		if err := save(); err != nil {
			return err
		}
	}
	look, err := m.opts.DataDirectory.Inspect(ctx)
	if err != nil {
		return err
	}
	if !st.Data || !look.Initialized {
		err := m.opts.DataDirectory.Restore(ctx, run.DB.Spec.PITRConfig.DataRestoreCommand, func(line string) {
			m.Logger.Info("data restore command", zap.String("output", line))
			m.opts.Runner.RecordProgress()
		})
		if err != nil {
			return fmt.Errorf("data restore command: %w", err)
		}
		m.Logger.Info("backup restored, recovering", zap.String("db", run.DB.UID))
		m.opts.Runner.SetWaiting("the restored data is being recovered")
		st.Data, st.Started = true, false
		if err := save(); err != nil {
			return err
		}
	}
	config := run.Config
	if st.Started && !look.RecoverySignal && run.Mode == pgconfig.Primary {
		config.Recovery = nil // it is over, and would not reach its target once more
	}
	if err := m.opts.Postmaster.Start(ctx, config, true); err != nil {
		return fmt.Errorf("start of the restored data: %w", err)
	}
	defer m.opts.Runner.ResetInstanceState()
	st.Started = true
	if err := save(); err != nil {
		return errors.Join(err, m.opts.Runner.Stop(ctx))
	}
	if err := m.awaitRecovery(ctx); err != nil {
		return errors.Join(fmt.Errorf("recovery of the restored data: %w", err), m.opts.Runner.Stop(ctx))
	}
	if err := m.recordAdopted(ctx, run); err != nil {
		return err
	}
	m.Logger.Info("db restored", zap.String("db", run.DB.UID))
	if run.Config.Parameters["archive_mode"] == "off" {
		m.Logger.Warn("the new cluster does not archive its WAL: the backup's archive is another cluster's; archive_mode and archive_command in pgParameters give it one of its own")
	}
	st = state.Restored{}
	return save()
}

// awaitRecovery waits for the end of recovery, which is when the instance takes
// connections, for up to syncTimeout.
func (m *Provisioner) awaitRecovery(ctx context.Context) error {
	ctx, cancel := mono.WithTimeout(ctx, m.opts.Cluster.View().Settings().SyncTimeout.Duration)
	defer cancel()
	for {
		rctx, cancel := context.WithTimeout(ctx, recoveryNews)
		err := m.opts.Postmaster.WaitReady(rctx)
		cancel()
		if err == nil || ctx.Err() != nil || errors.Is(err, postgresql.ErrLoginRejected) {
			return err
		}
		look, lookErr := m.opts.DataDirectory.Inspect(ctx)
		if lookErr != nil || !look.Running {
			return errors.Join(err, lookErr)
		}
		m.Logger.Info("the restored data is still recovering", zap.Error(err))
	}
}
