package keeper

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// maintenanceClient is the SQL that the reconciler runs besides that for configuration and slots.
type maintenanceClient interface {
	Inventory(ctx context.Context, maxNames int) cluster.Inventory
	Checkpoint(ctx context.Context, unlogged bool) error
	SetRoles(ctx context.Context, r postgresql.Roles) error
	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
}

// maintain does the work that waits until the instance has converged. Failures are logged, and retried next time.
func (r *reconciler) maintain(ctx context.Context, in reconcile.Input, step reconcile.Done) {
	r.metrics.recordConverged(rejectedSettings(r.status.load()))
	if step.SetPasswords {
		r.setPasswords(ctx)
	}
	if step.ProbeResyncSource != nil {
		r.probeResyncSource(ctx, in, step.ProbeResyncSource)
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

// probeResyncSource checks whether a standby that gets no WAL could get a base backup from the followed DB.
func (r *reconciler) probeResyncSource(ctx context.Context, in reconcile.Input, followed *cluster.DB) {
	starvation := in.State.Starvation
	result := reconcile.ResyncSourceProbed{At: r.clock()}
	source := r.credentials.AsReplication(postgresql.Source{
		Host:            followed.Status.ListenAddress,
		Port:            followed.Status.Port,
		ApplicationName: conf.CopyApplicationName(starvation.DB),
	})

	r.liveness.Suspend() // it queries the size of the data
	err := r.longStep.run(ctx, func(ctx context.Context) error {
		if err := r.sql.CheckReplicationLogin(ctx, source); err != nil {
			return err
		}
		return r.provisioner.CheckSpace(ctx, source, starvation.Resyncs > 0)
	})

	switch {
	case ctx.Err() != nil || errors.Is(err, clusterview.ErrStepObsolete): // it may have been elected
	case err != nil:
		r.transitions.LogTransition("starvation", err.Error(), zap.ErrorLevel,
			"the standby receives no WAL, and a new base backup is not possible",
			zap.Duration("for", result.At.Sub(starvation.Since)), zap.Error(err))
	case starvation.Resyncs > 0: // the data is a base backup that never streamed, and not worth keeping
		result.Available = true
	default: // this must be on disk first, because another keeper process may do the resync
		result.Available = r.trySave("starvation", func(s *state.State) { s.Rejoin.WALStarved = true })
	}

	r.apply(result)
	if result.Available {
		r.wake.Notify()
	}
}
