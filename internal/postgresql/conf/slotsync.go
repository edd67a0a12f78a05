package conf

import (
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// SyncStandbySlots is the parameter that lists the physical slots whose standbys must have a change before a logical
// failover slot emits it.
const SyncStandbySlots = "synchronized_standby_slots"

// syncSlots is the parameter with which a standby synchronizes the logical slots of its primary.
const syncSlots = "sync_replication_slots"

// syncsSlots reports whether logical slots are synchronized to the standbys as soon as there are any. The settings for
// the standbys' logins don't wait for a slot, because a change of primary_conninfo interrupts the replication.
func (r Renderer) syncsSlots() bool {
	isLogical := postgresql.AllowsLogicalSlots(r.Instance.MajorVersion, r.settings().PGParameters["wal_level"])
	return r.settings().SyncLogicalSlots && r.Instance.MajorVersion >= postgresql.SlotSyncMajor && isLogical
}

// addSlotSync adds the parameters that synchronize logical slots ("Replication Slot Synchronization" in PostgreSQL's
// manual).
func (r Renderer) addSlotSync(params map[string]string, mode Mode) {
	always := !r.settings().SyncLogicalSlotsOnDemand
	switch {
	case mode == Standby && (always || r.hasSlotsToSync()):
		params[syncSlots] = "on"
		// Without feedback, the primary removes rows that a synchronized slot still needs.
		params["hot_standby_feedback"] = "on"
	case mode == Primary && (always || r.hasLogicalSlots()):
		params[SyncStandbySlots] = r.electableSlots()
	}
}

// hasLogicalSlots reports whether the primary has a logical slot, or will after its promotion.
func (r Renderer) hasLogicalSlots() bool {
	isRecorded := len(r.Data.Cluster.Status.LogicalSlots.In(cluster.SlotValid)) > 0
	return isRecorded || slices.ContainsFunc(r.Instance.Slots, postgresql.Slot.HasConsumer)
}

// hasSlotsToSync reports whether the master has a logical slot, or the standby has a copy of one. Only the
// synchronization drops the copy of a slot that is gone, which would otherwise retain WAL forever.
func (r Renderer) hasSlotsToSync() bool {
	if r.settings().Role != cluster.RoleMaster {
		return false // PostgreSQL synchronizes only from a primary, and the other site's consumers don't wait for this one
	}
	if len(r.Data.Cluster.Status.LogicalSlots.In(cluster.SlotValid)) > 0 {
		return true
	}
	if r.Instance.Slots == nil {
		return r.Applied != nil && r.Applied.Parameters[syncSlots] == "on"
	}
	return postgresql.HasSyncedSlot(r.Instance.Slots)
}

// dropsSyncedSlots reports whether the instance follows the master of a standby cluster. PostgreSQL synchronizes slots
// only from a primary, so the copies from before a demotion would retain WAL forever.
func (r Renderer) dropsSyncedSlots(mode Mode) bool {
	return mode == Standby && r.settings().Role == cluster.RoleStandby && !FollowsExternal(r.DB)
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
