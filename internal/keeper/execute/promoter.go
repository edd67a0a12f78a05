package keeper

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
)

const (
	// promotionSlotsTimeout limits how long the creation of the slots delays a promotion.
	promotionSlotsTimeout = time.Second
	// lastWALTimeout is how long a standby that was elected by a sentinel of 0.17 waits for the old master to stop.
	lastWALTimeout = 2 * time.Second
	// replayStallTimeout is how long replay may wait for WAL that the data should have, after it was woken.
	replayStallTimeout = 3 * time.Second
)

// promote executes one phase of reconcile.Promote. They follow each other in this order, and so do their functions.
func (r *reconciler) promote(ctx context.Context, in reconcile.Input, step reconcile.Promote) error {
	switch step.Phase {
	case reconcile.AwaitLastWAL:
		r.awaitLastWAL(ctx)
	case reconcile.CreateSlots:
		slotsCtx, cancel := context.WithTimeout(ctx, promotionSlotsTimeout)
		defer cancel()
		r.slots.change(slotsCtx, step.Slots, in.Data)
	case reconcile.CatchUp:
		r.catchUp(ctx, in, step)
	case reconcile.SuspendArchiving:
		return r.suspendArchiving(ctx, in.State.Applied.Config)
	case reconcile.RestoreArchive:
		return r.restoreArchive(ctx, in, step)
	case reconcile.Replay:
		return r.replay(ctx, in, step)
	case reconcile.CreateTimeline:
		return r.createTimeline(ctx, in, step.DB)
	}

	// No acknowledged commit depends on the first three phases, so they only log their failures.
	if ctx.Err() == nil {
		r.apply(reconcile.PromotionAdvanced(step.DB, step.Phase, nil))
	}
	return ctx.Err()
}

// awaitLastWAL waits until the old master has sent all of its WAL. Its keeper, if it is of this version, shuts
// PostgreSQL down at once.
func (r *reconciler) awaitLastWAL(ctx context.Context) {
	r.log.Info("elected while the old master still sends WAL, waiting for it to stop",
		zap.Duration("timeout", lastWALTimeout))

	waitCtx, cancel := context.WithTimeout(ctx, lastWALTimeout)
	defer cancel()
	err := r.monitor.Await(waitCtx, func(o postgresql.Observation) bool { return !o.ReceiverUp })
	if err != nil && ctx.Err() == nil {
		r.log.Warn("the old master still sends WAL, promoting anyway", zap.Error(err))
	}
}

// catchUp fetches the WAL that the step's peers have beyond the elected standby's.
func (r *reconciler) catchUp(ctx context.Context, in reconcile.Input, step reconcile.Promote) {
	standby := electedStandby{
		sql:     r.sql,
		process: r.process,
		address: net.JoinHostPort(step.DB.Status.ListenAddress, step.DB.Status.Port),
		clock:   r.clock,
		log:     r.log,
		streamFrom: func(ctx context.Context, peer *cluster.DB) error {
			return r.reload(ctx, reconcile.FetchFrom(in, step.DB, peer), true)
		},
		fetched: func(what string) { r.addToHistory(event.FetchedWAL, what) },
	}
	var peers []catchUpPeer
	for _, db := range step.Peers {
		source := postgresql.Source{Host: db.Status.ListenAddress, Port: db.Status.Port}
		peers = append(peers, catchUpPeer{db: db, source: r.credentials.AsSuperuser(source)})
	}

	// The sentinel replaces a master whose promotion has not advanced for convergenceTimeout.
	timeout := r.reader.View().Settings().ConvergenceTimeout.Duration / 2
	_ = r.monitor.WhileAdvancing(ctx, timeout, func(ctx context.Context) error {
		standby.catchUp(ctx, in.Observed.Position, peers)
		return ctx.Err()
	})
}

func (r *reconciler) suspendArchiving(ctx context.Context, applied conf.Config) error {
	if err := r.process.Reload(ctx, conf.SuspendArchiving(applied)); err != nil {
		return err
	}
	r.apply(reconcile.ArchivingSuspended)
	return nil
}

