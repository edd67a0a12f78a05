package execute

import (
	"context"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/disks"
	"stolon/internal/keeper/report"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// checkpointer requests a checkpoint, and waits for it.
type checkpointer interface {
	Checkpoint(ctx context.Context, unlogged bool) error
}

// walReclaimer requests a checkpoint when a replication slot that retained much WAL has been dropped, by anyone, or
// when the retainer has released WAL. PostgreSQL removes WAL only at a checkpoint, and the disk may be full before the
// next one. The checkpoint is not a step, because it may take minutes.
type walReclaimer struct {
	client   checkpointer
	disks    *disks.Monitor
	log      *zap.Logger
	released mono.Signal
}

// observe compares two consecutive lists of the instance's slots.
func (w *walReclaimer) observe(previous, current []postgresql.Slot) {
	for _, slot := range report.RetainingSlots(previous, cluster.WALVolume(w.disks.Volumes())) {
		if !slices.ContainsFunc(current, func(s postgresql.Slot) bool { return s.Name == slot.Name }) {
			w.released.Notify()
		}
	}
}

// run executes the checkpoints until ctx ends. A failed checkpoint is not repeated, because PostgreSQL's own
// checkpoints follow.
func (w *walReclaimer) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.released:
		}

		w.log.Info("requesting a checkpoint to remove the WAL that a replication slot has released")
		if err := w.client.Checkpoint(ctx, false); err != nil && ctx.Err() == nil {
			w.log.Warn("the checkpoint has failed, so that WAL stays until the next one", zap.Error(err))
		}
	}
}
