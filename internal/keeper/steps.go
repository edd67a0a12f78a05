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

// execute executes an action. If it returns nil before the action is complete, the next step is decided on a fresh
// input.
func (r *reconciler) execute(ctx context.Context, in reconcile.Input, step reconcile.Step) error {
	cancelable := func(do func(context.Context) error) error { return r.longStep.run(ctx, do) }
	provision := func(run reconcile.Run, do func(context.Context, reconcile.Run) error) error {
		r.apply(reconcile.OutageClosed{}) // it was that of other data
		return cancelable(func(ctx context.Context) error { return do(ctx, run) })
	}

	if reconcile.BecomesMaster(in, step) {
		r.grantor.setBecomingMaster(true)
		defer r.grantor.setBecomingMaster(false) // from then on, status.hasPrimaryData has that effect
		exempt := reconcile.OwnRoutedDB(in)
		if reconcile.MustAwaitLeases(in) && r.grantor.until(exempt) > r.clock() {
			r.conditions.activity.set("it waits for the proxies' leases to end")
			return cancelable(func(ctx context.Context) error { return r.grantor.awaitRelease(ctx, exempt) })
		}
	}

	switch step := step.(type) {
	case reconcile.InitNew:
		return provision(step.Run, r.provisioner.InitNew)
	case reconcile.Adopt:
		return provision(step.Run, r.provisioner.Adopt)
	case reconcile.Restore:
		return provision(step.Run, r.provisioner.Restore)
	case reconcile.Resync:
		// Each method ends by using the DB's slot, so the master's keeper knows the DB by then (doc/protocol.md L6).
		defer r.grantor.recordAnonymous()
		return cancelable(func(ctx context.Context) error {
			if step.Fork != nil {
				if err := r.archiver.Keep(ctx, in.Data, *step.Fork); err != nil {
					return err
				}
			}
			return r.provisioner.Resync(ctx, in, step)
		})
	case reconcile.FindWALEnd:
		return cancelable(func(ctx context.Context) error { return r.provisioner.FindWALEnd(ctx, step.Run) })
	case reconcile.Start:
		return r.start(ctx, step.Run)
	case reconcile.Stop:
		return r.stop(ctx, step)
	case reconcile.Restart:
		return r.restart(ctx, step)
	case reconcile.Promote:
		return cancelable(func(ctx context.Context) error { return r.promote(ctx, in, step) })
	case reconcile.Reload:
		op, requested := in.PendingOperation(cluster.OpReload)
		err := r.reload(ctx, step, in.Observed.Sampled)
		if err == nil && requested {
			r.apply(reconcile.OperationExecuted{Operation: op, State: cluster.OperationSucceeded})
		}
		return err
	case reconcile.RestoreWAL:
		return r.restoreWAL(ctx, step)
	case reconcile.ChangeSlots:
		r.slots.change(ctx, step)
		return nil
	case reconcile.DropMasterSlots:
		return r.dropMasterSlots(ctx, step)
	case reconcile.RegisterTimeline:
		return r.registerTimeline(ctx, in, step.Timeline)
	case reconcile.RecordGeneration:
		return r.provisioner.Save(func(s *state.State) { s.DB.Generation, s.DB.Initializing = step.Generation, false })
	case reconcile.PrepareSwitchover:
		return cancelable(func(ctx context.Context) error { return r.prepareSwitchover(ctx, step.Switchover) })
	case reconcile.StopForSwitchover:
		return r.stopForSwitchover(ctx, step)
	default:
		panic(fmt.Sprintf("keeper: unknown step %T", step))
	}
}

// stepCanceler cancels a step that may take hours when the cluster data no longer requires it.
type stepCanceler struct {
	reader *clusterview.Reader

	mu         sync.Mutex
	cancel     context.CancelFunc     // nil while no such step runs
	assignment clusterview.Assignment // for which it was started
}

// run calls do, and returns clusterview.ErrStepObsolete if it was canceled by cancelIfObsolete.
func (c *stepCanceler) run(ctx context.Context, do func(context.Context) error) error {
	stepCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.setCancel(cancel)
	defer c.setCancel(nil)

	err := do(stepCtx)
	if err != nil && stepCtx.Err() != nil && ctx.Err() == nil {
		return clusterview.ErrStepObsolete
	}
	return err
}

func (c *stepCanceler) setCancel(cancel context.CancelFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel, c.assignment = cancel, c.reader.View().Assignment()
}

// cancelIfObsolete may be called from any goroutine.
func (c *stepCanceler) cancelIfObsolete() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancel != nil && c.reader.View().Assignment() != c.assignment {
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
	// problem is published if the step fails. It is "" if another problem covers that.
	problem string
}

// explainFailure returns the problem and the activity to publish after a failure. Each may be "".
func (i stepInfo) explainFailure(err error) (problem, activity string) {
	retrying := ", retrying: " + err.Error()
	if i.problem != "" {
		problem = i.problem + retrying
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

	switch step.(type) {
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
		return stepInfo{"resync", resyncing, "failed to resync from followed instance", "the db can't be resynchronized"}
	case reconcile.FindWALEnd:
		return stepInfo{"find-wal-end", starting, failed, ""}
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
		return stepInfo{"restore-wal", "", failed, ""}
	case reconcile.RegisterTimeline:
		return stepInfo{"register-timeline", "", failed, ""}
	case reconcile.RecordGeneration:
		return stepInfo{"record", "", failed, ""}
	case reconcile.PrepareSwitchover:
		return stepInfo{"prepare", "", failed, ""}
	case reconcile.StopForSwitchover:
		return stepInfo{"handover", stopping, failed, ""}
	default:
		return stepInfo{"none", "", failed, ""}
	}
}
