package cluster

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/postgresql/wal"
)

// Inventory lists the objects of an instance that PostgreSQL doesn't replicate, and that a change of
// master therefore loses. It is informational.
type Inventory struct {
	// Slots are the replication slots that are neither temporary nor stolon's. SyncedSlots are
	// those of them that were synchronised from a primary and are still valid.
	Slots       []string `json:"slots,omitempty"`
	SyncedSlots []string `json:"syncedSlots,omitempty"`
	// SlotPositions has the positions of stolon's own slots, by name.
	SlotPositions map[string]wal.LSN `json:"slotPositions,omitempty"`
	// Unlogged are the first of a primary's UnloggedCount unlogged tables and sequences, as
	// database.schema.name.
	Unlogged      []string `json:"unlogged,omitempty"`
	UnloggedCount int      `json:"unloggedCount,omitempty"`
	// Incomplete is why the lists may lack something; "" if they don't.
	Incomplete string `json:"incomplete,omitempty"`
}

// Losses describes what is lost if the target's standby replaces the master that has this inventory and these
// additionalMasterReplicationSlots: one phrase for each kind, none if nothing is lost. Names are not escaped.
func (inv Inventory) Losses(target KeeperInfo, additionalSlots []string) []string {
	var losses []string
	slots := slices.DeleteFunc(slices.Clone(inv.Slots), func(name string) bool {
		return slices.Contains(target.SyncedSlots, name)
	})
	if len(slots) > 0 {
		losses = append(losses, "replication slots: "+strings.Join(slots, ", "))
	}
	for _, name := range additionalSlots {
		if slot := reservedSlotPrefix + name; lacksWAL(target, slot, inv.SlotPositions[slot]) {
			losses = append(losses, "WAL that the client of slot "+slot+" has not received")
		}
	}
	if inv.UnloggedCount > 0 {
		names := strings.Join(inv.Unlogged, ", ")
		if more := inv.UnloggedCount - len(inv.Unlogged); more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		losses = append(losses, "the contents of unlogged tables and sequences: "+names)
	}
	if inv.Incomplete != "" {
		losses = append(losses, "any replication slots and unlogged tables that could not be listed: "+inv.Incomplete)
	}
	return losses
}

// lacksWAL reports whether the keeper's instance has removed WAL that a slot of the master needs, or may remove it at
// its next checkpoint. position is that of the slot, or 0 if it is unknown.
func lacksWAL(k KeeperInfo, slot string, position wal.LSN) bool {
	if need, isKnown := k.Retention.Need(WALConsumer{Slot: slot}); isKnown && !need.Connected && !need.Retained {
		return true
	}
	if k.PostgresState == nil || position == 0 {
		return false
	}
	_, oldest, err := wal.ParseSegmentName(k.PostgresState.OlderWalFile, k.PostgresState.SegmentSize())
	return err == nil && position < oldest
}
