package execute

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// upgradeTasks executes each reconcile.UpgradeTask once, beside the steps. Like a step, a task is decided by package
// reconcile and is canceled by a canceler.
type upgradeTasks struct {
	programs interface {
		Check(ctx context.Context, o postgresql.UpgradeOptions) (notes []string, findings []error)
		Analyze(ctx context.Context, o postgresql.UpgradeOptions) []error
		RemovePrepared(ctx context.Context) error
		RemoveOld(ctx context.Context) error
	}
	credentials Credentials

	reader  *clusterview.Reader
	inputs  inputSource
	results *progress.Progress
	log     *zap.Logger

	wake     mono.Signal
	canceler canceler
}

// reconsider is called after each read of the store and each sample, from any goroutine.
func (t *upgradeTasks) reconsider() {
	t.canceler.cancelIfObsolete()
	t.wake.Notify()
}

// run returns when ctx ends.
func (t *upgradeTasks) run(ctx context.Context) {
	var completed reconcile.UpgradeTask
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		}

		in := t.inputs.latest()
		task := reconcile.NextUpgradeTask(in)
		if task == completed {
			continue
		}

		isDue := func() bool { return reconcile.NextUpgradeTask(t.inputs.latest()) == task }
		completed = task
		if t.canceler.run(ctx, isDue, func(ctx context.Context) error { return t.execute(ctx, in, task) }) != nil {
			completed = reconcile.UpgradeTask{}
		}
	}
}

// execute publishes the result of the task, which may be a failure. It returns an error only if ctx has ended.
func (t *upgradeTasks) execute(ctx context.Context, in reconcile.Input, task reconcile.UpgradeTask) error {
	var notes []string
	var errs []error
	switch task.Kind {
	case reconcile.KeepPrepared:
	case reconcile.RemovePrepared:
		errs = append(errs, t.programs.RemovePrepared(ctx))
	case reconcile.CheckUpgrade:
		notes, errs = t.programs.Check(ctx, upgradeOptions(in, t.credentials.Roles()))
	case reconcile.AnalyzeUpgraded:
		errs = t.programs.Analyze(ctx, upgradeOptions(in, t.credentials.Roles()))
	case reconcile.RemoveOldVersion:
		for t.reader.ReadClusterData(ctx) != nil || !t.reader.View().Data.Upgrade().In(cluster.UpgradeFinishing) {
			if !mono.Sleep(ctx, time.Second) { // only a quorum read allows the removal (protocol.md C6)
				return ctx.Err()
			}
		}
		errs = append(errs, t.programs.RemovePrepared(ctx), t.programs.RemoveOld(ctx))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if err := errors.Join(errs...); err != nil {
		t.log.Warn("a part of the upgrade has failed", zap.Error(err))
	}
	if task.ID != "" {
		t.results.RecordUpgrade(in.Data.Upgrade(), notes, errs...)
	}
	return nil
}
