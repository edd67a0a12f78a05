package keeper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/credentials"
	"stolon/internal/keeper/provision"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/timelines"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

const (
	// waitPause is how soon to check again whether an awaited change has happened.
	waitPause = 100 * time.Millisecond
	// First and longest pause after a step that failed.
	firstPause, longestPause = 200 * time.Millisecond, 5 * time.Second
	// restorePause is longer: a backup may be fetched from far away.
	restorePause = 30 * time.Second
	// maxSteps bounds one run; more than that is a step that never takes.
	maxSteps = 50
	// reapLimit is how long the parent of a postmaster that has ended has to
	// notice that. What init does takes milliseconds, but a busy one has been
	// seen to take seconds.
	reapLimit = 10 * time.Second
	// withoutReceiverLimit is how long a standby is without a WAL receiver before it looks for
	// its master less often.
	withoutReceiverLimit = time.Minute
)

// converger brings the instance to what the cluster data asks: it looks, has reconcile.Next say
// what to do, and does it, step by step. It is the only one that starts, stops and changes the
// instance.
type converger struct {
	*parts
	applied appliedState
	maker   *provision.Provisioner
}

// newConverger returns a converger that knows nothing of the instance but the local state.
func newConverger(p *parts, l state.State) *converger {
	c := &converger{parts: p}
	c.applied.usersKeptOut = l.UserAccess.ClosedFor != "" && l.UserAccess.ClosedFor == l.DB.UID
	c.maker = provision.New(provision.Options{
		Transitions: p.Transitions, Cluster: p.reader, Saved: p.saved, Monitor: p.observer, Credentials: p.passwords, Timelines: p.timelines,
		Postmaster: p.opts.Postmaster, Client: p.opts.Client, DataDirectory: p.opts.DataDirectory, Runner: c,
		DataDir: p.opts.DataDir, BootUUID: p.opts.BootUUID, WithoutAside: p.opts.ResyncWithoutAside,
	})
	return c
}

// appliedState is what a converger remembers of the instance that runs.
type appliedState struct {
	config            *reconcile.Applied // nil: not known
	usersKeptOut      bool
	passwords         int    // version of the secrets that the roles have
	dataBehindReport  string // db that ends before what it had reported
	notedTimeline     uint64 // timeline that the cluster knows the db to have created
	starting          bool   // it has not been seen to answer since it was started
	started           time.Duration
	tellNoChange      bool          // say once that nothing more changed
	restarted         bool          // for the configuration in force
	slotsFailed       time.Duration // when a slot could last not be made or dropped; 0: none
	caughtUp          election      // for which the missing WAL was fetched, as far as that was possible
	awaitedLastWAL    string        // db that has waited for the old master's last WAL
	shutsDown         bool          // it was told to for a switchover, and not started since
	tookDown          bool          // this process has stopped it by a step, and not started it since
	refused           string        // why nothing may be done, at the last look
	parametersChecked bool          // this process has asked PostgreSQL about the accepted ones
	pause             time.Duration
	lingering         int           // process that PostgreSQL takes for its postmaster; 0: none
	lingersUntil      time.Duration // how long that is waited for
	noReceiverSince   time.Duration // since when there is no WAL receiver; 0: there is one
	walShortage       walShortage
	archiveHeld       bool // the instance has an empty archive_command, whatever config says
	looked, ran       bool // this process has looked at the instance, and it ran at the last look
	outage            outage
}

// gone is closed.
var gone = func() <-chan struct{} { c := make(chan struct{}); close(c); return c }()

// loop takes step after step until none is left, then waits for a
// reason to look again.
func (c *converger) loop(ctx context.Context) {
	defer c.vitals.converge.Suspend()
	for pause := time.Duration(0); ; {
		// Ends at once when the instance dies under us.
		var exited <-chan struct{}
		if c.snapshot().Report.DataDir.Running {
			if exited = c.opts.Postmaster.Exited(); exited == nil {
				exited = gone // between the look and now
			}
		}
		if !c.wakeConverge.Wait(ctx, pause, exited) {
			return
		}
		c.vitals.converge.Beat(c.reader.Turn())
		pause = c.converge(ctx)
		c.vitals.converge.Beat(pause)
	}
}

