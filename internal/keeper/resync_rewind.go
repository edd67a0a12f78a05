package keeper

import (
	"context"
	"errors"
	"math"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// rewind tries pg_rewind. It returns false if a base backup is needed after all. An unavailable source
// is an error, and so is retried: a base backup would need it too.
func (p *provisioner) rewind(
	ctx context.Context, run reconcile.Run, followed *cluster.DB, from postgresql.Source,
) (bool, error) {
	from = p.opts.Credentials.AsSuperuser(from)
	err := p.opts.DataDirectory.PrepareRewind(ctx, from)
	if errors.Is(err, postgresql.ErrCannotRewind) {
		p.log.Warn("pg_rewind can't be used, falling back to a base backup", zap.Error(err))
		return false, ctx.Err()
	}
	if err != nil {
		return false, err
	}

	// From here on the old data is no longer intact.
	err = p.opts.Saved.Update(func(s *state.State) { s.Rejoin = state.Rejoin{} })
	if err != nil {
		return false, err
	}
	end := p.opts.Monitor.Observation().WALEnd
	p.opts.Monitor.InvalidateWALEnd()
	defer p.opts.Runner.SetTransferProgress(nil)
	if err := p.opts.DataDirectory.Rewind(ctx, from, p.recordTransferProgress); err != nil {
		p.log.Warn("pg_rewind failed, falling back to a base backup", zap.Error(err))
		return false, ctx.Err()
	}
	p.log.Warn("pg_rewind has discarded what this keeper had written after the timelines diverged",
		zap.String("db", run.DB.UID), zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))

	if err := p.opts.Runner.StartWithConfig(ctx, run); err != nil {
		p.log.Warn("postgres does not start after pg_rewind, falling back to a base backup", zap.Error(err))
		return false, errors.Join(p.stopAndReset(ctx), ctx.Err())
	}
	// The source may have removed the WAL since the divergence. Unless it is known to have the DB's slot, only a WAL
	// receiver that stays up shows that the DB has joined (doc/protocol.md L6).
	var beyond wal.LSN
	if followed.Status.CurrentGeneration < followed.Generation {
		beyond = math.MaxUint64
	}
	if err := p.waitForWAL(ctx, beyond); err != nil {
		p.log.Warn("the rewound instance does not stream, falling back to a base backup", zap.Error(err))
		return false, errors.Join(p.stopAndReset(ctx), ctx.Err())
	}
	p.log.Info("pg_rewind succeeded", zap.String("db", run.DB.UID))
	return true, p.finishResync(run)
}
