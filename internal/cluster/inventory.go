package cluster

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/postgresql/wal"
)

// MaxRecordedNames is how many unlogged relations an Inventory in the store names.
const MaxRecordedNames = 10

// Inventory lists the objects of an instance that PostgreSQL doesn't replicate, and that a change of
// master therefore loses.
type Inventory struct {
	// Slots are the replication slots that are neither temporary nor stolon's. LogicalSlots are those of them that are
	// in the state SlotValid, and SyncedSlots those of these that were synchronised from a primary.
	Slots        []string `json:"slots,omitempty"`
	LogicalSlots []string `json:"logicalSlots,omitempty"`
	SyncedSlots  []string `json:"syncedSlots,omitempty"`
	// SlotPositions has the positions of stolon's own slots, by name.
	SlotPositions map[string]wal.LSN `json:"slotPositions,omitempty"`
	// Unlogged are the first of a primary's UnloggedCount unlogged tables that have rows, as database.schema.name.
	Unlogged      []string `json:"unlogged,omitempty"`
	UnloggedCount int      `json:"unloggedCount,omitempty"`
	// EmptyUnlogged are the first of the EmptyUnloggedCount other unlogged tables.
	EmptyUnlogged      []string `json:"emptyUnlogged,omitempty"`
	EmptyUnloggedCount int      `json:"emptyUnloggedCount,omitempty"`
	// Sequences are the first of the SequenceCount unlogged sequences that belong to no unlogged table.
	Sequences     []string `json:"sequences,omitempty"`
	SequenceCount int      `json:"sequenceCount,omitempty"`
	// Unsearched counts the databases that may have such sequences too, but that there was no time to search.
	Unsearched int `json:"unsearched,omitempty"`
	// Incomplete is why the lists may lack something; "" if they don't.
	Incomplete string `json:"incomplete,omitempty"`
}

// Losses describes what is lost if the target's standby replaces the master that has this inventory and these
// additionalMasterReplicationSlots: one phrase for each kind, none if nothing is lost. Names are not escaped.
func (inv Inventory) Losses(target KeeperInfo, additionalSlots []string) []string {
	var losses []string
	if slots := target.uncopied(inv.Slots); len(slots) > 0 {
		losses = append(losses, "replication slots: "+strings.Join(slots, ", "))
	}
	for _, name := range additionalSlots {
		if slot := reservedSlotPrefix + name; lacksWAL(target, slot, inv.SlotPositions[slot]) {
			losses = append(losses, "WAL that the client of slot "+slot+" has not received")
		}
	}
	if count := inv.UnloggedCount + inv.SequenceCount; count > 0 {
		names := abbreviate(slices.Concat(inv.Unlogged, inv.Sequences), count)
		losses = append(losses, "the contents of unlogged tables and sequences: "+names)
	}
	if inv.Unsearched > 0 {
		losses = append(losses, fmt.Sprintf("possibly unlogged sequences in databases that were not searched (%d)",
			inv.Unsearched))
	}
	return append(losses, inv.unlisted()...)
}

// Refusal returns why a planned change to the target's standby needs the operator's consent, or "" if it doesn't. Of
// the Losses, that applies to those that applications may not notice: logical slots, and the rows of unlogged tables.
func (inv Inventory) Refusal(target KeeperInfo) string {
	var losses []string
	if slots := target.uncopied(inv.LogicalSlots); len(slots) > 0 {
		losses = append(losses, "logical replication slots: "+strings.Join(slots, ", "))
	}
	if inv.UnloggedCount > 0 {
		losses = append(losses, "the rows of unlogged tables: "+abbreviate(inv.Unlogged, inv.UnloggedCount))
	}
	if losses = append(losses, inv.unlisted()...); len(losses) == 0 {
		return ""
	}
	return "a change of master would lose " + strings.Join(losses, "; ") +
		"; use --discard-unreplicated to accept that"
}

// UnloggedRelations names the unlogged tables and sequences, whether or not they are empty, or returns "".
func (inv Inventory) UnloggedRelations() string {
	names := slices.Concat(inv.Unlogged, inv.EmptyUnlogged, inv.Sequences)
	return abbreviate(names, inv.UnloggedCount+inv.EmptyUnloggedCount+inv.SequenceCount)
}

func (inv Inventory) unlisted() []string {
	if inv.Incomplete == "" {
		return nil
	}
	return []string{"any replication slots and unlogged tables that could not be listed: " + inv.Incomplete}
}

// abbreviate joins the first of count names.
func abbreviate(first []string, count int) string {
	names := strings.Join(first, ", ")
	if more := count - len(first); more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return names
}

// uncopied returns those of the master's slots of which the keeper's standby has no usable copy.
func (k KeeperInfo) uncopied(slots []string) []string {
	return slices.DeleteFunc(slices.Clone(slots), func(name string) bool { return slices.Contains(k.SyncedSlots, name) })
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
