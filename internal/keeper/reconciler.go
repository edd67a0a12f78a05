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

	minStepBackoff = 200 * time.Millisecond
	maxStepBackoff = 5 * time.Second
	// restoreBackoff is longer, because each attempt may download a backup.
	restoreBackoff = 30 * time.Second

	// maxSteps limits the steps in a row. More of them mean that a step has no effect.
	maxSteps = 50
)

// reconciler brings the instance to the state that the cluster data requires. It inspects the instance, gets a step
// from reconcile.Next, executes it, and repeats. Only its goroutine starts, stops or configures the instance, and
// only apply changes its state.
type reconciler struct {
	keeperUID   string
	setup       conf.Setup
	store       *store.Client
	clock       mono.Clock
	log         *zap.Logger
	transitions *log.Transitions

	process processController
	loader  configLoader
	config  configClient
	sql     maintenanceClient
	dataDir stoppedDataDirectory
	catchUp electedStandby
	slots   *slotManager

	reader      *clusterview.Reader
	monitor     *monitor.Monitor
	publisher   *clusterview.Publisher
	stored      *stateStore
	credentials *credentials
	timelines   *timelineRegistry
	lostWAL     *lostWALDetector
	archiver    *archive.Archiver
	provisioner *provisioner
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
	longStep *stepCanceler
}

func newReconciler(k *Keeper) *reconciler {
	o := k.opts
	r := &reconciler{
		keeperUID:   k.uid,
		setup:       o.Setup,
		store:       o.Store,
		clock:       o.Clock,
		log:         k.log,
		transitions: k.transitions,

		process: o.Postmaster,
		loader:  o.Postmaster,
		config:  o.Client,
		sql:     o.Client,
		dataDir: o.DataDirectory,
		catchUp: electedStandby{Client: o.Client, Postmaster: o.Postmaster, Clock: o.Clock, Log: k.log},
		slots: &slotManager{
			client:      o.Client,
			monitor:     k.monitor,
			transitions: k.transitions,
			synced:      &k.conditions.syncedSlots,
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
		longStep: &stepCanceler{reader: k.reader},
	}
	r.state.set(reconcile.NewState(k.stored.State(), o.Postmaster.Exited() != nil))
	r.status = statusSource{
		reader:     k.reader,
		monitor:    k.monitor,
		stored:     k.stored,
		reconciler: &r.state,
		shutdown:   &k.shutdown,
	}
	r.provisioner = newProvisioner(provisionOptions{
		Transitions:   k.transitions,
		Cluster:       k.reader,
		Saved:         k.stored,
		Monitor:       k.monitor,
		Credentials:   k.credentials,
		Timelines:     k.timelines,
		Postmaster:    o.Postmaster,
		Client:        o.Client,
		DataDirectory: o.DataDirectory,
		Runner:        provisionRunner{r},
		DataDir:       o.DataDir,
		BootUUID:      o.BootUUID,
		WithoutAside:  o.ResyncWithoutAside,
	})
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
		if err := r.runStep(ctx, in, step); err != nil {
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

	in, err = r.readForAction(ctx, in.Observed)
	if undecided, ok := errors.AsType[notPromotedError](err); ok {
		return in, reconcile.Wait(undecided), true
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

// runStep executes a step and reports its progress and outcome. A step that has become obsolete is not an error.
func (r *reconciler) runStep(ctx context.Context, in reconcile.Input, step reconcile.Step) error {
	info := describe(step)
	r.metrics.recordStep(step)
	if info.activity != "" {
		r.conditions.activity.set(info.activity)
	}

	r.liveness.Suspend() // the duration of some steps grows with the data
	err := r.execute(ctx, in, step)
	r.liveness.Beat(r.reader.MaxIterationTime())

	switch {
	case err == nil:
		r.transitions.LogTransition("step", "", zap.InfoLevel, "")
		r.conditions.stepFailure.set("")
		r.backoff.Reset()
		return nil
	case ctx.Err() != nil:
		return err
	case errors.Is(err, clusterview.ErrStepObsolete):
		r.log.Info("step canceled, the cluster data no longer requires it", zap.String("step", info.name))
		return nil
	}

	r.transitions.LogTransition("step", info.name+err.Error(), zap.ErrorLevel, info.failure,
		zap.String("step", info.name), zap.Stringer("why", step.Why()), zap.Error(err))
	problem, activity := info.explainFailure(err)
	r.conditions.stepFailure.set(problem)
	if activity != "" {
		r.conditions.activity.set(activity)
	}
	r.statusChanged.Notify()
	return err
}

// settle reports why there is no action to take, and returns the delay before the next inspection.
func (r *reconciler) settle(ctx context.Context, in reconcile.Input, step reconcile.Step) time.Duration {
	r.conditions.activity.set(idleActivity(r.status.load(), step.Why()))
	refusal := r.apply(reconcile.Settled{Input: in, Step: step}).Refusal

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
		r.maintain(ctx, in, step)
	}
	return r.reader.View().Settings().SleepInterval.Duration
}
