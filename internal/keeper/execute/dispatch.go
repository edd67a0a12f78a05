package execute

import (
	"context"
	"fmt"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
)

// dispatcher passes each step to the unit that executes it.
type dispatcher struct {
	instance    *instance
	reloader    *reloader
	slots       *slotManager
	walFetcher  *walFetcher
	promoter    *promoter
	switcher    *switcher
	provisioner *provisioner
	rejoiner    *rejoiner
	upgrader    *upgrader
	maintainer  *maintainer
	origin      originWriter
}

// execute returns nil if the step is complete and its results are applied, whatever they are. After an error,
// reconcile.Next usually returns the same step again.
func (d *dispatcher) execute(ctx context.Context, in reconcile.Input, step reconcile.Step) error {
	switch step := step.(type) {
	case reconcile.InitNew:
		return d.provisioner.initNew(ctx, step.Run)
	case reconcile.Adopt:
		return d.provisioner.adopt(ctx, step.Run)
	case reconcile.InitPITR:
		return d.provisioner.initPITR(ctx, step.Run)

	case reconcile.RecordCrash:
		return d.rejoiner.recordCrash(ctx, in, step)
	case reconcile.RecoverCrash:
		return d.rejoiner.recoverCrash(ctx, step).cause
	case reconcile.FindWALEnd:
		return d.rejoiner.findWALEnd(ctx, step, in.Records.ResyncForced)
	case reconcile.Resync:
		return d.rejoiner.resync(ctx, in, step)

	case reconcile.Start:
		return d.instance.start(ctx, in, step.Run)
	case reconcile.Stop:
		return d.instance.stop(ctx, step)
	case reconcile.Restart:
		return d.instance.restart(ctx, in, step)
	case reconcile.Reload:
		return d.reloader.execute(ctx, in, step)
	case reconcile.ReleaseCommits:
		return d.reloader.releaseCommits(ctx, step)
	case reconcile.ChangeSlots:
		d.slots.change(ctx, step, in.Data)
		return ctx.Err()
	case reconcile.MarkLostSlots:
		return d.promoter.markLostSlots(ctx, step)
	case reconcile.DropMasterSlots:
		return d.slots.dropMasterSlots(ctx, step)
	case reconcile.FetchArchivedWAL:
		return d.walFetcher.execute(ctx, step)
	case reconcile.RecordGeneration:
		return d.origin.update(state.GenerationApplied(step.Generation))
	case reconcile.Maintain:
		d.maintainer.maintain(ctx, in, step.Task)
		return nil

	case reconcile.Promote:
		return d.promoter.promote(ctx, in, step)
	case reconcile.RegisterTimeline:
		return d.promoter.registerTimeline(ctx, in, step.Timeline)

	case reconcile.PrepareSwitchover:
		return d.switcher.prepareSwitchover(ctx, in.Data, step.Switchover)
	case reconcile.StopForSwitchover:
		return d.switcher.stopForSwitchover(ctx, step)
	case reconcile.DisconnectExternal:
		d.switcher.disconnectExternal(ctx, step)
		return nil
	case reconcile.VerifyToken:
		return d.switcher.verifyToken(ctx, in, step)

	case reconcile.RunUpgrade:
		return d.upgrader.runUpgrade(ctx, in, step.Upgrade)
	case reconcile.UndoUpgrade:
		return d.upgrader.undoUpgrade(ctx)
	case reconcile.SwitchVersion:
		return d.upgrader.switchVersion(ctx, in, step)

	default:
		panic(fmt.Sprintf("keeper: unknown step %T", step))
	}
}
