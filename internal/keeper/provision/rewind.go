package provision

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
)

// rewind tries pg_rewind. It returns false if a base backup is needed after all. An unavailable source
// is an error, and so is retried: a base backup would need it too.
func (p *Provisioner) rewind(ctx context.Context, run reconcile.Run, from postgresql.Source) (bool, error) {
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
	err = p.opts.Saved.Update(func(s *state.State) { s.Rejoin = state.Rejoin{WALStarved: s.Rejoin.WALStarved} })
	if err != nil {
		return false, err
	}
	end := p.opts.Monitor.Observation().Report.WALEnd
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
	// The source may have removed the WAL since the divergence.
	if err := p.waitForStreaming(ctx); err != nil {
		p.log.Warn("the rewound instance does not stream, falling back to a base backup", zap.Error(err))
		return false, errors.Join(p.stopAndReset(ctx), ctx.Err())
	}
	p.log.Info("pg_rewind succeeded", zap.String("db", run.DB.UID))
	return true, p.finishResync(run)
}

func (p *Provisioner) waitForStreaming(ctx context.Context) error {
	ctx, cancel := p.withReadyTimeout(ctx)
	defer cancel()
	if err := p.opts.Postmaster.WaitReady(ctx); err != nil {
		return err
	}
	return p.opts.Monitor.Await(ctx, func(r monitor.Report) bool { return r.Sample.ReceiverUp })
}
