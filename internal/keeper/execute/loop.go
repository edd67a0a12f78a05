package keeper

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/health"
	"stolon/internal/keeper/archive"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

const (
	// waitInterval is how soon a reconcile.Wait is checked again.
	waitInterval = 100 * time.Millisecond

	// fallbackTimeout is how long the store is awaited before reconcile.WithoutStore applies.
	fallbackTimeout = time.Second

	minStepBackoff = 200 * time.Millisecond
	maxStepBackoff = 5 * time.Second
	// restoreBackoff is longer, because each attempt may download a backup.
	restoreBackoff = 30 * time.Second

	// maxSteps limits the steps in a row. More of them mean that a step has no effect.
	maxSteps = 50
	// maxInputAge is for how long the phases of a promotion follow each other without a new read of the store.
	maxInputAge = 500 * time.Millisecond
)

// reconciler brings the instance to the state that the cluster data requires. It inspects the instance, gets a step
// from reconcile.Next, executes it, and repeats. Only its goroutine starts, stops or configures the instance, and
// only apply changes its state.
type reconciler struct {
	keeperUID   string
	setup       conf.Setup
	inPod       bool
	store       *store.Client
	clock       mono.Clock
	log         *zap.Logger
	transitions *log.Transitions

	process  Postmaster
	sql      Client
	dataDir  DataDirectory
	slots    *slotManager
	oldData  *oldData
	upgrader Upgrader

	reader      *clusterview.Reader
	monitor     *monitor.Monitor
	publisher   *clusterview.Publisher
	stored      *stateStore
	credentials *credentials
	timelines   *timelineRegistry
	lostWAL     *lostWALDetector
	archiver    *archive.Archiver
	grantor     *grantor

	status        statusSource
	conditions    *conditions
	metrics       *metrics
	compatLog     *compatLogger
	liveness      *health.Loop
	wake          mono.Signal
	statusChanged mono.Signal

	state    latest[reconcile.State]
	backoff  mono.Backoff
	backups  backupAttempts
	canceler *stepCanceler
}

func newReconciler(k *Keeper) *reconciler {
	o := k.opts
	r := &reconciler{
		keeperUID:   k.uid,
		setup:       o.Setup,
		inPod:       o.InPod,
		store:       o.Store,
		clock:       o.Clock,
		log:         k.log,
		transitions: k.transitions,

		process:  o.Postmaster,
		sql:      o.Client,
		dataDir:  o.DataDirectory,
		upgrader: o.Upgrader,
		slots: &slotManager{
			client:      o.Client,
			monitor:     k.monitor,
			transitions: k.transitions,
			conditions:  &k.conditions,
			retention:   k.retention,
		},
		oldData: &oldData{
			dataDir:     o.DataDirectory,
			parent:      o.DataDir,
			timelines:   k.timelines,
			stored:      k.stored,
			monitor:     k.monitor,
			log:         k.log,
			removeFirst: o.ResyncWithoutAside,
		},

		reader:      k.reader,
		monitor:     k.monitor,
		publisher:   k.publisher,
		stored:      k.stored,
		credentials: k.credentials,
		timelines:   k.timelines,
		lostWAL:     k.lostWAL,
		archiver:    k.archiver,
		grantor:     k.grantor,

		conditions:    &k.conditions,
		metrics:       k.metrics,
		compatLog:     k.compatLog,
		liveness:      o.Health.Loop("converge"),
		wake:          k.wakeReconciler,
		statusChanged: k.statusChanged,

		backoff:  mono.Backoff{Min: minStepBackoff, Max: maxStepBackoff},
		canceler: &stepCanceler{reader: k.reader},
	}
	r.state.set(reconcile.NewState(k.stored.State(), o.Postmaster.Exited() != nil))
	r.status = statusSource{
		reader:     k.reader,
		monitor:    k.monitor,
		stored:     k.stored,
		reconciler: &r.state,
		shutdown:   &k.shutdown,
	}
	return r
}

