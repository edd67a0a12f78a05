package execute

import (
	"cmp"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// stepReporter logs and publishes what the loop is doing, and why a step has failed.
type stepReporter struct {
	progress    *progress.Progress
	snapshots   snapshot.Source
	changed     mono.Signal
	transitions *log.Transitions
}

// setActivity publishes what the instance is undergoing, unless the text is "".
func (r stepReporter) setActivity(text string) {
	if text != "" {
		r.progress.Activity.Set(text)
	}
}

// succeeded ends the report of a failure, unless that was another step's. It reports whether no failure is left.
func (r stepReporter) succeeded(step reconcile.Step) bool {
	if failed := r.progress.StepFailure().Step; failed != "" && failed != step.Traits().Name {
		return false
	}
	r.clearFailure()
	return true
}

func (r stepReporter) clearFailure() {
	r.transitions.LogTransition("step", "", zap.InfoLevel, "")
	r.progress.SetStepFailure(progress.StepFailure{})
}

func (r stepReporter) canceled(step reconcile.Step) {
	r.transitions.Logger.Info("step canceled, the cluster data no longer requires it",
		zap.String("step", step.Traits().Name))
}

func (r stepReporter) failed(in reconcile.Input, step reconcile.Step, err error) {
	traits := step.Traits()
	message := cmp.Or(traits.Failure, "step failed, retrying")
	r.transitions.LogTransition("step", traits.Name+err.Error(), zap.ErrorLevel, message,
		zap.String("step", traits.Name), zap.Stringer("why", step.Why()), zap.Error(err))

	retrying := ", retrying: " + err.Error()
	failure := progress.StepFailure{Step: traits.Name}
	if traits.Problem != "" {
		failure.Problem = traits.Problem + retrying
	} else if r.progress.StepFailure().Step == traits.Name {
		failure.Problem = fmt.Sprintf("the step %q keeps failing", traits.Name) + retrying
	}
	if db := in.DB(); db != nil {
		failure.DB = db.UID
	}
	if resync, ok := step.(reconcile.Resync); ok && errors.As(err, new(*postgresql.SourceError)) {
		failure.Source = postgresql.SourceFaultOf(err)
		failure.Source.DB = resync.FollowedDB
	}
	r.progress.SetStepFailure(failure)

	if traits.Activity != "" {
		r.setActivity(cmp.Or(failure.Problem, message+retrying))
	}
	r.changed.Notify()
}

// settled publishes that there is no action to take, and reports whether no failure is left. Only a failure of
// reconcile.FetchArchivedWAL stays, because there is no step between its attempts.
func (r stepReporter) settled(in reconcile.Input, step reconcile.Step) bool {
	needsArchive := in.Observed.IsStandby() && !in.Observed.ReceiverUp
	fetchFails := needsArchive && r.progress.StepFailure().Step == reconcile.FetchArchivedWAL{}.Traits().Name
	if !fetchFails {
		r.clearFailure()
	}
	r.progress.Activity.Set(progress.IdleActivity(r.snapshots.Load(), step.Why()))
	return !fetchFails
}

// logReason logs why there is no action to take.
func (r stepReporter) logReason(step reconcile.Step) {
	level := zap.DebugLevel
	if step.Traits().Class == reconcile.Refusing {
		level = zap.ErrorLevel
	}
	why := step.Why().String()
	r.transitions.LogTransition("idle", why, level, why)
	r.changed.Notify()
}

// converged reports that the instance matches the cluster data.
func (r stepReporter) converged(in reconcile.Input) {
	r.progress.Metrics.RecordConverged(r.snapshots.Load().Input(in.Now))
	logIgnoredSettings(r.transitions, in, in.DB())
	r.progress.CompatLog.LogConverged()
}

// logIgnoredSettings logs the user's settings that db's instance doesn't get.
func logIgnoredSettings(transitions *log.Transitions, in reconcile.Input, db *cluster.DB) {
	if in.Data == nil || db == nil {
		return
	}
	for _, w := range in.Renderer(db).Warnings() {
		transitions.LogTransition("ignored "+w.Parameter, w.Reason, zap.WarnLevel, "parameter ignored",
			zap.String("parameter", w.Parameter), zap.String("why", w.Reason))
	}
}
