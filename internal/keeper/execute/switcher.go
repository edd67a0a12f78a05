package execute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/slots"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// CheckpointPositionTimeout is how long the preparation waits for the end of a record after its checkpoint.
	CheckpointPositionTimeout = time.Second

	// urgentInventoryTimeout limits the inventory of a switchover for which clients may already be waiting.
	urgentInventoryTimeout = time.Second
)

// switcher hands the master role over. Its steps prepare and stop the master in a switchover, an upgrade or a demotion;
// switcher_demotion.go has what is special when two sites swap their roles.
type switcher struct {
	process interface {
		recoveryWaker
		StopForSwitchover(ctx context.Context, target string) (wal.LSN, error)
	}
	sql interface {
		checkpointer
		Inventory(ctx context.Context, maxNames int) cluster.Inventory
		UnloggedRows(ctx context.Context, maxNames int) cluster.Inventory
		InspectUpstream(ctx context.Context, conninfo string) (postgresql.UpstreamState, error)
		TerminateWALSender(ctx context.Context, pid int) error
	}
	dataDir interface {
		Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
		RecordAt(timeline uint64, position wal.LSN) (wal.Record, error)
	}
	instance interface {
		whileAdvancing(
			ctx context.Context, timeout time.Duration, progress shutdownProgress, stop func(context.Context) error,
		) error
		resetInstance()
	}

	reader    *clusterview.Reader
	publisher *clusterview.Publisher
	monitor   *monitor.Monitor
	snapshots snapshot.Source
	slots     *slots.Lister
	memory    *Memory
	log       *zap.Logger
	clock     mono.Clock
}

// prepareSwitchover executes reconcile.PrepareSwitchover.
func (s *switcher) prepareSwitchover(ctx context.Context, cd *cluster.ClusterData, sw *cluster.Switchover) error {
	s.log.Info("preparing "+string(sw.Purpose)+": checkpoint", switchoverFields(sw, cd)...)

	// The second checkpoint writes what has changed during the first. The shutdown writes the rest while clients wait.
	for range 2 {
		if err := s.sql.Checkpoint(ctx, true); err != nil {
			return err
		}
	}

	end, err := s.positionAfterCheckpoint(ctx, cd.Cluster.Spec.Settings().RequestTimeout.Duration)
	if err != nil {
		return fmt.Errorf("read the position of the checkpoint: %w", err)
	}

	progress := cluster.SwitchoverProgress{Attempt: sw.Attempt, Prepared: true, Position: end}
	if sw.Upstream != nil {
		if err := s.awaitOtherSite(ctx, cd, sw.Upstream.StandbySettings.Conninfo(), end); ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			progress = cluster.SwitchoverProgress{Attempt: sw.Attempt, Failed: err.Error()}
		}
	}
	if progress.Prepared { // the inventory comes last, because the checkpoints may have taken minutes
		progress.Inventory = new(s.takeInventory(ctx, min(s.inventoryTimeout(sw), sw.Timeout/4)))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s.memory.apply(reconcile.SwitchoverProgressed(progress))
	return s.publisher.Publish(ctx)
}

// positionAfterCheckpoint returns the end of a flushed record. While clients write, the last record that is known to
// be flushed may precede the checkpoint. A later one follows in a moment, unless the master is too busy for samples.
func (s *switcher) positionAfterCheckpoint(ctx context.Context, requestTimeout time.Duration) (wal.LSN, error) {
	waitCtx, cancel := mono.WithTimeout(ctx, 2*requestTimeout) // another sample may be in progress
	defer cancel()

	var flushed, end wal.LSN
	err := s.monitor.Await(waitCtx, func(o postgresql.Observation) bool {
		if flushed == 0 {
			flushed = o.Position
			time.AfterFunc(CheckpointPositionTimeout, cancel)
		}
		end = o.Replayed
		return end >= flushed
	})
	if end == 0 {
		return 0, cmp.Or(err, errors.New("no record is known to be flushed"))
	}
	return end, ctx.Err()
}

