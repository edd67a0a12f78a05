package keeper

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
)

// A keeper executes operations (cluster.Operation) in two ways. Restart, reload and crash change the instance, so
// they are inputs of the reconciler, which records their results. Every other kind has an operationWorker. Results are
// published in the keeper's info, and an operation that has a result is never executed again by this process.

// An operationWorker executes the operations of one kind, also while the reconciler is busy with a long step.
type operationWorker struct {
	kind    cluster.OperationKind
	execute func(context.Context, cluster.Operation) cluster.Result
	wake    mono.Signal
}

func (k *Keeper) newOperationWorkers() []operationWorker {
	return []operationWorker{
		{cluster.OpQuit, k.executeQuit, mono.NewSignal()},
		{cluster.OpCheckParameters, k.executeParameterCheck, mono.NewSignal()},
		{cluster.OpInventory, k.executeInventory, mono.NewSignal()},
	}
}

// operationChanged wakes the goroutine that executes operations of that kind.
func (k *Keeper) operationChanged(kind cluster.OperationKind) {
	for _, w := range k.workers {
		if w.kind == kind {
			w.wake.Notify()
			return
		}
	}
	k.wakeConverge.Notify()
}

// runWorker executes pending operations until ctx ends.
func (k *Keeper) runWorker(ctx context.Context, w operationWorker) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		}

		if op, ok := k.snapshot().pendingOperation(w.kind); ok {
			result := w.execute(ctx, op)
			k.updateShared(func(s *shared) { s.results = s.results.With(op, result) })
			k.news.Notify()
		}
	}
}

// pendingOperation returns the operation of that kind if it is for this keeper and has no result yet.
func (s shared) pendingOperation(kind cluster.OperationKind) (cluster.Operation, bool) {
	self := cluster.OperationTarget{ClusterUID: s.ClusterUID, BootUUID: s.BootUUID, DBUID: s.local.DB.UID}
	op, ok := s.Requests.Operations[kind]
	return op, ok && op.IsFor(self) && !s.results.Has(op)
}

// isPending reports whether pendingOperation finds an operation.
func (s shared) isPending(kind cluster.OperationKind) bool {
	_, ok := s.pendingOperation(kind)
	return ok
}

func (k *Keeper) executeQuit(context.Context, cluster.Operation) cluster.Result {
	k.quit()
	return cluster.Result{State: cluster.OperationStarted}
}

func (k *Keeper) executeInventory(ctx context.Context, op cluster.Operation) cluster.Result {
	inventory := k.takeInventory(ctx, op.Args.Timeout, maxRequestedNames)
	return cluster.Result{State: cluster.OperationSucceeded, Inventory: *inventory}
}

func (k *Keeper) executeParameterCheck(ctx context.Context, op cluster.Operation) cluster.Result {
	check, err := k.checkParameters(ctx, op.Args.SetParameters, op.Args.RemovedParameters)
	if err != nil {
		return cluster.Result{State: cluster.OperationFailed, Reason: err.Error(), Parameters: check}
	}
	return cluster.Result{State: cluster.OperationSucceeded, Parameters: check}
}

// checkParameters validates a change of parameters without applying it. With an error it returns what it has found
// so far.
func (k *Keeper) checkParameters(
	ctx context.Context, set map[string]string, removed []string,
) (cluster.ParameterCheck, error) {
	check := cluster.ParameterCheck{Rejected: map[string]string{}}
	rejected, err := k.opts.Postmaster.ValidateParameters(ctx, set)
	if err != nil {
		return check, err
	}
	s := k.snapshot()
	for name, r := range rejected {
		check.Rejected[name] = r.Reason + "; " + s.insteadOf(name)
	}
	if !s.Report.DataDir.Running {
		return check, nil
	}

	restartOnly, err := k.opts.Client.RestartOnlyParameters(ctx)
	for _, name := range append(cluster.SortedKeys(set), removed...) {
		if slices.Contains(restartOnly, strings.ToLower(name)) && check.Rejected[name] == "" {
			check.NeedsRestart = append(check.NeedsRestart, name)
		}
	}
	return check, err
}

// maxCrashDowntime is how long PostgreSQL stays down after a drill has killed it.
const maxCrashDowntime = 30 * time.Second

// staysDown reports whether the master's PostgreSQL, which a drill has killed, must not be started yet, so that
// another DB is elected. This ends when the operation is withdrawn, the cluster is paused, maxCrashDowntime has
// passed, or the keeper restarts.
func (s shared) staysDown(now time.Duration) bool {
	killedRecently := s.killedAt != 0 && now < s.killedAt+maxCrashDowntime
	drillRunning := s.results.Has(s.Requests.Operations[cluster.OpCrash]) && s.PauseID() == ""
	return killedRecently && drillRunning && s.Aim().Master
}

// copyAsked reads whether an operator wants the db's data copied, however well the data here
// would fit. The order names the db, which is new, so that it is used once (doc/protocol.md
// K16).
func (c *converger) copyAsked(ctx context.Context, in reconcile.Input) (bool, error) {
	if in.Data == nil {
		return false, nil
	}
	db := in.Data.DBOf(c.uid)
	if db == nil || db.Spec.InitMode != cluster.InitResync || db.UID == in.Own.State.UID && !in.Own.State.Initializing {
		return false, nil
	}
	kv, err := c.reader.ReadKey(ctx, c.opts.Store.ExtKey(cluster.ExtForceResync+db.UID))
	if err != nil || kv == nil {
		return false, err
	}
	var order cluster.ForceResync
	return json.Unmarshal(kv.Value, &order) == nil && order.ClusterUID == in.Data.Cluster.UID && order.DB == db.UID, nil
}
