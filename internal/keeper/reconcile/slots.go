package reconcile

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// changeSlots returns the changes that give db the physical slots of its followers and its additional
// slots. It never touches a slot that stolon didn't create. The result is empty if the existing slots
// are unknown.
func changeSlots(existing []postgresql.Slot, db *cluster.DB) ChangeSlots {
	var step ChangeSlots
	if existing == nil {
		return step
	}

	missing := map[string]bool{}
	for _, uid := range db.Spec.Followers {
		if uid != db.UID {
			missing[conf.SlotName(uid)] = true
		}
	}
	for _, name := range db.Spec.AdditionalReplicationSlots {
		missing[conf.SlotName(name)] = true
	}

	for _, slot := range existing {
		if slot.Logical || slot.Name == cluster.RetentionSlot {
			continue // logical slots belong to users, and package retention manages the other one
		}
		// A lost slot is dropped and created again, because its standby could never stream from it.
		obsolete := slot.Lost || !missing[slot.Name]
		canBeDropped := isManaged(slot) && !slot.Active
		if obsolete && canBeDropped {
			step.Drop = append(step.Drop, slot.Name)
		} else {
			delete(missing, slot.Name)
		}
	}

	step.Create = cluster.SortedKeys(missing)
	return step
}

// isManaged reports whether the slot is one of stolon's.
func isManaged(s postgresql.Slot) bool {
	_, hasStolonName := conf.DBUID(s.Name)
	return hasStolonName && !s.Logical
}

// isUserCreated reports whether a user created the slot on this instance.
func isUserCreated(s postgresql.Slot) bool { return !isManaged(s) && !s.Synced }

// dropMasterSlots returns the next step toward removing the slots that users created while the data
// was a master's. An instance that has none is not stopped for that.
//
// No client consumes these slots once another DB is the master. On a standby they would retain WAL, hold back vacuum on
// the new master, and keep slots with the same names from being synchronized.
//
// They are dropped only when the DB can no longer return as master (protocol.md S11), but before the data first runs as
// a standby of its successor. So a slot that a user creates on that standby is never mistaken for one of them. The
// instance is stopped meanwhile, so that no client can hold or create a slot. Synchronized slots are kept.
//
// Run.Record decides whether the slots are a master's.
func dropMasterSlots(in Input) Step {
	why := Because("the replication slots from its time as master must be dropped")
	if in.Observed.Running && slices.ContainsFunc(in.Observed.Slots, isUserCreated) {
		return stop(in, why)
	}
	return DropMasterSlots{Reason: why, Stopped: !in.Observed.Running}
}

// canDropMasterSlotsInPlace reports whether a standby has a master's slots that can be dropped now.
// That is the former master of a standby cluster, which becomes a standby under the same DB UID.
func canDropMasterSlotsInPlace(in Input) bool {
	slotsKnown := !in.Observed.Running || in.Observed.Slots != nil
	return in.Stored.HasMasterSlots() && slotsKnown && !in.paused()
}

// restartDropsSyncedSlots reports whether the running standby has synchronized slots that its next start would remove.
func restartDropsSyncedSlots(in Input, run Run) bool {
	wouldHelp := run.Config.DropsSyncedSlots && !in.State.StartDroppedSyncedSlots
	return wouldHelp && postgresql.HasSyncedSlot(in.Observed.Slots) && !in.paused()
}
