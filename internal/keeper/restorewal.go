package keeper

import (
	"context"
	"sync"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
)

// restoreWAL executes reconcile.RestoreWAL. It is canceled as soon as the keeper may have anything else to do, so that
// a restore_command that hangs delays nothing (doc/protocol.md K21).
func (r *reconciler) restoreWAL(ctx context.Context, step reconcile.RestoreWAL) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began := r.status.load()
	watcher.Go(func() {
		defer cancel()
		for mono.Sleep(ctx, waitInterval) {
			if !r.status.load().stillAwaitsArchive(step, began) {
				return
			}
		}
	})

	segments, err := r.dataDir.RestoreWAL(ctx, step.Missing)
	r.apply(reconcile.ArchiveRead(r.clock()))
	if segments > 0 {
		r.log.Info("restored WAL from the archive",
			zap.Int("segments", segments), zap.Stringer("from", step.Missing.Position))
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// stillAwaitsArchive reports whether the standby still can't stream, and nothing new is required of it.
func (s status) stillAwaitsArchive(step reconcile.RestoreWAL, began status) bool {
	db := s.cluster.DB()
	sameSpec := db != nil && db.UID == step.DB.UID && db.Generation == step.DB.Generation
	samePause := s.cluster.PauseID() == began.cluster.PauseID()
	for kind, op := range s.cluster.Requests.Operations {
		if op.ID != began.cluster.Requests.Operations[kind].ID {
			return false
		}
	}
	// A WAL receiver appears briefly at each attempt to stream WAL that the followed DB has removed.
	streams := s.instance.ReceiverUp && s.instance.Position >= step.Missing.Until
	return sameSpec && samePause && s.instance.IsStandby() && !streams
}
