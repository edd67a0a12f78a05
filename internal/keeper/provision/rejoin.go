package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// followLimit is how long WAL may take to come, once the data takes
// connections; a copy is made when it takes longer.
const followLimit = 20 * time.Second

// FindEnd runs the instance by itself until it has recovered all its WAL. If recovery
// fails, the end stays unknown and is not searched again for this db.
func (m *Provisioner) FindWALEnd(ctx context.Context, run reconcile.Run) error {
	m.Logger.Info("looking how far the data here goes", zap.String("db", run.DB.UID))
	err := m.recoverAlone(ctx, run)
	if stopErr := errors.Join(m.opts.Runner.Stop(ctx), m.forgotten()); stopErr != nil || ctx.Err() != nil {
		return errors.Join(stopErr, ctx.Err())
	}
	if err != nil {
		m.opts.Runner.Apply(reconcile.RejoinFailed{DB: run.DB.UID, Phase: reconcile.RejoinEndNotFound})
		m.Logger.Warn("the data here does not recover by itself, so it is not known what it holds", zap.Error(err))
		return nil
	}
	e := m.opts.Monitor.Observation().Report.WALEnd
	m.Logger.Info("the data here was recovered", zap.Uint64("timeline", e.Timeline), zap.Stringer("lsn", e.Position))
	return nil
}

func (m *Provisioner) recoverAlone(ctx context.Context, run reconcile.Run) error {
	ctx, cancel := context.WithTimeout(ctx, reconcile.LocalRecoveryTimeout)
	defer cancel()
	if err := m.opts.Runner.StartWithConfig(ctx, run); err != nil {
		return err
	}
	if err := m.opts.Postmaster.WaitReady(ctx); err != nil {
		return err
	}
	if err := m.opts.Monitor.Await(ctx, func(r monitor.Report) bool { return r.WALEnd.Exact || r.Sample.Primary }); err != nil {
		return err
	}
	if !m.opts.Monitor.Observation().Report.WALEnd.Exact {
		return errPromotedByHand
	}
	return nil
}

// errPromotedByHand reports that a user has promoted a standby while the keeper found out
// whether its data can follow. What is to become of it is decided again.
var errPromotedByHand = errors.New("it was promoted by hand meanwhile")

// beginRejoin records that the data directory is to become the step's db. That tells
// the cluster its address, which strict access needs.
func (m *Provisioner) beginRejoin(step reconcile.Resync) error {
	return m.Save(func(s *state.State) {
		untouched := state.Rejoin{WALStarved: s.Rejoin.WALStarved, DiskRolledBack: step.KeepOldData, Forced: step.Forced}
		if !s.DB.Initializing || s.Rejoin.DB == s.DB.UID {
			untouched.DB = step.DB.UID
		}
		s.Rejoin, s.DB = untouched, state.DB{UID: step.DB.UID, Initializing: true}
	})
}

// follow makes the data here, which is a beginning of the followed db's, the
// new db's as it is. It reports false when it doesn't stream after all. The
// data directory is the old db's until it does: nothing is lost by an
// interruption.
func (m *Provisioner) follow(ctx context.Context, run reconcile.Run) (bool, error) {
	was := m.opts.Monitor.Observation().Report.WALEnd
	err := m.opts.Runner.StartWithConfig(ctx, run)
	if err == nil {
		err = m.awaitFollowing(ctx, was.Position)
	}
	if err == nil {
		m.Logger.Info("rejoined without a copy", zap.String("db", run.DB.UID), zap.Uint64("timeline", was.Timeline), zap.Stringer("lsn", was.Position))
		return true, m.copied(run)
	}
	if stopErr := errors.Join(m.opts.Runner.Stop(ctx), m.forgotten()); stopErr != nil || ctx.Err() != nil {
		return false, errors.Join(stopErr, ctx.Err())
	}
	if look, lookErr := m.opts.DataDirectory.Inspect(ctx); lookErr != nil || !look.StandbySignal {
		return false, errors.Join(err, cmp.Or(lookErr, errPromotedByHand))
	}
	m.opts.Runner.Apply(reconcile.RejoinFailed{DB: run.DB.UID, Phase: reconcile.RejoinFollowFailed})
	m.opts.Monitor.SetWALEnd(was) // what has come since is the cluster's
	m.Logger.Warn("the data here fits, but does not stream", zap.Error(err))
	return false, nil
}

// awaitFollowing waits until WAL has come from the followed db. A receiver that
// is up proves nothing yet: it is for a moment when the WAL is refused, too.
func (m *Provisioner) awaitFollowing(ctx context.Context, from wal.LSN) error {
	ctx, cancel := mono.WithTimeout(ctx, m.opts.Cluster.View().Settings().DBWaitReadyTimeout.Duration)
	defer cancel()
	if err := m.opts.Postmaster.WaitReady(ctx); err != nil {
		return err
	}
	sctx, cancel := context.WithTimeout(ctx, followLimit)
	defer cancel()
	up := 0
	err := m.opts.Monitor.Await(sctx, func(r monitor.Report) bool {
		if up++; !r.Sample.ReceiverUp {
			up = 0
		}
		return up > 0 && r.Sample.Position > from || up > steadily
	})
	if err != nil {
		return fmt.Errorf("no WAL came: %w", err)
	}
	return nil
}

// steadily is how many samples in a row prove a receiver that has nothing to
// receive.
const steadily = 20
