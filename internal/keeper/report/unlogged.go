package report

import (
	"context"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// recordEmptiedTables adds the unlogged tables to the history, once clients are routed to a master that has been
// promoted without a switchover. Only the failed master knew which of them had rows.
func (r *Reporter) recordEmptiedTables(ctx context.Context, recorded int64) (failovers int64) {
	view := r.opts.Snapshots.Cluster()
	failovers = r.opts.Progress.History.Failovers()
	if failovers == recorded || view.MasterDB() == nil || !view.Data.IsMasterRouted() {
		return recorded
	}

	ctx, cancel := view.WithRequestTimeout(ctx)
	defer cancel()
	if names := r.opts.Client.Inventory(ctx, cluster.MaxRecordedNames).UnloggedRelations(); names != "" {
		r.opts.Progress.History.Add(event.UnloggedTablesEmptied, names)
	}
	return failovers
}
