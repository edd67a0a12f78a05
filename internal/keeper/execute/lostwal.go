package execute

import (
	"context"
	"fmt"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// lostWALOptions configures a lostWALDetector.
type lostWALOptions struct {
	Transitions *log.Transitions
	Cluster     *clusterview.Reader
	Saved       *statefile.Store
	Publisher   *clusterview.Publisher
	Published   mono.Signal // notified after each publication
	// HasWALUpTo is datadir.Reader.HasWALUpTo.
	HasWALUpTo func(ctx context.Context, position wal.LSN) (bool, error)
}

// lostWALDetector stores the highest replay position that the keeper has published, and checks before each
// start that the data still reaches it. lostPosition may be called concurrently with run.
type lostWALDetector struct {
	opts lostWALOptions

	lock *semaphore.Weighted // guards state.State.Reached and checkedRevision
	// checkedRevision is that of the last publication before the latest check. Its position has been
	// checked already, and must not be stored again.
	checkedRevision int64
}

// newLostWALDetector returns a detector. It does no I/O.
func newLostWALDetector(o lostWALOptions) *lostWALDetector {
	return &lostWALDetector{opts: o, lock: semaphore.NewWeighted(1)}
}

// lostPosition returns the DB's published replay position if the stopped data directory no longer
// reaches it, and 0 otherwise. The keeper's own files may have been rolled back together with the data,
// so it also checks the position that the sentinels have recorded. WAL beyond endAtCrash doesn't count, unless that
// is 0 (protocol.md K34).
func (d *lostWALDetector) lostPosition(
	ctx context.Context, run reconcile.Run, master bool, endAtCrash wal.LSN,
) (wal.LSN, error) {
	if c := run.Config.Recovery; c != nil && c.RestoreCommand != "" {
		return 0, nil // an archive has the rest
	}
	if err := d.lock.Acquire(ctx, 1); err != nil {
		return 0, err
	}
	defer d.lock.Release(1)
	d.checkedRevision = d.opts.Publisher.Last().Revision

	local := d.load(run.DB.UID)
	var recorded cluster.Replayed
	if !run.WithoutStore { // without the store, the local position suffices: this process has run since before the exit
		var err error
		if recorded, err = d.recordedBySentinels(ctx, run.DB.UID); err != nil {
			return 0, err
		}
	}
	if next := withoutRecordedLoss(local, recorded); next != local {
		local = next
		if err := d.save(local); err != nil {
			return 0, err
		}
	}
	position := max(local.Position, recorded.Position, recorded.Attested)
	if position == 0 {
		return 0, nil
	}

	complete, err := d.opts.HasWALUpTo(ctx, position)
	complete = complete && (endAtCrash == 0 || position <= endAtCrash)
	switch {
	case err != nil && ctx.Err() != nil:
		return 0, err
	case err != nil:
		d.opts.Transitions.Logger.Warn("cannot verify the WAL; assuming that it is complete", zap.Error(err))
		return 0, nil
	case complete && local.LostWAL != 0 && position >= local.LostWAL: // the lost WAL is back
		local.LostWAL, local.Losses = 0, 0
		return 0, d.save(local)
	case complete:
		return 0, nil
	}

	d.opts.Transitions.Logger.Error(
		"the data directory has lost WAL: its disk was restored from an older state, or has lost writes",
		zap.String("db", run.DB.UID), zap.Stringer("reported", position))
	local.LostWAL, local.Losses = position, recorded.Losses
	if !master {
		local.Position = 0 // a standby continues from where it is now
	}
	return position, d.save(local)
}

// run stores the published position after each publication, until ctx ends. It is a separate loop so
// that a stalled disk can't delay publications.
func (d *lostWALDetector) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.opts.Published:
		}
		if err := d.savePublished(ctx); err != nil && ctx.Err() == nil {
			d.opts.Transitions.LogTransition("reached", err.Error(), zap.WarnLevel,
				"cannot store the replay position", zap.Error(err))
		}
	}
}

func (d *lostWALDetector) savePublished(ctx context.Context) error {
	if err := d.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer d.lock.Release(1)

	published := d.opts.Publisher.Last()
	if published.Revision <= d.checkedRevision {
		return nil
	}
	pg := published.Info.PostgresState
	if pg == nil || pg.ReplayPos == 0 || pg.ReplayEstimated {
		return nil
	}
	if cd := d.opts.Cluster.View().Data; cd != nil && clusterview.ProxiesFenced(cd) {
		return nil // an election must not wait for the disk
	}

	local := d.load(pg.UID)
	local.Position = max(local.Position, pg.ReplayPos)
	// A loss is published until a sentinel has recorded it.
	if local.LostWAL != 0 && pg.LostWAL != 0 {
		recorded, err := d.recordedBySentinels(ctx, pg.UID)
		if err != nil {
			return err
		}
		local = withoutRecordedLoss(local, recorded)
	}
	return d.save(local)
}

// load returns the stored position if it is this DB's, and otherwise an empty one.
func (d *lostWALDetector) load(dbUID string) state.Reached {
	if reached := d.opts.Saved.State().Reached; reached.DB == dbUID {
		return reached
	}
	return state.Reached{DB: dbUID}
}

func (d *lostWALDetector) save(reached state.Reached) error {
	return d.opts.Saved.Update(func(s *state.State) { s.Reached = reached })
}

func (d *lostWALDetector) recordedBySentinels(ctx context.Context, dbUID string) (cluster.Replayed, error) {
	record, err := d.opts.Cluster.Store().LeaderStateRecord().Get(ctx)
	if err != nil || !record.Exists() {
		return cluster.Replayed{}, err
	}
	if record.Unusable != nil {
		return cluster.Replayed{}, fmt.Errorf("read the recorded replay positions: %w", record.Unusable)
	}

	master := ""
	if cd := d.opts.Cluster.View().Data; cd != nil {
		master = cd.Cluster.Status.Master
	}
	return record.Value.Replayed.ValidUnder(master)[dbUID], nil
}

// withoutRecordedLoss removes a loss that a sentinel has recorded. If the keeper published the loss again, the sentinel
// would count it twice.
func withoutRecordedLoss(local state.Reached, recorded cluster.Replayed) state.Reached {
	if recorded.Losses > local.Losses {
		local.LostWAL, local.Losses = 0, 0
	}
	return local
}
