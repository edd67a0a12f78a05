package keeper

import (
	"context"
	"time"

	"stolon/internal/cluster"
)

const (
	// How many unlogged relations are named in the answer to a request, and in the history.
	maxRequestedNames = 200
	maxRecordedNames  = 10
	// How long the inventory of a switchover may take: in its preparation, and if there was none,
	// so that clients are waiting already.
	preparedInventoryTimeout   = 3 * time.Second
	unpreparedInventoryTimeout = time.Second
)

func (p *parts) takeInventory(ctx context.Context, timeout time.Duration, maxNames int) *cluster.Inventory {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	inv := p.opts.Client.Inventory(ctx, maxNames)
	return &inv
}
