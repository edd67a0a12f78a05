package sentinel

import (
	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// addOperations adds the operations that the leading sentinel executes to the view.
func addOperations(v *plan.View, ops cluster.Operations) {
	if op, ok := ops[cluster.OpSwitchover]; ok {
		v.Request = &cluster.SwitchoverRequest{
			ID: op.ID, ClusterUID: op.Target.ClusterUID, Master: op.Target.DBUID,
			Target: op.Args.To, Timeout: op.Args.Timeout, Force: op.Args.Force, By: op.Args.By,
		}
	}
	if op, ok := ops[cluster.OpReinit]; ok && op.Target.ClusterUID == v.Data.Cluster.UID {
		v.Reinit = &cluster.ReinitRequest{
			ID: op.ID, ClusterUID: op.Target.ClusterUID, Keeper: op.Target.KeeperUID,
			DB: op.Target.DBUID, Generation: op.Target.Generation, Last: op.Args.LastStandby,
		}
	}
}

// operationWrite returns the write to the store if w deletes an operation or records its result.
func operationWrite(c *store.Client, w plan.ExtWrite) (store.Op, bool) {
	result := func(kind cluster.OperationKind, r cluster.Result, succeeded bool) (store.Op, bool) {
		r.State = cluster.OperationFailed
		if succeeded {
			r.State = cluster.OperationSucceeded
		}
		return store.Op{Key: c.ResultKey(kind), Value: store.Encode(r)}, true
	}
	switch o := w.Value.(type) {
	case cluster.SwitchoverOutcome:
		return result(cluster.OpSwitchover, cluster.Result{ID: o.ID, Reason: o.Why}, o.Done)
	case cluster.ReinitOutcome:
		return result(cluster.OpReinit, cluster.Result{ID: o.ID, Reason: o.Why, DBUID: o.DB}, o.DB != "")
	}
	switch w.Name {
	case cluster.ExtSwitchoverRequest:
		return store.Op{Key: c.OperationKey(cluster.OpSwitchover), Delete: true}, true
	case cluster.ExtReinitRequest:
		return store.Op{Key: c.OperationKey(cluster.OpReinit), Delete: true}, true
	}
	return store.Op{}, false
}
