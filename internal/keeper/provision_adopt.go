package keeper

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Adopt makes the existing data the DB's. Until that is recorded, the data still belongs to its
// previous DB, so an interruption leaves nothing half done.
func (p *provisioner) Adopt(ctx context.Context, run reconcile.Run) error {
	p.log.Info("adopting the existing data", zap.String("db", run.DB.UID))
	defer p.opts.Runner.ResetInstanceState()
	if err := p.startAndAdopt(ctx, run); err != nil {
		return errors.Join(err, p.opts.DataDirectory.RollbackAdoption(context.WithoutCancel(ctx)))
	}
	return nil
}

// startAndAdopt performs the first start of existing data. It leaves nothing running.
func (p *provisioner) startAndAdopt(ctx context.Context, run reconcile.Run) error {
	if err := p.opts.Postmaster.Start(ctx, run.Config, true); err != nil {
		return fmt.Errorf("first start: %w", err)
	}

	err := p.waitReady(ctx)
	if errors.Is(err, postgresql.ErrLoginRejected) {
		err = fmt.Errorf("%w; existing data must have the superuser %s with this keeper's password (--pg-su-username): "+
			"start it as before, create that role, and stop it", err, p.opts.Credentials.Superuser())
	}
	if err != nil {
		return errors.Join(err, p.opts.Runner.Stop(ctx))
	}
	return p.finishAdoption(ctx, run)
}

// finishAdoption stops the instance after its first start, and records that its data is the DB's.
func (p *provisioner) finishAdoption(ctx context.Context, run reconcile.Run) error {
	parameters, err := p.importParameters(ctx, run)
	if err := errors.Join(err, p.opts.Runner.Stop(ctx)); err != nil {
		return err
	}

	p.opts.Monitor.SetWALEnd(postgresql.WALEnd{})
	return p.Save(func(s *state.State) {
		s.Promotion = state.Promotion{}
		s.Followed = state.Followed{}
		s.Rejoin.Forced = false
		s.DB = state.DB{UID: run.DB.UID, InitPGParameters: parameters}
	})
}

// importParameters returns the data's own parameters if the DB asks for them, and logs those that it
// skips. The instance must be running after a first start.
func (p *provisioner) importParameters(ctx context.Context, run reconcile.Run) (map[string]string, error) {
	existing, err := p.opts.DataDirectory.ExistingConfig(ctx)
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