// apply changes the state, and makes the new one visible to the other goroutines.
func (r *reconciler) apply(result reconcile.Result) reconcile.State {
	before := r.state.get()
	after := reconcile.Apply(before, result)
	r.state.set(after)

	if !after.LastGood.Equal(before.LastGood) {
		// A failure must not block the step, and is retried once the instance has converged.
		r.trySave("last good", func(s *state.State) { s.LastGood = after.LastGood })
	}
	return after
}

// trySave updates the local state, and reports whether that succeeded. It logs a failure under the topic.
func (r *reconciler) trySave(topic string, edit func(*state.State)) bool {
	err := r.stored.Update(edit)
	if err != nil {
		r.transitions.LogTransition(topic, err.Error(), zap.WarnLevel, "cannot save local state", zap.Error(err))
	}
	return err == nil
}

// run reconciles whenever something has changed, and periodically, until ctx ends.
func (r *reconciler) run(ctx context.Context) {
	defer r.liveness.Suspend()

	var delay time.Duration
	for {
		var exited <-chan struct{}
		if r.monitor.Observation().Running {
			if exited = r.process.Exited(); exited == nil {
				delay = 0 // it has exited since the last inspection
			}
		}
		if !r.wake.Wait(ctx, delay, exited) {
			return
		}

		r.liveness.Beat(r.reader.MaxIterationTime())
		delay = r.reconcile(ctx)
		r.liveness.Beat(delay)
	}
}

// reconcile executes steps until there is none or one fails, and returns the delay before the next attempt.
func (r *reconciler) reconcile(ctx context.Context) time.Duration {
	s := r.status.load()
	r.compatLog.logChanges(s)

	executed := false
	defer func() {
		if executed {
			r.monitor.RequestRefresh() // its sampling interval depends on what is expected now
		}
	}()

	for range maxSteps {
		in, step, ok := r.decide(ctx)
		if archive := in.ExternalArchive(); ok && archive != in.Stored.ExternalArchive {
			r.trySave("external archive", func(s *state.State) { s.ExternalArchive = archive })
		}
		switch {
		case ctx.Err() != nil:
			return 0
		case !ok:
			return r.backoff.Next()
		case !reconcile.IsAction(step):
			return r.settle(ctx, in, step)
		case r.rejectsParameters(ctx, in, step):
			continue // with their fallbacks
		}

		executed = true
		if err := r.act(ctx, in, step); err != nil && !errors.Is(err, clusterview.ErrStepObsolete) {
			if _, isRestore := step.(reconcile.Restore); isRestore {
				return restoreBackoff
			}
			return r.backoff.Next()
		}
	}

	r.log.Warn("the instance does not converge, backing off")
	return maxStepBackoff
}

// decide returns the next step and its input. It logs an error and returns false if it can't get the input.
func (r *reconciler) decide(ctx context.Context) (reconcile.Input, reconcile.Step, bool) {
	in, err := r.inspect(ctx)
	if ctx.Err() != nil {
		return in, nil, false
	}
	if err != nil {
		r.inspectionFailed(err)
		return in, nil, false
	}
	r.transitions.LogTransition("inspect", "", zap.InfoLevel, "")

	step := reconcile.Next(in)
	if !reconcile.NeedsFreshRead(step) {
		return in, step, true
	}

	readCtx, cached, fallback := ctx, in, reconcile.WithoutStore(in, step)
	if fallback != nil {
		var cancel context.CancelFunc
		readCtx, cancel = context.WithTimeout(ctx, fallbackTimeout)
		defer cancel()
	}
	in, err = r.readForAction(readCtx, in.Observed)
	if err != nil && fallback != nil && ctx.Err() == nil {
		return cached, fallback, true
	}
	if err != nil {
		if ctx.Err() == nil {
			r.transitions.LogTransition("store", "down", zap.ErrorLevel,
				"store unreachable, leaving the instance as it is", zap.Error(err))
		}
		return in, nil, false
	}
	r.transitions.LogTransition("store", "", zap.InfoLevel, "store reachable again")
	return in, reconcile.Next(in), true
}

