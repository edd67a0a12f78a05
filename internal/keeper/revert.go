package keeper

import (
	"context"
	"maps"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// noteUntried records the values that the instance runs with of parameters whose new
// ones PostgreSQL has not started with yet. Whether it can start with them, as with
// shared_buffers, only the next start shows, and that may be the one after a crash.
func (c *converger) noteUntried(ctx context.Context, sample *postgresql.Sample) {
	s := c.snapshot()
	db := s.DB()
	if db == nil {
		return
	}
	next := state.Untried{InForce: map[string]string{}}
	if sample.PendingRestart {
		sctx, cancel := mono.WithTimeout(ctx, s.Settings().RequestTimeout.Duration)
		defer cancel()
		pending, err := c.opts.Client.PendingRestart(sctx)
		if err != nil {
			c.log.Debug("cannot tell which parameters wait for a restart", zap.Error(err))
			return
		}
		maps.Copy(next.InForce, pending)
	}
	if before := s.refused.Before(db); len(before) > 0 {
		maps.Copy(next.InForce, before)
		next.Reverted = s.refused.Reverted
	}
	if maps.Equal(next.InForce, s.local.Untried.InForce) && maps.Equal(next.Reverted, s.local.Untried.Reverted) {
		return
	}
	if err := c.saved.Update(func(s *state.State) { s.Untried = next }); err != nil {
		c.LogTransition("untried", err.Error(), zap.WarnLevel, "cannot save local state", zap.Error(err))
	}
}

// revertUntried follows a start that failed: the next one has the values that
// PostgreSQL last ran with, in place of those that it has not started with yet. Where
// it had them already, they were not the reason.
func (c *converger) revertUntried(run reconcile.Run) {
	s := c.snapshot()
	reverted := map[string]reconcile.Reverted{}
	for name, before := range s.local.Untried.InForce {
		if !conf.Managed(name) && run.Config.Parameters[name] != before {
			reverted[name] = reconcile.Reverted{Asked: run.DB.Spec.PGParameters[name], Before: before}
		}
	}
	c.updateShared(func(s *shared) { s.refused.Reverted = reverted })
	if len(reverted) > 0 {
		c.log.Error("postgres does not start with changed parameters, going back to their values of before",
			zap.Strings("parameters", cluster.SortedKeys(reverted)))
	}
}
