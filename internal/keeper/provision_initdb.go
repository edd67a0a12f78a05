package keeper

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
)

// InitNew creates a new data directory with initdb. Existing data is set aside.
func (p *provisioner) InitNew(ctx context.Context, run reconcile.Run) error {
	p.log.Info("initializing the database cluster", zap.String("db", run.DB.UID))
	if err := p.Save(func(s *state.State) { s.DB = state.DB{UID: run.DB.UID, Initializing: true} }); err != nil {
		return err
	}
	if err := p.stopAndReset(ctx); err != nil {
		return err
	}
	err := p.opts.Saved.Update(func(s *state.State) { s.Promotion, s.Followed = state.Promotion{}, state.Followed{} })
	if err != nil {
		return err
	}
	if err := p.oldData.setAside(ctx, run.DB.UID); err != nil {
		return err
	}

	passwords := p.opts.Credentials.Passwords()
	options := p.opts.Credentials.InitDB(passwords)
	if c := run.DB.Spec.NewConfig; c != nil {
		options.Config = *c
	}
	if err := p.opts.DataDirectory.InitDB(ctx, options); err != nil {
		return err
	}

	parameters, err := p.bootstrap(ctx, run, passwords)
	if err != nil {
		return errors.Join(err, p.discardNewData(ctx))
	}
	return p.Save(func(s *state.State) { s.DB.Initializing, s.DB.InitPGParameters = false, parameters })
}

// bootstrap starts the new data, creates stolon's roles and stops it. It returns the parameters that
// initdb has set.
func (p *provisioner) bootstrap(
	ctx context.Context, run reconcile.Run, passwords passwordSet,
) (map[string]string, error) {
	if err := p.opts.Postmaster.Start(ctx, run.Config, true); err != nil {
		return nil, fmt.Errorf("first start: %w", err)
	}
	defer p.opts.Runner.ResetInstanceState()
	if err := p.waitReady(ctx); err != nil {
		return nil, err
	}

	parameters, err := p.importParameters(ctx, run)
	if err != nil {
		return nil, err
	}
	if err := p.opts.Client.SetRoles(ctx, p.opts.Credentials.Roles(passwords)); err != nil {
		return nil, err
	}
	return parameters, p.opts.Runner.Stop(ctx)
}

// discardNewData removes data that InitNew has just created and that was never used. If each failed
// attempt set it aside, it would fill the disk.
func (p *provisioner) discardNewData(ctx context.Context) error {
	if err := p.opts.Runner.Stop(ctx); err != nil {
		return err
	}
	return p.removeData(ctx)
}
