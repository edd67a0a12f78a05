package keeper

import (
	"context"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql"
)

// provisionRunner implements provision.Runner. The provisioner calls it during a step of the reconciler.
type provisionRunner struct{ r *reconciler }

func (p provisionRunner) StartWithConfig(ctx context.Context, run reconcile.Run) error {
	return p.r.launch(ctx, run)
}

func (p provisionRunner) Stop(ctx context.Context) error {
	return p.r.shutDown(ctx, postgresql.Fast, stopTimeout)
}

func (p provisionRunner) ResetInstanceState() { p.r.resetInstance() }

func (p provisionRunner) Apply(result reconcile.Result) { p.r.apply(result) }

func (p provisionRunner) SetWaiting(activity string) { p.r.conditions.activity.set(activity) }

func (p provisionRunner) RecordProgress() { p.r.conditions.activity.recordProgress() }

func (p provisionRunner) SetTransferProgress(progress *cluster.BaseBackupProgress) {
	p.r.conditions.activity.setTransfer(progress)
}

func (p provisionRunner) Refuse(why string) {
	if why == "" {
		p.r.apply(reconcile.StepBlocked{})
		return
	}
	p.r.apply(reconcile.StepBlocked{Problem: &event.Problem{Code: event.KeeperRefuses, Text: why}})
	p.r.statusChanged.Notify()
}

func (p provisionRunner) RecordResync(a resyncAttempt) {
	p.r.metrics.recordResync(a.Method, a.Succeeded)
	if !a.Succeeded {
		return
	}

	duration := a.Duration.Round(10 * time.Millisecond)
	switch a.Method {
	case reconcile.Follow:
		p.r.closeOutage(false) // the instance is already running
		p.r.addToHistory(event.StandbyKeptData, "it follows "+a.From)
	case reconcile.Rewind:
		p.r.closeOutage(false)
		p.r.addToHistory(event.StandbyRewound, fmt.Sprintf("it follows %s. That took %s", a.From, duration))
	case reconcile.RestoreBackup:
		p.r.addToHistory(event.StandbyRestored, fmt.Sprintf("it follows %s. That took %s", a.From, duration))
	case reconcile.BaseBackup:
		source := a.From
		if a.Size != "" {
			source += ", " + a.Size
		}
		p.r.addToHistory(event.StandbyFromBaseBackup, fmt.Sprintf("of %s in %s", source, duration))
	}
}
