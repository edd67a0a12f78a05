package execute

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// inspector builds the input of reconcile.Next. It only reads from the instance and the store, and selects the
// programs of the major version that the data has.
type inspector struct {
	process interface {
		Exited() <-chan struct{}
		ExitError() error
		SelectVersion(major int)
	}
	sql interface {
		IdentifySystem(ctx context.Context, peer postgresql.Source) (postgresql.Identity, error)
		PendingRestart(ctx context.Context) (map[string]string, error)
	}
	dataDir interface {
		StandbyMinimums(ctx context.Context) (map[string]int, error)
	}
	slots interface {
		list(ctx context.Context, view clusterview.View, o postgresql.Observation) []postgresql.Slot
	}
	timelines timelineReader

	reader  *clusterview.Reader
	monitor *monitor.Monitor
	stored  *statefile.Store
	memory  *Memory
	inputs  inputSource

	activity      *progress.Activity
	history       *progress.History
	statusChanged mono.Signal
	transitions   *log.Transitions
	log           *zap.Logger
	clock         mono.Clock
}

// recordCluster applies reconcile.ClusterSeen for the latest view, and returns the new state.
func (i *inspector) recordCluster() reconcile.State {
	view := i.reader.View()
	return i.memory.apply(reconcile.ClusterSeen(i.clock(), view.Data, view.KeeperUID))
}

// inspect inspects the instance, and returns an input with the cached cluster data.
func (i *inspector) inspect(ctx context.Context) (reconcile.Input, error) {
	before := i.recordCluster()
	observed, err := i.monitor.Refresh(ctx)
	if err != nil {
		return reconcile.Input{}, err
	}
	i.process.SelectVersion(observed.MajorVersion) // a step or an operator may have replaced the data

	if reconcile.HasUnrecordedCrash(observed, i.stored.State()) {
		i.memory.trySave("crash", state.RecoveryInPlaceBegun)
	}
	stored := i.stored.State()
	inspected := reconcile.Inspected{Now: i.clock(), WallTime: time.Now(), Observed: observed, Stored: stored}
	if !observed.Running && before.IsStarting() {
		inspected.StartError = i.process.ExitError().Error()
	}
	after := i.memory.apply(inspected.Record)
	if after.Crashes != before.Crashes {
		i.statusChanged.Notify() // a failover waits for the report of the crash, and the start that follows may take seconds
	}
	if before.Applied != nil && !observed.Running {
		i.log.Warn("postgres is not running any more", zap.String("db", stored.DB.UID))
	}
	if observed.HasCrashedSince(before.Answered.Incarnation) {
		i.log.Warn("a process of postgres has crashed, and postgres recovers", zap.String("db", stored.DB.UID))
	}
	if pid := after.Zombie.PID; pid != 0 && pid != before.Zombie.PID {
		i.log.Info("waiting for the postmaster to be reaped by its parent process", zap.Int("pid", pid))
	}

	view := i.reader.View()
	if reconcile.DataIsUnusable(observed, stored, view.DB()) {
		return reconcile.Input{}, errors.New(observed.Damaged)
	}
	if observed.Queried {
		observed.Slots = i.slots.list(ctx, view, observed)
		closeOutage(i.memory, i.history, observed.Primary)
		i.listPendingRestart(ctx, observed.PendingRestart)
	}

	in := i.inputs.latest()
	in.Observed = observed
	if in.NeedsStandbyMinimums() {
		queryCtx, cancel := view.WithRequestTimeout(ctx)
		defer cancel()
		if minimums, err := i.dataDir.StandbyMinimums(queryCtx); err != nil {
			i.log.Debug("cannot read the minimum settings of the standby", zap.Error(err))
		} else {
			in.Observed.StandbyMinimums = minimums
			in.State = i.memory.apply(reconcile.StandbyMinimumsRead(minimums))
		}
	}
	return in, nil
}

// inspectionFailed reports that the instance could not be inspected. If it is down, it can't be started either.
func (i *inspector) inspectionFailed(err error) {
	const message = "cannot inspect the instance"
	i.transitions.LogTransition("inspect", err.Error(), zap.ErrorLevel, message, zap.Error(err))

	if i.process.Exited() == nil {
		i.monitor.Record(monitor.Unreadable{}) // otherwise the postmaster's exit would keep waking the loop
		if i.reader.View().PauseID() != "" {
			i.memory.apply(reconcile.DataUnreadableInPause)
		} else {
			i.memory.apply(reconcile.DataUnreadable)
		}
		i.statusChanged.Notify()
	}
	i.activity.Set(message + ": " + err.Error())
}

// listPendingRestart records the values in effect of the parameters that wait for a restart. They are the fallbacks
// if the next start fails.
func (i *inspector) listPendingRestart(ctx context.Context, anyPending bool) {
	view := i.reader.View()
	if view.DB() == nil {
		return
	}

	var inEffect map[string]string
	if anyPending {
		ctx, cancel := view.WithRequestTimeout(ctx)
		defer cancel()
		var err error
		if inEffect, err = i.sql.PendingRestart(ctx); err != nil {
			i.log.Debug("cannot list the parameters that wait for a restart", zap.Error(err))
			return
		}
	}
	i.memory.apply(reconcile.PendingRestartListed(view.DB(), inEffect))
}