// stopForSwitchover executes reconcile.StopForSwitchover. It announces the shutdown beforehand, and reports the
// position only once the shutdown checkpoint is written (protocol.md S6).
func (s *switcher) stopForSwitchover(ctx context.Context, step reconcile.StopForSwitchover) error {
	sw, cd := step.Switchover, s.reader.View().Data
	purpose := string(sw.Purpose)
	progress := cluster.SwitchoverProgress{Attempt: sw.Attempt, Prepared: true}
	if prepared := s.memory.State().SwitchoverProgress; prepared.Attempt == sw.Attempt {
		progress.Inventory = prepared.Inventory
	}

	s.memory.apply(reconcile.SwitchoverShutsDown(progress))
	if err := s.publisher.Publish(ctx); err != nil {
		s.memory.apply(reconcile.SwitchoverProgressed(cluster.SwitchoverProgress{}))
		return fmt.Errorf("announce the shutdown: %w", err)
	}
	progress.Inventory = new(s.updateInventory(ctx, sw, progress.Inventory))

	s.log.Info("stopping postgres for "+purpose, switchoverFields(sw, cd)...)
	s.memory.apply(reconcile.StopBegun(step, time.Time{}))
	timeout := cluster.ShutdownCheckpointTimeout
	if s.snapshots.Shutdown().Draining { // a keeper that must stop has nothing to roll back to
		timeout = StopTimeout
	}
	// A shutdown can't be withdrawn, so giving it up crashes the instance. A healthy master is spared that while its
	// backends or its disk are still working (protocol.md W1).
	shutdown := shutdownProgress{awaitsBackends: sw.IsOptional()}
	var position wal.LSN
	err := s.instance.whileAdvancing(ctx, timeout, shutdown, func(ctx context.Context) (err error) {
		position, err = s.process.StopForSwitchover(ctx, conf.ApplicationName(sw.Target))
		return err
	})
	s.instance.resetInstance()
	if err == nil && sw.Upstream != nil {
		progress.Token, err = s.readToken(ctx, position)
	}
	if err != nil {
		progress.Failed = err.Error()
		s.log.Error("postgres could not be stopped for "+purpose, zap.Error(err))
	} else {
		progress.Stopped, progress.Position = true, position
		s.log.Info("postgres has shut down for "+purpose, zap.Stringer("lsn", position))
	}

	s.monitor.Record(monitor.Stopped{}) // before the outcome can be published
	s.memory.apply(reconcile.SwitchedOver(s.clock()))
	s.memory.apply(reconcile.SwitchoverShutsDown(progress))
	defer s.memory.apply(reconcile.SwitchoverProgressed(progress))
	return s.publisher.Publish(ctx)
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

// updateInventory returns the inventory just before the shutdown. prepared is that of the preparation, or nil if there
// was none. Clients are waiting, so only what could cause a refusal is updated. A search that doesn't succeed
// causes one too, so it has no less time than in the preparation. The slots were listed just before this step.
func (s *switcher) updateInventory(
	ctx context.Context, sw *cluster.Switchover, prepared *cluster.Inventory,
) cluster.Inventory {
	if prepared == nil {
		return s.takeInventory(ctx, urgentInventoryTimeout)
	}

	inventory := *prepared
	if sw.RefusesLoss {
		ctx, cancel := context.WithTimeout(ctx, s.inventoryTimeout(sw))
		defer cancel()
		found := s.sql.UnloggedRows(ctx, cluster.MaxRecordedNames)
		inventory.Unlogged, inventory.UnloggedCount = found.Unlogged, found.UnloggedCount
		inventory.Incomplete = cmp.Or(found.Incomplete, inventory.Incomplete)
	}
	for _, name := range postgresql.ValidLogicalSlots(s.slots.Latest().Slots) {
		if !slices.Contains(inventory.LogicalSlots, name) {
			inventory.Slots = append(slices.Clip(inventory.Slots), name)
			inventory.LogicalSlots = append(slices.Clip(inventory.LogicalSlots), name)
		}
	}
	return inventory
}

func (s *switcher) inventoryTimeout(sw *cluster.Switchover) time.Duration {
	if sw.Automatic {
		return urgentInventoryTimeout
	}
	return s.reader.View().Settings().RequestTimeout.Duration
}

// takeInventory returns what was found within the timeout.
func (s *switcher) takeInventory(ctx context.Context, timeout time.Duration) cluster.Inventory {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return s.sql.Inventory(ctx, cluster.MaxRecordedNames)
}