// converge takes steps and returns when to look again.
func (c *converger) converge(ctx context.Context) time.Duration {
	c.metrics.noteState(c.snapshot())
	c.tellOldLines(false)
	took := false
	defer func() {
		if took {
			c.observer.RequestRefresh() // how often it looks depends on what is expected now
		}
	}()
	for range maxSteps {
		c.releaseArchive()
		in, err := c.observe(ctx)
		if ctx.Err() != nil {
			return 0
		}
		if err != nil {
			c.LogTransition("look", err.Error(), zap.ErrorLevel, "cannot look at the instance", zap.Error(err))
			c.noteUnreadable()
			c.SetWaiting("cannot look at the instance: " + err.Error())
			return c.nextPause()
		}
		c.LogTransition("look", "", zap.InfoLevel, "")
		step := reconcile.Next(in)
		if needsNoRead(step) {
			return c.finishIdle(ctx, in, step)
		}
		// Only what the store says itself leads to an act (doc/protocol.md C6, K2).
		var undecided timelines.NotPromotedError
		if err := c.readForAct(ctx, &in); errors.As(err, &undecided) {
			return c.finishIdle(ctx, in, reconcile.Wait(undecided))
		} else if err != nil {
			if ctx.Err() == nil {
				c.LogTransition("store", "down", zap.ErrorLevel, "store does not answer, leaving the instance as it is", zap.Error(err))
			}
			return c.nextPause()
		}
		c.LogTransition("store", "", zap.InfoLevel, "store answers again")
		step = reconcile.Next(in)
		if _, refuses := step.(reconcile.Refuse); refuses || needsNoRead(step) {
			return c.finishIdle(ctx, in, step)
		}
		if c.refusesStart(ctx, in.Seen, step) {
			continue
		}
		c.metrics.noteStep(step)
		took = true
		words := wordsOf(step)
		if words.underWay != "" {
			c.SetWaiting(words.underWay)
		}
		c.vitals.converge.Suspend() // some steps take as long as the data is large
		err = c.carryOut(ctx, in, step)
		c.vitals.converge.Beat(c.reader.Turn())
		if err != nil {
			if ctx.Err() != nil {
				return 0
			}
			if errors.Is(err, clusterview.ErrNoLongerWanted) {
				c.log.Info("step given up, the cluster data no longer asks for it", zap.String("step", words.name))
				continue
			}
			return c.stepFailed(step, words, err)
		}
		c.LogTransition("step", "", zap.InfoLevel, "")
		c.updateShared(func(s *shared) { s.failingStep = "" })
		c.applied.pause = 0
	}
	c.log.Warn("the instance does not become what it should be, pausing")
	return longestPause
}

// stepFailed tells of a step that failed, and returns when to try again.
func (c *converger) stepFailed(step reconcile.Step, words stepWords, err error) time.Duration {
	c.LogTransition("step", words.name+err.Error(), zap.ErrorLevel, words.failure.Text(),
		zap.String("step", words.name), zap.Stringer("why", step.Why()), zap.Error(err))
	failing := ""
	if words.failing != "" {
		failing = words.failing + ", trying again: " + err.Error()
	}
	c.updateShared(func(s *shared) { s.failingStep = failing })
	if words.underWay != "" {
		c.SetWaiting(cmp.Or(failing, words.failure.Text()+", trying again: "+err.Error()))
	}
	c.news.Notify()
	if _, ok := step.(reconcile.Restore); ok {
		return restorePause
	}
	return c.nextPause()
}

// readForAct reads what an act is decided on. A pause and a switchover are read at once,
// both before the cluster data: a promotion waits for each round trip.
func (c *converger) readForAct(ctx context.Context, in *reconcile.Input) error {
	requests := make(chan error, 1)
	go func() { requests <- c.reader.ReadRequests(ctx) }()
	st, err := c.reader.ReadSwitchover(ctx)
	if err := errors.Join(<-requests, err); err != nil {
		return err
	}
	if err := c.reader.ReadClusterData(ctx); err != nil {
		return err
	}
	*in = c.withPresent(*in)
	in.Switchover = st
	if in.Followed, err = c.followedReport(ctx, *in); err != nil {
		return err
	}
	if in.AmbiguousTimeline, err = c.timelines.AmbiguousFor(ctx, *in); err != nil {
		return err
	}
	if in.CopyAsked, err = c.copyAsked(ctx, *in); err != nil {
		return err
	}
	in.GivenUp, err = c.givenUp(ctx, *in)
	return err
}

