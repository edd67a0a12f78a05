package plan

import (
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// recordLogicalSlots copies the master's report of its logical slots to the cluster data, where its successor reads
// them together with its election (protocol.md K40). The report counts even if the instance is down by now.
func recordLogicalSlots(d *draft) {
	master := d.data.Master()
	if master == nil {
		return
	}
	reported := d.detector.State.Keepers[master.Spec.KeeperUID].Info.LogicalSlots
	if reported == nil || reported.Primary.DB != master.UID {
		return
	}

	recorded := &d.data.Cluster.Status.LogicalSlots
	if reported.Primary != recorded.Primary {
		survived := func(name string) bool { return reported.States[name] == cluster.SlotValid }
		if lost := slices.DeleteFunc(recorded.In(cluster.SlotValid), survived); len(lost) > 0 {
			d.emit(dbEvent(event.LogicalSlotsLost, master, strings.Join(lost, ", ")))
		}
	}

	*recorded = *reported
	if reported.IsZero() {
		*recorded = cluster.LogicalSlots{}
	}
}
