package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
)

const (
	// stopFast is how long a fast stop may take before it is made an immediate one.
	stopFast = time.Minute
	// stopHandedOver is the same for one whose switchover was given up. It has had
	// seconds already, no user is connected, and clients wait until it is back.
	stopHandedOver = time.Second
	// stopHung is how long a fast stop may take of an instance that doesn't
	// answer new connections, and so may not see the request to stop either.
	stopHung = 5 * time.Second
	// readyPause is how long a start waits for connections before it goes on
	// looking at the cluster data meanwhile.
	readyPause = 2 * time.Second
)

// start starts the instance in the role that the cluster data gives it.
func (c *converger) start(ctx context.Context, run reconcile.Run) error {
	// If the disk of a master was restored from before its promotion, the master would
	// start as a standby and be promoted to a second timeline with the same number.
	a := c.snapshot().Aim()
	master := run.Mode == reconcile.Primary || a.DB == run.DB.UID && a.Master && a.Role == cluster.RoleMaster
	lost, err := c.lostWAL.LostPosition(ctx, run, master)
	if errors.As(err, new(*state.DiskError)) {
		c.noteFailedStart(err) // as when PostgreSQL finds no room
	}
	if err != nil {
		return err
	}
	if lost != 0 && master {
		c.applied.dataBehindReport = run.DB.UID // it is not started
		// No further attempt would end otherwise, so none is waited for.
		c.updateShared(func(s *shared) { s.failedStarts = max(s.failedStarts, cluster.MaxStartFailures) })
		c.news.Notify()
		return nil
	}
	if run.Mode == reconcile.Primary {
		// Reading the WAL took its time, in which another db may have been elected
		// (doc/protocol.md K2).
		if err := c.reader.ReadClusterData(ctx); err != nil {
			return err
		}
		if a := c.snapshot().Aim(); a.DB != run.DB.UID || !a.Master {
			return clusterview.ErrNoLongerWanted
		}
	}
	c.log.Info("starting postgres", zap.String("db", run.DB.UID), zap.String("as", string(run.Mode)))
	err = c.StartWithConfig(ctx, run)
	if err != nil && ctx.Err() == nil {
		c.noteFailedStart(err)
		c.revertUntried(run)
	}
	return err
}

// StartWithConfig starts the instance with the step's configuration and gives it a
// moment to take connections.
func (c *converger) StartWithConfig(ctx context.Context, run reconcile.Run) error {
	defer c.updateShared(func(s *shared) { s.downtime, s.restarting = "", false })
	c.ResetInstanceState()
	c.observer.ExpectTimeline(0)
	closed := state.UserAccess{}
	if run.UsersKeptOut && run.DB.Spec.SynchronousReplication {
		closed.ClosedFor = run.DB.UID
	}
	standbySignal := c.snapshot().Report.DataDir.StandbySignal
	if err := c.saved.Update(func(s *state.State) {
		s.UserAccess, s.Followed, s.HBA = closed, s.Followed.When(run), s.HBA.When(run)
		s.RecordMasterSlots(run, standbySignal)
	}); err != nil {
		return err
	}
	if err := c.opts.Postmaster.Start(ctx, run.Config, false); err != nil {
		return err
	}
	c.applied.config = &reconcile.Applied{Config: run.Config, ListState: reconcile.ListInForce}
	c.applied.usersKeptOut, c.applied.starting, c.applied.shutsDown, c.applied.tookDown = run.UsersKeptOut, true, false, false
	c.applied.started = c.opts.Clock()
	if run.Mode == reconcile.Primary { // it has its list since before its first connection
		c.observer.SetSyncList(c.applied.config.SyncList())
	}
	c.updateShared(func(s *shared) { s.restarted, s.killedAt = c.applied.restarted, 0 })
	c.warnIgnored(run.DB)
	rctx, cancel := context.WithTimeout(ctx, readyPause)
	defer cancel()
	if err := c.opts.Postmaster.WaitReady(rctx); err != nil {
		look, lookErr := c.opts.DataDirectory.Inspect(ctx)
		if lookErr == nil && !look.Running {
			c.ResetInstanceState()
			return err
		}
		c.log.Debug("postgres does not take connections yet", zap.Error(err))
	}
	return nil
}

