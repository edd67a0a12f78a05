package postgresql

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// DataDirStatus is what the files and the process table tell of an instance, without
// asking PostgreSQL and without starting a program.
type DataDirStatus struct {
	Initialized bool // the data directory is a complete one
	// Damaged is why data that is there can't be read; "" when it can. Initialized is
	// false then.
	Damaged      string
	MajorVersion int // of the data (PG_VERSION); 0 when not initialised
	SystemID     string
	// State is pg_control's cluster state.
	State ControlState
	// Recorded is when that was written, to the second: for State ShutDown and
	// ShutDownInRecovery the time of the shutdown.
	StateTime time.Time
	// Checkpoint is the last checkpoint in pg_control and its timeline.
	Checkpoint         wal.LSN
	CheckpointTimeline uint64
	StandbySignal      bool
	RecoverySignal     bool
	Running            bool // a postmaster owns the data directory
	PID                int  // its process id, 0 when not Running
	// Address and Port are where it listens, the first address of several; "" until it does.
	Address, Port string
	// Ended is how the last postmaster ended that this process has started, such as "signal:
	// killed"; "" when it runs, or when that isn't known.
	ExitStatus string
	// Lingering is the process id of a postmaster that has ended, but whose
	// parent has not noticed that yet: PostgreSQL takes it for a running one and
	// does not start beside it. 0 for none.
	ZombiePID int
	// Aside is whether older data directories are kept beside this one.
	HasAsides bool
	// Scram reports that the data was made by a keeper that uses scram-sha-256.
	Scram bool
	// CopyNote is Notes.Copy of the base backup that made the data; "" for none.
	BackupID string
}

// Notes are kept in the two directories that a base backup exchanges.
type BackupMetadata struct {
	ID        string // what the copy is made for
	AsideNote string // what the old data holds
}

// ControlState is PostgreSQL's DBState, by the words of pg_controldata.
type ControlState string

const (
	ShutDown           ControlState = "shut down"
	ShutDownInRecovery ControlState = "shut down in recovery"
	InCrashRecovery    ControlState = "in crash recovery"
	InArchiveRecovery  ControlState = "in archive recovery"
	InProduction       ControlState = "in production"
	OtherControlState  ControlState = "other"
)

// Sample is what a running instance says of itself. A Sample is complete: if
// any question failed there is none.
type Sample struct {
	Primary    bool // not in recovery
	SystemID   string
	TimelineID uint64
	// Position is the end of flushed WAL: written on a primary; received, or
	// replayed if that is more, on a standby. It may lie inside a record, but not
	// on a standby that has replayed all it has and receives nothing.
	Position wal.LSN
	// Replayed is the end of a record that a standby has replayed, or that a
	// primary has flushed; 0: not known. It survives a crash.
	Replayed wal.LSN
	// Recovering reports that a standby replays the WAL that it had when it was started.
	Recovering bool
	// ReceiverUp reports that a standby's WAL receiver is streaming.
	ReceiverUp bool
	// ReceiverPID is the process ID of that WAL receiver; 0 without one.
	ReceiverPID int
	// AwaitsWAL reports that a standby has replayed what it can, and waits for WAL. While it
	// doesn't, as in a pause or a conflict with a query, PostgreSQL starts no WAL receiver.
	AwaitsWAL bool
	// ReceiverExited is closed when that WAL receiver has ended; nil without one.
	ReceiverExited <-chan struct{}
	// AtEnd reports that a standby has replayed all the WAL that it has, and that none of
	// this is of a later timeline.
	AtEnd          bool
	History        []cluster.TimelineHistory // oldest first; none on timeline 1
	FileParameters map[string]string         // effective settings of the configuration files
	Standbys       []ReplicationRow          // who streams from here
	// Flushed is up to where the standby of each physical replication slot of a primary has
	// said that it has flushed, by slot; 0 if the primary doesn't have that much. It outlives
	// the connection.
	Flushed map[string]wal.LSN
	// SenderExited is closed when one of the standbys' WAL senders has ended; nil
	// without any.
	SenderExited   <-chan struct{}
	OldestWAL      string // name of the oldest segment kept
	SegmentSize    uint64 // of WAL, in bytes
	PendingRestart bool   // a changed parameter waits for a restart
	// SyncNames is synchronous_standby_names as this sample's backend sees it.
	SyncNames string
	// CommitWait is for how long the statement has run whose commit waits longest for a
	// synchronous standby; 0 when none waits.
	CommitWait time.Duration
	// Unarchived counts the WAL files that a primary still has to archive.
	Unarchived int
	// ArchiveMode is archive_mode as it is in force: "off", "on" or "always".
	ArchiveMode string
}

// ReplicationRow is a row of pg_stat_replication.
type ReplicationRow struct {
	ApplicationName string
	State           string // "streaming", "catchup", …
	SyncState       string // "sync", "async", "potential", "quorum"
	// Sent is up to where WAL was sent, Flush and Replay up to where the standby says that
	// it has flushed and replayed.
	Sent, Flush, Replay wal.LSN
	// How long ago the primary had written what the standby has just flushed, and
	// replayed; 0 when it has caught up, or isn't known to.
	FlushDelay, ReplayDelay time.Duration
	PID                     int    // of the WAL sender
	Slot                    string // the replication slot that the WAL sender holds; "" for none
}

// Slot is a physical or logical replication slot.
type Slot struct {
	Name     string
	Active   bool
	Physical bool
	// Lost reports that PostgreSQL has given the slot up. From PostgreSQL 18 on no client can
	// use it any more.
	Lost bool
	// Synced reports that this logical slot was synchronised from a primary (PostgreSQL 17 and
	// later). It stays set after a promotion.
	Synced bool
}

// InitDB is what a new data directory is made with.
type InitDBOptions struct {
	Superuser string
	Password  string // "" for trust
	Scram     bool   // store the password as SCRAM-SHA-256, whatever the version's default
	Config    cluster.NewConfig
}

// Roles are the users that stolon needs. Passwords are "" with trust.
type Roles struct {
	Superuser, SuperuserPassword     string
	Replication, ReplicationPassword string
	Scram                            bool // store passwords as SCRAM-SHA-256, whatever password_encryption says
}

// StopMode is pg_ctl's -m.
type StopMode string

const (
	Fast      StopMode = "fast"
	Immediate StopMode = "immediate"
	// FastWithoutArchiver is Fast, but no further archive_command is started, and one that is running gets 1 s.
	FastWithoutArchiver StopMode = "fast without archiver"
)

// Source is an instance to copy or rewind from. The password reaches the
// programs by a private file, never by their arguments.
type Source struct {
	Host, Port     string
	User, Password string // Password "" with trust
	// Method is the user's authentication method. No weaker one is accepted (conf.RequireAuth).
	Method          string
	ApplicationName string
	Slot            string // for a base backup; "" for none
	TLS             conf.TLS
	// Tablespaces are where the source has its own, as Space tells.
	Tablespaces []string
}
