package keeper

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
)

// withRequestTimeout limits a query to the cluster's requestTimeout.
func withRequestTimeout(ctx context.Context, view clusterview.View) (context.Context, context.CancelFunc) {
	return mono.WithTimeout(ctx, view.Settings().RequestTimeout.Duration)
}

// input returns an input from the latest status. It makes no call to PostgreSQL or the store.
func (r *reconciler) input() reconcile.Input {
	in := r.status.load().input(r.clock())
	in.Process.Setup = r.setup
	in.Process.InPod = r.inPod
	in.Process.PasswordsVersion = r.credentials.Passwords().Version
	return in
}

// inspect inspects the instance, and returns an input with the cached cluster data.
func (r *reconciler) inspect(ctx context.Context) (reconcile.Input, error) {
	before := r.apply(reconcile.ClusterSeen(r.clock(), r.reader.View().Data, r.keeperUID))
	observed, err := r.monitor.Refresh(ctx)
	if err != nil {
		return reconcile.Input{}, err
	}
	r.process.SelectVersion(observed.MajorVersion) // a step or an operator may have replaced the data

	stored := r.stored.State()
	inspected := reconcile.Inspected{Now: r.clock(), WallTime: time.Now(), Observed: observed, Stored: stored}
	if !observed.Running && before.IsStarting() {
		inspected.StartError = r.process.ExitError().Error()
	}
	after := r.apply(inspected.Record)
	if after.Crashes != before.Crashes {
		r.statusChanged.Notify() // a failover waits for this, and the start that follows may take seconds
	}
	if before.Applied != nil && !observed.Running {
		r.log.Warn("postgres is not running any more", zap.String("db", stored.DB.UID))
	}
	if observed.HasCrashedSince(before.Answered.Incarnation) {
		r.log.Warn("a process of postgres has crashed, and postgres recovers", zap.String("db", stored.DB.UID))
	}
	if pid := after.Zombie.PID; pid != 0 && pid != before.Zombie.PID {
		r.log.Info("waiting for the postmaster to be reaped by its parent process", zap.Int("pid", pid))
	}

	view := r.reader.View()
	if reconcile.DataIsUnusable(observed, stored, view.DB()) {
		return reconcile.Input{}, errors.New(observed.Damaged)
	}
	if observed.Sampled {
		observed.Slots = r.slots.list(ctx, view)
		// During an upgrade, clients have waited since the fence, and the sentinel records for how long.
		fencedForUpgrade := view.Data.Upgrade() != nil && view.Data.IsFenced()
		r.closeOutage(observed.Primary && !fencedForUpgrade)
		r.listPendingRestart(ctx, observed.PendingRestart)
	}

	in := r.input()
	in.Observed = observed
	if in.NeedsStandbyMinimums() {
		queryCtx, cancel := withRequestTimeout(ctx, view)
		defer cancel()
		if minimums, err := r.dataDir.StandbyMinimums(queryCtx); err != nil {
			r.log.Debug("cannot read the minimum settings of the standby", zap.Error(err))
		} else {
			in.Observed.StandbyMinimums = minimums
		}
	}
	return in, nil
}

// inspectionFailed reports that the instance could not be inspected. If it is down, it can't be started either.
func (r *reconciler) inspectionFailed(err error) {
	const message = "cannot inspect the instance"
	r.transitions.LogTransition("inspect", err.Error(), zap.ErrorLevel, message, zap.Error(err))

	if r.process.Exited() == nil {
		r.monitor.Record(monitor.Unreadable{}) // otherwise its exit would keep waking the loop
		r.apply(reconcile.DataUnreadable(r.reader.View().PauseID() != ""))
		r.statusChanged.Notify()
	}
	r.conditions.activity.set(message + ": " + err.Error())
}

// listPendingRestart records the values in effect of the parameters that wait for a restart. They are the fallbacks
// if the next start fails.
func (r *reconciler) listPendingRestart(ctx context.Context, anyPending bool) {
	view := r.reader.View()
	if view.DB() == nil {
		return
	}

	var inEffect map[string]string
	if anyPending {
		ctx, cancel := withRequestTimeout(ctx, view)
		defer cancel()
		var err error
		if inEffect, err = r.sql.PendingRestart(ctx); err != nil {
			r.log.Debug("cannot list the parameters that wait for a restart", zap.Error(err))
			return
		}
	}
	r.apply(reconcile.PendingRestartListed(view.DB(), inEffect))
}
