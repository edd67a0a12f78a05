package keeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

// slotsLimit is how long a promotion waits for the slots that it makes.
const slotsLimit = time.Second

const syncNames = "synchronous_standby_names"

// carryOut carries out one step.
func (c *converger) carryOut(ctx context.Context, in reconcile.Input, step reconcile.Step) error {
	long := func(do func(context.Context) error) error { return c.runLongStep(ctx, do) }
	switch step.(type) {
	case reconcile.InitNew, reconcile.Adopt, reconcile.Restore:
		c.applied.outage = outage{} // it was that of other data
	}
	if err := c.preserveWAL(ctx, step); err != nil {
		return err
	}
	switch step := step.(type) {
	case reconcile.Stop:
		c.log.Info("stopping postgres", zap.Stringer("why", step.Reason))
		c.applied.tookDown = true
		if c.applied.shutsDown {
			return errors.Join(c.stopWithin(ctx, postgresql.Fast, stopHandedOver), c.forgotten())
		}
		if in.Own.Origin != in.Data.Cluster.UID {
			// Nothing spools the WAL of a previous cluster, and the new one may be a restore from its archive.
			return errors.Join(c.Stop(ctx), c.forgotten())
		}
		// It may have WAL past the fork (doc/protocol.md K18).
		return errors.Join(c.stopWithin(ctx, postgresql.FastWithoutArchiver, stopFast), c.forgotten())
	case reconcile.InitNew:
		return long(func(ctx context.Context) error { return c.maker.InitNew(ctx, step.Run) })
	case reconcile.Adopt:
		return long(func(ctx context.Context) error { return c.maker.Adopt(ctx, step.Run) })
	case reconcile.Restore:
		return long(func(ctx context.Context) error { return c.maker.Restore(ctx, step.Run) })
	case reconcile.Resync:
		return long(func(ctx context.Context) error { return c.maker.Resync(ctx, in, step) })
	case reconcile.FindEnd:
		return long(func(ctx context.Context) error { return c.maker.FindWALEnd(ctx, step.Run) })
	case reconcile.Start:
		return c.start(ctx, step.Run)
	case reconcile.Promote:
		return long(func(ctx context.Context) error { return c.promote(ctx, in, step) })
	case reconcile.Reload:
		op, requested := c.snapshot().pendingOperation(cluster.OpReload)
		err := c.reload(ctx, in.Seen.Answers, step)
		if err == nil && requested {
			c.updateShared(func(s *shared) {
				s.results = s.results.With(op, cluster.Result{State: cluster.OperationSucceeded})
			})
		}
		return err
	case reconcile.ChangeSlots:
		c.changeSlots(ctx, step)
		return nil
	case reconcile.DropMasterSlots:
		return c.dropMasterSlots(ctx, in.Seen.Running)
	case reconcile.Note:
		return c.noteTimeline(ctx, in)
	case reconcile.Restart:
		return c.restart(ctx, step)
	case reconcile.Crash:
		return c.crash(ctx, step)
	case reconcile.Prepare:
		return long(func(ctx context.Context) error { return c.checkpointBeforeStop(ctx, step.Switchover) })
	case reconcile.StopForSwitchover:
		return c.stopForSwitchover(ctx, step.Switchover)
	case reconcile.Record:
		// A new generation may ask who is in sync again: what a standby had flushed
		// before says nothing of one whose disk was restored since.
		c.observer.ResetInSync()
		return c.maker.Save(func(s *state.State) { s.DB.Generation, s.DB.Initializing = step.Generation, false })
	}
	panic(fmt.Sprintf("keeper: unknown step %T", step))
}

func (c *converger) forgotten() error { c.ResetInstanceState(); return nil }

// runLongStep runs a step that may take hours. It ends early when the cluster data no
// longer wants it.
func (c *converger) runLongStep(ctx context.Context, do func(context.Context) error) error {
	stepCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.updateShared(func(s *shared) { s.cancelStep, s.stepFor = cancel, s.Aim() })
	defer c.updateShared(func(s *shared) { s.cancelStep, s.stepFor = nil, clusterview.Aim{} })
	err := do(stepCtx)
	if err != nil && stepCtx.Err() != nil && ctx.Err() == nil {
		return clusterview.ErrNoLongerWanted
	}
	return err
}

