package execute

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
)

const (
	// promotionSlotsTimeout limits how long the creation of the slots delays a promotion.
	promotionSlotsTimeout = time.Second
	// LastWALTimeout is how long a standby that was elected by a sentinel of 0.17 waits for the old master to stop.
	LastWALTimeout = 2 * time.Second
	// replayStallTimeout is how long replay may wait for WAL that the data should have, after it was woken.
	replayStallTimeout = 3 * time.Second
)

// promoter executes the phases of a promotion. reconcile.Promote lists the steps before and after them.
type promoter struct {
	process interface {
		recoveryWaker
		Reload(ctx context.Context, c conf.Config) error
		TerminateWALReceiver(pid int)
		Promote(ctx context.Context) error
	}
	sql     catchUpClient
	dataDir interface {
		LastRecord(ctx context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error)
		HasWALUpTo(ctx context.Context, position wal.LSN) (bool, error)
	}
	credentials Credentials
	dialPeer    peer.DialFunc // may be nil

	instance interface {
		stop(ctx context.Context, step reconcile.Stop) error
	}
	reloader interface {
		reload(ctx context.Context, step reconcile.Reload, confirm bool) error
	}
	slots interface {
		change(ctx context.Context, step reconcile.ChangeSlots, cd *cluster.ClusterData)
		mark(ctx context.Context, names []string)
	}
	walFetcher *walFetcher
	timelines  *timelineRegistry

	reader  *clusterview.Reader
	monitor *monitor.Monitor
	stored  *statefile.Store
	memory  *Memory
	history *progress.History
	log     *zap.Logger
	clock   mono.Clock
}

// promote executes one phase of reconcile.Promote. The cases and the functions below are in the phases' order.
func (p *promoter) promote(ctx context.Context, in reconcile.Input, step reconcile.Promote) error {
	switch step.Phase {
	case reconcile.AwaitLastWAL:
		p.awaitLastWAL(ctx)
	case reconcile.Detach:
		return p.detach(ctx, step.DB)
	case reconcile.CreateSlots:
		slotsCtx, cancel := context.WithTimeout(ctx, promotionSlotsTimeout)
		defer cancel()
		p.slots.change(slotsCtx, step.Slots, in.Data)
		p.slots.mark(slotsCtx, step.Markers)
	case reconcile.CatchUp:
		p.catchUp(ctx, in, step)
	case reconcile.SuspendArchiving:
		return p.suspendArchiving(ctx, in.State.Applied.Config)
	case reconcile.ReplayArchive:
		return p.replayArchive(ctx, in, step)
	case reconcile.Replay:
		return p.replay(ctx, in, step)
	case reconcile.AwaitReadLease:
		return p.awaitReadLease(ctx, in, step.DB)
	case reconcile.CreateTimeline:
		return p.createTimeline(ctx, in, step.DB)
	}

	// No acknowledged commit depends on the phases that get here, so they only log their failures.
	if ctx.Err() == nil {
		p.memory.apply(reconcile.PromotionAdvanced(step.DB, step.Phase))
	}
	return ctx.Err()
}

// awaitLastWAL waits until the old master has sent all of its WAL. A keeper of this version shuts a replaced
// master down at once.
func (p *promoter) awaitLastWAL(ctx context.Context) {
	p.log.Info("elected while the old master still sends WAL, waiting for it to stop",
		zap.Duration("timeout", LastWALTimeout))

	waitCtx, cancel := context.WithTimeout(ctx, LastWALTimeout)
	defer cancel()
	err := p.monitor.Await(waitCtx, func(o postgresql.Observation) bool { return !o.ReceiverUp })
	if err != nil && ctx.Err() == nil {
		p.log.Warn("the old master still sends WAL, promoting anyway", zap.Error(err))
	}
}

// catchUp fetches the WAL that the step's peers have beyond the elected standby's.
func (p *promoter) catchUp(ctx context.Context, in reconcile.Input, step reconcile.Promote) {
	standby := electedStandby{
		sql:     p.sql,
		process: p.process,
		address: net.JoinHostPort(step.DB.Status.ListenAddress, step.DB.Status.Port),
		clock:   p.clock,
		log:     p.log,
		streamFrom: func(ctx context.Context, from *cluster.DB) error {
			return p.reloader.reload(ctx, reconcile.FetchFrom(in, step.DB, from), true)
		},
		fetched: func(what string) { p.history.Add(event.FetchedWAL, what) },
	}
	var peers []catchUpPeer
	for _, db := range step.Peers {
		source := postgresql.Source{Host: db.Status.ListenAddress, Port: db.Status.Port}
		peers = append(peers, catchUpPeer{db: db, source: p.credentials.AsSuperuser(source)})
	}

	// The sentinel replaces a master whose promotion has not advanced for convergenceTimeout.
	timeout := p.reader.View().Settings().ConvergenceTimeout.Duration / 2
	_ = p.monitor.WhileAdvancing(ctx, timeout, func(ctx context.Context) error {
		standby.catchUp(ctx, in.Observed.Position, peers)
		return ctx.Err()
	})
}

