package execute

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/health"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
)

const (
	// waitInterval is how soon a reconcile.Wait is checked again.
	waitInterval = 100 * time.Millisecond

	// fallbackTimeout is how long the store is awaited before reconcile.WithoutStore or StopIfIsolated applies.
	fallbackTimeout = time.Second

	minStepBackoff = 200 * time.Millisecond
	maxStepBackoff = 5 * time.Second

	// maxSteps limits the steps in a row, apart from the phases of a promotion. More steps mean that one of them
	// has no effect.
	maxSteps = 50
	// maxInputAge is for how long the phases of a promotion follow each other without a new read of the store.
	maxInputAge = 500 * time.Millisecond
)

// loop brings the instance to the state that the cluster data requires. It inspects the instance, gets a step from
// reconcile.Next, has a unit execute it, and repeats. It decides nothing itself.
type loop struct {
	inspector *inspector
	units     *dispatcher
	reporter  stepReporter
	exited    func() <-chan struct{} // Postmaster.Exited
	grants    Grants
	canceler  *canceler

	reader  *clusterview.Reader
	monitor *monitor.Monitor
	memory  *Memory
	inputs  inputSource

	wake        mono.Signal
	liveness    *health.Loop
	transitions *log.Transitions
	clock       mono.Clock
	backoff     mono.Backoff
}

// A decision is a step with the input for which reconcile.Next has returned it.
type decision struct {
	in   reconcile.Input
	step reconcile.Step
	// readAt is when the read of the store has ended on which the input is based. It is zero if there was none.
	readAt mono.Time
}

// run converges whenever something has changed, and periodically, until ctx ends.
func (l *loop) run(ctx context.Context) {
	defer l.liveness.Suspend()

	var delay time.Duration
	for {
		var exited <-chan struct{}
		if l.monitor.Observation().Running {
			if exited = l.exited(); exited == nil {
				delay = 0 // the postmaster has exited since the last inspection
			}
		}
		if !l.wake.Wait(ctx, delay, exited) {
			return
		}

		l.liveness.Beat(l.reader.MaxIterationTime())
		delay = l.converge(ctx)
		if untilIsolated := l.clock.Until(reconcile.IsolationDeadline(l.inputs.latest())); untilIsolated > 0 {
			delay = min(delay, untilIsolated)
		}
		l.liveness.Beat(delay)
	}
}

// converge executes actions until there is none or one fails, and returns the delay before the next attempt.
func (l *loop) converge(ctx context.Context) time.Duration {
	l.reporter.progress.CompatLog.LogChanges()

	executed := false
	defer func() {
		if executed {
			l.monitor.RequestRefresh() // the monitor's sampling interval depends on what is expected now
		}
	}()

	var completed decision // the previous step, unless it has been skipped or canceled
	for steps := 0; steps < maxSteps; {
		d, ok := l.nextPhase(completed)
		if !ok {
			d, ok = l.decide(ctx)
			steps++
		}
		completed = decision{}

		switch {
		case ctx.Err() != nil:
			return 0
		case !ok:
			return l.backoff.Next()
		case d.step.Traits().Class != reconcile.Action:
			return l.settle(ctx, d)
		case l.units.reloader.rejectsParameters(ctx, d.in, d.step):
			continue // the next step has their fallbacks
		}

		executed = true
		switch err := l.act(ctx, d); {
		case err == nil:
			completed = d
		case errors.Is(err, clusterview.ErrStepObsolete):
		case d.step.Traits().RetryAfter != 0:
			return d.step.Traits().RetryAfter
		default:
			return l.backoff.Next()
		}
	}

	l.transitions.Logger.Warn("the instance does not converge, backing off")
	return maxStepBackoff
}

// decide inspects the instance and returns the next step. If that step needs a fresh read of the store, decide reads
// the store and asks reconcile.Next again. It logs an error and returns false if it can't get the input.
func (l *loop) decide(ctx context.Context) (decision, bool) {
	in, err := l.inspector.inspect(ctx)
	if ctx.Err() != nil {
		return decision{}, false
	}
	if err != nil {
		l.inspector.inspectionFailed(err)
		return decision{}, false
	}
	l.transitions.LogTransition("inspect", "", zap.InfoLevel, "")

	if reset := in.WALReset(); reset != in.Stored.WALReset {
		l.memory.trySave("wal reset", func(s *state.State) { s.WALReset = reset })
	}

	d := decision{in: in, step: reconcile.Next(in)}
	fallback := reconcile.StopIfIsolated(in, len(l.grants.ServingProxies()) > 0)
	if fallback == nil {
		fallback = reconcile.WithoutStore(in, d.step)
	}
	if d.step.Traits().Class.NeedsFreshRead() || fallback != nil {
		if d, err = l.decideOnFreshRead(ctx, d, fallback); err != nil {
			if ctx.Err() == nil {
				l.transitions.LogTransition("store", "down", zap.ErrorLevel,
					"store unreachable, leaving the instance as it is", zap.Error(err))
			}
			return decision{}, false
		}
	}

	if archive := d.in.ExternalArchive(); archive != d.in.Stored.ExternalArchive {
		l.memory.trySave("external archive", func(s *state.State) { s.ExternalArchive = archive })
	}
	return d, true
}

