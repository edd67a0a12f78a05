package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// followTimeout is how long the data may go without WAL, once it accepts connections, before the
	// next method is tried.
	followTimeout = 20 * time.Second
	// stableSamples is the number of consecutive samples with a WAL receiver that proves streaming if
	// there is no new WAL.
	stableSamples = 20
)

// errPromotedExternally means that a user has promoted the standby while the keeper was checking
// whether it can follow.
var errPromotedExternally = errors.New("it was promoted manually in the meantime")

// tryData starts the local data and calls await. If either fails, it stops the instance, and returns the failure as
// dataErr, unless the host has caused it. Other data would then fail too, so the step is retried instead.
func (r *reconciler) tryData(
	ctx context.Context, run reconcile.Run, await func(context.Context) error,
) (dataErr, err error) {
	for range 2 { // only a repeated start has PostgreSQL's reason
		startCtx, cancel := context.WithTimeout(ctx, reconcile.LocalRecoveryTimeout)
		if dataErr = r.launch(startCtx, run); dataErr == nil {
			dataErr = await(ctx)
		}
		cancel()
		if !errors.Is(dataErr, postgresql.ErrStartFailed) {
			break
		}
	}
	if dataErr == nil {
		return nil, nil
	}

	err = errors.Join(r.stopAndReset(ctx), ctx.Err())
	if err == nil && postgresql.IsHostFailure(dataErr, r.oldData.path("postgres"), r.oldData.removeFirst) {
		r.apply(reconcile.ParametersSuspected(run))
		return nil, errors.New(stableMessage(dataErr))
	}
	return dataErr, err
}

// findWALEnd executes reconcile.FindWALEnd, which gives the monitor the exact end. If the data fails to recover, the
// end stays unknown for this DB. With forced, an operator has asked for a base backup, which no failure prevents.
func (r *reconciler) findWALEnd(ctx context.Context, step reconcile.FindWALEnd, forced bool) error {
	r.log.Info("recovering the local data to find the end of its WAL", zap.String("db", step.DB.UID))
	recoveryErr, err := r.tryData(ctx, step.Run, func(ctx context.Context) error {
		return r.monitor.WhileAdvancing(ctx, reconcile.LocalRecoveryTimeout, r.awaitWALEnd)
	})
	if forced && err != nil {
		recoveryErr, err = err, nil
	}
	if err := errors.Join(err, r.stopAndReset(ctx), ctx.Err()); err != nil {
		return err
	}

	if recoveryErr != nil {
		r.apply(reconcile.RejoinFailed(step))
		r.log.Warn("the local data failed to recover, so the end of its WAL is unknown", zap.Error(recoveryErr))
		return nil
	}
	end := r.monitor.Observation().WALEnd
	r.log.Info("the local data was recovered", zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
	return nil
}

func (r *reconciler) awaitWALEnd(ctx context.Context) error {
	if err := r.waitStarted(ctx); err != nil {
		return err
	}

	err := r.monitor.Await(ctx, func(o postgresql.Observation) bool { return o.WALEnd.Exact || o.Primary })
	if err != nil {
		return err
	}
	if !r.monitor.Observation().WALEnd.Exact {
		return errPromotedExternally
	}
	return nil
}

// follow starts the data, whose WAL is a prefix of the followed DB's, as a standby. It returns false if
// the data doesn't stream after all. Until it streams, the data still belongs to its old DB, so an
// interruption loses nothing.
func (r *reconciler) follow(ctx context.Context, run reconcile.Run) (bool, error) {
	end := r.monitor.Observation().WALEnd
	followErr, err := r.tryData(ctx, run, func(ctx context.Context) error { return r.waitForWAL(ctx, end.Position) })
	if err != nil {
		return false, err
	}
	if followErr == nil {
		r.log.Info("rejoined with the existing data",
			zap.String("db", run.DB.UID), zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
		return true, nil
	}

	if status, err := r.dataDir.Inspect(ctx); err != nil || !status.StandbySignal {
		return false, errors.Join(followErr, cmp.Or(err, errPromotedExternally))
	}
	r.monitor.Record(monitor.FollowFailed{End: end})
	r.log.Warn("the local data has not diverged, but does not stream", zap.Error(followErr))
	return false, nil
}

// rewind tries pg_rewind. It returns false if a base backup is needed after all. An unavailable source
// is an error, and so is retried: a base backup would need it too.
func (r *reconciler) rewind(
	ctx context.Context, run reconcile.Run, followed *cluster.DB, from postgresql.Source,
) (bool, error) {
	from = r.credentials.AsSuperuser(from)
	err := r.dataDir.PrepareRewind(ctx, from)
	if errors.Is(err, postgresql.ErrCannotRewind) {
		r.log.Warn("pg_rewind can't be used, falling back to a base backup", zap.Error(err))
		return false, ctx.Err()
	}
	if err != nil {
		return false, err
	}

	// From here on the old data is no longer intact.
	err = r.stored.Update(func(s *state.State) { s.Rejoin = state.Rejoin{} })
	if err != nil {
		return false, err
	}
	end := r.monitor.Observation().WALEnd
	r.monitor.Record(monitor.Rewriting{})
	defer r.conditions.activity.setTransfer(nil)
	if err := r.dataDir.Rewind(ctx, from, r.recordTransferProgress); err != nil {
		r.log.Warn("pg_rewind failed, falling back to a base backup", zap.Error(err))
		return false, ctx.Err()
	}
	r.log.Warn("pg_rewind has discarded what this keeper had written after the timelines diverged",
		zap.String("db", run.DB.UID), zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
	if err := r.stored.Update(func(s *state.State) { s.Rejoin.Rewound = run.DB.UID }); err != nil {
		return false, err
	}

	// The source may have removed the WAL since the divergence. Unless it is known to have the DB's slot, only a WAL
	// receiver that stays up shows that the DB has joined (protocol.md L5).
	var beyond wal.LSN
	if followed.Status.CurrentGeneration < followed.Generation {
		beyond = math.MaxUint64
	}
	followErr, err := r.tryData(ctx, run, func(ctx context.Context) error { return r.waitForWAL(ctx, beyond) })
	if failure := cmp.Or(followErr, err); failure != nil {
		r.log.Warn("the rewound instance does not stream, falling back to a base backup", zap.Error(failure))
		return false, err
	}
	r.log.Info("pg_rewind succeeded", zap.String("db", run.DB.UID))
	return true, nil
}

// waitForWAL waits until the standby streams beyond position. A running WAL receiver proves nothing
// yet: it also runs briefly if the upstream rejects the request.
func (r *reconciler) waitForWAL(ctx context.Context, position wal.LSN) error {
	if err := r.waitReady(ctx); err != nil {
		return err
	}

	samples := 0
	streams := func(o postgresql.Observation) bool {
		if !o.ReceiverUp {
			samples = 0
			return false
		}
		samples++
		return o.Replayed > position || samples > stableSamples
	}
	err := r.monitor.WhileAdvancing(ctx, followTimeout, func(ctx context.Context) error {
		return r.monitor.Await(ctx, streams)
	})
	if err != nil {
		return fmt.Errorf("no WAL was received: %w", err)
	}
	return nil
}
