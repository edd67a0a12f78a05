package keeper

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/execute"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/store"
)

// SIGTERM takes a keeper through these steps, in this order (Keeper.Run). Normally all of them take a second or two.
// The first three limits count time without progress, so a shutdown that keeps advancing has no fixed bound.
//
//  1. With --switchover-on-stop, a master is handed over. Each phase gets switchoverOnStopTimeout plus
//     cluster.DefaultPrepareTimeout (90 s).
//  2. A synchronous standby waits until it is replaced: execute.DrainTimeout (3 s), longer if the store is slow.
//  3. The running step is canceled, unless it is stopping the instance. The keeper publishes that it stops, which a
//     store that is down delays by one store timeout, and shuts PostgreSQL down: execute.StopTimeout (1 min), or 5 s
//     if the instance hangs.
//  4. If that has timed out, an immediate shutdown follows. It kills the postmaster after 10 s, and fails after
//     execute.StopTimeout.
//  5. A master publishes where its WAL ends: finalInspectionTimeout, and one store timeout.
//  6. The role hook runs: --hook-timeout.
//
// In a paused cluster the keeper only publishes that it stops, and leaves PostgreSQL running.

const (
	// switchoverOnStopTimeout is how long a keeper that shuts down waits for a switchover that makes no progress.
	switchoverOnStopTimeout = 30 * time.Second
	// switchoverRetryInterval is the time between two requests while another switchover is in progress.
	switchoverRetryInterval = 500 * time.Millisecond
	// finalInspectionTimeout limits the inspection of a stopped master's data.
	finalInspectionTimeout = 2 * time.Second
	// announceRetryInterval is the delay after the announcement of a shutdown has failed.
	announceRetryInterval = 250 * time.Millisecond
)

// drain moves the cluster's dependencies away from this keeper's DB before a shutdown, while the loops still run.
func (k *Keeper) drain(ctx context.Context) {
	announce := func() {
		k.shutdown.Set(snapshot.ShutdownPhase{Draining: true})
		k.statusChanged.Notify()
	}

	// The cluster may be paused during either wait.
	if k.opts.SwitchoverOnStop && k.reader.View().PauseID() == "" {
		k.requestSwitchover(ctx, announce)
	}
	if view := k.reader.View(); view.PauseID() == "" {
		execute.DrainStandby(ctx, view, k.opts.Store, k.log, announce)
	}
}

// requestSwitchover requests a switchover if this keeper's DB is the master and has standbys, and waits for its
// result. It only logs a failure.
func (k *Keeper) requestSwitchover(ctx context.Context, announce func()) {
	s := k.snapshots.Load()
	db := s.MasterDB()
	if db == nil || len(s.Cluster.Data.DBs) < 2 {
		return
	}
	announce() // otherwise this keeper would be assigned a standby right after the switchover

	op := cluster.Operation{
		ID:     k.opts.NewUID(),
		Kind:   cluster.OpSwitchover,
		Target: s.Cluster.Data.TargetOf(db),
		Args: cluster.OperationArgs{
			Timeout:  cluster.DefaultPrepareTimeout,
			Stopping: true,
			By:       "keeper " + k.uid + ", which was being stopped",
		},
	}
	var last store.Progress
	execute := func() error {
		return k.opts.Store.Execute(ctx, op, switchoverOnStopTimeout, func(p store.Progress) bool {
			last = p
			return p.Result != nil || p.Phase == cluster.RollingBack // the instance must not start again
		})
	}

	k.log.Info("handing the master over before stopping (--switchover-on-stop)")
	err := execute()
	for since := k.opts.Clock(); errors.Is(err, store.ErrInProgress) && mono.Sleep(ctx, switchoverRetryInterval); {
		switch view := k.reader.View(); {
		case view.Data != nil && view.Data.Cluster.Status.Master != db.UID:
			k.log.Info("another switchover has moved the master, stopping")
			return
		case view.Switchover.Stops():
			since = k.opts.Clock()
		}
		if k.opts.Clock.Since(since) > switchoverOnStopTimeout {
			break
		}
		err = execute()
	}

	switch {
	case err != nil:
		k.log.Warn("switchover not completed, stopping anyway", zap.Error(err))
	case last.Result == nil:
		k.log.Warn("switchover aborted, stopping anyway")
	case last.Result.State == cluster.OperationSucceeded:
		k.log.Info("switchover completed, stopping")
	default:
		k.log.Warn("switchover failed, stopping anyway", zap.String("why", last.Result.Reason))
	}
}

// shutDown publishes that the keeper is stopping, and then stops the instance unless the cluster is paused. The loops
// must have ended.
func (k *Keeper) shutDown() error {
	k.progress.Metrics.RecordShutdown()
	phase := k.shutdown.Get()
	phase.Stopping = true
	k.shutdown.Set(phase)

	ctx := context.Background()
	k.slots.ListLogicalSlots(ctx)
	endRetries, err := k.announceShutdown(ctx)
	defer endRetries()
	paused := k.reader.View().PauseID() != ""
	if !errors.Is(err, context.DeadlineExceeded) { // a store that is down delays the shutdown by only one timeout
		paused = k.reader.IsPaused(ctx)
	}
	if paused {
		k.log.Info("the cluster is paused, leaving PostgreSQL running")
		return nil
	}

	if err := k.executor.StopInstance(ctx); err != nil {
		return fmt.Errorf("stop postgres: %w", err)
	}
	endRetries()
	k.publishShutdownCheckpoint(ctx)
	return nil
}

// announceShutdown publishes the keeper's info. If that fails, it returns the error, and retries in the background
// until endRetries is called.
func (k *Keeper) announceShutdown(ctx context.Context) (endRetries func(), err error) {
	err = k.publisher.Publish(ctx)
	if err == nil {
		return func() {}, nil
	}
	k.log.Warn("cannot publish that this keeper is stopping, retrying", zap.Error(err))

	ctx, cancel := context.WithCancel(ctx)
	var retries sync.WaitGroup
	retries.Go(func() {
		for k.publisher.Publish(ctx) != nil {
			if !mono.Sleep(ctx, announceRetryInterval) {
				return
			}
		}
	})
	return func() {
		cancel()
		retries.Wait()
	}, err
}

// publishShutdownCheckpoint publishes where the WAL of a cleanly stopped master ends. If another DB is elected, the
// position shows whether anything was lost. No decision depends on it.
func (k *Keeper) publishShutdownCheckpoint(ctx context.Context) {
	s := k.snapshots.Load()
	if db := s.MasterDB(); db == nil || db.UID != s.Stored.DB.UID {
		return
	}

	inspectCtx, cancel := context.WithTimeout(ctx, finalInspectionTimeout)
	defer cancel()
	dir, err := k.opts.DataDirectory.Inspect(inspectCtx)
	if err != nil || dir.State != postgresql.ShutDown {
		return
	}

	k.monitor.Record(monitor.Stopped{})
	s.Shutdown.Checkpoint = dir.Checkpoint
	k.shutdown.Set(s.Shutdown)
	if err := k.publisher.Publish(ctx); err != nil {
		k.log.Info("cannot publish where the master's WAL ends", zap.Stringer("lsn", dir.Checkpoint), zap.Error(err))
	}
}
