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

// inventoryLoop answers each cluster.InventoryRequest, also while a step is under way.
func (k *Keeper) inventoryLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.wakeInventory:
		}
		req := k.reader.View().Requests.Inventory
		if req.ID == "" {
			continue // withdrawn
		}
		inv := k.takeInventory(ctx, req.Timeout, maxRequestedNames)
		inv.ID = req.ID
		k.updateShared(func(s *shared) { s.inventory = inv })
		k.news.Notify()
	}
}

func (p *parts) takeInventory(ctx context.Context, timeout time.Duration, maxNames int) *cluster.Inventory {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	inv := p.opts.Client.Inventory(ctx, maxNames)
	return &inv
}

// requestedInventory returns the answer to the present request; nil for none.
func (s shared) requestedInventory() *cluster.Inventory {
	if s.inventory == nil || s.inventory.ID != s.Requests.Inventory.ID {
		return nil
	}
	return s.inventory
}
