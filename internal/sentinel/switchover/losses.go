package switchover

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// lossRefusal returns why the switchover must not continue with the master's latest inventory, or "" (protocol.md W8).
// The master's keeper takes one at the end of the preparation, and updates it just before the shutdown.
func (m *machine) lossRefusal() string {
	progress := m.c.Master.SwitchoverProgress(m.sw)
	if !m.sw.RefusesLoss || progress == nil || progress.Inventory == nil {
		return ""
	}
	// The target of a demotion is not promoted, and the other site has no copy of any slot.
	if m.purpose == cluster.ForDemotion {
		return progress.Inventory.Refusal(cluster.KeeperInfo{})
	}
	return progress.Inventory.Refusal(m.target.Keeper.Info)
}

// refuseLoss ends a switchover before its fence. It also ends the schedule, or another attempt would follow at once.
func (m *machine) refuseLoss(why string) Action {
	code := m.codes().refused
	if m.sw.Scheduled {
		code = event.ScheduledSwitchoverDropped
		m.step.Records.Scheduled = nil
	}
	m.emit(m.c.Master.Event(code, why))
	return m.fail(m.sw.ID, why)
}

// refusesLoss reports whether a switchover with these arguments needs the operator's consent to a loss.
func refusesLoss(args cluster.OperationArgs) bool { return !args.DiscardUnreplicated && !args.Stopping }
