package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
)

const (
	// handOverLimit is how long the instance has to write its last record.
	handOverLimit = 5 * time.Second
	// stopPatience is how long a keeper that stops waits for its master to be
	// handed over.
	stopPatience = 30 * time.Second
	// otherSwitchoverPause lies between two attempts to ask for a switchover while another one is
	// under way.
	otherSwitchoverPause = 500 * time.Millisecond
	// recordLimit is how long the end of a record behind the checkpoint is looked for.
	recordLimit = time.Second
)

// checkpointBeforeStop writes a checkpoint, which would make the stop take longer.
func (c *converger) checkpointBeforeStop(ctx context.Context, st *cluster.Switchover) error {
	c.log.Info("preparing a switchover: checkpoint", zap.String("target", st.Target))
	if err := c.opts.Client.Checkpoint(ctx, true); err != nil {
		return err
	}
	inventory := c.takeInventory(ctx, preparedInventoryTimeout, maxRecordedNames)
	// While clients write, the end of a record that is known to be flushed may be of
	// before the checkpoint. A later one is known in a moment.
	sctx, cancel := context.WithTimeout(ctx, recordLimit)
	defer cancel()
	var flushed, end wal.LSN
	err := c.observer.Await(sctx, func(r monitor.Report) bool {
		flushed, end = cmp.Or(flushed, r.Sample.Position), r.Sample.Replayed
		return end >= flushed
	})
	if ctx.Err() != nil || end == 0 {
		return fmt.Errorf("postgres does not tell where its checkpoint is: %w", err)
	}
	h := cluster.Handover{Attempt: st.Attempt, Prepared: true, Position: end, Inventory: inventory}
	c.updateShared(func(s *shared) { s.handover = h })
	return c.publisher.Publish(ctx)
}

// stopForSwitchover stops the instance for a switchover. It announces the stop before
// (doc/protocol.md K11), and reports the position only when the instance has shut down
// (doc/protocol.md K13).
func (c *converger) stopForSwitchover(ctx context.Context, st *cluster.Switchover) error {
	h := cluster.Handover{Attempt: st.Attempt, Prepared: true}
	if prepared := c.snapshot().handover; prepared.Attempt == st.Attempt {
		h.Inventory = prepared.Inventory
	}
	c.updateShared(func(s *shared) { s.downtime, s.handover = "switchover", h })
	defer c.updateShared(func(s *shared) { s.downtime = "" })
	if err := c.publisher.Publish(ctx); err != nil {
		c.updateShared(func(s *shared) { s.handover = cluster.Handover{} })
		return fmt.Errorf("not handing over, the cluster could not be told: %w", err)
	}
	if h.Inventory == nil { // the switchover of a failed keeper has no preparation
		h.Inventory = c.takeInventory(ctx, unpreparedInventoryTimeout, maxRecordedNames)
	}
	c.log.Info("stopping postgres for a switchover", zap.String("target", st.Target))
	c.applied.shutsDown, c.applied.tookDown = true, true
	hctx, cancel := context.WithTimeout(ctx, handOverLimit)
	at, err := c.opts.Postmaster.StopForSwitchover(hctx, conf.ApplicationName(st.Target))
	cancel()
	c.ResetInstanceState()
	if err != nil {
		h.Failed = err.Error()
		c.log.Error("postgres could not be stopped for a switchover", zap.Error(err))
	} else {
		h.Stopped, h.Position = true, at
		c.log.Info("postgres has shut down for a switchover", zap.Stringer("lsn", at))
	}
	c.observer.RecordStopped() // before it is told that it has stopped
	c.updateShared(func(s *shared) { s.handover = h })
	return c.publisher.Publish(ctx)
}

// switchOverFirst asks for a switchover if this keeper's db is the master and
// others could be, and waits for its end. If that fails, the keeper stops all the same.
func (k *Keeper) switchOverFirst(ctx context.Context) {
	s := k.snapshot()
	db := s.DB()
	if db == nil || s.Data.Cluster.Status.Master != db.UID || len(s.Data.DBs) < 2 {
		return
	}
	// Otherwise this keeper would be given a standby as soon as the switchover is done.
	k.updateShared(func(s *shared) { s.leaving = true })
	k.news.Notify()

	ctx, cancel := context.WithTimeout(ctx, stopPatience)
	defer cancel()
	op := cluster.Operation{
		ID: k.opts.NewUID(), Kind: cluster.OpSwitchover, Target: s.Data.TargetOf(db),
		Args: cluster.OperationArgs{Timeout: stopPatience / 2, By: "keeper " + k.uid + ", which was being stopped"},
	}
	var result *cluster.Result
	finished := func(p store.Progress) bool {
		result = p.Result
		return result != nil
	}

	k.log.Info("handing the master over before stopping (--switchover-on-stop)")
	err := k.opts.Store.Execute(ctx, op, finished)
	for errors.Is(err, store.ErrInProgress) && mono.Sleep(ctx, otherSwitchoverPause) {
		if cd := k.snapshot().Data; cd != nil && cd.Cluster.Status.Master != db.UID {
			k.log.Info("another switchover has moved the master, stopping")
			return
		}
		err = k.opts.Store.Execute(ctx, op, finished)
	}

	_, withdrawn := errors.AsType[*store.WithdrawnError](err)
	switch {
	case withdrawn:
		k.log.Warn("the master was not handed over in time, stopping without", zap.Error(err))
	case err != nil:
		k.log.Warn("cannot ask for a switchover, stopping without", zap.Error(err))
	case result.State == cluster.OperationSucceeded:
		k.log.Info("the master is handed over, stopping")
	default:
		k.log.Warn("the master could not be handed over, stopping without", zap.String("why", result.Reason))
	}
}