// restart stops the instance; the next step starts it. The cluster is told
// before, so that it isn't taken for dead, and until it was started, by every
// report in between (doc/protocol.md K11).
func (c *converger) restart(ctx context.Context, step reconcile.Restart) error {
	err := c.runLongStep(ctx, func(ctx context.Context) error {
		if m := c.snapshot().Report.Sample; m != nil && m.Primary {
			// The stop would have to write all of it, while no client is served.
			return c.opts.Client.Checkpoint(ctx, true)
		}
		c.leaveFirst(ctx, func(s *shared) { s.restarting = true })
		return cmp.Or(c.reader.ReadClusterData(ctx), ctx.Err()) // it may have been elected meanwhile
	})
	var started cluster.Operation
	if err == nil {
		c.updateShared(func(s *shared) {
			s.downtime = step.String()
			if op, ok := s.pendingOperation(cluster.OpRestart); ok {
				started = op
				s.results = s.results.With(op, cluster.Result{State: cluster.OperationStarted})
			}
		})
		if err = c.publisher.Publish(ctx); err != nil {
			err = fmt.Errorf("the cluster could not be told: %w", err)
		}
	}
	if err != nil {
		c.updateShared(func(s *shared) {
			s.downtime, s.restarting = "", false
			s.results = s.results.Without(started)
		})
		c.news.Notify()
		return fmt.Errorf("not restarting: %w", err)
	}
	c.log.Info("Restarting postgres", zap.Stringer("why", step.Reason))
	c.applied.restarted, c.applied.tookDown = true, true
	c.noteOutage(outage{what: event.PostgresRestarted, why: step.String(), since: time.Now()})
	return errors.Join(c.Stop(ctx), c.forgotten())
}

// crash ends the instance as a crash would. It stays down for a while: see staysDown.
func (c *converger) crash(ctx context.Context, step reconcile.Crash) error {
	op := c.snapshot().Requests.Operations[cluster.OpCrash]
	c.log.Warn("ending postgres as a crash would", zap.Stringer("why", step.Reason))
	c.applied.tookDown = true // it is started again also if a pause begins now
	c.noteOutage(outage{what: event.PostgresStartedAgain, why: step.String(), since: time.Now()})
	if err := errors.Join(c.opts.Postmaster.Stop(ctx, postgresql.Immediate), c.forgotten()); err != nil {
		return err
	}
	c.observer.RecordStopped() // before it is told that it was killed
	c.updateShared(func(s *shared) {
		s.results = s.results.With(op, cluster.Result{State: cluster.OperationSucceeded})
		s.killedAt = c.opts.Clock()
	})
	return nil
}

// Stop stops the instance, fast and if need be immediately.
func (c *converger) Stop(ctx context.Context) error {
	return c.stopWithin(ctx, postgresql.Fast, stopFast)
}

func (c *converger) stopWithin(ctx context.Context, mode postgresql.StopMode, patience time.Duration) error {
	if c.snapshot().Unresponsive() != "" {
		patience = min(patience, stopHung)
	}
	fast, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := c.opts.Postmaster.Stop(fast, mode)
	if err == nil || ctx.Err() != nil {
		return err
	}
	c.log.Warn("postgres did not stop in time, stopping it immediately", zap.Error(err))
	now, cancel := context.WithTimeout(ctx, stopFast)
	defer cancel()
	return c.opts.Postmaster.Stop(now, postgresql.Immediate)
}

// noteFailedStart records that PostgreSQL could not be started, and why.
func (c *converger) noteFailedStart(err error) {
	why := err.Error()
	if path := (*fs.PathError)(nil); errors.As(err, &path) { // the file may have another name each time
		why = fmt.Sprintf("%s in %s: %v", path.Op, filepath.Dir(path.Path), path.Err)
	}
	c.updateShared(func(s *shared) { s.failedStarts, s.startError = s.failedStarts+1, why })
}

// noteGone records that the instance that converge knew has ended.
func (c *converger) noteGone() {
	c.log.Warn("postgres is not running any more", zap.String("db", c.snapshot().local.DB.UID))
	if c.applied.starting {
		// It came up and went down again without ever taking a connection.
		c.updateShared(func(s *shared) { s.failedStarts++ })
	}
	c.ResetInstanceState()
}

// ResetInstanceState drops what was known of the instance that ran.
func (c *converger) ResetInstanceState() {
	c.applied.config, c.applied.usersKeptOut, c.applied.starting, c.applied.ran = nil, false, false, false
	c.applied.archiveHeld = false
	c.observer.SetSyncList(reconcile.SyncList{})
}
