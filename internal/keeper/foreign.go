package keeper

import (
	"context"
	"encoding/json"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
)

// givenUp reads whether an operator gave up the data here for this cluster. Only
// data of another one makes that matter.
func (c *converger) givenUp(ctx context.Context, in reconcile.Input) (bool, error) {
	o := c.snapshot().local.Origin
	if !in.Foreign() || slices.Contains(o.Before, in.Data.Cluster.UID) {
		return false, nil
	}
	kv, err := c.reader.ReadKey(ctx, c.opts.Store.ExtKey(cluster.ExtInit))
	if err != nil || kv == nil {
		return false, err
	}
	var r cluster.InitRecord
	here := cluster.DataIdentity{KeeperUID: c.uid, ClusterUID: o.ClusterUID, SystemID: in.Seen.SystemID}
	return json.Unmarshal(kv.Value, &r) == nil && r.AllowsDiscard(in.Data.Cluster.UID, here), nil
}

// foreign is what is told of data that isn't the present cluster's.
func (s shared) foreign() *cluster.ForeignData {
	l := s.Report.DataDir
	in := reconcile.Input{Data: s.Data, Seen: reconcile.Observed{Initialized: l.Initialized, Damaged: l.Damaged != ""}, Own: reconcile.LocalState{Origin: s.local.Origin.ClusterUID, OriginNew: s.local.Origin.New, State: s.local.DB}}
	if !in.Foreign() {
		return nil
	}
	return &cluster.ForeignData{ClusterUID: s.local.Origin.ClusterUID, SystemID: l.SystemID, TimelineID: l.CheckpointTimeline,
		Checkpoint: l.Checkpoint, Standby: l.StandbySignal}
}
