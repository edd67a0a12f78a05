package keeper

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
)

// restoreWAL executes reconcile.RestoreWAL. It is canceled as soon as the keeper may have anything else to do, so that
// a restore_command that hangs delays nothing (protocol.md K21).
func (r *reconciler) restoreWAL(ctx context.Context, step reconcile.RestoreWAL) error {
	began := r.status.load()
	r.canceler.require(func() bool { return r.status.load().stillAwaitsArchive(step, began) })

	_, err := r.restoreSegments(ctx, step.Missing)
	r.apply(reconcile.ArchiveRead(r.clock()))
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (r *reconciler) restoreSegments(ctx context.Context, missing postgresql.MissingWAL) (int, error) {
	segments, err := r.dataDir.RestoreWAL(ctx, missing)
	if segments > 0 {
		r.log.Info("restored WAL from the archive", zap.Int("segments", segments), zap.Stringer("from", missing.Position))
	}
	return segments, err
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
