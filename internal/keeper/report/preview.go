package keeper

import (
	"context"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// runPreviews executes each cluster.OpPreview. That is not a step of the reconciler, because a dry run must not delay
// a change of the instance.
func (k *Keeper) runPreviews(ctx context.Context) {
	for k.wakePreview.Wait(ctx, k.reader.View().Settings().SleepInterval.Duration, nil) {
		op, pending := k.status.load().input(k.opts.Clock()).PendingOperation(cluster.OpPreview)
		if !pending || k.conditions.preview.get().Has(op) {
			continue
		}
		k.conditions.preview.set(cluster.Results{}.With(op, k.preview(ctx, op.Args)))
		k.statusChanged.Notify()
	}
}

// preview makes those checks of prepareSwitchover that change nothing.
func (k *Keeper) preview(ctx context.Context, args cluster.OperationArgs) cluster.Result {
	ctx, cancel := context.WithTimeout(ctx, args.Timeout)
	defer cancel()

	if args.Upstream != nil {
		if k.monitor.Await(ctx, postgresql.Observation.HasSample) != nil {
			return cluster.Result{State: cluster.OperationFailed, Reason: "the master's PostgreSQL doesn't answer"}
		}
		conninfo := args.Upstream.StandbySettings.Conninfo()
		if _, err := inspectOtherSite(ctx, k.opts.Client, conninfo, k.monitor.Observation()); err != nil {
			return cluster.Result{State: cluster.OperationFailed, Reason: err.Error()}
		}
	}
	inventory := k.opts.Client.Inventory(ctx, maxRecordedNames)
	return cluster.Result{State: cluster.OperationSucceeded, Inventory: &inventory}
}
