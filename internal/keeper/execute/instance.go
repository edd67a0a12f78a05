package execute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// StopTimeout is how long a fast shutdown may make no progress before it becomes an immediate one.
	StopTimeout = time.Minute
	// unresponsiveStopTimeout replaces StopTimeout if the instance ignores new connections, and so may ignore the
	// signal too, or if its commits hang, and so its backends may never exit.
	unresponsiveStopTimeout = 5 * time.Second
	// abortedSwitchoverStopTimeout replaces StopTimeout after an aborted switchover. The shutdown has had seconds
	// already, no user is connected, and clients are waiting.
	abortedSwitchoverStopTimeout = time.Second
	// checkpointPollInterval is how often the progress of a shutdown is inspected.
	checkpointPollInterval = 250 * time.Millisecond

	// readyTimeout is how long a start waits for the instance to accept connections. After that the loop continues,
	// so that it notices changes of the cluster data.
	readyTimeout = 2 * time.Second
)

// instance starts, stops and restarts the postmaster, for the steps with these names and for other units.
type instance struct {
	process interface {
		Start(ctx context.Context, c conf.Config, firstStart bool) error
		WaitReady(ctx context.Context) error
		Stop(ctx context.Context, mode postgresql.StopMode) error
	}
	sql     checkpointer
	dataDir interface {
		Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
		RemoveIncompleteRecord(ctx context.Context, history []wal.HistoryEntry) (wal.LSN, error)
	}
	archiver Archiver
	lostWAL  *lostWALDetector

	reader    *clusterview.Reader
	publisher *clusterview.Publisher
	monitor   *monitor.Monitor
	stored    *statefile.Store
	memory    *Memory
	inputs    inputSource
	canceler  *canceler

	statusChanged mono.Signal
	transitions   *log.Transitions
	log           *zap.Logger
	clock         mono.Clock

	backendsHang func() bool
}

