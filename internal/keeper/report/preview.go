package report

import (
	"context"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
)

// MaxRecordedNames is how many unlogged relations the inventory of a switchover names.
const MaxRecordedNames = 10

// OperationChanged wakes the goroutines that execute operations.
func (r *Reporter) OperationChanged() {
	r.wakePreview.Notify()
	r.wakeExtensions.Notify()
	r.connections.wake.Notify()
}

// RunPreviews executes each cluster.OpPreview until ctx ends. A preview is not a step, because a dry run must not delay
// a change of the instance.
func (r *Reporter) RunPreviews(ctx context.Context) {
	for r.wakePreview.Wait(ctx, r.opts.Snapshots.Cluster().Settings().SleepInterval.Duration, nil) {
		in := r.opts.Snapshots.Load().Input(r.opts.Clock())
		op, pending := in.PendingOperation(cluster.OpPreview)
		if !pending || r.previews.Get().Has(op) {
			continue
		}
		r.previews.Set(cluster.Results{}.With(op, r.preview(ctx, in.Data, op.Args)))
		r.opts.Changed.Notify()
	}
}

// preview makes those checks of reconcile.PrepareSwitchover that change nothing.
func (r *Reporter) preview(ctx context.Context, cd *cluster.ClusterData, args cluster.OperationArgs) cluster.Result {
	ctx, cancel := context.WithTimeout(ctx, args.Timeout)
	defer cancel()

	if args.Upstream != nil {
		if r.opts.Monitor.Await(ctx, postgresql.Observation.HasSample) != nil {
			return cluster.Result{State: cluster.OperationFailed, Reason: "the master's PostgreSQL doesn't answer"}
		}
		conninfo := args.Upstream.StandbySettings.Conninfo()
		own := r.opts.Monitor.Observation()
		other, err := r.opts.Client.InspectUpstream(ctx, conninfo)
		if err := reconcile.CheckOtherSite(cd, own, other, err); err != nil {
			return cluster.Result{State: cluster.OperationFailed, Reason: err.Error()}
		}
	}
	inventory := r.opts.Client.Inventory(ctx, MaxRecordedNames)
	return cluster.Result{State: cluster.OperationSucceeded, Inventory: &inventory}
}
