package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	// followTimeout is how long the data may go without WAL, once it accepts connections, before the
	// next method is tried.
	followTimeout = 20 * time.Second
	// stableSamples is the number of consecutive samples with a WAL receiver that proves streaming if
	// there is no new WAL.
	stableSamples = 20
)

// errPromotedExternally means that a user has promoted the standby while the keeper was checking
// whether it can follow. The step must be decided again.
var errPromotedExternally = errors.New("it was promoted manually in the meantime")

// FindWALEnd runs the instance without an upstream until it has replayed all its WAL, which gives the
// monitor the exact end. If recovery fails, the end stays unknown for this DB.
func (p *provisioner) FindWALEnd(ctx context.Context, run reconcile.Run) error {
	p.log.Info("recovering the local data to find the end of its WAL", zap.String("db", run.DB.UID))
	recoveryErr := p.recoverLocally(ctx, run)
	if err := errors.Join(p.stopAndReset(ctx), ctx.Err()); err != nil {
		return err
	}

	if recoveryErr != nil {
		p.opts.Runner.Apply(reconcile.RejoinFailed{DB: run.DB.UID, Phase: reconcile.RejoinEndNotFound})
		p.log.Warn("the local data failed to recover, so the end of its WAL is unknown", zap.Error(recoveryErr))
		return nil
	}
	end := p.opts.Monitor.Observation().WALEnd
	p.log.Info("the local data was recovered", zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
	return nil
}

func (p *provisioner) recoverLocally(ctx context.Context, run reconcile.Run) error {
	startCtx, cancel := context.WithTimeout(ctx, reconcile.LocalRecoveryTimeout)
	defer cancel()
	if err := p.opts.Runner.StartWithConfig(startCtx, run); err != nil {
		return err
	}
	return p.opts.Monitor.WhileAdvancing(ctx, reconcile.LocalRecoveryTimeout, p.awaitWALEnd)
}

func (p *provisioner) awaitWALEnd(ctx context.Context) error {
	if err := p.waitStarted(ctx); err != nil {
		return err
	}

	err := p.opts.Monitor.Await(ctx, func(r postgresql.Observation) bool { return r.WALEnd.Exact || r.Primary })
	if err != nil {
		return err
	}
	if !p.opts.Monitor.Observation().WALEnd.Exact {
		return errPromotedExternally
	}
	return nil
}

// follow starts the data, whose WAL is a prefix of the followed DB's, as a standby. It returns false if
// the data doesn't stream after all. Until it streams, the data still belongs to its old DB, so an
// interruption loses nothing.
func (p *provisioner) follow(ctx context.Context, run reconcile.Run) (bool, error) {
	end := p.opts.Monitor.Observation().WALEnd
	followErr := p.opts.Runner.StartWithConfig(ctx, run)
	if followErr == nil {
		followErr = p.waitForWAL(ctx, end.Position)
	}
	if followErr == nil {
		p.log.Info("rejoined with the existing data",
			zap.String("db", run.DB.UID), zap.Uint64("timeline", end.Timeline), zap.Stringer("lsn", end.Position))
		return true, p.finishResync(run)
	}

	if err := errors.Join(p.stopAndReset(ctx), ctx.Err()); err != nil {
		return false, err
	}
	if status, err := p.opts.DataDirectory.Inspect(ctx); err != nil || !status.StandbySignal {
		return false, errors.Join(followErr, cmp.Or(err, errPromotedExternally))
	}
	p.opts.Runner.Apply(reconcile.RejoinFailed{DB: run.DB.UID, Phase: reconcile.RejoinFollowFailed})
	p.opts.Monitor.SetWALEnd(end) // any WAL that it has received since is the cluster's
	p.log.Warn("the local data has not diverged, but does not stream", zap.Error(followErr))
	return false, nil
}

// waitForWAL waits until the standby streams beyond position. A running WAL receiver proves nothing
// yet: it also runs briefly if the upstream rejects the request.
func (p *provisioner) waitForWAL(ctx context.Context, position wal.LSN) error {
	if err := p.waitReady(ctx); err != nil {
		return err
	}

	samples := 0
	streams := func(r postgresql.Observation) bool {
		if !r.ReceiverUp {
			samples = 0
			return false
		}
		samples++
		return r.Position > position || samples > stableSamples
	}
	err := p.opts.Monitor.WhileAdvancing(ctx, followTimeout, func(ctx context.Context) error {
		return p.opts.Monitor.Await(ctx, streams)
	})
	if err != nil {
		return fmt.Errorf("no WAL was received: %w", err)
	}
	return nil
}
