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
	// maxPromotionInputAge is the time after which the preparations have made the step's input stale.
	maxPromotionInputAge = promotionSlotsTimeout / 2
	// lastWALTimeout is how long a standby that was elected by a sentinel of 0.17 waits for the old master to stop.
	lastWALTimeout = 2 * time.Second
	// replayStallTimeout is how long replay may wait for WAL that the data should have, after it was woken.
	replayStallTimeout = 3 * time.Second
)

// promote executes reconcile.Promote. After a slow preparation it returns without promoting, so that the step is
// decided again on a fresh read.
func (r *reconciler) promote(ctx context.Context, in reconcile.Input, step reconcile.Promote) error {
	if step.MayAwaitLastWAL && leaderRuns017(ctx, r.store) {
		r.apply(reconcile.LastWALAwaited{DB: step.DB})
		return awaitLastWAL(ctx, r.monitor, r.log)
	}

	began := r.clock()
	if !step.Slots.IsEmpty() {
		slotsCtx, cancel := context.WithTimeout(ctx, promotionSlotsTimeout)
		r.slots.change(slotsCtx, step.Slots)
		cancel()
	}
	reconfigured := step.CatchUp && r.fetchFromPeers(ctx, in, step)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if current := r.apply(reconcile.CaughtUp{DB: step.DB}); current.MustSuspendArchiving() {
		if err := r.loader.Reload(ctx, conf.SuspendArchiving(current.Applied.Config)); err != nil {
			return err
		}
		r.apply(reconcile.ArchivingSuspended{})
	}

	if replayed, err := r.replayAll(ctx, in, step.DB); !replayed {
		return err
	}

	sample := r.status.load().sample() // without one, the timeline is unknown
	if reconfigured || r.clock.Since(began) > maxPromotionInputAge || sample == nil {
		return nil
	}

	promotion := state.Promotion{
		DB:           step.DB.UID,
		Timeline:     sample.TimelineID,
		Position:     sample.Position,
		Created:      sample.TimelineID + 1,
		StaleSenders: true,
	}
	return r.createTimeline(ctx, in.Data.Cluster.UID, promotion)
}

