package postgresql

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// DataDirStatus is the state of a data directory according to its files and the process table.
type DataDirStatus struct {
	// Initialized reports whether the data directory is complete and readable.
	Initialized bool
	// Damaged is the reason why existing data is unreadable, or empty.
	Damaged string
	// KeepsOldVersion reports that data from before an upgrade is beside the data directory, and could be started.
	KeepsOldVersion bool
	// MajorVersion is the content of PG_VERSION, or 0 if the directory is not initialized.
	MajorVersion int
	SystemID     string

	// State is the cluster state in pg_control.
	State ControlState
	// StateTime is when pg_control was written, to the second. After a clean shutdown it is the
	// time of the shutdown.
	StateTime time.Time
	// Checkpoint and CheckpointTimeline locate the latest checkpoint in pg_control.
	Checkpoint         wal.LSN
	CheckpointTimeline uint64
	// Redo is where a recovery from that checkpoint begins.
	Redo wal.LSN
	// WALResetAt is the position at which pg_resetwal or initdb has begun the WAL, or 0 if pg_wal doesn't show that. See
	// pgwal.Dir.ResetPosition.
	WALResetAt wal.LSN
	// LaterTimeline is the last timeline that the data has followed, if that is later than CheckpointTimeline and the
	// server is not running. Otherwise it is 0. See pgwal.Dir.LastTimeline.
	LaterTimeline uint64
	// LaterHistory is the content of a standby's newest history file, if that is of a later timeline than
	// CheckpointTimeline. The standby has got the file from its upstream, and may not have reached that timeline.
	LaterHistory []cluster.TimelineHistory
	// LaterHistoryFile is the timeline of that file, or 0.
	LaterHistoryFile uint64

	// SharedTablespace is zero while the server runs.
	SharedTablespace SharedTablespace

	StandbySignal  bool // standby.signal exists
	RecoverySignal bool // recovery.signal exists
	// BackupLabel reports that backup_label exists: the data is a backup or was rewound, and has not been started since.
	// State then says nothing about how the data has last run.
	BackupLabel bool

	// Running reports whether a postmaster owns the data directory, and PID is its process ID.
	Running bool
	PID     int
	// SharedMemory identifies the postmaster's shared memory. It is empty if that is unknown. See Incarnation.
	SharedMemory string
	// Address and Port are the postmaster's first listen address. They are empty until it listens.
	Address, Port string
	// RecoverySegment is the name of the WAL segment that a server replays while it accepts no connections. It is
	// empty if that is unknown.
	RecoverySegment string
	// RecoveryScan changes with each file while a server that accepts no connections scans its directories, for example
	// to fsync them. It is empty at other times.
	RecoveryScan string
	// Activity is zero while the server accepts connections.
	Activity Activity
	// DeviceWroteMiB is how much the data directory's device has written, while a shutdown waits for a disk.
	DeviceWroteMiB uint64
	// DeviceIsLimited reports that such a device has an I/O limit. That delays each request as a whole, so the device may
	// complete nothing for many seconds.
	DeviceIsLimited bool
	// RunsRestoreCommand reports whether recovery is waiting for restore_command.
	RunsRestoreCommand bool
	// AwaitedSegment is the WAL segment that the recovery of a server that accepts no connections has asked for, if it
	// now sleeps, with no segment open and no command running. Otherwise it is empty.
	AwaitedSegment string
	// LockedWithoutReceiver reports that a standby keeps the keeper waiting for a lock on a system catalog, and has no
	// WAL receiver.
	LockedWithoutReceiver bool
	// ExitStatus describes how the last postmaster that this process started has exited, for example
	// "signal: killed". It is empty if that is unknown or a postmaster is running.
	ExitStatus string
	// ZombiePID is the process ID of a postmaster that has exited but has not been reaped, or 0.
	// PostgreSQL considers such a process alive and refuses to start.
	ZombiePID int

	// Incomplete reports that an initdb or a restore has begun to write the directory, and has not finished.
	Incomplete bool
	// HasAsides reports whether older data directories may be kept beside this one.
	HasAsides bool
	// ForeignConfig reports that the data has its own configuration files, which no keeper has replaced.
	ForeignConfig bool
	// Scram reports whether the data was initialized by a keeper that uses scram-sha-256.
	Scram bool
	// BackupID is BackupMetadata.ID of the base backup that created the directory, or empty.
	BackupID string
}

// A Backend is a child of the postmaster.
type Backend struct {
	PID int
	// Title is the process title without "postgres: ", such as "app shop [local] idle".
	Title string
}

