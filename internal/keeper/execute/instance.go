package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

const (
	// stopTimeout is how long a fast shutdown may make no progress before it becomes an immediate one.
	stopTimeout = time.Minute
	// unresponsiveStopTimeout replaces it if the instance ignores new connections, and so may ignore the signal too.
	unresponsiveStopTimeout = 5 * time.Second
	// abortedSwitchoverStopTimeout replaces it after an aborted switchover. The shutdown has had seconds already, no
	// user is connected, and clients are waiting.
	abortedSwitchoverStopTimeout = time.Second
	// checkpointPollInterval is how often the progress of a shutdown is inspected.
	checkpointPollInterval = 250 * time.Millisecond

	// readyTimeout is how long a start waits for the instance to accept connections. After that the loop continues,
	// so that it notices changes of the cluster data.
	readyTimeout = 2 * time.Second
)

// start executes reconcile.Start.
func (r *reconciler) start(ctx context.Context, run reconcile.Run) error {
	asMaster := run.StartsMaster(r.reader.View().Data)
	lost, err := r.lostWAL.LostPosition(ctx, run, asMaster)
	if _, diskFailed := errors.AsType[*stateWriteError](err); diskFailed {
		r.apply(reconcile.StartFailed(stableMessage(err), nil)) // PostgreSQL would fail on that disk too
	}
	if err != nil {
		return err
	}
	if lost != 0 && asMaster {
		r.apply(reconcile.MasterLostWAL(run.DB.UID))
		r.statusChanged.Notify()
		return nil
	}

	if run.Mode == conf.Primary {
		// Another DB may have been elected while the WAL was read (protocol.md K2).
		if err := r.reader.ReadClusterData(ctx); err != nil {
			return err
		}
		if master := r.status.load().masterDB(); master == nil || master.UID != run.DB.UID {
			return clusterview.ErrStepObsolete
		}
	}

	r.log.Info("starting postgres", zap.String("db", run.DB.UID), zap.String("as", string(run.Mode)))
	err = r.launch(ctx, run)
	if err != nil && ctx.Err() == nil {
		lastGood := r.apply(reconcile.StartFailed(stableMessage(err), &run)).LastGood
		if reverted := lastGood.Reverted(run.DB); len(reverted) > 0 {
			r.log.Error("postgres does not start with the changed parameters, reverting them",
				zap.Strings("parameters", cluster.SortedKeys(reverted)))
		}
	}
	return err
}

// stableMessage returns the message of err without the name of a temporary file, which differs at each attempt.
func stableMessage(err error) string {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Sprintf("%s in %s: %v", pathErr.Op, filepath.Dir(pathErr.Path), pathErr.Err)
	}
	return err.Error()
}

// launch starts the postmaster, and waits briefly for it to accept connections.
func (r *reconciler) launch(ctx context.Context, run reconcile.Run) error {
	defer func() {
		if !errors.Is(ctx.Err(), context.Canceled) { // otherwise another start follows at once
			r.apply(reconcile.DowntimeEnded)
		}
	}()
	r.resetInstance()
	r.apply(reconcile.StartBegun(run))
	r.monitor.Record(monitor.Starting{})

	standbySignal := r.monitor.Observation().StandbySignal
	err := r.stored.Update(func(s *state.State) {
		s.LockedOutDB = run.LockedOutDB()
		run.Record(s, standbySignal)
	})
	if err != nil {
		return err
	}
	r.removeIncompleteRecord(ctx, run.UpstreamHistory)
	if err := r.process.Start(ctx, run.Config, false); err != nil {
		return err
	}

	r.apply(reconcile.Started(run, r.clock()))
	logIgnoredSettings(r.transitions, r.input(), run.DB)

	readyCtx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := r.process.WaitReady(readyCtx); err != nil {
		if dir, inspectErr := r.dataDir.Inspect(ctx); inspectErr == nil && !dir.Running {
			r.resetInstance()
			return err
		}
		r.log.Debug("postgres does not accept connections yet", zap.Error(err))
	}
	return nil
}

// removeIncompleteRecord removes from a stopped standby the record that its upstream has abandoned at a fork
// (protocol.md K25). It only logs a failure, because a standby that can't stream may still have to be elected.
func (r *reconciler) removeIncompleteRecord(ctx context.Context, history []cluster.TimelineHistory) {
	if len(history) == 0 {
		return
	}
	switch position, err := r.dataDir.RemoveIncompleteRecord(ctx, history); {
	case err != nil:
		r.log.Warn("cannot remove an incomplete WAL record, the standby may be unable to stream", zap.Error(err))
	case position != 0:
		r.log.Info("removed an incomplete WAL record at which the timeline has ended", zap.Stringer("lsn", position))
	}
}

