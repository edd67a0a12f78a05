package conf

import (
	"slices"
	"strings"

	"stolon/internal/postgresql"
)

// slotSyncMajor is the first version whose standbys synchronize logical slots.
const slotSyncMajor = 17

// SyncStandbySlots is the parameter that lists the physical slots whose standbys must have a change before a logical
// failover slot emits it.
const SyncStandbySlots = "synchronized_standby_slots"

// syncsSlots reports whether logical failover slots are synchronized to the standbys.
func (r Renderer) syncsSlots() bool {
	return r.settings().SyncLogicalSlots && r.Instance.MajorVersion >= slotSyncMajor
}

// addSlotSync adds the parameters that synchronize logical slots ("Replication Slot Synchronization" in PostgreSQL's
// manual).
func (r Renderer) addSlotSync(params map[string]string, mode Mode) {
	switch mode {
	case Standby:
		params["sync_replication_slots"] = "on"
		// Without feedback, the primary removes rows that a synchronized slot still needs.
		params["hot_standby_feedback"] = "on"
	case Primary:
		params[SyncStandbySlots] = r.electableSlots()
	case Parked:
	}
}

// electableSlots lists the slots of the standbys that could be elected: the synchronous ones, or with asynchronous
// replication the healthy ones. A consumer must not get a change that the next master lacks, and must not wait for a
// dead standby.
func (r Renderer) electableSlots() string {
	if r.Instance.Slots == nil {
		if r.Applied == nil {
			return ""
		}
		return r.Applied.Parameters[SyncStandbySlots]
	}

	spec := r.DB.Spec
	var names []string
	for _, uid := range spec.Followers {
		standby, name := r.Data.DBs[uid], SlotName(uid)
		exists := slices.ContainsFunc(r.Instance.Slots, func(s postgresql.Slot) bool { return s.Name == name })
		if standby == nil || !exists {
			continue
		}

		electable := standby.Status.Healthy && standby.Status.CurrentGeneration > 0
		if spec.SynchronousReplication {
			electable = slices.Contains(spec.SynchronousStandbys, uid)
		}
		if electable {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}
