package keeper

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
)

// maintenanceClient is the SQL that the reconciler runs besides that for configuration and slots.
type maintenanceClient interface {
	Inventory(ctx context.Context, maxNames int) cluster.Inventory
	Checkpoint(ctx context.Context, unlogged bool) error
	SetRoles(ctx context.Context, r postgresql.Roles) error
}

// maintain does the work that waits until the instance has converged. Failures are logged, and retried next time.
func (r *reconciler) maintain(ctx context.Context, in reconcile.Input, step reconcile.Done) {
	r.metrics.recordConverged(rejectedSettings(r.status.load()))
	if step.SetPasswords {
		r.setPasswords(ctx)
	}
	r.reloadCertificates(ctx)

	r.trySave("converged", func(s *state.State) { reconcile.RecordConverged(s, in) })
	logIgnoredSettings(r.transitions, in, in.DB())
	r.compatLog.logConverged()

	r.liveness.Suspend() // the duration of the removal grows with the data
	if err := r.provisioner.RemoveOldData(ctx, in); err != nil && !errors.Is(err, context.Canceled) {
		r.transitions.LogTransition("aside", err.Error(), zap.WarnLevel,
			"cannot remove the old data directory", zap.Error(err))
	}
}

// setPasswords gives the roles of a primary the current passwords.
func (r *reconciler) setPasswords(ctx context.Context) {
	passwords := r.credentials.Passwords()
	switch err := r.sql.SetRoles(ctx, r.credentials.Roles(passwords)); {
	case err == nil:
		r.apply(reconcile.PasswordsSet{Version: passwords.Version})
		r.transitions.LogTransition("roles", "", zap.InfoLevel, "")
	case !errors.Is(err, context.Canceled):
		r.transitions.LogTransition("roles", err.Error(), zap.ErrorLevel,
			"cannot set the new passwords of the roles", zap.Error(err))
	}
}

// reloadCertificates makes the instance use certificates that have been replaced.
func (r *reconciler) reloadCertificates(ctx context.Context) {
	sample := r.status.load().sample()
	if sample == nil {
		return
	}

	reloaded, err := r.loader.ReloadCertificates(ctx, sample.FileParameters)
	if ctx.Err() != nil {
		return
	}
	if reloaded {
		r.log.Info("certificates have changed, reloading them")
	}

	if err != nil {
		r.transitions.LogTransition("certificates", err.Error(), zap.ErrorLevel,
			"cannot use the certificates", zap.Error(err))
		r.conditions.certificateError.set(err.Error())
		return
	}
	r.transitions.LogTransition("certificates", "", zap.InfoLevel, "")
	r.conditions.certificateError.set("")
}
