package cluster

import (
	"time"

	"stolon/internal/postgresql/wal"
)

// Program identifies the binary that a process runs, and its host. It is informational.
type Program struct {
	Version string `json:"version,omitempty"` // of stolon
	// Machine identifies the machine. It is the same for all processes on it, in containers too, and
	// changes with a reboot.
	Machine string `json:"machine,omitempty"`
	// Host identifies the network namespace: processes with the same Host share their loopback addresses.
	Host string `json:"host,omitempty"`
}

// Checkup holds the diagnostics that a keeper collects once a minute. "stolonctl doctor" evaluates
// them; no decision depends on them.
type Checkup struct {
	Time time.Time `json:"time"`
	// Volumes are the file systems that hold the data, its WAL and its tablespaces, in that order. Each heartbeat
	// updates them.
	Volumes []Volume `json:"volumes,omitempty"`
	// RetainingSlots are the replication slots that fill the disk, or are inactive and retain much WAL. The largest is
	// first. Each heartbeat updates them.
	RetainingSlots []RetainingSlot `json:"retainingSlots,omitempty"`
	// LosesPackets reports that the host sends many TCP segments again. It is current only while the report has Latencies.
	LosesPackets bool `json:"losesPackets,omitempty"`
	// Asides are the old data directories, oldest first.
	Asides []Aside `json:"asides,omitempty"`
	// SuperuserAuth is the method by which pg_hba.conf admits the superuser from other hosts.
	SuperuserAuth string `json:"superuserAuth,omitempty"`
	// ReplicationAuth is the method by which pg_hba.conf admits the replication user from other hosts.
	ReplicationAuth string `json:"replicationAuth,omitempty"`
	// ResyncWithoutAside reports that the keeper deletes its old data first if a base backup doesn't fit beside it.
	ResyncWithoutAside bool `json:"resyncWithoutAside,omitempty"`

	// The remaining fields are set only if the instance responds; otherwise Settings is nil.

	// Settings are the effective values of CheckupSettings, by name.
	Settings map[string]string `json:"settings,omitempty"`
	Sizes
	// CommitGuard reports that the instance runs with the commit guard. It remains while the instance is down.
	CommitGuard bool `json:"commitGuard,omitempty"`
	// ReadLease reports that this commit guard is of a version that has the read lease.
	ReadLease bool `json:"readLease,omitempty"`
	// CommitGuardObstacle says why a restart would not give the instance the commit guard. It may end with a remedy.
	CommitGuardObstacle string `json:"commitGuardObstacle,omitempty"`
	// ReadOnlyDatabases names up to ten databases whose transactions are read-only by default.
	ReadOnlyDatabases []string `json:"readOnlyDatabases,omitempty"`
	// MD5Passwords counts the roles that may log in and whose password is stored as MD5.
	MD5Passwords int `json:"md5Passwords,omitempty"`
	// AsyncCommits are up to five subscriptions, roles and databases whose synchronous_commit is off or local. For a
	// subscription only local counts, because the commit guard makes off wait.
	AsyncCommits []CommitSetting `json:"asyncCommits,omitempty"`
	// Pglogical reports that the instance subscribes with pglogical, whose workers the commit guard can't make wait. A
	// shutdown would not end that wait, and after any other end they would confirm the commit to their provider
	// (handle_sigterm in pglogical_worker.c, apply_work in pglogical_apply.c).
	Pglogical bool `json:"pglogical,omitempty"`
	// RemoteApply are up to five subscriptions, roles and databases whose synchronous_commit is remote_apply.
	RemoteApply []CommitSetting `json:"remoteApply,omitempty"`
	// StoppedSubscriptions are a primary's subscriptions that replicate no table, such as "orders in database shop".
	StoppedSubscriptions []string `json:"stoppedSubscriptions,omitempty"`
	// Freezing says how far the instance is from wraparound.
	Freezing Freezing `json:"freezing,omitzero"`
}

// Sizes are in bytes. They are measured once an hour, and when the free space of a disk has changed.
type Sizes struct {
	// DataSize is the size of all databases.
	DataSize int64 `json:"dataSize,omitempty"`
	// TablespaceSizes has the part of DataSize that is in each of the users' tablespaces, by OID.
	TablespaceSizes map[string]uint64 `json:"tablespaceSizes,omitempty"`
	// WALSize is the size of the files in pg_wal.
	WALSize uint64 `json:"walSize,omitempty"`
}

// CommitSetting is an object that has its own value of synchronous_commit.
type CommitSetting struct {
	Object string `json:"object"` // such as "role app in database shop"
	Remedy string `json:"remedy"` // an SQL statement
}

// HasCommitGuard reports whether the instance is known to have the commit guard. c may be nil.
func (c *Checkup) HasCommitGuard() bool { return c != nil && c.CommitGuard }

// LacksCommitGuard reports whether the instance has responded, and its keeper has found no commit guard or is too old
// to load one. c may be nil.
func (c *Checkup) LacksCommitGuard() bool { return c != nil && c.Settings != nil && !c.CommitGuard }

// RetainingSlot is a replication slot that keeps PostgreSQL from removing WAL.
type RetainingSlot struct {
	Name     string `json:"name"`
	Active   bool   `json:"active,omitempty"`
	Retained uint64 `json:"retained"` // WAL, in bytes
	// FillsDisk reports that the retained WAL is large in relation to the free space, and that max_slot_wal_keep_size
	// would not end its growth in time.
	FillsDisk bool `json:"fillsDisk,omitempty"`
}

// Aside is a data directory that a keeper has set aside and keeps (protocol.md K9).
type Aside struct {
	Path string `json:"path"`
	// Size is in bytes, without the directories that it links to.
	Size uint64 `json:"size"`
	// Timeline and Position are how far the directory's WAL reaches at least; 0 if that is unknown.
	Timeline uint64  `json:"timeline,omitempty"`
	Position wal.LSN `json:"position,omitempty"`
}

// CheckupSettings are the parameters whose values are in a Checkup.
func CheckupSettings() []string {
	return append(StandbyMinimums(),
		"archive_mode", "data_checksums", "fsync", "full_page_writes", "max_slot_wal_keep_size",
		"password_encryption", "wal_log_hints")
}
