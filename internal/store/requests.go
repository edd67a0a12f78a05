package store

import "stolon/internal/cluster"

// This file converts between operations and the Request, Reinit and Outcome fields of cluster.Records. It goes, with
// these fields and its three call sites, when the sentinel's decisions use Records.Operations and Records.Results.

// requestDefinitions make ChangedRecords report those fields under their former names. They are never stored.
var requestDefinitions = []definition{
	{name: ExtSwitchoverRequest, field: single(func(r *cluster.Records) **cluster.SwitchoverRequest { return &r.Request }, nil)},
	{name: ExtSwitchoverOutcome, field: single(func(r *cluster.Records) **cluster.SwitchoverOutcome { return &r.SwitchoverOutcome }, nil)},
	{name: ExtReinitRequest, field: single(func(r *cluster.Records) **cluster.ReinitRequest { return &r.Reinit }, nil)},
	{name: ExtReinitOutcome, field: single(func(r *cluster.Records) **cluster.ReinitOutcome { return &r.ReinitOutcome }, nil)},
}

// The former names.
const (
	ExtSwitchoverRequest = "switchover/request"
	ExtSwitchoverOutcome = "switchover/outcome"
	ExtReinitRequest     = "requests/reinit"
	ExtReinitOutcome     = "reinit/outcome"
)

func operationsToRequests(r *cluster.Records, clusterUID string) {
	if op, ok := r.Operations[cluster.OpSwitchover]; ok {
		r.Request = &cluster.SwitchoverRequest{
			ID: op.ID, ClusterUID: op.Target.ClusterUID, Master: op.Target.DBUID,
			Target: op.Args.To, Timeout: op.Args.Timeout, Force: op.Args.Force, By: op.Args.By,
		}
	}
	if op, ok := r.Operations[cluster.OpReinit]; ok && op.Target.ClusterUID == clusterUID {
		r.Reinit = &cluster.ReinitRequest{
			ID: op.ID, ClusterUID: op.Target.ClusterUID, Keeper: op.Target.KeeperUID,
			DB: op.Target.DBUID, Generation: op.Target.Generation, Last: op.Args.LastStandby,
		}
	}
}

func requestsToOperations(before, after cluster.Records) cluster.Records {
	r := after.Clone()
	state := map[bool]cluster.OperationState{true: cluster.OperationSucceeded, false: cluster.OperationFailed}
	if before.Request != nil && r.Request == nil {
		delete(r.Operations, cluster.OpSwitchover)
	}
	if before.Reinit != nil && r.Reinit == nil {
		delete(r.Operations, cluster.OpReinit)
	}
	if o := r.SwitchoverOutcome; o != nil {
		r.Results[cluster.OpSwitchover] = cluster.Result{ID: o.ID, State: state[o.Done], Reason: o.Why}
	}
	if o := r.ReinitOutcome; o != nil {
		r.Results[cluster.OpReinit] = cluster.Result{ID: o.ID, State: state[o.DB != ""], Reason: o.Why, DBUID: o.DB}
	}
	r.Request, r.Reinit = before.Request, before.Reinit
	r.SwitchoverOutcome, r.ReinitOutcome = nil, nil
	return r
}
