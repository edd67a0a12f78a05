package cluster

import (
	"time"

	"stolon/internal/postgresql/wal"
)

// MasterPosition is the position that a standby's keeper last read from the master's PostgreSQL. Unlike the master's
// own report, it stays current without the store and without the master's keeper (protocol.md S22). A proxy has one
// from the grants of the master's keeper, with only DB, Position and Age.
type MasterPosition struct {
	DB string `json:"db"`
	// Position was read before the standby's own position in the same heartbeat.
	Position wal.LSN `json:"position"`
	// Age is how long before the heartbeat the position was read, in nanoseconds.
	Age time.Duration `json:"age,omitempty"`
	// DownFor is for how long the master has refused connections, or an unrefuted suspicion has stood; otherwise 0.
	DownFor time.Duration `json:"downFor,omitempty"`
	// Inherited reports that an earlier process of the keeper has read the position, and that the position was current
	// when that process ended. Age then counts from when this process could first grant a lease.
	Inherited bool `json:"inherited,omitempty"`
}
