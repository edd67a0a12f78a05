package state

import (
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// Leftovers records what was done about the files that a crash may have left in a primary's data, with numbers that no
// WAL has reserved (protocol.md K48).
type Leftovers struct {
	// PID and SharedMemory identify the last incarnation of the server that had no such files, or has skipped their
	// numbers.
	PID          int    `json:"pid,omitempty"`
	SharedMemory string `json:"sharedMemory,omitempty"`
	// SkippedAt is the end of the WAL that has last reserved such numbers, or 0. A master that lacks this WAL may use them
	// again.
	SkippedAt wal.LSN `json:"skippedAt,omitempty"`
}

// Checked returns the incarnation that needs no further check.
func (l Leftovers) Checked() postgresql.Incarnation {
	return postgresql.Incarnation{PID: l.PID, SharedMemory: l.SharedMemory}
}

// LeftoversChecked records that every file of the incarnation has a reserved number, so that a crash no longer matters.
// skippedAt is 0 unless numbers had to be skipped for that.
func LeftoversChecked(server postgresql.Incarnation, skippedAt wal.LSN) Change {
	return func(s *State) {
		s.Leftovers = Leftovers{server.PID, server.SharedMemory, max(skippedAt, s.Leftovers.SkippedAt)}
		CrashCleared(s)
	}
}