func (p *promoter) suspendArchiving(ctx context.Context, applied conf.Config) error {
	if err := p.process.Reload(ctx, conf.SuspendArchiving(applied)); err != nil {
		return err
	}
	p.memory.apply(reconcile.ArchivingSuspended)
	return nil
}

// replayArchive replays the next segments of a standby cluster's archive. The phase is complete when there are no
// more, or if the standby has followed another member's promotion: the archive may have a timeline of that number.
func (p *promoter) replayArchive(ctx context.Context, in reconcile.Input, step reconcile.Promote) error {
	p.log.Info("replaying the rest of the archive before the promotion")
	creators, err := p.timelines.read(ctx, in.Data.Cluster.UID)
	if err != nil {
		return err
	}

	var fetched postgresql.FetchedWAL
	var replayed wal.LSN
	err = p.monitor.WhileAdvancing(ctx, 0, func(ctx context.Context) error {
		err := p.monitor.AwaitReplay(ctx, func(o postgresql.Observation) bool {
			in.Observed = o
			return o.Primary || (o.AwaitsWAL && !o.ReceiverUp) // nothing else writes to pg_wal now
		})
		if err != nil || in.Observed.Primary || len(creators.Registered(in.Observed.TimelineID)) > 0 {
			return err
		}
		missing := in.MissingWAL(in.ExternalArchive().RestoreCommand)
		missing.Final = true
		fetched, replayed, err = p.walFetcher.fetchAndReplay(ctx, missing)
		if errors.Is(err, errNotReplayed) {
			// A restartpoint may have recycled a file under the name of the first segment. PostgreSQL then doesn't install
			// the fetched segment (protocol.md K26). Such a file is created only once for each name, so one retry is enough.
			fetched, replayed, err = p.walFetcher.fetchAndReplay(ctx, missing)
		}
		return err
	})
	if errors.Is(err, errNotReplayed) { // replay ends early (protocol.md K22)
		step.Target = &reconcile.ReplayTarget{Timeline: in.Observed.TimelineID, Position: fetched.End}
		return p.replay(ctx, in, step)
	}
	if err != nil {
		return fmt.Errorf("restore the rest of the archive: %w", err)
	}

	if fetched.Segments >= postgresql.MaxFetchedSegments || replayed < fetched.End {
		return nil // the phase is repeated
	}
	p.memory.apply(reconcile.PromotionAdvanced(step.DB, step.Phase))
	return nil
}

