package keeper

import (
	"context"
	"errors"
	"fmt"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/store"
)

// timelineRegistry is the list of each timeline's possible creators, which is kept in the store
// (protocol.md K7). reconcile.Creators draws the conclusions.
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
		timelines, err := r.reader.Store().Timelines(ctx, clusterUID)
		if err != nil {
			return err
		}

		// The view is taken after that read, so that a slow store leaves less time for a conflict.
		view := r.reader.View()
		if a := view.Assignment(); a.DB != dbUID || !a.Master {
			return clusterview.ErrStepObsolete
		}

		err = r.addCreator(ctx, timelines, timeline, dbUID, view.Revision)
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
	timelines, err := r.reader.Store().Timelines(ctx, clusterUID)
	if err != nil {
		return err
	}
	return r.addCreator(ctx, timelines, timeline, dbUID, 0)
}

// addCreator writes nothing if the DB is listed already. dataRevision is that of store.Client.PutCreators.
func (r *timelineRegistry) addCreator(
	ctx context.Context, timelines store.Timelines, timeline uint64, dbUID string, dataRevision int64,
) error {
	list := timelines.Creators(timeline)
	if _, listed := list[dbUID]; listed {
		return nil
	}
	list[dbUID] = r.saved.State().Followed.DB
	return r.store.PutCreators(ctx, timelines, timeline, list, dataRevision)
}

// read returns the creators of all timelines.
func (r *timelineRegistry) read(ctx context.Context, clusterUID string) (reconcile.Creators, error) {
	timelines, err := r.reader.Store().Timelines(ctx, clusterUID)
	if err != nil {
		return reconcile.Creators{}, fmt.Errorf("read the creators of the timelines: %w", err)
	}
	return reconcile.Creators{Registered: timelines.Creators, Data: r.reader.View().Data}, nil
}
