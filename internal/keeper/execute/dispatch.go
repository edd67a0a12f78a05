package keeper

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
)

// execute executes an action. It returns nil if the step is complete and its results are applied, whatever they are,
// and clusterview.ErrStepObsolete if a change of the keeper's assignment has canceled it.
//
// Only a shutdown that has begun is not canceled: no assignment has a use for an instance that is shutting down.
func (r *reconciler) execute(ctx context.Context, in reconcile.Input, step reconcile.Step) error {
	switch step := step.(type) {
	case reconcile.Stop:
		return r.stop(ctx, step)
	case reconcile.StopForSwitchover:
		return r.stopForSwitchover(ctx, step)
	case reconcile.Restart:
		return r.restart(ctx, in, step) // its preparation is canceled
	case reconcile.InitNew, reconcile.Adopt, reconcile.Restore:
		r.apply(reconcile.OutageClosed) // it was that of other data
	}
	return r.canceler.run(ctx, in, func(ctx context.Context) error { return r.executeCancelable(ctx, in, step) })
}

func (r *reconciler) executeCancelable(ctx context.Context, in reconcile.Input, step reconcile.Step) error {
	switch step := step.(type) {
	case reconcile.InitNew:
		return r.initNew(ctx, step.Run)
	case reconcile.Adopt:
		return r.adopt(ctx, step.Run)
	case reconcile.Restore:
		return r.restore(ctx, step.Run)
	case reconcile.FindWALEnd:
		return r.findWALEnd(ctx, step, in.Records.ResyncForced)
	case reconcile.Resync:
		return r.resync(ctx, in, step)
	case reconcile.Start:
		if err := r.keepUnarchivedWAL(ctx, in, step.Mode); err != nil {
			return err
		}
		return r.start(ctx, step.Run)
	case reconcile.Promote:
		return r.promote(ctx, in, step)
	case reconcile.Reload:
		op, requested := in.PendingOperation(cluster.OpReload)
		err := r.reload(ctx, step, in.Observed.Sampled)
		if err != nil {
			return err
		}
		if requested {
			r.apply(reconcile.OperationExecuted(op, cluster.OperationSucceeded))
		}
		return r.checkIdentPatterns(ctx, reconcile.UncheckedIdentPatterns(in, step.DB))
	case reconcile.RestoreWAL:
		return r.restoreWAL(ctx, step)
	case reconcile.ChangeSlots:
		r.slots.change(ctx, step, in.Data)
		return ctx.Err()
	case reconcile.DropMasterSlots:
		return r.dropMasterSlots(ctx, step)
	case reconcile.RegisterTimeline:
		return r.registerTimeline(ctx, in, step.Timeline)
	case reconcile.RecordGeneration:
		return r.saveForCluster(func(s *state.State) { s.DB.Generation, s.DB.Initializing = step.Generation, false })
	case reconcile.PrepareSwitchover:
		return r.prepareSwitchover(ctx, step.Switchover)
	case reconcile.DisconnectExternal:
		r.disconnectExternal(ctx, step)
		return nil
	case reconcile.VerifyToken:
		return r.verifyToken(ctx, in, step)
	case reconcile.RunUpgrade:
		return r.runUpgrade(ctx, in, step.Upgrade)
	case reconcile.UndoUpgrade:
		return r.undoUpgrade(ctx)
	case reconcile.SwitchVersion:
		return r.switchVersion(ctx, in, step)
	default:
		panic(fmt.Sprintf("keeper: unknown step %T", step))
	}
}

// stepCanceler cancels the running step when the keeper's assignment differs from that for which it was decided.
type stepCanceler struct {
	reader *clusterview.Reader

	mu         sync.Mutex
	cancel     context.CancelFunc // of the last step; nil before the first
	assignment clusterview.Assignment
	condition  func() bool // see require; may be nil
}

// run calls do, and returns clusterview.ErrStepObsolete if it was canceled by cancelIfObsolete.
func (c *stepCanceler) run(ctx context.Context, in reconcile.Input, do func(context.Context) error) error {
	stepCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	decided := c.reader.View()
	decided.Data = in.Data

	c.mu.Lock()
	c.cancel, c.assignment = cancel, decided.Assignment()
	c.condition = nil
	c.mu.Unlock()
	c.cancelIfObsolete() // it may have changed since the decision

	err := stepCtx.Err()
	if err == nil {
		err = do(stepCtx)
	}
	if err != nil && stepCtx.Err() != nil && ctx.Err() == nil {
		return clusterview.ErrStepObsolete
	}
	return err
}