// restoreArchive restores the next segments of a standby cluster's archive. The phase is complete when there are no
// more, or if the standby has followed another member's promotion: the archive may have a timeline of that number.
func (r *reconciler) restoreArchive(ctx context.Context, in reconcile.Input, step reconcile.Promote) error {
	r.log.Info("replaying the rest of the archive before the promotion")
	creators, err := r.timelines.read(ctx, in.Data.Cluster.UID)
	if err != nil {
		return err
	}

	var fetched postgresql.FetchedWAL
	var replayed wal.LSN
	err = r.monitor.WhileAdvancing(ctx, 0, func(ctx context.Context) error {
		err := r.monitor.Await(ctx, func(o postgresql.Observation) bool {
			in.Observed = o
			return o.Primary || (o.AwaitsWAL && !o.ReceiverUp) // nothing else writes to pg_wal now
		})
		if err != nil || in.Observed.Primary || len(creators.Registered(in.Observed.TimelineID)) > 0 {
			return err
		}
		missing := in.MissingWAL(in.ExternalArchive().RestoreCommand)
		missing.Final = true
		fetched, replayed, err = r.restoreSegments(ctx, missing)
		if errors.Is(err, errNotReplayed) {
			// A restartpoint may have recycled a file under the name of the first segment, which has ended its offer
			// (protocol.md K26). That happens only once for each name.
			fetched, replayed, err = r.restoreSegments(ctx, missing)
		}
		return err
	})
	if errors.Is(err, errNotReplayed) { // replay ends early (protocol.md K22)
		step.Target = &reconcile.ReplayTarget{Timeline: in.Observed.TimelineID, Position: fetched.End}
		return r.replay(ctx, in, step)
	}
	if err != nil {
		return fmt.Errorf("restore the rest of the archive: %w", err)
	}

	if fetched.Segments >= postgresql.MaxFetchedSegments || replayed < fetched.End {
		return nil // the phase is repeated
	}
	r.apply(reconcile.PromotionAdvanced(step.DB, step.Phase, nil))
	return nil
}

// replay waits until the standby has reached its replay target. If replay ends earlier, it stops the instance.
func (r *reconciler) replay(ctx context.Context, in reconcile.Input, step reconcile.Promote) error {
	observed, target := in.Observed, step.Target
	if target == nil {
		found, err := r.replayTarget(ctx, step.DB, observed.Replayed)
		if err != nil {
			return fmt.Errorf("read the end of the WAL: %w", err)
		}
		r.apply(reconcile.PromotionAdvanced(step.DB, reconcile.CatchUp, &found))
		target = &found
	}
	if target.IsReached(observed) {
		return nil
	}

	timeout := r.reader.View().Settings().ConvergenceTimeout.Duration
	err := r.monitor.WhileAdvancing(ctx, timeout, func(ctx context.Context) (err error) {
		observed, err = r.awaitReplay(ctx, *target)
		return err
	})
	if err != nil {
		return fmt.Errorf("replay the WAL up to %s: %w", target.Position, err)
	}
	if target.IsReached(observed) {
		return nil
	}

	why := reconcile.ReplayEndsEarly(
		observed.Replayed, observed.TimelineID, target.Position, target.Timeline, in.Process.KeeperUID)
	if in.PauseID != "" {
		return errors.New(why.String()) // protocol.md S18
	}
	if err := r.stop(ctx, reconcile.Stop{Reason: why}); err != nil {
		return err
	}
	r.apply(reconcile.ReplayEndedEarly(step.DB.UID, why))
	return nil
}

// replayTarget returns how far the elected db must replay: to the last valid record on its disk, and to where it was
// when it was elected.
func (r *reconciler) replayTarget(
	ctx context.Context, db *cluster.DB, replayed wal.LSN,
) (reconcile.ReplayTarget, error) {
	timeline, end, err := r.dataDir.LastRecord(ctx, replayed)
	if err != nil {
		return reconcile.ReplayTarget{}, err
	}
	target := reconcile.ReplayTarget{Timeline: max(timeline, reconcile.ElectedTimeline(db)), Position: max(end, replayed)}

	// The elected position may be inside a record of which the rest never arrived. Replay then ends before it.
	if elected := db.Status.XLogPos; elected > target.Position {
		complete, err := r.dataDir.HasWALUpTo(ctx, elected)
		if err != nil {
			return reconcile.ReplayTarget{}, err
		}
		if !complete {
			target.Position = elected
		}
	}
	return target, nil
}

