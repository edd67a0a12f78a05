package execute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// followTimeout is how long the data may go without WAL, while it answers queries, before the
	// next method is tried.
	followTimeout = 20 * time.Second
	// maxSampleAge is how old the last sample may be for the instance to count as answering.
	maxSampleAge = 2 * time.Second
	// stableSamples is the number of consecutive samples with a WAL receiver that proves streaming if
	// there is no new WAL.
	stableSamples = 20
)

// errPromotedExternally means that a user has promoted the standby while the keeper was checking
// whether it can follow.
var errPromotedExternally = errors.New("it was promoted manually in the meantime")

// errUnloggedHints is the reason of protocol.md K47. It also stands for WAL since the fork that is no longer there.
var errUnloggedHints = errors.New("it has replayed transactions that the master lacks, or can't rule that out, " +
	"and pg_rewind could leave their rows wrong")

// tryData starts the local data and calls await. If either fails, tryData stops the instance, and finds the data
// unsuitable unless the host has caused the failure.
func (r *rejoiner) tryData(ctx context.Context, run reconcile.Run, await func(context.Context) error) outcome {
	// The postmaster captures PostgreSQL's messages only at a start that follows a failed one. The second start
	// therefore provides the error by which IsHostFailure distinguishes a failure of the host from one of the data.
	var dataErr error
	for range 2 {
		startCtx, cancel := context.WithTimeout(ctx, reconcile.LocalRecoveryTimeout)
		if dataErr = r.instance.launch(startCtx, run); dataErr == nil {
			dataErr = await(ctx)
		}
		cancel()
		if !errors.Is(dataErr, postgresql.ErrStartFailed) {
			break
		}
	}
	if dataErr == nil {
		return success()
	}

	if err := errors.Join(r.instance.stopAndReset(ctx), ctx.Err()); err != nil {
		return retry(err)
	}
	return r.judgeFailedStart(run, dataErr)
}

// judgeFailedStart finds the data unsuitable, unless the host has caused the error.
func (r *rejoiner) judgeFailedStart(run reconcile.Run, err error) outcome {
	if postgresql.IsHostFailure(err, r.oldData.path("postgres"), r.withoutAside) {
		r.memory.apply(reconcile.ParametersSuspected(run, err.Error()))
		return retry(errors.New(stableMessage(err)))
	}
	return unsuitable(err)
}

// tryStreaming starts the local data as a standby, and waits until it streams beyond position. A failure is attributed
// to the data only if the source has admitted a replication login both before and after the attempt.
func (r *rejoiner) tryStreaming(
	ctx context.Context, run reconcile.Run, from postgresql.Source, position wal.LSN,
) outcome {
	logIn := func() error { return r.sql.CheckReplicationLogin(ctx, r.credentials.AsReplication(from)) }

	loginErr := logIn() // the source may admit the standby in a moment, so this doesn't prevent the attempt
	result := r.tryData(ctx, run, func(ctx context.Context) error { return r.waitForWAL(ctx, position) })
	if result.verdict != dataUnsuitable {
		return result
	}
	if loginErr == nil {
		loginErr = logIn()
	}
	if loginErr != nil {
		return retry(fmt.Errorf("log in to %s:%s: %w", from.Host, from.Port, loginErr))
	}
	return result
}

