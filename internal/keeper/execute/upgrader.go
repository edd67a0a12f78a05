package execute

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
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

// upgrader executes the steps of an upgrade, which move the stopped data directory. nextInUpgrade in
// reconcile/upgrade.go says when each is due, and what follows a crash.
type upgrader struct {
	programs interface {
		Run(ctx context.Context, o postgresql.UpgradeOptions) (notes []string, err error)
		Undo(ctx context.Context) error
		Install(ctx context.Context) error
		KeepOld(ctx context.Context) error
		RevertToOld(ctx context.Context, systemID string) (restored bool, err error)
	}
	credentials Credentials

	instance interface {
		stopAndReset(ctx context.Context) error
	}
	oldData interface {
		setAside(ctx context.Context, dbUID string) error
	}

	monitor *monitor.Monitor
	stored  *statefile.Store
	memory  *Memory
	results *progress.Progress
	log     *zap.Logger
	clock   mono.Clock
}

func upgradeOptions(in reconcile.Input, roles Roles) postgresql.UpgradeOptions {
	u, settings := in.Data.Upgrade(), in.Data.Cluster.Spec.Settings()
	parameters, _ := conf.Parameters(conf.ParametersInput{
		User: u.NewParameters(settings.PGParameters), Port: in.Process.Setup.Port,
		MaxStandbys: settings.MaxStandbys, Major: u.To,
	})
	return postgresql.UpgradeOptions{
		InitDBOptions: roles.InitDB,
		From:          u.From,
		To:            u.To,
		Parameters:    parameters,
		Master:        u.Master.KeeperUID == in.Process.KeeperUID,
		DBs:           cluster.SortedKeys(in.Data.DBs),
	}
}

// runUpgrade executes reconcile.RunUpgrade. The sentinel aborts the upgrade after a failure.
func (u *upgrader) runUpgrade(ctx context.Context, in reconcile.Input, upgrade *cluster.Upgrade) error {
	var notes []string
	err := u.stored.Update(state.UpgradeBegun(upgrade.ID))
	if err == nil {
		err = u.instance.stopAndReset(ctx) // the postmaster may still be archiving
	}
	if err == nil {
		u.log.Info("running pg_upgrade", zap.Int("from", upgrade.From), zap.Int("to", upgrade.To))
		began := u.clock()
		notes, err = u.programs.Run(ctx, upgradeOptions(in, u.credentials.Roles()))
		u.log.Info("pg_upgrade has ended", zap.Duration("duration", u.clock.Since(began)), zap.Error(err))
	}
	u.results.RecordUpgrade(upgrade, notes, err)
	return err
}

// undoUpgrade executes reconcile.UndoUpgrade.
func (u *upgrader) undoUpgrade(ctx context.Context) error {
	u.log.Info("undoing pg_upgrade")
	if err := u.programs.Undo(ctx); err != nil {
		return err
	}
	return u.stored.Update(state.UpgradeUndone)
}

// switchVersion executes reconcile.SwitchVersion. It can be repeated until the state is saved.
func (u *upgrader) switchVersion(ctx context.Context, in reconcile.Input, step reconcile.SwitchVersion) (err error) {
	inPlace := true // whether the data directory is as required; otherwise it is set aside
	switch step.Method {
	case reconcile.InstallUpgraded:
		err = u.programs.Install(ctx)
	case reconcile.KeepOldVersion:
		err = u.programs.KeepOld(ctx)
	case reconcile.RevertToOldVersion:
		inPlace, err = u.programs.RevertToOld(ctx, step.Upgrade.SystemID)
	case reconcile.SetOldVersionAside:
		inPlace = false
	}
	if err == nil && !inPlace {
		if step.Master != nil {
			return fmt.Errorf("the data of PostgreSQL %d is no longer in %s", step.Upgrade.From, in.Process.Setup.DataDir)
		}
		err = u.oldData.setAside(ctx, "")
	}
	if err != nil {
		return err
	}

	u.memory.apply(reconcile.VersionSwitched)
	u.monitor.Record(monitor.DataReplaced{})
	defer u.monitor.RequestRefresh()

	var dbUID string
	if step.Master != nil {
		dbUID = step.Master.UID
	}
	if err := u.stored.Update(state.DataExchanged(dbUID)); err != nil {
		return err
	}
	return u.stored.Update(state.VersionSwitched(in.Data))
}
