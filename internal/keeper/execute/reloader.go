package keeper

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/postgresql/conf"
)

// settingPollInterval is how often a setting is queried until a reload has taken effect.
const settingPollInterval = 10 * time.Millisecond

// reload executes reconcile.Reload. If confirm is true, it returns only when the configuration is in effect or was
// rejected. That requires an instance that accepts connections.
func (r *reconciler) reload(ctx context.Context, step reconcile.Reload, confirm bool) error {
	in, sample := r.input(), r.status.load().sample()
	plan := reconcile.PlanReload(in, step)
	if plan.TerminateStaleSenders {
		terminated, err := r.sql.TerminateStaleWALSenders(ctx)
		if err != nil {
			return err
		}
		if terminated { // the step was decided while they appeared to stream the new timeline
			return r.stored.Update(func(s *state.State) { s.Promotion.StaleSenders = false })
		}
	}

	r.compatLog.logReload(in.State.Applied, step, plan)
	r.apply(reconcile.ReloadBegun(step.Run))
	if err := r.stored.Update(func(s *state.State) { step.RecordBegun(s, in.Observed.StandbySignal) }); err != nil {
		return err
	}
	if plan.ChangesSyncList {
		r.apply(reconcile.SyncListChanging(step.Config.Parameters[conf.SyncStandbyNames]))
	}
	if recovery := step.Config.Recovery; recovery != nil && recovery.PrimaryConninfo != "" {
		r.monitor.Record(monitor.Following{}) // even if it answers no further query
	}

	if err := r.process.Reload(ctx, plan.Config); err != nil {
		return err
	}
	if plan.TerminateReceiver && sample != nil {
		r.process.TerminateWALReceiver(sample.ReceiverPID)
	}

	if !confirm {
		r.apply(reconcile.Reloaded(step.Run, false))
		return nil
	}
	// The standbys' feedback releases the commits that are waiting. It comes first, because the checks take longer.
	hasList := step.Mode == conf.Primary && step.Config.Parameters[conf.SyncStandbyNames] != ""
	if plan.ChangesSyncList && hasList {
		if err := r.sql.RequestStandbyFeedback(ctx); err != nil {
			r.log.Warn("commits may wait for a synchronous standby's next status message", zap.Error(err))
		}
	}
	if !r.checkReloadedHBA(ctx, step.Run) {
		return nil
	}
	return r.confirmReload(ctx, step, plan)
}

// confirmReload waits until an accepted configuration is in effect (protocol.md K5).
func (r *reconciler) confirmReload(ctx context.Context, step reconcile.Reload, plan reconcile.ReloadPlan) error {
	names := step.Config.Parameters[conf.SyncStandbyNames]
	if plan.ChangesSyncList {
		showCtx, cancel := withRequestTimeout(ctx, r.reader.View())
		defer cancel()
		if err := awaitSetting(showCtx, r.sql, r.process.Exited(), conf.SyncStandbyNames, names); err != nil {
			return err
		}
	}
	if step.Checkpoint {
		// Commits may come to wait for another list meanwhile. Its reload is followed by both checkpoints again.
		r.canceler.require(func() bool { return !step.IsOutdated(r.input()) })

		// The first checkpoint may have been about to begin at the reload. The checkpointer reads the changed
		// settings before it begins the second.
		for range 2 {
			if err := r.sql.Checkpoint(ctx, false); err != nil {
				return err
			}
		}
	}
	if plan.AdmitsUsers {
		if err := r.stored.Update(func(s *state.State) { s.LockedOutDB = "" }); err != nil {
			return err
		}
	}

	r.apply(reconcile.Reloaded(step.Run, true))
	logIgnoredSettings(r.transitions, r.input(), step.DB)
	return nil
}

// awaitSetting waits until a new connection sees the value, or the postmaster has exited.
func awaitSetting(ctx context.Context, client Client, exited <-chan struct{}, name, want string) error {
	if exited == nil {
		return monitor.ErrExited
	}

	for {
		got, err := client.Show(ctx, name)
		if err == nil && got == want {
			return nil
		}

		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("%s is %q after a reload, not %q", name, got, want), err)
		case <-exited:
			return monitor.ErrExited
		case <-time.After(settingPollInterval):
		}
	}
}

// rejectsParameters validates the user's parameters if the step requires that, and reports whether any are invalid.
func (r *reconciler) rejectsParameters(ctx context.Context, in reconcile.Input, step reconcile.Step) bool {
	params, needed := reconcile.ValidationBefore(in, step)
	if !needed {
		return false
	}

	rejected, err := r.process.ValidateParameters(ctx, params)
	if err != nil {
		if ctx.Err() == nil {
			r.transitions.LogTransition("validate", err.Error(), zap.WarnLevel,
				"cannot validate the parameters, using all of them", zap.Error(err))
		}
		return false
	}
	r.apply(reconcile.ParametersChecked(params, rejected))
	return len(rejected) > 0
}

// checkReloadedHBA asks the instance whether it accepts the user's pgHBA after a reload.
func (r *reconciler) checkReloadedHBA(ctx context.Context, run reconcile.Run) (accepted bool) {
	if !reconcile.HasUnvalidatedHBA(r.state.get(), run) {
		return true
	}
	line, reason, err := r.sql.HBAFileError(ctx)
	if err != nil {
		r.log.Debug("cannot check pg_hba.conf", zap.Error(err))
		return true
	}
	r.apply(reconcile.HBAChecked(run, line, reason))
	return line == 0
}

// checkIdentPatterns asks the instance whether it can compile the regular expressions of pgIdent.
func (r *reconciler) checkIdentPatterns(ctx context.Context, patterns []string) error {
	for _, pattern := range patterns {
		reason, err := r.sql.RegexpError(ctx, pattern)
		if err != nil {
			return fmt.Errorf("pgIdent: %w", err)
		}
		r.apply(reconcile.IdentPatternChecked(pattern, reason))
	}
	return nil
}

// logIgnoredSettings logs the user's settings that db's instance doesn't get.
func logIgnoredSettings(transitions *log.Transitions, in reconcile.Input, db *cluster.DB) {
	if in.Data == nil || db == nil {
		return
	}
	for _, w := range in.Renderer(db).Warnings() {
		transitions.LogTransition("ignored "+w.Parameter, w.Reason, zap.WarnLevel, "parameter ignored",
			zap.String("parameter", w.Parameter), zap.String("why", w.Reason))
	}
}