// require makes the running step obsolete also when the condition no longer holds.
func (c *stepCanceler) require(condition func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.condition = condition
}

// cancelIfObsolete is called after each read of the store and each sample, from any goroutine.
func (c *stepCanceler) cancelIfObsolete() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if view := c.reader.View(); c.cancel != nil && view.Data != nil && view.Assignment() != c.assignment {
		c.cancel()
	}
	if c.condition != nil && !c.condition() {
		c.cancel()
	}
}

// stepInfo describes a kind of step in logs and in "stolonctl status".
type stepInfo struct {
	name string
	// activity is shown while the step runs. It is "" if the instance keeps serving.
	activity string
	// failure is logged if the step fails. Scripts match those of 0.17 (doc/compat.md).
	failure string
	// problem is published if the step fails. If it is "", only a repeated failure is published, with the step's name.
	problem string
}

// restoreWALStep is the name of reconcile.RestoreWAL, between whose attempts there is no step to execute.
const restoreWALStep = "restore-wal"

// stepFailure is the last failure of a step. It lasts until a step of that name succeeds, or there is none to execute.
type stepFailure struct {
	step    string // stepInfo.name
	db      string // UID
	problem string // "" if it is not published
}

// explainFailure returns the problem and the activity to publish after a failure. Each may be "".
func (i stepInfo) explainFailure(err error, repeated bool) (problem, activity string) {
	retrying := ", retrying: " + err.Error()
	if i.problem != "" {
		problem = i.problem + retrying
	} else if repeated {
		problem = fmt.Sprintf("the step %q keeps failing", i.name) + retrying
	}
	if i.activity != "" {
		activity = cmp.Or(problem, i.failure+retrying)
	}
	return problem, activity
}

func describe(step reconcile.Step) stepInfo {
	const (
		initializing = "the database is being initialized"
		starting     = "PostgreSQL is being started"
		stopping     = "PostgreSQL is being stopped"
		failed       = "step failed, retrying"
	)

	switch step := step.(type) {
	case reconcile.InitNew:
		const failed = "failed to initialize postgres database cluster"
		return stepInfo{"initdb", initializing, failed, "the db can't be initialized"}
	case reconcile.Adopt:
		return stepInfo{"adopt", initializing, failed, "the existing data can't be adopted"}
	case reconcile.Restore:
		const failed = "failed to restore postgres database cluster"
		return stepInfo{"restore", "a backup is being restored", failed, "the backup can't be restored"}
	case reconcile.Resync:
		const resyncing = "the instance is being resynchronized with the master"
		const failed = "failed to resync from followed instance"
		return stepInfo{"resync by " + string(step.Method), resyncing, failed, "the db can't be resynchronized"}
	case reconcile.FindWALEnd:
		return stepInfo{"find-wal-end", starting, failed, "PostgreSQL does not start"}
	case reconcile.Start:
		return stepInfo{"start", starting, "failed to start postgres", "PostgreSQL does not start"}
	case reconcile.Stop:
		return stepInfo{"stop", stopping, "failed to stop pg instance", ""}
	case reconcile.Restart:
		return stepInfo{"restart", starting, failed, ""}
	case reconcile.Promote:
		return stepInfo{"promote", "PostgreSQL is being promoted", "failed to promote instance", ""}
	case reconcile.Reload:
		return stepInfo{"reload", "", "failed to reload postgres instance", ""}
	case reconcile.ChangeSlots, reconcile.DropMasterSlots:
		return stepInfo{"slots", "", failed, ""}
	case reconcile.RestoreWAL:
		return stepInfo{restoreWALStep, "", failed, ""}
	case reconcile.RegisterTimeline:
		return stepInfo{"register-timeline", "", failed, ""}
	case reconcile.RecordGeneration:
		return stepInfo{"record", "", failed, ""}
	case reconcile.PrepareSwitchover, reconcile.DisconnectExternal, reconcile.VerifyToken:
		return stepInfo{"prepare", "", failed, ""}
	case reconcile.StopForSwitchover:
		return stepInfo{"handover", stopping, failed, ""}
	case reconcile.RunUpgrade:
		return stepInfo{"upgrade", "pg_upgrade is running", "pg_upgrade has failed", ""}
	case reconcile.UndoUpgrade, reconcile.SwitchVersion:
		return stepInfo{"switch-version", "the data is being exchanged", failed, "the data can't be exchanged"}
	default:
		return stepInfo{"none", "", failed, ""}
	}
}
