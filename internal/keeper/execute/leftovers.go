package execute

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// leftoverSkipper executes the task reconcile.SkipLeftoverOIDs.
type leftoverSkipper struct {
	dataDir interface {
		LastLeftoverOID(ctx context.Context) (uint32, error)
	}
	sql interface {
		SkipOIDs(ctx context.Context, last uint32) (wal.LSN, error)
	}
	stored interface{ Update(state.Change) error }
	log    *zap.Logger
}

// skip makes the primary reserve the numbers of all its files. If the server has restarted since it was observed, its
// new incarnation is checked again.
func (s leftoverSkipper) skip(ctx context.Context, server postgresql.Incarnation) error {
	last, err := s.dataDir.LastLeftoverOID(ctx)
	if err != nil {
		return err
	}

	var skippedAt wal.LSN
	if last != 0 {
		if skippedAt, err = s.sql.SkipOIDs(ctx, last); err != nil {
			return err
		}
		s.log.Info("reserved the numbers of the files that a crash may have left", zap.Uint32("last", last))
	}
	return s.stored.Update(state.LeftoversChecked(server, skippedAt))
}
