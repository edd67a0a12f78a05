package report

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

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

	var warning string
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

		// A lag is no refusal, because the demotion waits longer. The other half of the time is for the inventory.
		if r.otherSiteKeepsLagging(ctx, cd, own.Position, args.Timeout/2) {
			warning = "the other site's replay lags or is paused; the demotion fails unless it catches up within --timeout"
		}
	}
	inventory := r.opts.Client.Inventory(ctx, cluster.MaxRecordedNames)
	return cluster.Result{State: cluster.OperationSucceeded, Inventory: &inventory, Warning: warning}
}

// otherSiteKeepsLagging reports whether the other site has not replayed up to the position within the timeout. The
// timeout cancels no sample, because the master would then be reported as unhealthy.
func (r *Reporter) otherSiteKeepsLagging(
	ctx context.Context, cd *cluster.ClusterData, position wal.LSN, timeout time.Duration,
) (lags bool) {
	deadline := r.opts.Clock().Add(timeout)
	_ = r.opts.Monitor.Await(ctx, func(o postgresql.Observation) bool { // after an error, the last sample decides
		lags = reconcile.OtherSiteLags(cd, o.Standbys, position)
		return !lags || r.opts.Clock() >= deadline
	})
	return lags
}
