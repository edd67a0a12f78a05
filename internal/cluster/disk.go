package cluster

import "time"

// Volume describes a file system. Sizes are in bytes.
type Volume struct {
	Path  string `json:"path"` // the data, WAL, tablespace or log directory on it
	Free  uint64 `json:"free"` // for ordinary users
	Total uint64 `json:"total"`
	// FreeInodes and Inodes are 0 if the file system has no limit on its files.
	FreeInodes uint64 `json:"freeInodes,omitempty"`
	Inodes     uint64 `json:"inodes,omitempty"`
	// HoldsWAL reports that pg_wal is on this file system.
	HoldsWAL bool `json:"holdsWAL,omitempty"`
	// Tablespaces has the OIDs of the users' tablespaces on this file system.
	Tablespaces []string `json:"tablespaces,omitempty"`
	// Fsync is the latest latency of writing and syncing one block; 0 if that failed.
	Fsync time.Duration `json:"fsync,omitempty"` // nanoseconds in JSON
	// WriteRate is how many bytes per second the device has lately written, while the keeper's test writes had to wait for
	// it. It is 0 if they don't wait, or if that is unknown.
	WriteRate uint64 `json:"writeRate,omitempty"`
}

// WALVolume returns the volume that holds the WAL, or the zero value if that is unknown.
func WALVolume(volumes []Volume) Volume {
	for _, v := range volumes {
		if v.HoldsWAL {
			return v
		}
	}
	return Volume{}
}

// IsFull reports whether less than that percentage of the volume is free.
func (v Volume) IsFull(minFreePercent uint64) bool { return v.Free < v.Total/100*minFreePercent }

// DiskState is the way in which a disk is degraded; "" means healthy.
type DiskState string

// States of a degraded disk.
const (
	DiskHanging DiskState = "hangs" // a write doesn't return
	DiskFailing DiskState = "fails" // writes fail
	DiskFull    DiskState = "full"  // free space is below minFreeDiskSpace
	// DiskSlow means that a write takes long on a file system that doesn't show whether its device advances, such as NFS,
	// Btrfs or ZFS. After Settings.OverloadTimeout it becomes DiskHanging.
	DiskSlow DiskState = "slow"
)

// DegradedDisk is a disk that impairs a master, or soon will.
type DegradedDisk struct {
	Path  string    `json:"path"` // the data, WAL, tablespace or log directory on it
	State DiskState `json:"state"`
	// Unwritable reports that the keeper's latest test write has failed or has not returned, and that the instance can't
	// work without this disk. A full tablespace, for example, is only degraded (protocol.md F1).
	Unwritable bool `json:"unwritable,omitempty"`
}
