package keeper

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// checkpointPositionTimeout is how long the preparation waits for the end of a record after its checkpoint.
	checkpointPositionTimeout = time.Second

	// urgentInventoryTimeout limits the inventory of a switchover for which clients may already be waiting.
	urgentInventoryTimeout = time.Second
	// maxRecordedNames is how many unlogged relations that inventory names.
	maxRecordedNames = 10
)

// prepareSwitchover executes reconcile.PrepareSwitchover.
func (r *reconciler) prepareSwitchover(ctx context.Context, sw *cluster.Switchover) error {
	cd := r.reader.View().Data
	r.log.Info("preparing "+string(sw.Purpose)+": checkpoint", switchoverFields(sw, cd)...)
	timeout := min(r.reader.View().Settings().RequestTimeout.Duration, sw.Timeout/4)
	if sw.Automatic {
		timeout = urgentInventoryTimeout
	}
	inventory := r.takeInventory(ctx, timeout)

	// The second checkpoint writes what has changed during the first. The shutdown writes the rest while clients wait.
	for range 2 {
		if err := r.sql.Checkpoint(ctx, true); err != nil {
			return err
		}
	}

	// While clients write, the last record that is known to be flushed may precede the checkpoint. A later one
	// follows in a moment.
	waitCtx, cancel := context.WithTimeout(ctx, checkpointPositionTimeout)
	defer cancel()
	var flushed, end wal.LSN
	err := r.monitor.Await(waitCtx, func(report postgresql.Observation) bool {
		flushed, end = cmp.Or(flushed, report.Position), report.Replayed
		return end >= flushed
	})
	if ctx.Err() != nil || end == 0 {
		return fmt.Errorf("read the position of the checkpoint: %w", err)
	}

	progress := cluster.SwitchoverProgress{Attempt: sw.Attempt, Prepared: true, Position: end, Inventory: &inventory}
	if sw.Upstream != nil {
		if err := r.awaitOtherSite(ctx, sw.Upstream.StandbySettings.Conninfo(), end); ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			progress = cluster.SwitchoverProgress{Attempt: sw.Attempt, Failed: err.Error()}
		}
	}
	r.apply(reconcile.SwitchoverProgressed(progress, false))
	return r.publisher.Publish(ctx)
}

// stopForSwitchover executes reconcile.StopForSwitchover. It announces the shutdown beforehand, and reports the
// position only once the shutdown checkpoint is written (protocol.md S6).
func (r *reconciler) stopForSwitchover(ctx context.Context, step reconcile.StopForSwitchover) error {
	sw, cd := step.Switchover, r.reader.View().Data
	purpose := string(sw.Purpose)
	progress := cluster.SwitchoverProgress{Attempt: sw.Attempt, Prepared: true}
	if prepared := r.state.get().SwitchoverProgress; prepared.Attempt == sw.Attempt {
		progress.Inventory = prepared.Inventory
	}

	r.apply(reconcile.SwitchoverProgressed(progress, true))
	if err := r.publisher.Publish(ctx); err != nil {
		r.apply(reconcile.SwitchoverProgressed(cluster.SwitchoverProgress{}, false))
		return fmt.Errorf("announce the shutdown: %w", err)
	}
	if progress.Inventory == nil { // the switchover of a failed keeper has no preparation
		inventory := r.takeInventory(ctx, urgentInventoryTimeout)
		progress.Inventory = &inventory
	}

	r.log.Info("stopping postgres for "+purpose, switchoverFields(sw, cd)...)
	r.apply(reconcile.StopBegun(step, time.Time{}))
	timeout := cluster.ShutdownCheckpointTimeout
	if r.status.load().shutdown.draining { // a keeper that must stop has nothing to roll back to
		timeout = stopTimeout
	}
	var position wal.LSN
	err := r.whileCheckpointing(ctx, timeout, func(ctx context.Context) (err error) {
		position, err = r.process.StopForSwitchover(ctx, conf.ApplicationName(sw.Target))
		return err
	})
	r.resetInstance()
	if err == nil && sw.Upstream != nil {
		progress.Token, err = r.readToken(ctx, position)
	}
	if err != nil {
		progress.Failed = err.Error()
		r.log.Error("postgres could not be stopped for "+purpose, zap.Error(err))
	} else {
		progress.Stopped, progress.Position = true, position
		r.log.Info("postgres has shut down for "+purpose, zap.Stringer("lsn", position))
	}

	r.monitor.Record(monitor.Stopped{}) // before the outcome can be published
	r.apply(reconcile.SwitchedOver(r.clock()))
	r.apply(reconcile.SwitchoverProgressed(progress, true))
	defer r.apply(reconcile.SwitchoverProgressed(progress, false))
	return r.publisher.Publish(ctx)
}

// switchoverFields returns the fields with which the master's keeper logs a switchover. In an upgrade or a demotion,
// the target only keeps a copy of the master's last WAL.
func switchoverFields(sw *cluster.Switchover, cd *cluster.ClusterData) []zap.Field {
	fields := []zap.Field{zap.String("why", sw.Cause)}
	if purpose := sw.Purpose; purpose == cluster.ForSwitchover || purpose == cluster.ForFailover {
		fields = append(fields, zap.String("target", cd.KeeperOf(sw.Target)))
	}
	return fields
}

// takeInventory returns what was found within the timeout.
func (r *reconciler) takeInventory(ctx context.Context, timeout time.Duration) cluster.Inventory {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return r.sql.Inventory(ctx, maxRecordedNames)
}
