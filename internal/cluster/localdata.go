package cluster

import "stolon/internal/postgresql/wal"

// DataEnd is where the WAL in a keeper's data directory ends, according to its files. The zero value means that the
// keeper has no data with which the cluster could continue.
type DataEnd struct {
	SystemID string  `json:"systemID,omitempty"`
	Timeline uint64  `json:"timeline,omitempty"`
	Position wal.LSN `json:"position,omitempty"`
	// Primary reports that the data has last run as a primary.
	Primary bool `json:"primary,omitempty"`
}

// WALReset says what has happened to a DB's data since pg_resetwal was run on it (protocol.md K42).
type WALReset string

// The values of WALReset.
const (
	NotReset WALReset = ""
	// ResetAndDown means that PostgreSQL has not run since. The data has lost WAL, and has no commit of its own.
	ResetAndDown WALReset = "down"
	// ResetAndRun means that an operator has started PostgreSQL since, so clients may have committed there.
	ResetAndRun WALReset = "run"
)