// followedReport reads what the db to be copied last said of itself. Only a
// resync needs it.
func (c *converger) followedReport(ctx context.Context, in reconcile.Input) (*cluster.PostgresState, error) {
	if in.Data == nil {
		return nil, nil
	}
	db := in.Data.DBOf(c.uid)
	if db == nil || db.Spec.FollowConfig == nil || db.UID == in.Own.State.UID && !in.Own.State.Initializing {
		return nil, nil
	}
	followed := in.Data.DBs[db.Spec.FollowConfig.DBUID]
	if followed == nil {
		return nil, nil
	}
	kv, err := c.reader.ReadKey(ctx, c.opts.Store.KeeperKey(followed.Spec.KeeperUID))
	if err != nil || kv == nil {
		return nil, err
	}
	var info cluster.KeeperInfo
	if err := json.Unmarshal(kv.Value, &info); err != nil {
		return nil, nil // told by the sentinel; the recorded status serves
	}
	return info.PostgresState, nil
}

// needsNoRead reports whether the step leaves nothing to do for which the store would
// have to be read.
func needsNoRead(step reconcile.Step) bool {
	switch step.(type) {
	case reconcile.Done, reconcile.Idle, reconcile.Wait:
		return true
	}
	return false
}

func (c *converger) nextPause() time.Duration {
	c.applied.pause = min(max(2*c.applied.pause, firstPause), longestPause)
	return c.applied.pause
}

// observe looks at the instance and returns what a step is decided from.
func (c *converger) observe(ctx context.Context) (reconcile.Input, error) {
	r, err := c.observer.Refresh(ctx)
	if err != nil {
		return reconcile.Input{}, err
	}
	c.noteIfDown(r.DataDir)
	if !r.DataDir.Running && c.applied.config != nil {
		c.noteGone()
	}
	if r.DataDir.Damaged != "" && !r.DataDir.Running && !c.snapshot().lacksItsData() {
		return reconcile.Input{}, errors.New(r.DataDir.Damaged)
	}
	seen := reconcile.Observed{
		Initialized: r.DataDir.Initialized, Damaged: r.DataDir.Damaged != "", SystemID: r.DataDir.SystemID, Running: r.DataDir.Running, StandbySignal: r.DataDir.StandbySignal,
		Checkpoint: r.DataDir.Checkpoint, Timeline: r.DataDir.CheckpointTimeline, Lingers: c.isEnding(r.DataDir.ZombiePID),
		Address: r.DataDir.Address, Port: r.DataDir.Port,
	}
	if s := r.Sample; s != nil {
		seen.Answers, seen.Primary, seen.Position, seen.Timeline = true, s.Primary, s.Position, s.TimelineID
		seen.ReceiverUp, seen.PendingRestart, seen.InSync, seen.Joined = s.ReceiverUp, s.PendingRestart, r.InSync, r.Joined()
		seen.Recovering = s.Recovering
		if s.ReceiverUp || s.Primary {
			c.applied.noReceiverSince = 0
		} else if c.applied.noReceiverSince == 0 {
			c.applied.noReceiverSince = c.opts.Clock()
		}
		c.applied.walShortage.addSample(c.opts.Clock(), c.snapshot().local.DB.UID, c.snapshot().local.Followed.DB, s)
		seen.WithoutReceiver = c.applied.noReceiverSince != 0 && c.opts.Clock()-c.applied.noReceiverSince > withoutReceiverLimit
		if s.PendingRestart && s.Primary {
			seen.InForce = c.limits(ctx)
		}
		seen.TargetTimeline = s.FileParameters["recovery_target_timeline"]
		seen.Slots = c.slots(ctx)
		c.applied.starting = false
		c.noteServing(s.Primary)
		c.noteUntried(ctx, s)
		c.updateShared(func(s *shared) { s.failedStarts, s.startError = 0, "" })
	}
	in := c.withPresent(reconcile.Input{Seen: seen})
	if in.Lowers() {
		in.Seen.Needed = c.needed(ctx)
	}
	return in, nil
}

// isEnding reports whether there is a process that PostgreSQL takes for its postmaster,
// and that will be gone in a moment. One whose parent never reaps it isn't waited for.
func (c *converger) isEnding(pid int) bool {
	if pid != c.applied.lingering {
		c.applied.lingering, c.applied.lingersUntil = pid, c.opts.Clock()+reapLimit
		if pid != 0 {
			c.log.Info("waiting until the end of the postmaster is noticed by its parent process", zap.Int("pid", pid))
		}
	}
	return pid != 0 && c.opts.Clock() < c.applied.lingersUntil
}

