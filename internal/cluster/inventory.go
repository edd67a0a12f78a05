package cluster

import (
	"fmt"
	"slices"
	"strings"
)

// Inventory lists the objects of an instance that PostgreSQL doesn't replicate, and that a change of
// master therefore loses. It is informational.
type Inventory struct {
	// Slots are the replication slots that are neither temporary nor stolon's. SyncedSlots are
	// those of them that were synchronised from a primary and are still valid.
	Slots       []string `json:"slots,omitempty"`
	SyncedSlots []string `json:"syncedSlots,omitempty"`
	// Unlogged are the first of a primary's UnloggedCount unlogged tables and sequences, as
	// database.schema.name.
	Unlogged      []string `json:"unlogged,omitempty"`
	UnloggedCount int      `json:"unloggedCount,omitempty"`
	// Incomplete is why the lists may lack something; "" if they don't.
	Incomplete string `json:"incomplete,omitempty"`
}

// Losses describes what is lost if a standby with these synchronised slots replaces the master that
// has this inventory: one phrase for each kind, none if nothing is lost. Names are not escaped.
func (inv Inventory) Losses(syncedOnTarget []string) []string {
	var losses []string
	slots := slices.DeleteFunc(slices.Clone(inv.Slots), func(name string) bool {
		return slices.Contains(syncedOnTarget, name)
	})
	if len(slots) > 0 {
		losses = append(losses, "replication slots: "+strings.Join(slots, ", "))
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