// stop executes reconcile.Stop.
func (r *reconciler) stop(ctx context.Context, step reconcile.Stop) error {
	r.log.Info("stopping postgres", zap.Stringer("why", step.Reason))
	r.apply(reconcile.StopBegun(step, time.Time{}))
	defer r.resetInstance()

	switch step.Method {
	case reconcile.FinishShutdown:
		return r.shutDown(ctx, postgresql.Fast, abortedSwitchoverStopTimeout)
	case reconcile.StopAfterArchiving:
		return r.shutDown(ctx, postgresql.Fast, stopTimeout)
	default:
		return r.shutDown(ctx, postgresql.FastWithoutArchiver, stopTimeout)
	}
}

// restart executes reconcile.Restart. The restart is published before the stop, and in every report until the next
// start, so that the instance is not taken for dead.
func (r *reconciler) restart(ctx context.Context, in reconcile.Input, step reconcile.Restart) error {
	err := r.canceler.run(ctx, in, func(ctx context.Context) error {
		if step.Primary && step.LoginsBroken {
			return nil // a checkpoint needs a new connection
		}
		if step.Primary {
			return r.sql.Checkpoint(ctx, true) // otherwise the shutdown writes everything while clients wait
		}
		drainStandby(ctx, r.reader.View(), r.store, r.log, func() {
			r.apply(reconcile.DrainBegun)
			r.statusChanged.Notify()
		})
		return cmp.Or(r.reader.ReadClusterData(ctx), ctx.Err()) // it may have been elected meanwhile
	})

	op, _ := r.input().PendingOperation(cluster.OpRestart)
	if err == nil {
		r.apply(reconcile.RestartAnnounced(step.Reason, op))
		if err = r.publisher.Publish(ctx); err != nil {
			err = fmt.Errorf("announce the restart: %w", err)
		}
	}
	if err != nil {
		r.apply(reconcile.RestartCanceled(op))
		r.statusChanged.Notify()
		return fmt.Errorf("not restarting: %w", err)
	}

	r.log.Info("Restarting postgres", zap.Stringer("why", step.Reason)) // the message is that of 0.17
	r.apply(reconcile.StopBegun(step, time.Now()))
	defer r.resetInstance()
	return r.shutDown(ctx, postgresql.FastAfterArchiveCommand, stopTimeout) // the archiver resumes later
}

// stopAndReset stops an instance that a step has run for its own purposes.
func (r *reconciler) stopAndReset(ctx context.Context) error {
	defer r.resetInstance()
	return r.shutDown(ctx, postgresql.Fast, stopTimeout)
}

// shutDown stops the instance in the given mode, and in immediate mode after the timeout without progress.
func (r *reconciler) shutDown(ctx context.Context, mode postgresql.StopMode, timeout time.Duration) error {
	if r.monitor.Observation().Login().IsFatal() {
		timeout = min(timeout, unresponsiveStopTimeout)
	}

	err := r.whileCheckpointing(ctx, timeout, func(ctx context.Context) error { return r.process.Stop(ctx, mode) })
	if err == nil || ctx.Err() != nil {
		return err
	}

	r.log.Warn("postgres did not stop in time, stopping it immediately", zap.Error(err))
	immediateCtx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	return r.process.Stop(immediateCtx, postgresql.Immediate)
}

// whileCheckpointing calls stop with a context that ends when the checkpointer has written nothing for the timeout.
// Crash recovery would take longer than the rest of a shutdown checkpoint.
func (r *reconciler) whileCheckpointing(
	ctx context.Context, timeout time.Duration, stop func(context.Context) error,
) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	deadline := time.AfterFunc(timeout, cancel)
	defer deadline.Stop()

	watcher.Go(func() {
		written := uint64(math.MaxUint64) // the first value includes earlier checkpoints
		for mono.Sleep(ctx, checkpointPollInterval) {
			if dir, err := r.dataDir.Inspect(ctx); err == nil {
				if dir.CheckpointedMiB > written {
					deadline.Reset(timeout)
				}
				written = dir.CheckpointedMiB
			}
		}
	})
	err := stop(ctx)
	if err != nil && !deadline.Stop() {
		return fmt.Errorf("no progress for %s: %w", timeout, err)
	}
	return err
}

// resetInstance discards what is known about the instance that was running.
func (r *reconciler) resetInstance() {
	r.apply(reconcile.Stopped)
}