// replayAll waits until the standby has replayed all that it must have before its promotion (doc/protocol.md K22), and
// reports whether it has. If replay ends earlier, it stops the instance.
func (r *reconciler) replayAll(ctx context.Context, in reconcile.Input, db *cluster.DB) (bool, error) {
	sample := r.status.load().sample()
	if sample == nil {
		return false, nil
	}
	target, err := r.replayTarget(ctx, db, sample.Replayed)
	if err != nil {
		return false, fmt.Errorf("read the end of the WAL: %w", err)
	}
	if target.IsReached(sample.TimelineID, sample.Replayed) {
		return true, nil
	}

	timeout := r.reader.View().Settings().ConvergenceTimeout.Duration
	err = r.monitor.WhileAdvancing(ctx, timeout, func(ctx context.Context) (err error) {
		sample, err = r.awaitReplay(ctx, target)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("replay the WAL up to %s: %w", target.Position, err)
	}
	if target.IsReached(sample.TimelineID, sample.Replayed) {
		return true, nil
	}

	why := reconcile.ReplayEndsEarly(
		sample.Replayed, sample.TimelineID, target.Position, target.Timeline, in.Process.KeeperUID)
	if in.PauseID != "" {
		return false, errors.New(why.String()) // doc/protocol.md K15
	}
	if err := r.stop(ctx, reconcile.Stop{Reason: why}); err != nil {
		return false, err
	}
	r.apply(reconcile.ReplayEndedEarly{DB: db.UID, Reason: why})
	return false, nil
}

// replayTarget returns how far the elected db must replay: to the last valid record on its disk, and to where it was
// when it was elected. That is determined once, because an old master that still runs may keep sending WAL.
func (r *reconciler) replayTarget(
	ctx context.Context, db *cluster.DB, replayed wal.LSN,
) (reconcile.ReplayTarget, error) {
	if known := r.state.get().Promotion.Target; known.Election == reconcile.ElectionOf(db) {
		return known, nil
	}
	timeline, end, err := r.dataDir.LastRecord(ctx, replayed)
	if err != nil {
		return reconcile.ReplayTarget{}, err
	}
	target := reconcile.ReplayTarget{
		Election: reconcile.ElectionOf(db),
		Timeline: max(timeline, reconcile.ElectedTimeline(db)),
		Position: max(end, replayed),
	}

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
	r.apply(reconcile.ReplayTargetFound(target))
	return target, nil
}

// awaitReplay returns the first sample in which replay has reached the target, or has found no further WAL for
// replayStallTimeout.
func (r *reconciler) awaitReplay(ctx context.Context, target reconcile.ReplayTarget) (*postgresql.Sample, error) {
	var sample *postgresql.Sample
	var stalledAt wal.LSN
	var stalledSince mono.Time
	err := r.monitor.Await(ctx, func(report postgresql.Observation) bool {
		sample = &report.Sample
		switch {
		case sample.Primary || target.IsReached(sample.TimelineID, sample.Replayed):
			return true
		case !sample.AwaitsWAL:
			return false
		case sample.Replayed == stalledAt:
			return r.clock.Since(stalledSince) > replayStallTimeout
		}

		// After the end of streaming, it reads pg_wal again only when wal_retrieve_retry_interval has passed.
		if err := r.process.WakeRecovery(ctx); err != nil {
			r.log.Debug("cannot wake recovery for the promotion", zap.Error(err))
		}
		stalledAt, stalledSince = sample.Replayed, r.clock()
		return false
	})
	if err == nil && sample.Primary {
		return nil, errors.New("the instance has been promoted meanwhile")
	}
	return sample, err
}

// createTimeline records the promotion in the store and on disk, and then promotes the instance. The other standbys
// have been following it since the election, so they may be on the new timeline at once (doc/protocol.md K7).
func (r *reconciler) createTimeline(ctx context.Context, clusterUID string, p state.Promotion) error {
	if err := r.timelines.AddMasterAsCreator(ctx, clusterUID, p.Created, p.DB); err != nil {
		return fmt.Errorf("register timeline %d: %w", p.Created, err)
	}
	if err := r.stored.Update(func(s *state.State) { s.Promotion, s.Followed.Standby = p, false }); err != nil {
		return err
	}
	r.apply(reconcile.TimelineRegistered{Timeline: p.Created})

	r.log.Info("promoting to master",
		zap.String("db", p.DB), zap.Stringer("lsn", p.Position), zap.Uint64("timeline", p.Timeline))
	r.monitor.ExpectTimeline(p.Created)
	timeout := r.reader.View().Settings().ConvergenceTimeout.Duration
	if err := r.monitor.WhileAdvancing(ctx, timeout, r.process.Promote); err != nil {
		return err
	}
	r.log.Info("promoted", zap.String("db", p.DB))
	return nil
}

// leaderRuns017 reports whether a sentinel of 0.17 leads. It elects while clients are still writing, for example after
// "stolonctl failkeeper".
func leaderRuns017(ctx context.Context, client *store.Client) bool {
	return errors.Is(client.Operations().CheckLeader(ctx), store.ErrOldLeader)
}

// awaitLastWAL waits until the old master has sent all of its WAL. Its keeper, if it is of this version, shuts
// PostgreSQL down at once. A standby that was promoted earlier would lack the last commits, and every DB that has them
// would need a resync (doc/protocol.md V5).
func awaitLastWAL(ctx context.Context, m *monitor.Monitor, logger *zap.Logger) error {
	logger.Info("elected while the old master still sends WAL, waiting for it to stop",
		zap.Duration("timeout", lastWALTimeout))

	waitCtx, cancel := context.WithTimeout(ctx, lastWALTimeout)
	defer cancel()
	err := m.Await(waitCtx, func(r postgresql.Observation) bool { return !r.ReceiverUp })
	if err != nil && ctx.Err() == nil {
		logger.Warn("the old master still sends WAL, promoting anyway", zap.Error(err))
	}
	return ctx.Err()
}

// fetchFromPeers fetches the WAL that other standbys have beyond the elected one's (doc/protocol.md K17). It reports
// whether it has changed the configuration of the instance.
func (r *reconciler) fetchFromPeers(ctx context.Context, in reconcile.Input, step reconcile.Promote) bool {
	reconfigured := false
	var peers []catchUpPeer
	for _, db := range step.Peers {
		peers = append(peers, catchUpPeer{
			Keeper: db.Spec.KeeperUID,
			Source: r.credentials.AsSuperuser(postgresql.Source{Host: db.Status.ListenAddress, Port: db.Status.Port}),
			StreamFrom: func(ctx context.Context) error {
				reconfigured = true
				return r.reload(ctx, reconcile.FetchFrom(in, step.DB, db), true)
			},
		})
	}

	standby := r.catchUp
	standby.Address = net.JoinHostPort(step.DB.Status.ListenAddress, step.DB.Status.Port)
	// The sentinel replaces a master whose promotion has not advanced for convergenceTimeout.
	timeout := r.reader.View().Settings().ConvergenceTimeout.Duration / 2
	_ = r.monitor.WhileAdvancing(ctx, timeout, func(ctx context.Context) error { // CatchUp logs its failures
		for _, f := range standby.CatchUp(ctx, in.Observed.Position, peers) {
			what := fmt.Sprintf("%d bytes from %s, up to %s", uint64(f.To-f.From), f.Keeper, f.To)
			r.addToHistory(event.FetchedWAL, what)
		}
		return ctx.Err()
	})
	return reconfigured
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
	r.apply(reconcile.TimelineRegistered{Timeline: timeline})
	return nil
}
