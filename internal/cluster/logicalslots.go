package cluster

import "slices"

// LogicalSlots records the logical replication slots of the master, so that the loss of one is noticed (protocol.md
// K40). The master's keeper reports it, and the leading sentinel copies it to the cluster data. It omits temporary
// slots, and those with which a subscription copies a table.
//
// A consumer such as Debezium creates its slot if that is missing, and then silently skips the changes since its last
// position. So a new master creates a marker for each recorded slot that it lacks: a physical slot of the same name,
// which retains no WAL. The consumer can neither use nor create its slot until an operator drops the marker.
type LogicalSlots struct {
	// Primary is the instance that States describes.
	Primary PrimaryID            `json:"primary"`
	States  map[string]SlotState `json:"states,omitempty"` // by the name of the slot
}

// PrimaryID identifies a primary. A promotion, a major upgrade and the rollback of one each result in another value.
type PrimaryID struct {
	DB       string `json:"db"`
	SystemID string `json:"systemID"`
	Timeline uint64 `json:"timeline"`
}

// SlotState is the state of a recorded logical slot. A slot in any state but SlotValid is lost. A slot leaves the
// record when it is dropped, or when its marker is.
type SlotState string

// The states.
const (
	// SlotValid means that the consumer can continue.
	SlotValid SlotState = "valid"
	// SlotInvalidated means that the slot exists, but PostgreSQL has removed WAL or rows that it needs.
	SlotInvalidated SlotState = "invalidated"
	// SlotMissing means that an earlier master had the slot, and this one has no marker for it yet.
	SlotMissing SlotState = "missing"
	// SlotMarked means that an earlier master had the slot, and this one has a marker.
	SlotMarked SlotState = "marked"
)

// IsZero reports whether no slot is recorded.
func (s LogicalSlots) IsZero() bool { return len(s.States) == 0 }

// Has reports whether the slot is recorded, in any state.
func (s LogicalSlots) Has(name string) bool { return s.States[name] != "" }

// In returns the sorted names of the slots that are in one of the states.
func (s LogicalSlots) In(states ...SlotState) []string {
	return slices.DeleteFunc(SortedKeys(s.States), func(name string) bool {
		return !slices.Contains(states, s.States[name])
	})
}
