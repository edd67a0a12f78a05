package execute

import (
	"context"
	"errors"
	"fmt"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/statefile"
	"stolon/internal/store"
)

// timelineReader is the part of timelineRegistry that changes nothing.
type timelineReader interface {
	read(ctx context.Context, clusterUID string) (reconcile.Creators, error)
}

// timelineRegistry is the list of each timeline's possible creators, which is kept in the store
// (protocol.md K7). reconcile.Creators draws the conclusions.
type timelineRegistry struct {
	reader *clusterview.Reader
	stored *statefile.Store
}

// addMasterAsCreator adds the DB to a timeline's creators, on condition that it is still the master.
// Whoever reads the list after another DB was elected therefore finds every DB that may still create
// the timeline.
func (r *timelineRegistry) addMasterAsCreator(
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

		err = r.putCreator(ctx, timelines, timeline, dbUID, view.Revision)
		if !errors.Is(err, store.ErrConflict) {
			return err
		}
		if err := r.reader.ReadClusterData(ctx); err != nil {
			return err
		}
	}
}

// addCreator adds the DB to a timeline's creators. It returns store.ErrConflict if the list was changed
// concurrently.
func (r *timelineRegistry) addCreator(ctx context.Context, clusterUID string, timeline uint64, dbUID string) error {
	timelines, err := r.reader.Store().Timelines(ctx, clusterUID)
	if err != nil {
		return err
	}
	return r.putCreator(ctx, timelines, timeline, dbUID, 0)
}

// putCreator writes nothing if the DB is listed already. dataRevision is that of store.Client.PutCreators.
func (r *timelineRegistry) putCreator(
	ctx context.Context, timelines store.Timelines, timeline uint64, dbUID string, dataRevision int64,
) error {
	list := timelines.Creators(timeline)
	if _, listed := list[dbUID]; listed {
		return nil
	}
	list[dbUID] = r.stored.State().Followed.DB
	return r.reader.Store().PutCreators(ctx, timelines, timeline, list, dataRevision)
}

// read returns the creators of all timelines.
func (r *timelineRegistry) read(ctx context.Context, clusterUID string) (reconcile.Creators, error) {
	timelines, err := r.reader.Store().Timelines(ctx, clusterUID)
	if err != nil {
		return reconcile.Creators{}, fmt.Errorf("read the creators of the timelines: %w", err)
	}
	return reconcile.Creators{Registered: timelines.Creators, Data: r.reader.View().Data}, nil
}