// awaitReplay returns the first observation in which replay has reached the target, or has found no further WAL for
// replayStallTimeout.
func (r *reconciler) awaitReplay(ctx context.Context, target reconcile.ReplayTarget) (postgresql.Observation, error) {
	var last postgresql.Observation
	var stalledAt wal.LSN
	var stalledSince mono.Time
	err := r.monitor.Await(ctx, func(o postgresql.Observation) bool {
		last = o
		switch {
		case o.Primary, target.IsReached(o):
			return true
		case !o.AwaitsWAL:
			return false
		case o.Replayed == stalledAt:
			return r.clock.Since(stalledSince) > replayStallTimeout
		}

		// After the end of streaming, it reads pg_wal again only when wal_retrieve_retry_interval has passed.
		if err := r.process.WakeRecovery(ctx); err != nil {
			r.log.Debug("cannot wake recovery for the promotion", zap.Error(err))
		}
		stalledAt, stalledSince = o.Replayed, r.clock()
		return false
	})
	if err == nil && last.Primary {
		err = errors.New("the instance has been promoted meanwhile")
	}
	return last, err
}

// createTimeline records the promotion in the store and on disk, and then promotes the instance. The other standbys
// have been following it since the election, so they may be on the new timeline at once (protocol.md K7).
func (r *reconciler) createTimeline(ctx context.Context, in reconcile.Input, db *cluster.DB) error {
	observed := r.monitor.Observation()
	if !observed.IsStandby() {
		return errors.New("the timeline of the standby is unknown")
	}
	p := state.Promotion{
		DB:           db.UID,
		Timeline:     observed.TimelineID,
		Position:     observed.Position,
		Created:      observed.TimelineID + 1,
		StaleSenders: true,
	}

	if err := r.timelines.AddMasterAsCreator(ctx, in.Data.Cluster.UID, p.Created, p.DB); err != nil {
		return fmt.Errorf("register timeline %d: %w", p.Created, err)
	}
	if err := r.stored.Update(func(s *state.State) { s.Promotion, s.Followed.Standby = p, false }); err != nil {
		return err
	}
	r.apply(reconcile.TimelineRegistered(p.Created))

	r.log.Info("promoting to master",
		zap.String("db", p.DB), zap.Stringer("lsn", p.Position), zap.Uint64("timeline", p.Timeline))
	r.monitor.Record(monitor.Promoting{Timeline: p.Created})
	timeout := r.reader.View().Settings().ConvergenceTimeout.Duration
	if err := r.monitor.WhileAdvancing(ctx, timeout, r.process.Promote); err != nil {
		return err
	}
	r.log.Info("promoted", zap.String("db", p.DB))
	return nil
}

// registerTimeline executes reconcile.RegisterTimeline. That is needed if the timeline was not registered before the
// promotion, or has turned out to be another one.
func (r *reconciler) registerTimeline(ctx context.Context, in reconcile.Input, timeline uint64) error {
	dbUID := in.Stored.DB.UID
	err := r.stored.Update(func(s *state.State) {
		if s.Promotion.DB != dbUID {
			s.Promotion = state.Promotion{DB: dbUID}
		}
		s.Promotion.Created = timeline
	})
	if err != nil {
		return err
	}

	err = store.ErrConflict
	for errors.Is(err, store.ErrConflict) {
		err = r.timelines.AddCreator(ctx, in.Data.Cluster.UID, timeline, dbUID)
	}
	if err != nil {
		return fmt.Errorf("register timeline %d: %w", timeline, err)
	}
	r.apply(reconcile.TimelineRegistered(timeline))
	return nil
}
