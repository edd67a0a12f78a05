package reconcile

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// Nobody consumes the replication slots that users created on a master once another DB has replaced
// it. On a standby they would retain WAL, hold back vacuum on the new master, and keep slots of the
// same name from being synchronised. They are dropped when the DB can no longer return as master
// (doc/protocol.md S11), and before the data first runs as a standby of its successor. So a slot
// that a user creates on that standby is never taken for one of them, whatever its name.

// OfMasterData reports whether the run shows that the data's slots are a master's. standbySignal is
// whether the data directory has that file before the run.
//
// A primary's data is always parked before it can follow another DB, whether it was stopped or
// killed, and whichever version of the keeper ran it. The master of a standby cluster is no primary.
func (r Run) OfMasterData(standbySignal bool) bool {
	return r.Mode == Parked && !standbySignal || r.Mode == Standby && external(r.DB)
}

// dropsMasterSlotsInPlace reports whether db is the former master of a standby cluster, which
// becomes a standby under the same UID, and whether its slots can be dropped now.
func (in Input) dropsMasterSlotsInPlace(db *cluster.DB, mode Mode) bool {
	demoted := in.Own.HasMasterSlots && mode == Standby && !external(db)
	slotsKnown := !in.Seen.Running || in.Seen.Slots != nil
	return demoted && slotsKnown && !in.Paused
}

// dropMasterSlots returns the next step towards data without a master's slots. An instance that
// has none is not stopped for that.
func (in Input) dropMasterSlots() Step {
	why := Because(event.FormerMasterSlots)
	if in.Seen.Running && slices.ContainsFunc(in.Seen.Slots, Slot.isUserCreated) {
		return Stop{why}
	}
	return DropMasterSlots{why}
}

// isUserCreated reports whether a user created the slot on this instance.
func (s Slot) isUserCreated() bool {
	_, ourName := conf.DBUID(s.Name)
	return !s.Synced && (s.Logical || !ourName)
}
