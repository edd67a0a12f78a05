package postgresql

import (
	"errors"
	"regexp"
)

// SlotSyncMajor is the first version whose standbys synchronize logical slots.
const SlotSyncMajor = 17

// ErrSlotBusy means that a slot is in use, and that nothing was done to it.
var ErrSlotBusy = errors.New("the slot is in use")

// AllowsLogicalSlots reports whether an instance of that major version and wal_level can have logical slots. PostgreSQL
// 19 turns logical decoding on with the first one (EnsureLogicalDecodingEnabled in logicalctl.c).
func AllowsLogicalSlots(major int, walLevel string) bool {
	const onDemandMajor = 19
	return walLevel == "logical" || major >= onDemandMajor
}

// tableSyncSlot matches the slots with which a subscription copies a table (ReplicationSlotNameForTablesync in
// tablesync.c).
var tableSyncSlot = regexp.MustCompile(`^pg_\d+_sync_\d+`)

// HasConsumer reports whether this is a logical slot from which a consumer expects every change. That excludes the
// slots with which a subscription copies a table, because it drops and creates those by itself.
func (s Slot) HasConsumer() bool { return s.Logical && !tableSyncSlot.MatchString(s.Name) }

// LacksFailover reports whether this is a consumer's valid slot on a primary that no standby synchronizes.
func (s Slot) LacksFailover() bool { return s.HasConsumer() && !s.Lost && !s.Failover }

// ValidLogicalSlots returns the names of the slots from which a consumer can continue.
func ValidLogicalSlots(slots []Slot) []string {
	var names []string
	for _, s := range slots {
		if s.HasConsumer() && !s.Lost {
			names = append(names, s.Name)
		}
	}
	return names
}
