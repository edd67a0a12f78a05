package ctl

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

const (
	// inventoryTimeout is how long a planned change of master waits for the list of its losses.
	inventoryTimeout = 4 * time.Second
	// urgentInventoryTimeout is the same for failkeeper, because the master may hang.
	urgentInventoryTimeout = time.Second
)

// describeLosses returns lines that list what is lost if the master moves to the keeper successor ("" for the likely
// one), or "" if nothing is lost. A list that is incomplete after timeout says so; it never prevents the change.
func describeLosses(e *env, successor string, timeout time.Duration) string {
	ofMaster, ofSuccessor, err := readInventories(e, successor, timeout)
	if err != nil {
		ofMaster.Incomplete = err.Error()
	}
	losses := ofMaster.Losses(ofSuccessor.SyncedSlots)
	if len(losses) == 0 {
		return ""
	}

	var text strings.Builder
	text.WriteString("PostgreSQL doesn't replicate these, so they will be lost with the master:\n")
	for _, loss := range losses {
		text.WriteString("- " + cluster.Printable(loss) + "\n")
	}
	return text.String()
}

// readInventories asks the keepers for their inventories. It fails only if that of the master is missing.
func readInventories(
	e *env, successor string, timeout time.Duration,
) (ofMaster, ofSuccessor cluster.Inventory, _ error) {
	s, err := e.loadSnapshot()
	if err != nil {
		return ofMaster, ofSuccessor, err
	}
	master := s.Report.Master
	successor = cmp.Or(successor, s.Report.Failover.Successor)
	if !providesInventory(s.State.Keepers[master]) {
		return ofMaster, ofSuccessor, fmt.Errorf("keeper %s is not running, or its version doesn't support this", master)
	}

	op := e.newOperation(cluster.OpInventory, cluster.OperationTarget{})
	op.Args.Timeout = timeout * 3 / 4
	results := map[string]cluster.Result{}
	_, err = e.executeContext(context.Background(), execution{
		op:         op,
		timeout:    timeout,
		timeoutErr: fmt.Errorf("keeper %s has not answered within %s", master, timeout),
		done: func(p store.Progress) bool {
			collectResults(results, op, p)
			_, masterDone := results[master]
			_, successorDone := results[successor]
			// The successor's inventory only shows which of the master's slots survive.
			needsSuccessor := len(results[master].Inventory.Slots) > 0 && providesInventory(s.State.Keepers[successor])
			return masterDone && (successorDone || !needsSuccessor)
		},
	})
	if _, ok := results[master]; ok {
		err = nil
	}
	return results[master].Inventory, results[successor].Inventory, err
}

// collectResults adds the keepers' results of op to results, by keeper UID.
func collectResults(results map[string]cluster.Result, op cluster.Operation, p store.Progress) {
	for uid, info := range p.Keepers {
		if result, ok := info.Results.Of(op); ok {
			results[uid] = result
		}
	}
}

func providesInventory(info cluster.KeeperInfo) bool {
	return supports(info, cluster.OpInventory) && !info.Stopping
}