func (c *converger) warnIgnored(db *cluster.DB) {
	in := c.withPresent(reconcile.Input{})
	if in.Data == nil || db == nil {
		return
	}
	for _, w := range in.Ignored(db) {
		c.LogTransition("ignored "+w.Parameter, w.Reason, zap.WarnLevel, "parameter ignored", zap.String("parameter", w.Parameter), zap.String("why", w.Reason))
	}
}

// promote makes the standby a primary. That it may have created a timeline is recorded
// before it can have done so.
func (c *converger) promote(ctx context.Context, in reconcile.Input, step reconcile.Promote) error {
	elected := election{step.DB.UID, step.DB.Generation}
	caughtUp := c.applied.caughtUp == elected
	if !caughtUp && c.applied.awaitedLastWAL != step.DB.UID && c.electedEarly(ctx) {
		c.applied.awaitedLastWAL = step.DB.UID
		return c.awaitLastWAL(ctx) // then decided again: what was read for this is old
	}
	began := c.opts.Clock()
	if len(step.Slots.Create)+len(step.Slots.Drop) > 0 {
		sctx, cancel := context.WithTimeout(ctx, slotsLimit)
		c.changeSlots(sctx, step.Slots)
		cancel()
	}
	reconfigured := false
	if !caughtUp {
		reconfigured = c.catchUp(ctx, in, step)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	c.applied.caughtUp = elected
	if err := c.holdArchive(ctx); err != nil {
		return err
	}
	if reconfigured || c.opts.Clock()-began > slotsLimit/2 {
		return nil // decided again: what was read for this is old
	}
	sample := c.snapshot().Report.Sample
	if sample == nil {
		return nil // it answers no more, so its timeline isn't known; decided again
	}
	p := state.Promotion{DB: step.DB.UID, Doubtful: true, Timeline: sample.TimelineID, Position: sample.Position, Created: sample.TimelineID + 1}
	// Standbys have been told to follow since the election, so they may be on the
	// new timeline as soon as it is there.
	nctx, cancel := context.WithTimeout(ctx, min(c.opts.StoreTimeout, time.Second))
	err := c.timelines.AddMasterAsCreator(nctx, in.Data.Cluster.UID, p.Created, step.DB.UID)
	cancel()
	if err != nil {
		return fmt.Errorf("note who creates timeline %d: %w", p.Created, err)
	}
	if err := c.saved.Update(func(s *state.State) { s.Promotion, s.Followed.Standby = p, false }); err != nil {
		return err
	}
	c.applied.notedTimeline = p.Created
	c.log.Info("promoting to master", zap.String("db", step.DB.UID), zap.Stringer("lsn", p.Position), zap.Uint64("timeline", p.Timeline))
	pctx, cancel := mono.WithTimeout(ctx, c.snapshot().Settings().ConvergenceTimeout.Duration)
	defer cancel()
	c.observer.ExpectTimeline(p.Created)
	if err := c.opts.Postmaster.Promote(pctx); err != nil {
		return err
	}
	c.log.Info("promoted", zap.String("db", step.DB.UID))
	return nil
}

// lastWALLimit is how long a standby that was elected early waits for the end of
// the old master.
const lastWALLimit = 2 * time.Second

// electedEarly reports whether the standby still streams, and a sentinel of 0.17 leads:
// that elects while clients still write, as after "stolonctl failkeeper".
func (c *converger) electedEarly(ctx context.Context) bool {
	if m := c.snapshot().Report.Sample; m == nil || !m.ReceiverUp {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, min(c.opts.StoreTimeout, time.Second))
	defer cancel()
	return errors.Is(c.opts.Store.CheckLeader(ctx), store.ErrOldLeader)
}

// awaitLastWAL waits until the old master has sent all its WAL. Its keeper, if it is of
// this version, shuts PostgreSQL down at once. If this standby were promoted before, it
// would lack the last commits, and each DB that has the last record would have to be
// copied (doc/protocol.md V5).
func (c *converger) awaitLastWAL(ctx context.Context) error {
	c.log.Info("elected while the old master still sends WAL, waiting for its end", zap.Duration("atMost", lastWALLimit))
	wctx, cancel := context.WithTimeout(ctx, lastWALLimit)
	defer cancel()
	if err := c.observer.Await(wctx, func(r monitor.Report) bool { return !r.Sample.ReceiverUp }); err != nil && ctx.Err() == nil {
		c.log.Warn("the old master still sends WAL, promoting all the same", zap.Error(err))
	}
	return ctx.Err()
}

// reload gives the running instance the step's configuration, and returns once
// it is in force (doc/protocol.md K6).
// An instance that takes no connections is only told.
func (c *converger) reload(ctx context.Context, answers bool, step reconcile.Reload) error {
	if ended, err := c.endDoubtfulSenders(ctx, step.Run); ended || err != nil {
		return err // decided again: they seemed to stream the new timeline
	}
	c.tellReload(step)
	if a := c.applied.config; a == nil || a.ListState != reconcile.ListInForce || len(conf.Changed(a.Parameters, step.Config.Parameters)) > 0 {
		c.applied.restarted = false
		c.updateShared(func(s *shared) { s.restarted = false })
	}
	before := c.snapshot()
	if err := c.saved.Update(func(s *state.State) {
		s.Followed, s.HBA = s.Followed.When(step.Run), s.HBA.When(step.Run)
		s.RecordMasterSlots(step.Run, before.Report.DataDir.StandbySignal)
	}); err != nil {
		return err
	}
	names := step.Config.Parameters[syncNames]
	changes := !c.applied.config.HasList(names) || step.Mode == reconcile.Primary && c.snapshot().SyncList.State != reconcile.ListInForce
	if changes {
		c.observer.SetSyncList(reconcile.SyncList{})
		if a := c.applied.config; a != nil {
			changing := a.WhileChanging(names)
			c.applied.config = &changing
		}
	}
	if r := step.Config.Recovery; r != nil && r.PrimaryConninfo != "" {
		c.observer.InvalidateWALEnd() // also if it doesn't answer from now on
	}
	config := step.Config
	if c.applied.archiveHeld {
		config = reconcile.WithoutArchiveCommand(config)
	}
	if err := c.opts.Postmaster.Reload(ctx, config); err != nil {
		return err
	}
	// PostgreSQL leaves the old master only when the replay needs more WAL. Until then the standby
	// would receive WAL that the new master doesn't have (doc/protocol.md K17).
	followed := before.local.Followed.DB
	followsAnother := followed != "" && followed != c.snapshot().local.Followed.DB
	if m := before.Report.Sample; followsAnother && m != nil && m.ReceiverUp && !m.AwaitsWAL {
		c.opts.Postmaster.TerminateWALReceiver(m.ReceiverPID)
	}
	if !answers {
		c.applied.config = &reconcile.Applied{Config: step.Config}
		return nil
	}
	if refused, err := c.refusesReload(ctx, step.Run); refused || err != nil {
		return err
	}
	if c.refusesHBA(ctx, step.Run) {
		return nil
	}
	if changes {
		if err := c.awaitShown(ctx, syncNames, names); err != nil {
			return err
		}
	}
	if step.Checkpoint {
		// The first one may have been about to begin when the list came. The checkpointer
		// reads changed settings before it begins the next.
		for range 2 {
			if err := c.opts.Client.Checkpoint(ctx, false); err != nil {
				return err
			}
		}
	}
	if c.applied.usersKeptOut && !step.UsersKeptOut {
		if err := c.saved.Update(func(s *state.State) { s.UserAccess = state.UserAccess{} }); err != nil {
			return err
		}
	}
	c.applied.config, c.applied.usersKeptOut = &reconcile.Applied{Config: step.Config, ListState: reconcile.ListInForce}, step.UsersKeptOut
	if changes && step.Mode == reconcile.Primary {
		c.observer.SetSyncList(c.applied.config.SyncList())
		c.wakeStandbys(ctx, names)
	}
	c.warnIgnored(step.DB)
	return nil
}

// endDoubtfulSenders ends WAL senders that may have confirmed what a promotion dropped.
// It is called before a promoted primary gets its first list of real standbys: until it
// has succeeded, commits wait for the placeholder, which no standby confirms
// (doc/protocol.md K5). It reports whether there may have been any.
func (c *converger) endDoubtfulSenders(ctx context.Context, run reconcile.Run) (ended bool, err error) {
	p := c.snapshot().local.Promotion
	names := run.Config.Parameters[syncNames]
	if !p.Doubtful || run.Mode != reconcile.Primary || names == "" || names == conf.FakeStandby {
		return false, nil
	}
	dropped, err := c.opts.Client.TerminateStaleWALSenders(ctx)
	if err != nil || !dropped {
		return false, err // to ask again costs less than to note that nothing was dropped
	}
	return true, c.saved.Update(func(s *state.State) { s.Promotion.Doubtful = false })
}

// wakeStandbys has the standbys of a new list release who waits for them.
func (c *converger) wakeStandbys(ctx context.Context, names string) {
	if names == "" {
		return
	}
	if err := c.opts.Client.RequestStandbyFeedback(ctx); err != nil {
		c.log.Warn("commits may wait for a synchronous standby's next status message", zap.Error(err))
	}
}

func (c *converger) tellReload(step reconcile.Reload) {
	switch {
	case c.applied.usersKeptOut && !step.UsersKeptOut:
		c.log.Info("letting users in")
	case c.applied.config == nil || step.Reason.Code == event.OperatorReload:
		c.log.Info("reloading postgres instance", zap.Stringer("why", step.Reason))
	case slices.Equal(c.applied.config.HBA, step.Config.HBA):
		c.log.Info("postgres parameters changed, reloading postgres instance", zap.Stringer("changed", step.Reason))
		c.applied.tellNoChange = true
	default:
		c.log.Info("postgres hba entries changed, reloading postgres instance", zap.Stringer("changed", step.Reason))
	}
}

// awaitShown waits until a new connection sees the value, or the instance ends.
func (c *converger) awaitShown(ctx context.Context, name, want string) error {
	ctx, cancel := mono.WithTimeout(ctx, c.snapshot().Settings().RequestTimeout.Duration)
	defer cancel()
	exited := c.opts.Postmaster.Exited()
	if exited == nil {
		return monitor.ErrExited
	}
	for {
		got, err := c.opts.Client.Show(ctx, name)
		if err == nil && got == want {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("%s is %q after a reload, not %q", name, got, want), err)
		case <-exited:
			return monitor.ErrExited // it is to be started, not waited for
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func (c *converger) changeSlots(ctx context.Context, slots reconcile.ChangeSlots) {
	c.applied.slotsFailed = 0
	for _, name := range slots.Drop {
		if err := c.opts.Client.DropSlot(ctx, name); err != nil {
			c.LogTransition("slot "+name, err.Error(), zap.WarnLevel, "cannot drop replication slot", zap.String("slot", name), zap.Error(err))
			c.applied.slotsFailed = c.opts.Clock()
			continue
		}
		c.observer.RecordSlotDropped(name)
		c.log.Info("replication slot dropped", zap.String("slot", name))
	}
	for _, name := range slots.Create {
		if err := c.opts.Client.CreateSlot(ctx, name); err != nil {
			c.LogTransition("slot "+name, err.Error(), zap.ErrorLevel, "cannot create replication slot", zap.String("slot", name), zap.Error(err))
			c.applied.slotsFailed = c.opts.Clock()
			continue
		}
		c.log.Info("replication slot created", zap.String("slot", name))
	}
}

// dropMasterSlots carries out reconcile.DropMasterSlots.
func (c *converger) dropMasterSlots(ctx context.Context, running bool) error {
	if !running {
		removed, err := c.opts.DataDirectory.RemoveUserSlots(ctx)
		for _, name := range removed {
			c.log.Warn("replication slot of the former master dropped", zap.String("slot", name))
		}
		if err != nil {
			return err
		}
	}
	return c.saved.Update(func(s *state.State) { s.MasterSlots = state.MasterSlots{} })
}

// noteTimeline tells the cluster which timeline the running primary created, if that
// was not done before its promotion or turned out to be another one.
func (c *converger) noteTimeline(ctx context.Context, in reconcile.Input) error {
	ctx, cancel := context.WithTimeout(ctx, c.opts.StoreTimeout)
	defer cancel()
	dbUID := in.Own.State.UID
	err := c.saved.Update(func(s *state.State) {
		if s.Promotion.DB != dbUID {
			s.Promotion = state.Promotion{DB: dbUID}
		}
		s.Promotion.Created = in.Seen.Timeline
	})
	if err != nil {
		return err
	}
	err = store.ErrConflict
	for errors.Is(err, store.ErrConflict) {
		err = c.timelines.AddCreator(ctx, in.Data.Cluster.UID, in.Seen.Timeline, dbUID)
	}
	if err != nil {
		return fmt.Errorf("note who created timeline %d: %w", in.Seen.Timeline, err)
	}
	c.applied.notedTimeline = in.Seen.Timeline
	return nil
}
