package keeper

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
)

// maintain executes reconcile.Done: it does the work that waits until the instance has converged. Failures are logged,
// and retried next time. It returns an error only if work is left that should continue at once.
func (r *reconciler) maintain(ctx context.Context, in reconcile.Input, step reconcile.Done) error {
	r.metrics.recordConverged(rejectedSettings(r.status.load()))
	if in.Observed.Slots != nil { // otherwise a change has failed, and is yet to be retried
		r.slots.failedAt = 0
		r.conditions.slotError.set("")
	}
	if !step.SetPasswords {
		r.conditions.passwordError.set("")
	} else {
		r.setPasswords(ctx)
	}
	r.reloadCertificates(ctx)

	r.trySave("converged", func(s *state.State) { reconcile.RecordConverged(s, in) })
	logIgnoredSettings(r.transitions, in, in.DB())
	r.compatLog.logConverged()

	err := r.oldData.removeOnceStreaming(ctx, in)
	if errors.Is(err, errRemovalInterrupted) || ctx.Err() != nil {
		return err
	}
	if err != nil {
		r.transitions.LogTransition("aside", err.Error(), zap.WarnLevel,
			"cannot remove the old data directory", zap.Error(err))
	}
	return nil
}

// setPasswords gives the roles of a primary the current passwords.
func (r *reconciler) setPasswords(ctx context.Context) {
	passwords := r.credentials.Passwords()
	switch err := r.sql.SetRoles(ctx, r.credentials.Roles(passwords)); {
	case err == nil:
		r.apply(reconcile.PasswordsSet(passwords.Version))
		r.transitions.LogTransition("roles", "", zap.InfoLevel, "")
	case !errors.Is(err, context.Canceled):
		r.transitions.LogTransition("roles", err.Error(), zap.ErrorLevel,
			"cannot set the new passwords of the roles", zap.Error(err))
		r.conditions.passwordError.set("cannot set the new passwords of the roles, retrying: " + err.Error())
	}
}

// reloadCertificates makes the instance use certificates that have been replaced.
func (r *reconciler) reloadCertificates(ctx context.Context) {
	sample := r.status.load().sample()
	if sample == nil {
		return
	}

	reloaded, err := r.process.ReloadCertificates(ctx, sample.FileParameters)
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
