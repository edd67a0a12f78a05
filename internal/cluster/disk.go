package cluster

import "time"

// Volume is a file system and what it has, in bytes.
type Volume struct {
	Path  string `json:"path"` // of what lies there
	Free  uint64 `json:"free"` // for ordinary users
	Total uint64 `json:"total"`
	// Fsync is what it last took until a new block was stored; 0: that failed.
	Fsync time.Duration `json:"fsync,omitempty"` // nanoseconds in JSON
	// FullIn is when it is full if it fills up as in the last hour; 0: it doesn't, or that
	// isn't known.
	FullIn time.Duration `json:"fullIn,omitempty"` // nanoseconds in JSON
}

// DiskState is what is wrong with a disk; "" is nothing.
type DiskState string

const (
	DiskStalled DiskState = "hangs" // a write doesn't return
	DiskFailing DiskState = "fails" // it refuses writes
	DiskFull    DiskState = "full"  // it has less room than minFreeDiskSpace
	DiskSlow    DiskState = "slow"  // writes take longer than maxFsyncLatency
)

// DegradedDisk is a disk on which a master does badly, or soon will.
type DegradedDisk struct {
	Path  string    `json:"path"` // of what lies there
	State DiskState `json:"state"`
}