// limits asks a primary for its settings that a standby must not have lower. One that
// can't be read is left out.
func (c *converger) limits(ctx context.Context) map[string]int {
	sctx, cancel := mono.WithTimeout(ctx, c.snapshot().Settings().RequestTimeout.Duration)
	defer cancel()
	out := map[string]int{}
	for _, name := range cluster.SortedKeys(reconcile.Limits) {
		text, err := c.opts.Client.Show(sctx, name)
		if n, convErr := strconv.Atoi(text); err == nil && convErr == nil {
			out[name] = n
		}
	}
	return out
}

// needed returns what a standby must have of the limits to start; nil when that can't
// be told.
func (c *converger) needed(ctx context.Context) map[string]int {
	sctx, cancel := mono.WithTimeout(ctx, c.snapshot().Settings().RequestTimeout.Duration)
	defer cancel()
	out, err := c.opts.DataDirectory.StandbyMinimums(sctx)
	if err != nil {
		c.log.Debug("cannot tell what a restart needs", zap.Error(err))
		return nil
	}
	return out
}

// slots returns the replication slots, nil when they can't be read, which is worth no outage:
// what is wanted of them is tried again later.
func (c *converger) slots(ctx context.Context) []reconcile.Slot {
	if since := c.applied.slotsFailed; since != 0 && c.opts.Clock()-since < c.snapshot().Settings().SleepInterval.Duration {
		return nil
	}
	sctx, cancel := mono.WithTimeout(ctx, c.snapshot().Settings().RequestTimeout.Duration)
	defer cancel()
	slots, err := c.opts.Client.Slots(sctx)
	if err != nil {
		c.log.Debug("cannot list the replication slots", zap.Error(err))
		return nil
	}
	c.updateShared(func(s *shared) { s.syncedSlots = postgresql.SyncedSlots(slots) })
	out := []reconcile.Slot{}
	for _, s := range slots {
		out = append(out, reconcile.Slot{Name: s.Name, Active: s.Active, Lost: s.Lost, Logical: !s.Physical, Synced: s.Synced})
	}
	return out
}

// withPresent returns in with the cluster data and the local state of now.
func (c *converger) withPresent(in reconcile.Input) reconcile.Input {
	s := c.snapshot()
	in.Data, in.Switchover, in.Paused = s.Data, s.Switchover, s.PauseID() != ""
	in.RestartAsked, in.ReloadAsked = s.isPending(cluster.OpRestart), s.isPending(cluster.OpReload)
	in.CrashAsked, in.StaysDown = s.isPending(cluster.OpCrash), s.staysDown(c.opts.Clock())
	in.Own = reconcile.LocalState{
		Handover: s.handover, ShutsDown: c.applied.shutsDown, TookDown: c.applied.tookDown, Leaving: s.leaving,
		KeeperUID: c.uid, BootUUID: c.opts.BootUUID, BootSeen: s.BootSeen, State: s.local.DB,
		Applied: c.applied.config, UsersKeptOut: c.applied.usersKeptOut, DataBehindReport: c.applied.dataBehindReport,
		Promoted: s.local.Promotion.DB, NotedTimeline: c.applied.notedTimeline, Followed: s.local.Followed.DB, RanAsStandby: s.local.Followed.Standby,
		Restarted:    c.applied.restarted,
		MajorVersion: s.Report.DataDir.MajorVersion, Scram: s.Report.DataDir.Scram, Refused: s.refused, Accepted: s.local.Accepted, HBA: s.local.HBA,
		Setup: c.setup(),
	}
	if p := s.local.Promotion; p.DB == s.local.DB.UID {
		in.Own.Created = p.Created
	}
	in.Own.Origin, in.Own.OriginNew = s.local.Origin.ClusterUID, s.local.Origin.New
	in.Own.InitNotBegun = s.local.Rejoin.DB != "" && s.local.Rejoin.DB == s.local.DB.UID
	if r := s.local.Rejoin; s.local.DB.Initializing { // else it is of a copy that was recorded, and just not forgotten
		in.Own.WentBack, in.Own.CopyAsked, in.Own.Copied = r.WentBack, r.Asked, r.Copy != "" && r.Copy == s.Report.DataDir.BackupID
	}
	in.Own.HasMasterSlots = s.local.HasMasterSlots()
	in.Own.MayHoldLostWAL = s.local.Rejoin.NoWAL
	in.Own.NoWALForLong = c.applied.walShortage.over && c.applied.walShortage.db == s.local.DB.UID
	if db := s.DB(); db != nil {
		in.Own.StreamingFailed = c.maker.FailedToStream(db.UID)
	}
	in.Own.End = c.dataEnd(s)
	return in
}