// findWALEnd executes reconcile.FindWALEnd, which gives the monitor the exact end. If the data fails to recover, the
// end stays unknown for this DB. With forced, an operator has asked for a base backup, which no failure prevents.
func (r *rejoiner) findWALEnd(ctx context.Context, step reconcile.FindWALEnd, forced bool) error {
	r.log.Info("recovering the local data to find the end of its WAL", zap.String("db", step.DB.UID))
	result := r.tryData(ctx, step.Run, func(ctx context.Context) error {
		return r.monitor.WhileAdvancing(ctx, reconcile.LocalRecoveryTimeout, r.awaitWALEnd)
	})
	stopErr := errors.Join(r.instance.stopAndReset(ctx), ctx.Err())
	if result.verdict == mustRetry && !forced {
		return errors.Join(result.cause, stopErr)
	}
	if stopErr != nil {
		return stopErr
	}

	if result.verdict != succeeded {
		r.memory.apply(reconcile.WALEndNotFound(step.DB))
		r.log.Warn("the local data failed to recover, so the end of its WAL is unknown", zap.Error(result.cause))
		return nil
	}
	end := r.monitor.Observation().WALEnd
	r.log.Info("the local data was recovered", zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
	return nil
}

func (r *rejoiner) awaitWALEnd(ctx context.Context) error {
	if err := r.instance.waitStarted(ctx, r.memory.cannotRecover); err != nil {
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

// follow starts the data, whose WAL is a prefix of the followed DB's, as a standby. The data is
// unsuitable if it doesn't stream after all. It stays intact meanwhile, so an interruption loses nothing.
func (r *rejoiner) follow(ctx context.Context, run reconcile.Run, from postgresql.Source) outcome {
	end := r.monitor.Observation().WALEnd
	result := r.tryStreaming(ctx, run, from, end.Position)
	if result.verdict == succeeded {
		r.log.Info("rejoined with the existing data",
			zap.String("db", run.DB.UID), zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
	}
	if result.verdict != dataUnsuitable {
		return result
	}

	if status, err := r.dataDir.Inspect(ctx); err != nil || !status.StandbySignal {
		return retry(errors.Join(result.cause, cmp.Or(err, errPromotedExternally)))
	}
	r.monitor.Record(monitor.WALEndKnown{End: end})
	r.log.Warn("the local data has not diverged, but does not stream", zap.Error(result.cause))
	return result
}

// rewind runs pg_rewind, unless an earlier attempt has completed that, and starts the result as a standby.
func (r *rejoiner) rewind(
	ctx context.Context, step reconcile.Resync, followed *cluster.DB, from postgresql.Source,
) outcome {
	if !step.Rewound {
		superuser := r.credentials.AsSuperuser(from)
		result := r.prepareRewind(ctx, step, superuser)
		if result.verdict == dataUnsuitable {
			r.log.Warn("pg_rewind can't be used, falling back to a base backup", zap.Error(result.cause))
		}
		if result.verdict == succeeded {
			result = r.runRewind(ctx, step, superuser)
		}
		if result.verdict != succeeded {
			return result
		}
	}

	// The source may have removed the WAL since the divergence. Unless the source is known to have the DB's slot, only
	// a WAL receiver that stays up shows that the DB has joined. So no position is accepted as proof.
	var beyond wal.LSN
	if step.Rewound || followed.Status.CurrentGeneration < followed.Generation {
		beyond = math.MaxUint64
	}
	result := r.tryStreaming(ctx, step.Run, from, beyond)
	if result.verdict == dataUnsuitable {
		r.log.Warn("the rewound instance does not stream, falling back to a base backup", zap.Error(result.cause))
	}
	if result.verdict == succeeded {
		r.log.Info("pg_rewind succeeded", zap.String("db", step.DB.UID))
	}
	return result
}

// prepareRewind makes the data and the source ready for pg_rewind, and leaves the data intact. An unavailable source
// makes the step be retried, because a base backup needs the source too. If the source rejects only the superuser, the
// next method is tried, which needs only the replication role.
func (r *rejoiner) prepareRewind(ctx context.Context, step reconcile.Resync, from postgresql.Source) outcome {
	err := r.dataDir.CheckRewind(ctx, step.Fork.Master)
	if errors.Is(err, postgresql.ErrCannotRewind) {
		return unsuitable(err)
	}
	if err != nil {
		return retry(err)
	}

	if found := step.Found; found.Hints == reconcile.HintsUnlogged {
		isSafe, err := r.dataDir.HasNoTransactions(ctx, found.Own.Timeline, found.Fork(), found.Own.Position)
		if err != nil || !isSafe {
			return unsuitable(cmp.Or(err, errUnloggedHints))
		}
	}

	if step.Recovery != nil {
		if result := r.recoverCrash(ctx, *step.Recovery); result.verdict != succeeded {
			return result
		}
	}

	err = r.dataDir.PrepareRewind(ctx, from)
	if !errors.Is(err, postgresql.ErrLoginRejected) {
		return retryIf(err)
	}
	if r.sql.CheckReplicationLogin(ctx, r.credentials.AsReplication(from)) != nil {
		return retry(err)
	}

	// With strict access, the source may have added this host to pg_hba.conf between the two logins.
	err = r.dataDir.PrepareRewind(ctx, from)
	if errors.Is(err, postgresql.ErrLoginRejected) {
		return unsuitable(err)
	}
	return retryIf(err)
}

// runRewind runs pg_rewind. If that fails after it has connected, or after leftover files were removed for it
// (protocol.md K48), the data is of no use.
func (r *rejoiner) runRewind(ctx context.Context, step reconcile.Resync, from postgresql.Source) outcome {
	if err := r.stored.Update(state.RewindBegun); err != nil {
		return retry(err)
	}
	end := r.monitor.Observation().WALEnd
	r.monitor.Record(monitor.Rewriting{})
	defer r.activity.SetTransfer(nil)

	var removed bool
	var err error
	hasCrashed := step.Found.Role == reconcile.CrashedAsPrimary
	if hasCrashed {
		removed, err = r.dataDir.RemoveLeftoverFiles(ctx, step.Found.Own.Timeline, step.Found.Fork())
	}
	if err == nil {
		err = r.dataDir.Rewind(ctx, from, r.recordTransferProgress)
	}
	if errors.Is(err, postgresql.ErrRewindNotConnected) && !removed {
		r.monitor.Record(monitor.WALEndKnown{End: end})
		return retry(errors.Join(err, r.stored.Update(state.RewindNotStarted)))
	}
	if err == nil && hasCrashed {
		err = r.verifyRewound(ctx)
	}
	if err != nil {
		r.log.Warn("pg_rewind failed, falling back to a base backup", zap.Error(err))
		return unsuitable(err)
	}

	if !step.Found.Relation.IsContained() {
		r.log.Warn("pg_rewind has discarded what this keeper had written after the timelines diverged",
			zap.String("db", step.DB.UID), zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
	}
	return retryIf(r.stored.Update(state.RewindCompleted(step.FollowedDB)))
}

// verifyRewound checks that pg_rewind has changed the data. It also exits with 0 after "no rewind required" (main in
// pg_rewind.c), but then writes no backup label, and leaves the files of a crashed primary in place (protocol.md K34).
func (r *rejoiner) verifyRewound(ctx context.Context) error {
	status, err := r.dataDir.Inspect(ctx)
	if err == nil && !status.BackupLabel {
		return errors.New("it has left the data of the crashed primary unchanged")
	}
	return err
}

// awaitConsistency waits until the standby is ready. It fails early if recovery waits for WAL that the followed DB has
// removed.
func (r *rejoiner) awaitConsistency(ctx context.Context) error {
	var previous string
	return r.instance.waitReady(ctx, func(o postgresql.Observation) bool {
		// A false alarm would cost a base backup, so two observations must agree.
		waits := o.AwaitedSegment != "" && o.AwaitedSegment == previous
		previous = o.AwaitedSegment
		return waits && sourceHasRemoved(r.reader.View(), o.AwaitedSegment)
	})
}

// sourceHasRemoved reports whether the oldest WAL segment of the DB that the keeper's DB follows is a later one.
func sourceHasRemoved(view clusterview.View, segment string) bool {
	if view.DB() == nil {
		return false
	}
	source := conf.Followed(view.Data, view.DB())
	return source != nil && wal.WithoutTimeline(segment) < wal.WithoutTimeline(source.Status.OlderWalFile)
}

// waitForWAL waits until the standby streams beyond position. A running WAL receiver proves nothing
// yet: it also runs briefly if the upstream rejects the request.
func (r *rejoiner) waitForWAL(ctx context.Context, position wal.LSN) error {
	if err := r.awaitConsistency(ctx); err != nil {
		return err
	}

	samples, began := 0, r.clock()
	sampledAt := began
	streams := func(o postgresql.Observation) bool {
		sampledAt = r.clock()
		if !o.ReceiverUp {
			samples = 0
			return false
		}
		samples++
		return o.Replayed > position || samples > stableSamples
	}
	for {
		err := r.monitor.WhileAdvancing(ctx, followTimeout, func(ctx context.Context) error {
			return r.monitor.Await(ctx, streams)
		})
		if err == nil {
			return nil
		}

		// Only samples can show that no WAL arrives. Replay blocks them if it locks a catalog, and then waits for a
		// conflicting session until max_standby_streaming_delay has passed.
		isBlocked := r.clock.Since(sampledAt) > maxSampleAge
		switch {
		case !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
			return fmt.Errorf("no WAL was received: %w", err)
		case !isBlocked || r.clock.Since(began) > reconcile.LocalRecoveryTimeout:
			return fmt.Errorf("no WAL was received for %s", followTimeout)
		}
	}
}
