package keeper

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Upgrader changes the major version of the data directory. See upgrade.Upgrader.
type Upgrader interface {
	Check(ctx context.Context, o postgresql.UpgradeOptions) (notes []string, findings []error)
	Run(ctx context.Context, o postgresql.UpgradeOptions) (notes []string, err error)
	Undo(ctx context.Context) error
	Install(ctx context.Context) error
	KeepOld(ctx context.Context) error
	RevertToOld(ctx context.Context, systemID string) (restored bool, err error)
	Analyze(ctx context.Context, o postgresql.UpgradeOptions) []error
	RemovePrepared(ctx context.Context) error
	RemoveOld(ctx context.Context) error
}

// runUpgradeTasks executes each reconcile.UpgradeTask once, and cancels it when another one is due, until ctx ends.
func (k *Keeper) runUpgradeTasks(ctx context.Context) {
	var last reconcile.UpgradeTask
	var worker sync.WaitGroup
	defer worker.Wait()
	cancel := func() {}

	for k.wakeUpgrade.Wait(ctx, k.reader.View().Settings().SleepInterval.Duration, nil) {
		in := k.status.load().input(0)
		task := reconcile.NextUpgradeTask(in)
		if task == last {
			continue
		}

		cancel()
		worker.Wait()
		taskCtx, cancelTask := context.WithCancel(ctx)
		last, cancel = task, cancelTask
		worker.Go(func() { k.runUpgradeTask(taskCtx, in, task) })
	}
	cancel()
}

// runUpgradeTask publishes the result, unless the task is canceled.
func (k *Keeper) runUpgradeTask(ctx context.Context, in reconcile.Input, task reconcile.UpgradeTask) {
	var notes []string
	var errs []error
	switch upgrader := k.opts.Upgrader; task.Kind {
	case reconcile.KeepPrepared:
	case reconcile.RemovePrepared:
		errs = append(errs, upgrader.RemovePrepared(ctx))
	case reconcile.CheckUpgrade:
		notes, errs = upgrader.Check(ctx, k.reconciler.upgradeOptions(in))
	case reconcile.AnalyzeUpgraded:
		errs = upgrader.Analyze(ctx, k.reconciler.upgradeOptions(in))
	case reconcile.RemoveOldVersion:
		for k.reader.ReadClusterData(ctx) != nil || !k.reader.View().Data.Upgrade().In(cluster.UpgradeFinishing) {
			if !mono.Sleep(ctx, time.Second) { // only a quorum read allows the removal (protocol.md C6)
				return
			}
		}
		errs = append(errs, upgrader.RemovePrepared(ctx), upgrader.RemoveOld(ctx))
	}
	if ctx.Err() != nil {
		return
	}

	if err := errors.Join(errs...); err != nil {
		k.log.Warn("a part of the upgrade has failed", zap.Error(err))
	}
	if task.ID != "" {
		k.reconciler.reportUpgrade(in.Data.Upgrade(), notes, errs...)
	}
}

func (r *reconciler) upgradeOptions(in reconcile.Input) postgresql.UpgradeOptions {
	u, settings := in.Data.Upgrade(), in.Data.Cluster.Spec.Settings()
	parameters, _ := conf.Parameters(conf.ParametersInput{
		User: u.NewParameters(settings.PGParameters), Port: r.setup.Port, MaxStandbys: settings.MaxStandbys, Major: u.To,
	})
	return postgresql.UpgradeOptions{
		InitDBOptions: r.credentials.InitDB(r.credentials.Passwords()),
		From:          u.From,
		To:            u.To,
		Parameters:    parameters,
		Master:        u.Master.KeeperUID == r.keeperUID,
		DBs:           cluster.SortedKeys(in.Data.DBs),
	}
}

// reportUpgrade publishes that the keeper has done its part in the upgrade's phase. Errors may be nil.
func (r *reconciler) reportUpgrade(u *cluster.Upgrade, notes []string, errs ...error) {
	progress := &cluster.UpgradeProgress{ID: u.ID, Phase: u.Phase, Notes: notes}
	for _, err := range errs {
		if err != nil {
			progress.Errors = append(progress.Errors, err.Error())
		}
	}
	r.conditions.upgrade.set(progress)
	r.statusChanged.Notify()
}

// runUpgrade executes reconcile.RunUpgrade. The sentinel aborts the upgrade after a failure.
func (r *reconciler) runUpgrade(ctx context.Context, in reconcile.Input, u *cluster.Upgrade) error {
	var notes []string
	err := r.stored.Update(func(s *state.State) { s.Upgrading = u.ID })
	if err == nil {
		err = r.stopAndReset(ctx) // the postmaster may still be archiving
	}
	if err == nil {
		r.log.Info("running pg_upgrade", zap.Int("from", u.From), zap.Int("to", u.To))
		began := r.clock()
		notes, err = r.upgrader.Run(ctx, r.upgradeOptions(in))
		r.log.Info("pg_upgrade has ended", zap.Duration("duration", r.clock.Since(began)), zap.Error(err))
	}
	r.reportUpgrade(u, notes, err)
	return err
}

// undoUpgrade executes reconcile.UndoUpgrade.
func (r *reconciler) undoUpgrade(ctx context.Context) error {
	r.log.Info("undoing pg_upgrade")
	if err := r.upgrader.Undo(ctx); err != nil {
		return err
	}
	return r.stored.Update(func(s *state.State) { s.Upgrading = "" })
}

// switchVersion executes reconcile.SwitchVersion. It can be repeated until the state is saved.
func (r *reconciler) switchVersion(ctx context.Context, in reconcile.Input, step reconcile.SwitchVersion) (err error) {
	inPlace := true // whether the data directory is as required; otherwise it is set aside
	switch step.Method {
	case reconcile.InstallUpgraded:
		err = r.upgrader.Install(ctx)
	case reconcile.KeepOldVersion:
		err = r.upgrader.KeepOld(ctx)
	case reconcile.RestoreOldVersion:
		inPlace, err = r.upgrader.RevertToOld(ctx, step.Upgrade.SystemID)
	case reconcile.SetOldVersionAside:
		inPlace = false
	}
	if err == nil && !inPlace {
		if step.Master != nil {
			return fmt.Errorf("the data of PostgreSQL %d is no longer in %s", step.Upgrade.From, r.oldData.parent)
		}
		err = r.oldData.setAside(ctx, "")
	}
	if err != nil {
		return err
	}

	r.apply(reconcile.VersionSwitched)
	r.monitor.Record(monitor.DataReplaced{})
	defer r.monitor.RequestRefresh()

	// The origin is the commit point of this step, and a single update would write it before the DB.
	var db state.DB
	if step.Master != nil {
		db.UID = step.Master.UID
	}
	if err := r.stored.Update(func(s *state.State) { s.DB = db }); err != nil {
		return err
	}
	return r.stored.Update(func(s *state.State) {
		// Nothing that was recorded about the previous data applies.
		*s = state.State{Keeper: s.Keeper, DB: db, DataDirID: s.DataDirID, Origin: s.Origin.UsedIn(in.Data)}
	})
}