// start executes reconcile.Start.
func (i *instance) start(ctx context.Context, in reconcile.Input, run reconcile.Run) error {
	if err := i.keepUnarchivedWAL(ctx, in, run.Mode); err != nil {
		return err
	}

	asMaster := run.StartsMaster(i.reader.View().Data)
	lost, err := i.lostWAL.lostPosition(ctx, run, asMaster, in.EndAtCrash())
	if _, diskFailed := errors.AsType[*statefile.WriteError](err); diskFailed {
		i.memory.apply(reconcile.StartFailed(stableMessage(err), nil)) // PostgreSQL would fail on that disk too
	}
	if err != nil {
		return err
	}
	if lost != 0 && asMaster {
		i.memory.apply(reconcile.MasterLostWAL(run.DB.UID))
		i.statusChanged.Notify()
		return nil
	}

	if run.Mode == conf.Primary {
		// Another DB may have been elected while the WAL was read (protocol.md K2).
		if err := i.reader.ReadClusterData(ctx); err != nil {
			return err
		}
		if master := i.reader.View().MasterDB(); master == nil || master.UID != run.DB.UID {
			return clusterview.ErrStepObsolete
		}
	}

	// This is not logged with the failure, which may yet turn out to have another cause (reconcile.StandbyMinimumsRead).
	if reverted := in.State.LastGood.Reverted(run.DB); len(reverted) > 0 {
		i.log.Error("postgres does not start with the changed parameters, reverting them",
			zap.Strings("parameters", cluster.SortedKeys(reverted)))
	}
	i.log.Info("starting postgres", zap.String("db", run.DB.UID), zap.String("as", string(run.Mode)))
	err = i.launch(ctx, run)
	if err != nil && ctx.Err() == nil {
		lastGood := i.memory.apply(reconcile.StartFailed(stableMessage(err), &run)).LastGood
		if len(lastGood.Reverted(run.DB)) == 0 && postgresql.IsTLSFailure(err.Error()) {
			i.transitions.LogTransition("tls", err.Error(), zap.ErrorLevel,
				"postgres stays down instead of using weaker TLS; correct the file or the ssl parameters", zap.Error(err))
		}
	}
	if err == nil {
		i.transitions.LogTransition("tls", "", zap.InfoLevel, "")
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
func (i *instance) launch(ctx context.Context, run reconcile.Run) error {
	defer func() {
		if !errors.Is(ctx.Err(), context.Canceled) { // otherwise another start follows at once
			i.memory.apply(reconcile.DowntimeEnded)
		}
	}()
	i.resetInstance()
	i.memory.apply(reconcile.MayGetReadLease(run))
	i.monitor.Record(monitor.Starting{})

	in := i.inputs.latest()
	if err := i.stored.Update(func(s *state.State) { reconcile.RecordStart(s, in, run) }); err != nil {
		return err
	}
	i.removeIncompleteRecord(ctx, run.UpstreamHistory)
	if err := i.process.Start(ctx, run.Config, false); err != nil {
		return err
	}

	i.memory.apply(reconcile.Started(run, i.clock()))
	logIgnoredSettings(i.transitions, i.inputs.latest(), run.DB)

	readyCtx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := i.process.WaitReady(readyCtx); err != nil {
		if dir, inspectErr := i.dataDir.Inspect(ctx); inspectErr == nil && !dir.Running {
			i.resetInstance()
			return err
		}
		i.log.Debug("postgres does not accept connections yet", zap.Error(err))
	}
	return nil
}

// removeIncompleteRecord removes from a stopped standby the record that its upstream has abandoned at a fork
// (protocol.md K25). It only logs a failure, because a standby that can't stream may still have to be elected.
func (i *instance) removeIncompleteRecord(ctx context.Context, history []cluster.TimelineHistory) {
	if len(history) == 0 {
		return
	}
	switch position, err := i.dataDir.RemoveIncompleteRecord(ctx, history); {
	case err != nil:
		i.log.Warn("cannot remove an incomplete WAL record, the standby may be unable to stream", zap.Error(err))
	case position != 0:
		i.log.Info("removed an incomplete WAL record at which the timeline has ended", zap.Stringer("lsn", position))
	}
}

// stop executes reconcile.Stop.
func (i *instance) stop(ctx context.Context, step reconcile.Stop) error {
	i.log.Info("stopping postgres", zap.Stringer("why", step.Reason))
	i.memory.apply(reconcile.StopBegun(step, time.Now()))
	defer i.resetInstance()

	switch step.Method {
	case reconcile.FinishShutdown:
		return i.shutDown(ctx, postgresql.Fast, abortedSwitchoverStopTimeout)
	case reconcile.StopAfterArchiving:
		return i.shutDown(ctx, postgresql.Fast, StopTimeout)
	default:
		return i.shutDown(ctx, postgresql.FastWithoutArchiver, StopTimeout)
	}
}

// restart executes reconcile.Restart. The restart is published before the stop, and in every report until the next
// start, so that the instance is not taken for dead. A change of the assignment cancels only the preparation.
func (i *instance) restart(ctx context.Context, in reconcile.Input, step reconcile.Restart) error {
	err := i.canceler.run(ctx, sameAssignment(i.reader, in), func(ctx context.Context) error {
		if step.Primary && step.LoginsBroken {
			return nil // a checkpoint needs a new connection
		}
		if step.Primary {
			return i.sql.Checkpoint(ctx, true) // otherwise the shutdown writes everything while clients wait
		}
		DrainStandby(ctx, i.reader.View(), i.reader.Store(), i.log, func() {
			i.memory.apply(reconcile.DrainBegun)
			i.statusChanged.Notify()
		})
		return cmp.Or(i.reader.ReadClusterData(ctx), ctx.Err()) // the standby may have been elected meanwhile
	})
	if err == nil && step.InTurn && !i.inputs.latest().HasRestartTurn() {
		err = clusterview.ErrStepObsolete
	}

	op, _ := i.inputs.latest().PendingOperation(cluster.OpRestart)
	if err == nil {
		i.memory.apply(reconcile.RestartAnnounced(step.Reason, op))
		if err = i.publisher.Publish(ctx); err != nil {
			err = fmt.Errorf("announce the restart: %w", err)
		}
	}
	if err != nil {
		i.memory.apply(reconcile.RestartCanceled(op))
		i.statusChanged.Notify()
		return fmt.Errorf("not restarting: %w", err)
	}

	i.log.Info("Restarting postgres", zap.Stringer("why", step.Reason)) // the message is that of 0.17
	i.memory.apply(reconcile.StopBegun(step, time.Now()))
	defer i.resetInstance()
	return i.shutDown(ctx, postgresql.FastAfterArchiveCommand, StopTimeout) // the archiver resumes later
}

// stopAndReset stops an instance that a step has run for its own purposes.
func (i *instance) stopAndReset(ctx context.Context) error {
	defer i.resetInstance()
	return i.shutDown(ctx, postgresql.Fast, StopTimeout)
}

// shutDown stops the instance in the given mode, and in immediate mode after the timeout without progress.
func (i *instance) shutDown(ctx context.Context, mode postgresql.StopMode, timeout time.Duration) error {
	if o := i.monitor.Observation(); i.backendsHang() || o.StandbyHangs || o.Login().IsFatal() {
		timeout = min(timeout, unresponsiveStopTimeout)
	}

	stop := func(ctx context.Context) error { return i.process.Stop(ctx, mode) }
	err := i.whileAdvancing(ctx, timeout, shutdownProgress{}, stop)
	if err == nil || ctx.Err() != nil {
		return err
	}

	i.log.Warn("postgres did not stop in time, stopping it immediately", zap.Error(err))
	immediateCtx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	return i.process.Stop(immediateCtx, postgresql.Immediate)
}

// whileAdvancing calls stop with a context that ends when the shutdown has not advanced for the timeout.
func (i *instance) whileAdvancing(
	ctx context.Context, timeout time.Duration, progress shutdownProgress, stop func(context.Context) error,
) error {
	var advancedAt mono.Time
	watchProgress := func(ctx context.Context) error {
		for mono.Sleep(ctx, checkpointPollInterval) {
			if dir, err := i.dataDir.Inspect(ctx); err == nil && progress.observe(dir, i.clock()) {
				advancedAt = i.clock()
			}
		}
		return ctx.Err()
	}

	// A shutdown can't be requested twice, so stop runs beside the wait instead of in it.
	stopCtx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	var stalled bool
	watcher.Go(func() {
		_ = i.clock.WhileAdvancing(stopCtx, timeout, func() mono.Time { return advancedAt }, watchProgress)
		stalled = stopCtx.Err() == nil
		cancel()
	})
	err := stop(stopCtx)
	cancel()
	watcher.Wait()

	if err != nil && stalled {
		return fmt.Errorf("no progress for %s: %w", timeout, err)
	}
	return err
}

// resetInstance discards what is known about the instance that was running.
func (i *instance) resetInstance() {
	i.memory.apply(reconcile.Stopped)
}

// keepUnarchivedWAL keeps the WAL that a demoted master has not archived, and would recycle as a standby
// (protocol.md K18).
func (i *instance) keepUnarchivedWAL(ctx context.Context, in reconcile.Input, mode conf.Mode) error {
	if mode == conf.Primary || !in.EndsAtToken() {
		return nil
	}
	end := wal.Branch{Timeline: in.Observed.CheckpointTimeline, Position: in.Observed.Checkpoint}
	return i.archiver.Keep(ctx, in.Data, wal.Fork{Master: end, OwnEnd: end.Position})
}

// snapshotCheckInterval is how often waitStarted checks whether the instance awaits a snapshot.
const snapshotCheckInterval = time.Second

// walShortage reports whether the WAL that recovery needs to become consistent won't arrive.
type walShortage func(postgresql.Observation) bool

// waitReady is like waitStarted, but also fails when recovery has not advanced for dbWaitReadyTimeout.
func (i *instance) waitReady(ctx context.Context, lacksWAL walShortage) error {
	timeout := i.reader.View().Settings().DBWaitReadyTimeout.Duration
	return i.monitor.WhileAdvancing(ctx, timeout, func(ctx context.Context) error { return i.waitStarted(ctx, lacksWAL) })
}

// waitStarted waits until the instance accepts connections, or is a standby that awaits a snapshot. The snapshot may
// have to come from a master that no longer exists. It fails if an observation satisfies lacksWAL.
func (i *instance) waitStarted(ctx context.Context, lacksWAL walShortage) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, snapshotCheckInterval)
		err := i.process.WaitReady(attemptCtx)
		timedOut := attemptCtx.Err() != nil
		cancel()
		if err == nil || !timedOut || ctx.Err() != nil {
			return err
		}

		switch observed, err := i.monitor.Refresh(ctx); {
		case err != nil:
		case observed.LoginsBlocked && !observed.Recovering:
			return nil
		case lacksWAL(observed):
			return errors.New("it lacks WAL that it needs to become consistent")
		}
	}
}
