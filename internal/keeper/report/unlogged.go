package report

import (
	"context"

	"stolon/internal/event"
)

// recordEmptiedTables adds the unlogged tables to the history, once clients are routed to a master that has been
// promoted without a switchover. Only the failed master knew which of them had rows.
func (r *Reporter) recordEmptiedTables(ctx context.Context) {
	view := r.opts.Snapshots.Cluster()
	if !r.History.failedOver.Get() || view.MasterDB() == nil || !view.Data.IsMasterRouted() {
		return
	}
	r.History.failedOver.Set(false)

	ctx, cancel := view.WithRequestTimeout(ctx)
	defer cancel()
	if names := r.opts.Client.Inventory(ctx, MaxRecordedNames).UnloggedRelations(); names != "" {
		r.History.Add(event.UnloggedTablesEmptied, names)
	}
}
