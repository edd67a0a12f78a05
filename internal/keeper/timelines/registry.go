// Package timelines records which DBs may have created each timeline (doc/protocol.md K7). Two standbys
// that were promoted one after the other may both have created a timeline 2, so the number alone
// doesn't prove that two instances have the same history.
//
// Start with Registry. ambiguity.go draws the conclusions.
package timelines

import (
	"context"
	"errors"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/statefile"
	"stolon/internal/store"
)

// Registry is the list of each timeline's possible creators, which is kept in the store.
type Registry struct {
	store  *store.Client // for writes, which are not retried
	reader *clusterview.Reader
	saved  *statefile.Store
}

// New returns the registry of the reader's cluster.
func New(st *store.Client, reader *clusterview.Reader, saved *statefile.Store) *Registry {
	return &Registry{store: st, reader: reader, saved: saved}
}

// AddMasterAsCreator adds the DB to a timeline's creators, on condition that it is still the master.
// Whoever reads the list after another DB was elected therefore finds every DB that may still create
// the timeline.
func (r *Registry) AddMasterAsCreator(ctx context.Context, clusterUID string, timeline uint64, dbUID string) error {
	record := r.store.TimelineRecord(clusterUID, timeline)
	for {
		view := r.reader.View()
		if a := view.Assignment(); a.DB != dbUID || !a.Master {
			return clusterview.ErrStepObsolete
		}

		list, revision, err := r.withCreator(ctx, clusterUID, timeline, dbUID)
		if err != nil || list == nil {
			return err
		}
		err = record.CompareAndSwapWithData(ctx, revision, view.Revision, list)
		if !errors.Is(err, store.ErrConflict) {
			return err
		}
		if err := r.reader.ReadClusterData(ctx); err != nil {
			return err
		}
	}
}

// AddCreator adds the DB to a timeline's creators. It returns store.ErrConflict if the list was changed
// concurrently.
func (r *Registry) AddCreator(ctx context.Context, clusterUID string, timeline uint64, dbUID string) error {
	list, revision, err := r.withCreator(ctx, clusterUID, timeline, dbUID)
	if err != nil || list == nil {
		return err
	}
	return r.store.TimelineRecord(clusterUID, timeline).CompareAndSwap(ctx, revision, list)
}

// withCreator returns a timeline's stored creators with the DB added, and their revision. The list is nil
// if it contains the DB already.
func (r *Registry) withCreator(
	ctx context.Context, clusterUID string, timeline uint64, dbUID string,
) (list cluster.TimelineCreators, revision int64, err error) {
	list, revision, err = r.read(ctx, clusterUID, timeline)
	if _, listed := list[dbUID]; err != nil || listed {
		return nil, 0, err
	}
	list[dbUID] = r.saved.State().Followed.DB
	return list, revision, nil
}

// creators returns the DBs that may have created a timeline. The primary to which clients are routed
// counts as a creator of its timeline, because a keeper of 0.17 may have promoted it without recording
// that.
func (r *Registry) creators(ctx context.Context, clusterUID string, timeline uint64) (cluster.TimelineCreators, error) {
	list, _, err := r.read(ctx, clusterUID, timeline)
	if err != nil {
		return nil, err
	}
	cd := r.reader.View().Data
	if cd == nil || cd.Cluster.Spec.Settings().Role != cluster.RoleMaster {
		return list, nil
	}

	if routed := cd.DBs[cd.Proxy.Spec.MasterDBUID]; routed != nil && routed.Status.TimelineID == timeline {
		if _, listed := list[routed.UID]; !listed {
			list[routed.UID] = ""
		}
	}
	return list, nil
}

// read returns a timeline's stored creators, which are never nil without an error, and their revision.
func (r *Registry) read(
	ctx context.Context, clusterUID string, timeline uint64,
) (cluster.TimelineCreators, int64, error) {
	record, err := r.reader.Store().TimelineRecord(clusterUID, timeline).Get(ctx)
	if err != nil {
		return nil, 0, fmt.Errorf("read the creators of timeline %d: %w", timeline, err)
	}
	if !record.Exists() {
		return cluster.TimelineCreators{}, 0, nil
	}
	return record.Value, record.Revision, nil
}