// LockWait has the backends of a primary that may be the reason why the keeper waits for a lock. Process titles don't
// show who holds that lock. The zero value means that the keeper doesn't wait.
type LockWait struct {
	// Commits wait for a synchronous standby, and keep their locks meanwhile.
	Commits []Backend
	// Maintenance has the VACUUM, REINDEX, CLUSTER and REPACK commands that are among Commits, or that wait for a lock.
	// Later requests for that lock queue behind them.
	Maintenance []Backend
	// Streaming is the number of WAL senders that stream physical WAL.
	Streaming int
}

// Incarnation identifies a server from the beginning of its recovery until it stops or crashes. The postmaster's
// process ID is not enough for that: with restart_after_crash, the postmaster survives the crash of another process,
// creates new shared memory, and recovers from the last checkpoint (PostmasterStateMachine in postmaster.c). The zero
// value means that no server runs.
type Incarnation struct {
	PID          int
	SharedMemory string
}

// Incarnation returns the incarnation of the running server.
func (s DataDirStatus) Incarnation() Incarnation { return Incarnation{s.PID, s.SharedMemory} }

// HasCrashedSince reports whether the postmaster of an earlier incarnation still runs, and has begun a new incarnation.
func (s DataDirStatus) HasCrashedSince(earlier Incarnation) bool {
	isKnown := s.SharedMemory != "" && earlier.SharedMemory != ""
	return isKnown && s.PID == earlier.PID && s.SharedMemory != earlier.SharedMemory
}

// InRecovery reports whether pg_control shows the state of a standby. A primary that was shut down during its crash
// recovery has such a state too.
func (s DataDirStatus) InRecovery() bool {
	return s.State == InArchiveRecovery || s.State == ShutDownInRecovery
}

// WasShutDown reports whether pg_control shows a normal shutdown.
func (s DataDirStatus) WasShutDown() bool {
	return s.State == ShutDown || s.State == ShutDownInRecovery
}

// ControlState is PostgreSQL's DBState, as pg_controldata prints it.
type ControlState string

// The cluster states that stolon distinguishes.
const (
	ShutDown           ControlState = "shut down"
	ShutDownInRecovery ControlState = "shut down in recovery"
	InCrashRecovery    ControlState = "in crash recovery"
	InArchiveRecovery  ControlState = "in archive recovery"
	InProduction       ControlState = "in production"
	OtherControlState  ControlState = "other"
)

// DiskUse is the most important thing that an instance keeps on a file system.
type DiskUse int

// The uses of a file system.
const (
	HoldsData       DiskUse = iota // the data directory or the WAL
	HoldsTablespace                // which may have only temporary files
	HoldsLog                       // the files of the logging collector
)

// Disk is a measurement of a file system that the instance uses.
type Disk struct {
	cluster.Volume
	Use DiskUse
	// WriteFailure is DiskFailing or DiskFull if the test write failed with Err, and empty otherwise.
	WriteFailure cluster.DiskState
	Err          error
}

// DeviceWrites describes the writes of a disk's device.
type DeviceWrites struct {
	// Bytes is how much the device has written since an arbitrary time, or always 0 if that is unknown.
	Bytes uint64
	// Limit is the rate in bytes per second to which a cgroup limits the keeper's writes, or 0.
	Limit uint64
}

// A WriteCounter inspects a disk's device. It doesn't wait for the disk.
type WriteCounter func() DeviceWrites

// SenderShutdownTimeout is how long a fast shutdown waits for the standbys, before and after its checkpoint.
const SenderShutdownTimeout = 5 * time.Second

// StopMode is a shutdown mode, as in pg_ctl -m.
type StopMode string

// The shutdown modes.
const (
	Fast      StopMode = "fast"
	Immediate StopMode = "immediate"
	// FastWithoutArchiver is like Fast, but starts no further archive_command, and terminates a
	// running one after 1 s.
	FastWithoutArchiver StopMode = "fast without archiver"
	// FastAfterArchiveCommand is like FastWithoutArchiver, but gives a running archive_command 10 s, unless it
	// hangs already.
	FastAfterArchiveCommand StopMode = "fast after archive_command"
)

// A Termination is a request to end the backends of a standby's clients, because its replay stands still.
type Termination struct {
	// Replayed is where the replay stands. No backend is ended if it has advanced.
	Replayed wal.LSN
	// Lasted is how long it has at least stood there. A statement that has begun since is not the reason.
	Lasted time.Duration
	// MayKill allows SIGKILL for a backend that has ignored an earlier request. PostgreSQL treats that as a crash.
	MayKill bool
}

// PageSize is the default size of PostgreSQL's pages, in bytes (BLCKSZ). Less I/O than that doesn't count as progress,
// because an idle process reads and writes a few bytes for each signal.
const PageSize = 8 << 10
