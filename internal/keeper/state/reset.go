package state

import "stolon/internal/postgresql/wal"

// WALReset records whether pg_resetwal was run on the data while it belonged to a DB (protocol.md K42). The WAL shows
// that only until PostgreSQL recycles the first segment after the reset. reconcile.Input.WALReset computes the record.
type WALReset struct {
	// DB and SystemID identify the data. The record is void for any other.
	DB       string `json:"db"`
	SystemID string `json:"systemID"`
	// Since is the data's checkpoint when the keeper first saw it. An earlier reset is no fault: pg_upgrade has made it,
	// or an operator has had the data adopted since.
	Since wal.LSN `json:"since"`
	// Position is that of the checkpoint that a later reset has written, or 0 if there was none.
	Position wal.LSN `json:"position,omitempty"`
	// HasRun reports that PostgreSQL was started after that reset.
	HasRun bool `json:"hasRun,omitempty"`
}

// Happened reports whether a reset is recorded.
func (r WALReset) Happened() bool { return r.Position != 0 }
