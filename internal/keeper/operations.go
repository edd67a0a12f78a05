package keeper

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// A keeper executes operations (cluster.Operation) in two ways. Restart, reload and crash change the instance, so they
// are steps of the reconciler. Every other kind has an operationWorker. Results are published in the keeper's info,
// and a process never executes an operation again once it has a result.

// maxRequestedNames is how many unlogged relations the result of cluster.OpInventory names.
const maxRequestedNames = 200

// inventoryClient lists what PostgreSQL doesn't replicate.
type inventoryClient interface {
	Inventory(ctx context.Context, maxNames int) cluster.Inventory
}

// operationClient is the SQL that operation workers run.
type operationClient interface {
	inventoryClient
}

// operationWorker executes the operations of one kind, even while the reconciler is busy with a long step.
type operationWorker struct {
	kind    cluster.OperationKind
	execute func(context.Context, cluster.Operation) cluster.Result
	wake    mono.Signal
	results latest[cluster.Results]
}

func (k *Keeper) newOperationWorkers() []*operationWorker {
	return []*operationWorker{
		{kind: cluster.OpInventory, execute: k.executeInventory, wake: mono.NewSignal()},
	}
}

// onOperationChanged wakes the goroutine that executes operations of that kind.
func (k *Keeper) onOperationChanged(kind cluster.OperationKind) {
	for _, w := range k.workers {
		if w.kind == kind {
			w.wake.Notify()
			return
		}
	}
	k.wakeReconciler.Notify()
}

// run executes pending operations until ctx ends, and notifies changed of each result.
func (w *operationWorker) run(ctx context.Context, source statusSource, changed mono.Signal) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		}

		s := source.load()
		self := cluster.OperationTarget{
			ClusterUID: s.cluster.ClusterUID,
			DBUID:      s.stored.DB.UID,
		}
		op, exists := s.cluster.Requests.Operations[w.kind]
		if results := w.results.get(); exists && op.IsFor(self) && !results.Has(op) {
			w.results.set(results.With(op, w.execute(ctx, op)))
			changed.Notify()
		}
	}
}

func (k *Keeper) executeInventory(ctx context.Context, op cluster.Operation) cluster.Result {
	inventory := takeInventory(ctx, k.opts.Client, op.Args.Timeout, maxRequestedNames)
	return cluster.Result{State: cluster.OperationSucceeded, Inventory: inventory}
}

// takeInventory returns what was found within the timeout.
func takeInventory(ctx context.Context, client inventoryClient, timeout time.Duration, maxNames int) cluster.Inventory {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return client.Inventory(ctx, maxNames)
}
