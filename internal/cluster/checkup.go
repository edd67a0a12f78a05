package cluster

import "time"

// Program is which program a process runs, and where. It is for people to read.
type Program struct {
	Version string `json:"version,omitempty"` // of stolon
	// Machine is a name that all processes on one machine have in common, also those in
	// containers; it is another one after a reboot.
	Machine string `json:"machine,omitempty"`
	// Host is a name that processes have in common that reach the same loopback addresses:
	// those on one machine that are not in different containers.
	Host string `json:"host,omitempty"`
	// Metrics is where it serves them, as --metrics-listen-address says; "" is nowhere.
	Metrics string `json:"metrics,omitempty"`
	// Supervisor is what starts and stops the process.
	Supervisor Supervisor `json:"supervisor,omitzero"`
}

// Checkup is what a keeper finds out about its machine and its instance once a minute.
// "stolonctl doctor" judges it; nothing is decided by it.
type Checkup struct {
	Time time.Time `json:"time"`
	// Volumes are the file systems that hold the data, its WAL and its tablespaces.
	Volumes []Volume `json:"volumes,omitempty"`

	// What follows is of an instance that answers. Settings is nil of another one.

	// Settings are values in force, by name, see CheckupSettings.
	Settings map[string]string `json:"settings,omitempty"`
	// DataSize is what a copy of the databases takes, in bytes; up to an hour old.
	DataSize int64 `json:"dataSize,omitempty"`
	// Unarchived counts the WAL files of a primary that wait to be archived.
	Unarchived int `json:"unarchived,omitempty"`
	// ArchivingFails reports that the last attempt of a primary to archive a file failed, and
	// NoArchiving that archiving is on but has no command.
	ArchivingFails bool `json:"archivingFails,omitempty"`
	NoArchiving    bool `json:"noArchiving,omitempty"`
	// InactiveSlots are the replication slots that have no reader and hold the most WAL;
	// up to three that hold MinRetainedWAL at least.
	InactiveSlots []InactiveSlot `json:"idleSlots,omitempty"`
	// MD5Passwords counts the roles that may log in and whose password is stored as MD5.
	MD5Passwords int `json:"md5Passwords,omitempty"`
}

// MinRetainedWAL is how much WAL an idle slot holds that is worth telling, in bytes.
const MinRetainedWAL = 256 << 20

// InactiveSlot is a replication slot without a reader.
type InactiveSlot struct {
	Name     string `json:"name"`
	Retained int64  `json:"held"` // WAL, in bytes
}

// StandbyMinimums are the parameters that a standby may not have lower than its primary.
func StandbyMinimums() []string {
	return []string{"max_connections", "max_locks_per_transaction", "max_prepared_transactions", "max_wal_senders", "max_worker_processes"}
}

// CheckupSettings are the parameters whose values are in a Checkup.
func CheckupSettings() []string {
	return append(StandbyMinimums(), "archive_mode", "data_checksums", "fsync", "full_page_writes", "password_encryption", "wal_log_hints")
}