// act executes an action. If that would make the instance the master while a proxy may forward to another one, it waits
// for the leases instead (protocol.md L5).
//
// Clients wait for a promotion, so its phases are decided on the same read of the store and the latest sample, as long
// as they are quick and don't reconfigure the instance.
func (r *reconciler) act(ctx context.Context, in reconcile.Input, step reconcile.Step) error {
	if reconcile.BecomesMaster(in, step) {
		r.grantor.setBecomingMaster(true)
		defer r.grantor.setBecomingMaster(false) // from then on, status.hasPrimaryData has that effect
		exempt := reconcile.OwnRoutedDB(in)
		if reconcile.MustAwaitLeases(in) && r.grantor.until(exempt) > r.clock() {
			r.conditions.activity.set("it waits for the proxies' leases to end")
			return r.canceler.run(ctx, in, func(ctx context.Context) error { return r.grantor.awaitRelease(ctx, exempt) })
		}
	}

	for readAt := r.clock(); ; {
		if err := r.runStep(ctx, in, step); err != nil || !reconcile.PreparesPromotion(step) {
			return err
		}

		latest := r.input()
		if r.clock.Since(readAt) > maxInputAge || latest.State.Applied != in.State.Applied {
			return nil
		}
		latest.Observed.Slots = in.Observed.Slots
		in.Observed, in.State = latest.Observed, latest.State
		next, continues := reconcile.Next(in).(reconcile.Promote)
		if !continues {
			return nil
		}
		step = next
	}
}

// runStep executes a step, and reports its progress and outcome.
func (r *reconciler) runStep(ctx context.Context, in reconcile.Input, step reconcile.Step) error {
	info := describe(step)
	r.metrics.recordStep(step)
	if info.activity != "" {
		r.conditions.activity.set(info.activity)
	}

	r.liveness.Suspend() // the duration of some steps grows with the data
	err := r.execute(ctx, in, step)
	r.liveness.Beat(r.reader.MaxIterationTime())

	failedBefore := r.conditions.stepFailure.get().step
	switch {
	case err == nil:
		if failedBefore == "" || failedBefore == info.name {
			r.clearFailure()
		}
		return nil
	case ctx.Err() != nil:
		return err
	case errors.Is(err, clusterview.ErrStepObsolete):
		r.log.Info("step canceled, the cluster data no longer requires it", zap.String("step", info.name))
		return err
	}

	r.transitions.LogTransition("step", info.name+err.Error(), zap.ErrorLevel, info.failure,
		zap.String("step", info.name), zap.Stringer("why", step.Why()), zap.Error(err))
	problem, activity := info.explainFailure(err, failedBefore == info.name)
	failure := stepFailure{step: info.name, problem: problem}
	if db := in.DB(); db != nil {
		failure.db = db.UID
	}
	r.conditions.stepFailure.set(failure)
	if activity != "" {
		r.conditions.activity.set(activity)
	}
	r.statusChanged.Notify()
	return err
}

func (r *reconciler) clearFailure() {
	r.transitions.LogTransition("step", "", zap.InfoLevel, "")
	r.conditions.stepFailure.set(stepFailure{})
	r.backoff.Reset()
}

// settle reports why there is no action to take, and returns the delay before the next inspection.
func (r *reconciler) settle(ctx context.Context, in reconcile.Input, step reconcile.Step) time.Duration {
	needsArchive := in.Observed.IsStandby() && !in.Observed.ReceiverUp
	if r.conditions.stepFailure.get().step != restoreWALStep || !needsArchive {
		r.clearFailure()
	}
	r.conditions.activity.set(idleActivity(r.status.load(), step.Why()))
	refusal := r.apply(reconcile.Settled(in, step)).Refusal

	level := zap.DebugLevel
	if _, refuses := step.(reconcile.Refuse); refuses {
		if refusal.Problem == nil { // it is reported only if it persists
			return min(maxStepBackoff, r.reader.View().Settings().SleepInterval.Duration)
		}
		level = zap.ErrorLevel
	}
	why := step.Why().String()
	r.transitions.LogTransition("idle", why, level, why)
	r.statusChanged.Notify()

	switch step := step.(type) {
	case reconcile.Wait:
		return waitInterval
	case reconcile.Done:
		if r.canceler.run(ctx, in, func(ctx context.Context) error { return r.maintain(ctx, in, step) }) != nil {
			return 0
		}
	}
	return r.reader.View().Settings().SleepInterval.Duration
}
