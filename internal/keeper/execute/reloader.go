package execute

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/postgresql/conf"
)

// settingPollInterval is how often a setting is queried until a reload has taken effect.
const settingPollInterval = 10 * time.Millisecond

// settingReader reads the value that a new session sees.
type settingReader interface {
	Show(ctx context.Context, name string) (string, error)
}

// reloader validates a configuration, gives it to the running instance, and confirms that it is in effect.
type reloader struct {
	process interface {
		ValidateParameters(ctx context.Context, parameters map[string]string) (map[string]conf.RejectedValue, error)
		Reload(ctx context.Context, c conf.Config) error
		TerminateWALReceiver(pid int)
		Exited() <-chan struct{}
	}
	sql interface {
		settingReader
		checkpointer
		commitProber
		HBAFileError(ctx context.Context) (line int, reason string, err error)
		RegexpError(ctx context.Context, pattern string) (reason string, err error)
		TerminateStaleWALSenders(ctx context.Context) (bool, error)
		RequestStandbyFeedback(ctx context.Context) error
	}
	certificates certificateReloader

	reader   *clusterview.Reader
	monitor  *monitor.Monitor
	stored   *statefile.Store
	memory   *Memory
	inputs   inputSource
	canceler *canceler

	metrics     *progress.Metrics
	compatLog   *progress.CompatLog
	transitions *log.Transitions
	log         *zap.Logger
}

// execute executes reconcile.Reload.
func (r *reloader) execute(ctx context.Context, in reconcile.Input, step reconcile.Reload) error {
	r.metrics.RecordReloadDue()
	if step.ResumesArchiving {
		r.memory.apply(reconcile.ArchivingResumes)
	}

	if err := r.reload(ctx, step, in.Observed.Queried); err != nil {
		return err
	}
	// "stolonctl update" must find a failure in the same report that shows its change as applied.
	if applied := in.State.Applied; applied != nil && !conf.SameTLS(applied.Parameters, step.Config.Parameters) {
		r.certificates.reload(ctx, step.Config.Parameters)
	}
	if op, requested := in.PendingOperation(cluster.OpReload); requested {
		r.memory.apply(reconcile.OperationExecuted(op, cluster.OperationSucceeded))
	}
	return r.checkIdentPatterns(ctx, reconcile.UncheckedIdentPatterns(in, step.DB))
}

// reload writes the step's configuration and signals the postmaster. If confirm is true, it returns only when the
// configuration is in effect or was rejected, which requires an instance that accepts connections.
func (r *reloader) reload(ctx context.Context, step reconcile.Reload, confirm bool) error {
	in := r.inputs.latest()
	plan := reconcile.PlanReload(in, step)
	if plan.TerminateStaleSenders {
		terminated, err := r.sql.TerminateStaleWALSenders(ctx)
		if err != nil {
			return err
		}
		if terminated { // the step was decided while those WAL senders appeared to stream the new timeline
			return r.stored.Update(state.StaleSendersTerminated)
		}
	}

	if step.NeedsProof && confirm {
		var err error
		if plan.Proof, err = r.prepareProof(ctx, plan.Proof); err != nil {
			return err
		}
	}

	r.compatLog.LogReload(in.State.Applied, step, plan)
	r.memory.apply(reconcile.ReloadBegun(step.Run))
	if err := r.stored.Update(func(s *state.State) { step.RecordBegun(s, in.Observed.StandbySignal) }); err != nil {
		return err
	}
	if plan.ChangesSyncList {
		r.memory.apply(reconcile.SyncListChanging(step.Config.Parameters[conf.SyncStandbyNames]))
	}
	if recovery := step.Config.Recovery; recovery != nil && recovery.PrimaryConninfo != "" {
		r.monitor.Record(monitor.Following{}) // even if the instance answers no further query
	}

	if err := r.process.Reload(ctx, plan.Config); err != nil {
		return err
	}
	if plan.TerminateReceiver && in.Observed.HasSample() {
		r.process.TerminateWALReceiver(in.Observed.ReceiverPID)
	}

	if !confirm {
		r.memory.apply(reconcile.ReloadSignaled(step.Run))
		return nil
	}
	// The standbys' feedback releases the commits that are waiting. The checks take longer, so they follow.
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

// confirmReload waits until an accepted configuration is in effect (protocol.md K29).
func (r *reloader) confirmReload(ctx context.Context, step reconcile.Reload, plan reconcile.ReloadPlan) error {
	names := step.Config.Parameters[conf.SyncStandbyNames]
	if plan.ChangesSyncList {
		showCtx, cancel := r.reader.View().WithRequestTimeout(ctx)
		defer cancel()
		if err := awaitSetting(showCtx, r.sql, r.process.Exited(), conf.SyncStandbyNames, names); err != nil {
			return err
		}
	}
	if step.NeedsProof {
		// If the primary needs another list meanwhile, this step is canceled, and the next one begins another proof.
		r.canceler.require(func() bool { return !step.IsOutdated(r.inputs.latest()) })
		if err := r.proveList(ctx, plan.Proof); err != nil {
			return err
		}
		r.memory.apply(reconcile.ListProven)
	}
	if plan.AdmitsUsers {
		if err := r.stored.Update(state.UsersAdmitted); err != nil {
			return err
		}
	}

	r.memory.apply(reconcile.ReloadConfirmed(step.Run))
	logIgnoredSettings(r.transitions, r.inputs.latest(), step.DB)
	return nil
}

// awaitSetting waits until a new connection sees the value, or the postmaster has exited.
func awaitSetting(ctx context.Context, client settingReader, exited <-chan struct{}, name, want string) error {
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
func (r *reloader) rejectsParameters(ctx context.Context, in reconcile.Input, step reconcile.Step) bool {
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
	r.memory.apply(reconcile.ParametersChecked(params, rejected))
	return len(rejected) > 0
}

// checkReloadedHBA asks the instance whether it accepts the user's pgHBA after a reload. It returns false
// only if the instance rejects the file. If the query fails, it returns true, and the lines remain unvalidated.
func (r *reloader) checkReloadedHBA(ctx context.Context, run reconcile.Run) (accepted bool) {
	if !reconcile.HasUnvalidatedHBA(r.memory.State(), run) {
		return true
	}
	line, reason, err := r.sql.HBAFileError(ctx)
	if err != nil {
		r.log.Debug("cannot check pg_hba.conf", zap.Error(err))
		return true
	}
	r.memory.apply(reconcile.HBAChecked(run, line, reason))
	return line == 0
}

// checkIdentPatterns asks the instance whether it can compile the regular expressions of pgIdent.
func (r *reloader) checkIdentPatterns(ctx context.Context, patterns []string) error {
	for _, pattern := range patterns {
		reason, err := r.sql.RegexpError(ctx, pattern)
		if err != nil {
			return fmt.Errorf("pgIdent: %w", err)
		}
		r.memory.apply(reconcile.IdentPatternChecked(pattern, reason))
	}
	return nil
}
