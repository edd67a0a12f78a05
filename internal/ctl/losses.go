package ctl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

const (
	// inventoryTimeout is how long a planned change of master waits for the list of its losses.
	inventoryTimeout = 4 * time.Second
	// urgentInventoryTimeout is the same for failkeeper, whose master may hang.
	urgentInventoryTimeout = time.Second
)

// printLosses prints what will be lost if the master moves to the keeper target ("" for the likely
// successor), and reports whether there is anything. A list that can't be completed within timeout
// says so: that never keeps the master from moving.
func (c *ctl) printLosses(w io.Writer, st *store.Client, target string, timeout time.Duration) (printed bool) {
	master, successor := c.inventories(st, target, timeout)
	losses := master.Losses(successor.SyncedSlots)
	if len(losses) == 0 {
		return false
	}
	fmt.Fprintln(w, "PostgreSQL doesn't replicate these, so they will be lost with the master:")
	for _, loss := range losses {
		fmt.Fprintf(w, "- %s\n", cluster.Printable(loss))
	}
	return true
}

// previewLosses is printLosses for --dry-run, which also says if nothing will be lost.
func (c *ctl) previewLosses(st *store.Client, target string) {
	if !c.printLosses(c.stdout, st, target, inventoryTimeout) {
		fmt.Fprintln(c.stdout, "No replication slot or unlogged table will be lost.")
	}
}

// inventories asks the keepers of the master and of the target for their inventories. If the
// master's is missing, its Incomplete says why.
func (c *ctl) inventories(st *store.Client, target string, timeout time.Duration) (
	master, successor cluster.Inventory,
) {
	p, err := c.lookNow(st)
	if err != nil {
		return cluster.Inventory{Incomplete: err.Error()}, successor
	}
	from := p.Report.Master
	target = cmp.Or(target, p.Report.Failover.Successor)
	if !answersInventory(p.State.Keepers[from]) {
		master.Incomplete = fmt.Sprintf("keeper %s is not running, or its version doesn't support this", from)
		return master, successor
	}

	late := fmt.Errorf("keeper %s has not answered within %s", from, timeout)
	ctx, cancel := context.WithTimeoutCause(context.Background(), timeout, late)
	defer cancel()
	op := cluster.Operation{ID: c.newUID(), Kind: cluster.OpInventory, Args: cluster.OperationArgs{Timeout: timeout * 3 / 4}}
	var hasMaster, hasSuccessor bool
	err = await(ctx, st, op, func(progress store.Progress) bool {
		if result, ok := progress.Keepers[from].Results.Of(op); ok {
			master, hasMaster = result.Inventory, true
		}
		if result, ok := progress.Keepers[target].Results.Of(op); ok {
			successor, hasSuccessor = result.Inventory, true
		}
		needsSuccessor := len(master.Slots) > 0 && answersInventory(p.State.Keepers[target])
		return hasMaster && (hasSuccessor || !needsSuccessor)
	})
	if err != nil && !hasMaster {
		master.Incomplete = err.Error()
	}
	return master, successor
}

// takesInventory reports whether the keeper would answer a request for its inventory.
func (c *ctl) takesInventory(st *store.Client, uid string) bool {
	p, err := c.lookNow(st)
	return err == nil && answersInventory(p.State.Keepers[uid])
}

func answersInventory(info cluster.KeeperInfo) bool {
	return info.Features.Has(cluster.TakingInventory) && !info.Stopping
}