// decideOnFreshRead repeats a decision that was made on the cached cluster data (protocol.md C6). fallback, unless it
// is nil, is the step if the store doesn't answer.
func (l *loop) decideOnFreshRead(ctx context.Context, cached decision, fallback reconcile.Step) (decision, error) {
	readCtx := ctx
	if fallback != nil {
		var cancel context.CancelFunc
		readCtx, cancel = context.WithTimeout(ctx, fallbackTimeout)
		defer cancel()
	}

	in, err := l.inspector.readForAction(readCtx, cached.in.Observed)
	if err != nil && fallback != nil && ctx.Err() == nil {
		return decision{in: cached.in, step: fallback}, nil
	}
	if err != nil {
		return decision{}, err
	}
	l.transitions.LogTransition("store", "", zap.InfoLevel, "store reachable again")
	return decision{in: in, step: reconcile.Next(in), readAt: l.clock()}, nil
}

// nextPhase returns the phase of a promotion that follows the completed step, or false if decide must be called.
//
// Clients wait for a promotion, so its phases are decided on one read of the store and the latest sample. That ends
// when the read is too old, a phase has reconfigured the instance, or the proxies' route has changed.
func (l *loop) nextPhase(completed decision) (decision, bool) {
	if !reconcile.PreparesPromotion(completed.step) || l.clock.Since(completed.readAt) > maxInputAge {
		return decision{}, false
	}
	in, latest := completed.in, l.inputs.latest()
	sameRoute := latest.Data != nil && reconcile.OwnRoutedDB(latest) == reconcile.OwnRoutedDB(in)
	if latest.State.Applied != in.State.Applied || !sameRoute {
		return decision{}, false
	}

	latest.Observed.Slots = in.Observed.Slots // only an inspection lists them
	in.Now = latest.Now
	in.Observed = latest.Observed
	in.State = latest.State
	step, promotes := reconcile.Next(in).(reconcile.Promote)
	return decision{in: in, step: step, readAt: completed.readAt}, promotes
}

// act executes an action. If the action would make the instance the master while a proxy may forward to another one,
// act waits for the leases instead (protocol.md L5). It returns clusterview.ErrStepObsolete after that wait, because
// the action must then be decided again.
func (l *loop) act(ctx context.Context, d decision) error {
	if !d.step.Traits().BecomesMaster {
		return l.runStep(ctx, d)
	}

	l.grants.SetBecomingMaster(true)
	defer l.grants.SetBecomingMaster(false) // once the data is a primary's, Snapshot.HasPrimaryData has the same effect
	exempt := reconcile.OwnRoutedDB(d.in)
	if !reconcile.MustAwaitLeases(d.in) || l.grants.Until(exempt) <= l.clock() {
		return l.runStep(ctx, d)
	}

	l.reporter.setActivity("it waits for the proxies' leases to end")
	await := func(ctx context.Context) error { return l.grants.AwaitRelease(ctx, exempt) }
	return cmp.Or(l.canceler.run(ctx, sameAssignment(l.reader, d.in), await), clusterview.ErrStepObsolete)
}

// runStep executes a step, and reports its progress and outcome. It returns clusterview.ErrStepObsolete if a change of
// the keeper's assignment has canceled the step.
func (l *loop) runStep(ctx context.Context, d decision) error {
	traits := d.step.Traits()
	l.reporter.setActivity(traits.Activity)

	var err error
	execute := func(ctx context.Context) error { return l.units.execute(ctx, d.in, d.step) }
	if traits.Class == reconcile.Action {
		l.liveness.Suspend() // the duration of some actions grows with the data
	}
	if traits.ShutsDown {
		err = execute(ctx)
	} else {
		err = l.canceler.run(ctx, sameAssignment(l.reader, d.in), execute)
	}
	l.liveness.Beat(l.reader.MaxIterationTime())

	switch {
	case err == nil:
		if l.reporter.succeeded(d.step) {
			l.backoff.Reset()
		}
	case ctx.Err() != nil:
	case errors.Is(err, clusterview.ErrStepObsolete):
		l.reporter.canceled(d.step)
	default:
		l.reporter.failed(d.in, d.step, err)
	}
	return err
}

// settle reports why there is no action to take, executes the step if it is optional, and returns the delay before the
// next inspection.
func (l *loop) settle(ctx context.Context, d decision) time.Duration {
	if l.reporter.settled(d.in, d.step) {
		l.backoff.Reset()
	}
	refusal := l.memory.apply(reconcile.Settled(d.in, d.step)).Refusal
	sleepInterval := l.reader.View().Settings().SleepInterval.Duration
	if d.step.Traits().Class == reconcile.Refusing && refusal.Problem == nil {
		return min(maxStepBackoff, sleepInterval) // a refusal is reported only if it persists
	}
	l.reporter.logReason(d.step)

	switch step := d.step.(type) {
	case reconcile.Wait:
		return waitInterval
	case reconcile.Done:
		l.recordConverged(d.in)
	case reconcile.Maintain:
		l.recordConverged(d.in)
		_ = l.runStep(ctx, d) // the step fails only if it is canceled

		// The check of the certificates is always due with ssl, and changes nothing that another inspection would show.
		d.in.State = l.inputs.latest().State
		if done, isDone := reconcile.Next(d.in).(reconcile.Done); isDone && step.Task == reconcile.ReloadCertificates {
			return l.settle(ctx, decision{in: d.in, step: done})
		}
		return 0
	}
	return sleepInterval
}

// recordConverged records that the instance matches the cluster data. It doesn't touch the instance.
func (l *loop) recordConverged(in reconcile.Input) {
	if in.Observed.Slots != nil { // otherwise a change has failed, and is yet to be retried
		l.units.slots.clearFailure()
	}
	l.memory.trySave("converged", func(s *state.State) { reconcile.RecordConverged(s, in) })
	l.reporter.converged(in)
}
