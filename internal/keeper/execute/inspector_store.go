package execute

import (
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

// readForAction returns an input for which everything was read linearizably. Only such an input may lead to an action
// (protocol.md C6, K2).
func (i *inspector) readForAction(ctx context.Context, observed postgresql.Observation) (reconcile.Input, error) {
	// The pause and the switchover must be read before the cluster data. They are read concurrently, because a
	// promotion waits for each round trip.
	requestsErr := make(chan error, 1)
	go func() { requestsErr <- i.reader.ReadRequests(ctx) }()
	switchover, err := i.reader.ReadSwitchover(ctx)
	if err := errors.Join(<-requestsErr, err); err != nil {
		return reconcile.Input{}, err
	}
	if err := i.reader.ReadClusterData(ctx); err != nil {
		return reconcile.Input{}, err
	}
	i.recordCluster()

	in := i.inputs.latest()
	observed.WALEnd = in.Observed.WALEnd // the monitor may have found or invalidated it meanwhile
	in.Observed = observed
	in.Switchover = switchover

	records := i.reader.Store()
	if in.Records.Followed, err = readFollowedReport(ctx, records, in); err != nil {
		return in, err
	}
	if in.ComparesTimelines() {
		creators, err := i.timelines.read(ctx, in.Data.Cluster.UID)
		if err != nil {
			return in, err
		}
		in.Records.AmbiguousTimeline, in.Records.TimelineUndecided = in.CompareTimelines(creators)
	}
	if in.MayLackLastWAL() && switchover == nil { // a switchover's record expires with the leader that wrote it
		in.Records.LeaderRuns017 = errors.Is(records.CheckLeader(ctx), store.ErrOldLeader)
	}
	in.Records.RestartNeedsTurn = true
	if in.WantsRestart() && in.Data != nil && in.Data.IsMasterRouted() { // a promotion doesn't wait for this read
		in.Records.RestartNeedsTurn = !errors.Is(records.CheckLeader(ctx), store.ErrOldLeader)
	}
	if in.Records.ResyncForced, err = readResyncForced(ctx, records, in); err != nil {
		return in, err
	}
	if in.SeemsAhead() {
		in.Records.FollowedNow = i.identifyFollowed(ctx, in)
	}
	in.Records.DiscardAllowed, in.Records.InitDeliberate, err = readInitRecord(ctx, records, in)
	return in, err
}

// identifyFollowed asks the followed DB where its WAL ends. It returns the zero value if that doesn't answer.
func (i *inspector) identifyFollowed(ctx context.Context, in reconcile.Input) postgresql.Identity {
	ctx, cancel := context.WithTimeout(ctx, i.reader.View().Settings().RequestTimeout.Duration)
	defer cancel()

	followed := conf.Followed(in.Data, in.DB())
	from := postgresql.Source{Host: followed.Status.ListenAddress, Port: followed.Status.Port}
	id, err := i.sql.IdentifySystem(ctx, i.inputs.credentials.AsReplication(from))
	if err != nil {
		i.log.Debug("cannot ask the followed db for its position", zap.Error(err))
		return postgresql.Identity{}
	}
	return id
}

// readFollowedReport reads the latest report of the DB from which a resync would copy. Without one, the status in the
// cluster data is used.
func readFollowedReport(
	ctx context.Context, records *store.Client, in reconcile.Input,
) (*cluster.PostgresState, error) {
	db := in.DB()
	if db == nil || in.Stored.DB.Holds(db.UID) {
		return nil, nil
	}
	followed := conf.Followed(in.Data, db)
	if followed == nil {
		return nil, nil
	}

	info, err := records.KeeperRecord(followed.Spec.KeeperUID).Get(ctx)
	if err != nil || info.Value == nil {
		return nil, err
	}
	return info.Value.PostgresState, nil
}

// readResyncForced reads whether an operator wants the DB to be created from a base backup. The record names the new
// DB, so it takes effect only once (protocol.md S19).
func readResyncForced(ctx context.Context, records *store.Client, in reconcile.Input) (bool, error) {
	db := in.DB()
	if db == nil || db.Spec.InitMode != cluster.InitResync || in.Stored.DB.Holds(db.UID) {
		return false, nil
	}

	record, err := records.LeaderStateRecord().Get(ctx)
	return record.Value.ForceResync[db.UID].ClusterUID == in.Data.Cluster.UID, err
}

// readInitRecord reads whether an operator allows this cluster to replace foreign local data, and has deliberately
// created it.
func readInitRecord(
	ctx context.Context, records *store.Client, in reconcile.Input,
) (allowsDiscard, isDeliberate bool, _ error) {
	origin := in.Stored.Origin
	if !in.HasForeignData() || slices.Contains(origin.Previous, in.Data.Cluster.UID) {
		return false, false, nil
	}

	record, err := records.InitRecord().Get(ctx)
	if err != nil || record.Value == nil {
		return false, false, err
	}
	local := cluster.DataIdentity{
		KeeperUID:  in.Process.KeeperUID,
		ClusterUID: origin.ClusterUID,
		SystemID:   in.Observed.SystemID,
	}
	return record.Value.AllowsDiscard(in.Data.Cluster.UID, local), record.Value.IsDeliberate(in.Data.Cluster.UID), nil
}
