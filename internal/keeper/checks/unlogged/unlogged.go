// Package unlogged adds the unlogged tables to the history, once clients are routed to a master that has been promoted
// without a switchover. Only the failed master knew which of them had rows. Start with Recorder.Run.
package unlogged

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/progress"
	"stolon/internal/mono"
)

const pollInterval = time.Second

// Client is the part of client.Client that a Recorder uses.
type Client interface {
	UnloggedRelations(ctx context.Context, maxNames int) cluster.Inventory
}

// Recorder records the tables after each failover.
type Recorder struct {
	Client  Client
	View    func() clusterview.View
	History *progress.History
}

// Run returns when ctx ends.
func (r Recorder) Run(ctx context.Context) {
	var recorded int64
	for mono.Sleep(ctx, pollInterval) {
		view, failovers := r.View(), r.History.Failovers()
		if failovers == recorded || view.MasterDB() == nil || !view.Data.IsMasterRouted() {
			continue
		}
		recorded = failovers

		queryCtx, cancel := view.WithRequestTimeout(ctx)
		if names := r.Client.UnloggedRelations(queryCtx, cluster.MaxRecordedNames).UnloggedRelations(); names != "" {
			r.History.Add(event.UnloggedTablesEmptied, names)
		}
		cancel()
	}
}
