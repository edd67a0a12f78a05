package cluster

import (
	"time"

	"stolon/internal/postgresql/wal"
)

// RetentionSlot is the physical replication slot with which an instance retains WAL for a change of master. Nothing
// streams from it. No additional slot can have this name, because their names must not begin with the prefix.
const RetentionSlot = reservedSlotPrefix + reservedSlotPrefix + "retention"

// Retention says for whom an instance retains WAL in its RetentionSlot (protocol.md K35). It is zero unless
// maxRetainedWal is set. No election reads it.
type Retention struct {
	// Limit is maxRetainedWal as the keeper last read it, in bytes.
	Limit uint64 `json:"limit,omitempty"`
	// SystemID identifies the WAL to which the positions refer, and Master is the UID of the DB that has determined them.
	SystemID string    `json:"systemID,omitempty"`
	Master   string    `json:"master,omitempty"`
	Needs    []WALNeed `json:"needs,omitempty"`
	// Position is that of the RetentionSlot, or where it would begin.
	Position wal.LSN `json:"position,omitempty"`
	// NoFreeSlot reports that the instance has no RetentionSlot, because that could displace another slot.
	NoFreeSlot bool `json:"noFreeSlot,omitempty"`
}

// WALConsumer is a keeper, or the client of an additional slot. Exactly one field is set.
type WALConsumer struct {
	Keeper string `json:"keeper,omitempty"` // UID
	Slot   string `json:"slot,omitempty"`   // with its prefix
}

// Name names the consumer in a message.
func (c WALConsumer) Name() string {
	if c.Keeper != "" {
		return "keeper " + c.Keeper
	}
	return "slot " + c.Slot
}

// WALNeed is the WAL that a consumer needs, and whether an instance retains it.
type WALNeed struct {
	WALConsumer
	// Position is a lower bound of where the consumer continues.
	Position wal.LSN `json:"position"`
	// Redo is where a keeper's data would begin its replay after pg_rewind, or 0 if that is unknown. For a slot it
	// equals Position.
	Redo wal.LSN `json:"redo"`
	// Connected reports that the consumer streams from the master, or is the master.
	Connected bool `json:"connected,omitempty"`

	// The master determines the fields above, and each instance those below.

	// Retained reports that a slot of this instance retains the WAL from Position on.
	Retained bool `json:"retained,omitempty"`
	// GivenUp is when the instance ceased to retain that WAL, by its wall clock. It is zero if the WAL is retained, or
	// has never been.
	GivenUp time.Time `json:"givenUp,omitzero"`
}

// IsAbandoned reports whether the instance has given up the WAL of a consumer that is absent.
func (n WALNeed) IsAbandoned() bool { return !n.Connected && !n.GivenUp.IsZero() }

// Need returns the consumer's need, and false if that is unknown.
func (r Retention) Need(c WALConsumer) (WALNeed, bool) {
	for _, need := range r.Needs {
		if need.WALConsumer == c {
			return need, true
		}
	}
	return WALNeed{}, false
}
