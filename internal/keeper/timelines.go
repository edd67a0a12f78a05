package keeper

import (
	"context"
	"errors"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/store"
)

// timelineRegistry is the list of each timeline's possible creators, which is kept in the store.
type timelineRegistry struct {
	store  *store.Client // for writes, which are not retried
	reader *clusterview.Reader
	saved  *stateStore
}

// newTimelineRegistry returns the registry of the reader's cluster.
func newTimelineRegistry(st *store.Client, reader *clusterview.Reader, saved *stateStore) *timelineRegistry {
	return &timelineRegistry{store: st, reader: reader, saved: saved}
}

// AddMasterAsCreator adds the DB to a timeline's creators, on condition that it is still the master.
// Whoever reads the list after another DB was elected therefore finds every DB that may still create
// the timeline.
func (r *timelineRegistry) AddMasterAsCreator(
	ctx context.Context, clusterUID string, timeline uint64, dbUID string,
) error {
	for {
		view := r.reader.View()
		if a := view.Assignment(); a.DB != dbUID || !a.Master {
			return clusterview.ErrStepObsolete
		}

		err := r.addCreator(ctx, clusterUID, timeline, dbUID, view.Revision)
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
func (r *timelineRegistry) AddCreator(ctx context.Context, clusterUID string, timeline uint64, dbUID string) error {
	return r.addCreator(ctx, clusterUID, timeline, dbUID, 0)
}

// addCreator writes nothing if the DB is listed already. dataRevision is that of store.Client.PutCreators.
func (r *timelineRegistry) addCreator(
	ctx context.Context, clusterUID string, timeline uint64, dbUID string, dataRevision int64,
) error {
	timelines, err := r.read(ctx, clusterUID)
	if err != nil {
		return err
	}

	list := timelines.Creators(timeline)
	if _, listed := list[dbUID]; listed {
		return nil
	}
	list[dbUID] = r.saved.State().Followed.DB
	return r.store.PutCreators(ctx, timelines, timeline, list, dataRevision)
}

// creators returns the DBs that may have created a timeline. The primary to which clients are routed
// counts as a creator of its timeline, because a keeper of 0.17 may have promoted it without recording
// that.
func (r *timelineRegistry) creators(
	ctx context.Context, clusterUID string, timeline uint64,
) (cluster.TimelineCreators, error) {
	timelines, err := r.read(ctx, clusterUID)
	if err != nil {
		return nil, err
	}
	list := timelines.Creators(timeline)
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

func (r *timelineRegistry) read(ctx context.Context, clusterUID string) (store.Timelines, error) {
	timelines, err := r.reader.Store().Timelines(ctx, clusterUID)
	if err != nil {
		return store.Timelines{}, fmt.Errorf("read the creators of the timelines: %w", err)
	}
	return timelines, nil
}