// setup returns what the keeper was started with, as far as the instance goes.
func (c *converger) setup() reconcile.Setup {
	login := func(l credentials.Login) conf.HBALogin {
		return conf.HBALogin{User: l.User, Method: string(l.Method), Local: l.Local()}
	}
	return reconcile.Setup{
		DataDir: c.opts.DataDir, ListenAddress: c.opts.ListenAddress, Port: c.opts.Port, AdvertiseAddress: c.opts.AdvertiseAddress,
		Superuser: login(c.opts.Superuser), Replication: login(c.opts.Replication), Passfile: c.passwords.Passfile(),
		TLS: c.passwords.TLS(c.opts.Replication), Libpq: c.opts.Libpq,
	}
}

// dataEnd returns what is known of where the data here ends.
func (c *converger) dataEnd(s shared) reconcile.End {
	if e := s.Report.WALEnd; e.Exact {
		return reconcile.End{State: reconcile.EndFound, Timeline: e.Timeline, Position: e.Position, History: e.History}
	}
	db, a := s.DB(), c.applied
	if db == nil {
		return reconcile.End{}
	}
	runsAlone := a.config != nil && a.config.Recovery != nil && a.config.Recovery.PrimaryConninfo == ""
	if c.maker.WALEndUnknown(db.UID) || runsAlone && c.opts.Clock()-a.started > provision.FindWALEndTimeout {
		return reconcile.End{State: reconcile.EndNotFound}
	}
	return reconcile.End{}
}

// noteUnreadable records that the data can't be read, so that it can't be started
// either.
func (c *converger) noteUnreadable() {
	if c.opts.Postmaster.Exited() != nil {
		return // it runs
	}
	// It is known not to run, so its end is no reason to look again at once.
	c.observer.RecordUnreadable()
	c.updateShared(func(s *shared) {
		s.failedStarts++
		s.forgetFailedStarts()
	})
	c.news.Notify()
}

// forgetFailedStarts drops the count while the cluster is paused: once the pause is over
// the instance has a first start again (doc/protocol.md S18).
func (s *shared) forgetFailedStarts() {
	if s.PauseID() != "" {
		s.failedStarts, s.startError = 0, ""
	}
}

// finishIdle does what is left when there is no step to take: it reports why, and cleans
// up.
func (c *converger) finishIdle(ctx context.Context, in reconcile.Input, step reconcile.Step) time.Duration {
	c.SetWaiting(c.snapshot().awaits(step.Why()))
	refuse, refuses := step.(reconcile.Refuse)
	again := refuses && refuse.String() == c.applied.refused
	c.applied.refused = refuse.String()
	c.updateShared(func(s *shared) {
		if s.heeded = ""; !c.applied.tookDown || s.DB() == nil { // else it is to be started again
			s.heeded = s.PauseID()
		}
		s.forgetFailedStarts()
		s.forked, s.startRefused = "", nil
		if refuse.Forked {
			s.forked = in.Own.State.UID
		}
		if again {
			problem := refuse.Problem()
			s.startRefused = &problem
		}
	})
	why := step.Why().String()
	switch {
	case again:
		c.LogTransition("rest", why, zap.ErrorLevel, why)
	case refuses:
		// What was reported lags behind what is: worth a second look.
		return min(longestPause, c.snapshot().Settings().SleepInterval.Duration)
	default:
		c.LogTransition("rest", why, zap.DebugLevel, why)
	}
	c.news.Notify()
	switch step.(type) {
	case reconcile.Wait:
		return waitPause
	case reconcile.Done:
		c.metrics.noteInSync(c.snapshot())
		c.renewRoles(ctx, in)
		c.noteWALShortage(ctx, in)
		c.renewCertificates(ctx)
		if err := c.saved.Update(func(s *state.State) {
			s.Origin = s.Origin.Under(in.Data)
			s.Rejoin.NoWAL = s.Rejoin.NoWAL && !in.Seen.Primary // all others get what the master has
		}); err != nil {
			c.LogTransition("origin", err.Error(), zap.WarnLevel, "cannot save local state", zap.Error(err))
		}
		c.warnIgnored(in.Data.DBOf(c.uid))
		if c.applied.tellNoChange {
			c.applied.tellNoChange = false
			c.log.Info("postgres parameters not changed")
		}
		c.vitals.converge.Suspend() // removing takes long where the data is large
		if err := c.maker.RemoveOldData(ctx, in); err != nil && !errors.Is(err, context.Canceled) {
			c.LogTransition("aside", err.Error(), zap.WarnLevel, "cannot remove the old data directory", zap.Error(err))
		}
	}
	return c.snapshot().Settings().SleepInterval.Duration
}