// replay waits until the standby has reached its replay target. If replay ends earlier, it stops the instance.
func (p *promoter) replay(ctx context.Context, in reconcile.Input, step reconcile.Promote) error {
	observed, target := in.Observed, step.Target
	if target == nil {
		found, err := p.replayTarget(ctx, step.DB, observed.Replayed)
		if err != nil {
			return fmt.Errorf("read the end of the WAL: %w", err)
		}
		p.memory.apply(reconcile.ReplayTargetFound(step.DB, found))
		target = &found
	}
	if target.IsReached(observed) {
		return nil
	}

	timeout := p.reader.View().Settings().ConvergenceTimeout.Duration
	err := p.monitor.WhileAdvancing(ctx, timeout, func(ctx context.Context) (err error) {
		observed, err = p.awaitReplay(ctx, *target)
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
	if err := p.instance.stop(ctx, reconcile.Stop{Reason: why}); err != nil {
		return err
	}
	p.memory.apply(reconcile.ReplayEndedEarly(step.DB.UID, why))
	return nil
}

// replayTarget returns how far the elected db must replay: to the last valid record on its disk, and to where it was
// when it was elected.
func (p *promoter) replayTarget(
	ctx context.Context, db *cluster.DB, replayed wal.LSN,
) (reconcile.ReplayTarget, error) {
	timeline, end, err := p.dataDir.LastRecord(ctx, replayed)
	if err != nil {
		return reconcile.ReplayTarget{}, err
	}
	target := reconcile.ReplayTarget{Timeline: max(timeline, reconcile.ElectedTimeline(db)), Position: max(end, replayed)}

	// The elected position may be inside a record of which the rest never arrived. Replay then ends before it.
	if elected := db.Status.XLogPos; elected > target.Position {
		complete, err := p.dataDir.HasWALUpTo(ctx, elected)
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
func (p *promoter) awaitReplay(ctx context.Context, target reconcile.ReplayTarget) (postgresql.Observation, error) {
	var last postgresql.Observation
	var stalledAt wal.LSN
	var stalledSince mono.Time
	err := p.monitor.AwaitReplay(ctx, func(o postgresql.Observation) bool {
		last = o
		switch {
		case o.Primary, target.IsReached(o):
			return true
		case !o.AwaitsWAL:
			return false
		case o.Replayed == stalledAt:
			return p.clock.Since(stalledSince) > replayStallTimeout
		}

		// After the end of streaming, recovery reads pg_wal again only after wal_retrieve_retry_interval.
		if err := p.process.WakeRecovery(ctx); err != nil {
			p.log.Debug("cannot wake recovery for the promotion", zap.Error(err))
		}
		stalledAt, stalledSince = o.Replayed, p.clock()
		return false
	})
	if err == nil && last.Primary {
		err = errors.New("the instance has been promoted meanwhile")
	}
	return last, err
}

// createTimeline records the promotion in the store and on disk, and then promotes the instance. The other standbys
// have been following this one since the election, so they may be on the new timeline at once (protocol.md K7).
func (p *promoter) createTimeline(ctx context.Context, in reconcile.Input, db *cluster.DB) error {
	observed := p.monitor.Observation()
	if !observed.IsStandby() {
		return errors.New("the timeline of the standby is unknown")
	}
	promotion := state.Promotion{
		DB:           db.UID,
		Timeline:     observed.TimelineID,
		Position:     observed.Position,
		Created:      max(observed.TimelineID, observed.LaterHistoryFile) + 1, // PostgreSQL skips the known timelines
		StaleSenders: true,
	}

	// The skipped timelines are registered too, so that the standbys that have one as their target are isolated.
	for timeline := promotion.Timeline + 1; timeline <= promotion.Created; timeline++ {
		if err := p.timelines.addMasterAsCreator(ctx, in.Data.Cluster.UID, timeline, db.UID); err != nil {
			return fmt.Errorf("register timeline %d: %w", timeline, err)
		}
	}
	if err := p.stored.Update(state.PromotionBegun(promotion)); err != nil {
		return err
	}
	p.memory.apply(reconcile.TimelineRegistered(promotion.Created))

	p.log.Info("promoting to master",
		zap.String("db", db.UID), zap.Stringer("lsn", promotion.Position), zap.Uint64("timeline", promotion.Timeline))
	p.monitor.Record(monitor.Promoting{Timeline: promotion.Created})
	timeout := p.reader.View().Settings().ConvergenceTimeout.Duration
	// Without a session, the last segment may not have been replayed yet (protocol.md K32).
	err := p.monitor.UnlessReplayIsStuck(ctx, func(ctx context.Context) error {
		return p.monitor.WhileAdvancing(ctx, timeout, p.process.Promote)
	})
	if err != nil {
		return err
	}
	p.log.Info("promoted", zap.String("db", db.UID))
	if sw := in.Switchover; sw == nil || sw.Target != db.UID || sw.Phase != cluster.Electing {
		p.history.FailedOver()
	}
	return nil
}

// markLostSlots executes reconcile.MarkLostSlots.
func (p *promoter) markLostSlots(ctx context.Context, step reconcile.MarkLostSlots) error {
	p.slots.mark(ctx, step.Names)
	if ctx.Err() == nil {
		p.memory.apply(reconcile.SlotsMarked(step.DB, p.clock()))
	}
	return ctx.Err()
}

// registerTimeline executes reconcile.RegisterTimeline, which is needed if the timeline was not registered before the
// promotion, or has turned out to be another one.
func (p *promoter) registerTimeline(ctx context.Context, in reconcile.Input, timeline uint64) error {
	dbUID := in.Stored.DB.UID
	err := p.stored.Update(state.TimelineCreated(dbUID, timeline))
	if err != nil {
		return err
	}

	err = store.ErrConflict
	for errors.Is(err, store.ErrConflict) {
		err = p.timelines.addCreator(ctx, in.Data.Cluster.UID, timeline, dbUID)
	}
	if err != nil {
		return fmt.Errorf("register timeline %d: %w", timeline, err)
	}
	p.memory.apply(reconcile.TimelineRegistered(timeline))
	return nil
}
