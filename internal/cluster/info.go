package cluster

import (
	"slices"
	"time"

	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// A Feature is a capability that a process announces in its info. What a
// process doesn't announce it is never asked for; a process that announces
// nothing is one of 0.17 (doc/protocol.md V1).
type Feature string

const (
	// AtomicCheck is of a proxy that publishes and verifies the cluster data in one store
	// transaction, and counts its deadline from the time that was sent.
	AtomicCheck Feature = "atomicCheck"
	// FailClosedPromotion is of a keeper that promotes under synchronous replication with a
	// list that no standby can confirm, and reports in-sync standbys with a flush check
	// (doc/protocol.md K5, K6, K8).
	FailClosedPromotion Feature = "failClosedPromotion"
	// Ping is of a keeper that answers pings (doc/protocol.md K12).
	Ping Feature = "ping"
	// SwitchoverSupport is of a keeper that takes its part in switchovers (doc/protocol.md, the
	// switchover).
	SwitchoverSupport Feature = "switchover"
	// Pausing is of a keeper or a sentinel that heeds a Pause.
	Pausing Feature = "pause"
	// Restarting is of a keeper that restarts its PostgreSQL when asked.
	Restarting Feature = "restart"
	// Reloading is of a keeper that has its PostgreSQL read its configuration again when asked.
	Reloading Feature = "reload"
	// Crashing is of a keeper that ends its PostgreSQL as a crash would, when asked, and lets
	// another one have the master.
	Crashing Feature = "crash"
	// Quitting is of a keeper that stops when asked.
	Quitting Feature = "quit"
	// Checking is of a keeper that asks its PostgreSQL about parameters when asked.
	Checking Feature = "parameters"
	// Copying is of a keeper that copies its data again when asked, and of a sentinel that has
	// it do so.
	Copying Feature = "reinit"
	// ArchiveLedger is announced by a keeper that records in the store which WAL its master has archived.
	ArchiveLedger Feature = "archiveLedger"
	// TakingInventory is announced by a keeper that executes OpInventory.
	TakingInventory Feature = "inventory"
	// Scheduling is of a sentinel that begins a ScheduledSwitchover.
	Scheduling Feature = "schedule"
)

// Features are what a process announces that it can do.
type Features []Feature

// Has reports whether the process may be asked for the feature.
func (f Features) Has(feature Feature) bool { return slices.Contains(f, feature) }

// KeeperInfo is what a keeper says of itself, afresh at least every
// sleepInterval.
type KeeperInfo struct {
	InfoUID                 string         `json:"infoUID,omitempty"` // new at each publication: the only sign of life
	UID                     string         `json:"uid,omitempty"`
	ClusterUID              string         `json:"clusterUID,omitempty"`
	BootUUID                string         `json:"bootUUID,omitempty"`
	PostgresBinaryVersion   BinaryVersion  `json:"postgresBinaryVersion"`
	PostgresState           *PostgresState `json:"postgresState,omitempty"`
	CanBeMaster             *bool          `json:"canBeMaster,omitempty"`
	CanBeSynchronousReplica *bool          `json:"canBeSynchronousReplica,omitempty"`

	// Unknown to 0.17, which ignores them.

	Features Features `json:"features,omitempty"`
	// Published is when this was written, by the keeper's wall clock. It is for
	// people to read; nothing is decided by it.
	Published time.Time `json:"published,omitzero"`
	// Activity is what is being done to the instance, or what it waits for, in words; ""
	// when it is what the cluster data asks for. It may be a sleepInterval old.
	Activity string `json:"doing,omitempty"`
	// ActivitySince is when that began or, of a copy and a restore, last went on.
	ActivitySince time.Time `json:"doingSince,omitzero"`
	// BaseBackup is how far the base backup is that the keeper makes; nil for none.
	BaseBackup *BaseBackupProgress `json:"copy,omitempty"`
	// Zone is the failure domain that the keeper's machine is in, such as a data centre or
	// a rack; "" when it isn't known.
	Zone string `json:"zone,omitempty"`
	// Priority says how much the keeper is preferred as master; 0 stands for
	// DefaultPriority. One that may never be master has CanBeMaster false.
	Priority int `json:"priority,omitempty"`
	// DataDirectory is a name that the keeper's data directory got when it was new.
	DataDirectory string `json:"dataDirectory,omitempty"`
	// Stopping is set by the last publication before an orderly stop.
	Stopping bool `json:"stopping,omitempty"`
	// ShutDownAt is where the last record of the primary begins that was shut down in such a
	// stop. It is for people to read, like Published: a standby that has replayed more has
	// everything.
	ShutDownAt wal.LSN `json:"shutDownAt,omitempty"`
	// Draining asks that no commit waits for the instance any more: the keeper will
	// stop it, and waits for a moment until that is so. Nor is the keeper given a new DB.
	Draining bool `json:"leaving,omitempty"`
	// Downtime is why the keeper is about to take its healthy instance down
	// on purpose (doc/protocol.md K11); "" when it isn't.
	Downtime string `json:"downtime,omitempty"`
	// Refuses is why the keeper does not apply the cluster data; nil if it does.
	Refuses *event.Problem `json:"refuses,omitempty"`
	// Problems are the conditions that an operator should fix.
	Problems []event.Problem `json:"problems,omitempty"`
	// Events are the last things that happened to the instance and that only the keeper knows of,
	// MaxPublishedEvents at most. The leading sentinel adds them to the cluster's History.
	Events []HistoryEntry `json:"events,omitempty"`
	// DegradedDisks are the disks of the instance that are not as they should be.
	DegradedDisks []DegradedDisk `json:"degradedDisks,omitempty"`
	// Archive is the state of WAL that is not archived.
	Archive ArchiveStatus `json:"archive,omitzero"`
	// Foreign is the data that the keeper holds when that isn't this cluster's.
	Foreign *ForeignData `json:"foreign,omitempty"`
	// Pong is the nonce of the last ping that was answered (doc/protocol.md K12).
	Pong string `json:"pong,omitempty"`
	// Suspect is the DB that the instance follows, when its WAL receiver has
	// lost that and its address refuses connections; "" when not.
	Suspect string `json:"suspect,omitempty"`
	// Handover is what the keeper has done for the switchover under way, or the
	// last one.
	Handover *Handover `json:"handover,omitempty"`
	// Paused is the ID of the Pause that the keeper heeds; "" for none. While it is set the
	// keeper neither starts nor stops PostgreSQL.
	Paused string `json:"paused,omitempty"`
	// Results are the keeper's answers to the operations that exist at the moment.
	Results Results `json:"results,omitempty"`
	// SyncedSlots is Inventory.SyncedSlots, at most a sleepInterval old.
	SyncedSlots []string `json:"syncedSlots,omitempty"`
	// Lifeline, unless nil, tells who holds it that process 1 of the keeper's container has
	// exited, and PostgreSQL with it (doc/protocol.md S3). It has the name BootUUID.
	Lifeline *Lifeline `json:"lifeline,omitempty"`
	Program
	// Checkup is the last one; nil before the first.
	Checkup *Checkup `json:"checkup,omitempty"`
}

// DefaultPriority is that of a keeper that says nothing of it.
const DefaultPriority = 100

// EffectivePriority returns the keeper's priority among those that could be master.
func (k KeeperInfo) EffectivePriority() int {
	if k.Priority == 0 {
		return DefaultPriority
	}
	return k.Priority
}

// Published returns the wall clock's time as infos have it.
func Published(now time.Time) time.Time { return now.UTC().Truncate(time.Millisecond) }

// BaseBackupProgress is how much of a base backup has arrived, in bytes. Total is an
// estimate that PostgreSQL makes at the beginning.
type BaseBackupProgress struct {
	Done  int64 `json:"done"`
	Total int64 `json:"total"`
}

// ExtPings is followed by a keeper's UID: the name below ext/ of the PingRequest that
// it has to answer.
const ExtPings = "pings/"

// PingRequest asks a keeper for a sign of life, whatever its PostgreSQL does.
type PingRequest struct {
	ClusterUID string `json:"clusterUID"`
	DB         string `json:"db"`
	BootUUID   string `json:"bootUUID"` // of the keeper process that is meant
	Nonce      string `json:"nonce"`
}

// ForeignData is a data directory that was not made for the present cluster.
type ForeignData struct {
	ClusterUID string  `json:"clusterUID,omitempty"` // "" when it is not known
	SystemID   string  `json:"systemID,omitempty"`
	TimelineID uint64  `json:"timelineID,omitempty"`
	Checkpoint wal.LSN `json:"checkpoint,omitempty"`
	Standby    bool    `json:"standby,omitempty"`
}

// MaxStartFailures is how many starts may fail before no process waits for another.
// One may have met what is left of the instance before.
const MaxStartFailures = 2

// PostgresState is what a keeper saw of its instance.
type PostgresState struct {
	UID                 string            `json:"uid,omitempty"`        // DB UID of the data directory
	Generation          int64             `json:"generation,omitempty"` // applied
	ListenAddress       string            `json:"listenAddress,omitempty"`
	Port                string            `json:"port,omitempty"`
	Healthy             bool              `json:"healthy,omitempty"`
	SystemID            string            `json:"systemID,omitempty"`
	TimelineID          uint64            `json:"timelineID,omitempty"`
	XLogPos             wal.LSN           `json:"xLogPos,omitempty"`
	TimelinesHistory    []TimelineHistory `json:"timelinesHistory,omitempty"`
	PGParameters        map[string]string `json:"pgParameters,omitempty"`
	SynchronousStandbys []string          `json:"synchronousStandbys"` // in sync now, DB UIDs
	OlderWalFile        string            `json:"olderWalFile,omitempty"`

	// Unknown to 0.17, which ignores them.

	// SyncGeneration is the DB generation whose synchronous_standby_names was
	// in force when SynchronousStandbys was sampled (doc/protocol.md K8).
	SyncGeneration int64 `json:"syncGeneration,omitempty"`
	// UnverifiedStandbys lists the standbys in whose name another WAL client may have
	// confirmed commits, and that were not proven in sync since; DB UIDs.
	UnverifiedStandbys []string `json:"doubted,omitempty"`
	// Replayed is how far the followers say that they have replayed, by DB UID.
	Replayed map[string]wal.LSN `json:"replayed,omitempty"`
	// Flushed is up to where the followers have said that they have flushed, by DB
	// UID. It outlives their connections, and may lie inside of a record.
	Flushed map[string]wal.LSN `json:"flushed,omitempty"`
	// Delays is how long after the primary the followers flush and replay, by DB UID;
	// those with a delay worth telling only. It is for people to read.
	Delays map[string]Delay `json:"delays,omitempty"`
	// Missing lists the followers that no WAL sender of a primary serves; DB UIDs.
	Missing []string `json:"missing,omitempty"`
	// Primary tells a running primary from a standby: pg_is_in_recovery() is false.
	Primary bool `json:"primary,omitempty"`
	// ReceiverUp reports that a standby's WAL receiver is streaming. The position of a
	// standby whose receiver has lost its master is final.
	ReceiverUp bool `json:"receiverUp,omitempty"`
	// Hung reports that the instance runs, but answers no new connections. It isn't Healthy then.
	Hung bool `json:"hung,omitempty"`
	// ReplayPos is the end of the last record that a standby has replayed, or
	// that a primary has flushed. It never goes back, unless the data
	// does. 0: not known, as of a standby that still replays the WAL that it had
	// when it was started.
	ReplayPos wal.LSN `json:"replayPos,omitempty"`
	// LostWAL, unless 0, is the replay position that was published of the data
	// directory before its last start, when it did not reach that any more.
	LostWAL wal.LSN `json:"lostWAL,omitempty"`
	// LoginError is why the keeper can't log in to its instance, which runs and
	// answers; "" when it can, or gets no answer. If the instance is healthy, the keeper
	// still has a connection from before.
	LoginError string `json:"noLogin,omitempty"`
	// StartFailures counts the starts that PostgreSQL refused in a row, see
	// MaxStartFailures.
	StartFailures int `json:"failedStart,omitempty"`
	// StartError is why the last of them failed, as far as that is known. It is for people to read.
	StartError string `json:"startError,omitempty"`
	// Killed reports that an operator had the keeper kill PostgreSQL for a drill. StartFailures is
	// MaxStartFailures then, because it isn't started before another DB is the master.
	Killed bool `json:"killed,omitempty"`
	// RestartDue reports that a changed parameter waits for a restart of the healthy
	// instance.
	RestartDue bool `json:"restartDue,omitempty"`
	// Reverted reports that PostgreSQL did not start with changed parameters, and runs with
	// their earlier values.
	Reverted bool `json:"reverted,omitempty"`
	// Forked reports that the data directory holds WAL that the followed DB doesn't, so that
	// it needs a new copy.
	Forked bool `json:"forked,omitempty"`
	// WALSegmentSize in bytes, unless it is initdb's default; see SegmentSize.
	WALSegmentSize uint64 `json:"walSegmentSize,omitempty"`
}

// Delay is how long after its primary a standby flushes WAL, and replays it.
type Delay struct {
	Flush  time.Duration `json:"flush"` // nanoseconds in JSON
	Replay time.Duration `json:"replay"`
}

// DefaultSegmentSize is initdb's.
const DefaultSegmentSize = 16 << 20

// SegmentSize is the size of the WAL segments that OlderWalFile is one of, in
// bytes; 0 stands for the default, as with 0.17, which doesn't report it.
func (s *PostgresState) SegmentSize() uint64 {
	if s == nil || s.WALSegmentSize == 0 {
		return DefaultSegmentSize
	}
	return s.WALSegmentSize
}

// SentinelInfo is what a sentinel says of itself.
type SentinelInfo struct {
	UID string `json:"UID"`

	// Unknown to 0.17, which ignores it.
	InfoUID string `json:"infoUID,omitempty"`
	// Published is when this was written, see KeeperInfo. The leading sentinel writes
	// only when it has news, or no other process has written.
	Published time.Time `json:"published,omitzero"`
	// LeadingSince is when it began to lead, by its wall clock; zero when it didn't lead at
	// the time of this publication.
	LeadingSince time.Time `json:"leadingSince,omitzero"`
	// Problems are the conditions that an operator should fix.
	Problems []event.Problem `json:"problems,omitempty"`
	Features Features        `json:"features,omitempty"`
	// Lifeline, unless nil, tells who holds it that this sentinel has exited.
	Lifeline *Lifeline `json:"lifeline,omitempty"`
	// UnheldLifelines are the proxies and other sentinels whose lifelines it can't hold.
	UnheldLifelines []string `json:"unheldLifelines,omitempty"`
	Program
}

// Lifeline is where a process accepts connections that end with it, or with process 1 of
// its container (doc/protocol.md S3, S5).
type Lifeline struct {
	Address string `json:"address"`        // IP address and port
	Host    string `json:"host,omitempty"` // on which machine and in which network namespace
}

// ExtWithdrawn is followed by the UID of a proxy that has stopped normally: it
// closed all its connections before it wrote this, and never forwards a client again.
// Its UID is never used by another process.
const ExtWithdrawn = "withdrawn/"

// ProxyInfo is a proxy's promise: "I have applied Generation, and without a
// further successful check I forward nothing ProxyTimeout after this one".
type ProxyInfo struct {
	InfoUID      string        `json:"infoUID,omitempty"`
	UID          string        `json:"UID"`
	Generation   int64         `json:"Generation"`
	ProxyTimeout time.Duration `json:"ProxyTimeout"` // nanoseconds in JSON

	// Unknown to 0.17, which ignores them.
	Features Features `json:"features,omitempty"`
	// Published is when this was written, see KeeperInfo.
	Published time.Time `json:"published,omitzero"`
	// Clients counts the connections that are forwarded to the master, Waiting those
	// that wait for one.
	Clients int `json:"clients,omitempty"`
	Waiting int `json:"waiting,omitempty"`
	// Suspect is the DB to which clients are forwarded, if its address refuses
	// connections; "" if it doesn't, or if that isn't known.
	Suspect string `json:"suspect,omitempty"`
	// MasterSeen is how long before this publication the master last showed
	// that it is alive: it sent a byte, or accepted a connection. 0: not on this route.
	MasterSeen time.Duration `json:"masterSeen,omitempty"` // nanoseconds in JSON
	// Unanswered is the DB to which clients are forwarded, if it accepts connections
	// but doesn't answer clients that want to begin a session.
	Unanswered string `json:"unanswered,omitempty"`
	// Events has the last time that it did not reach the store, for the cluster's History.
	Events []HistoryEntry `json:"events,omitempty"`
	// Lifeline, unless nil, tells who holds it that this proxy has exited.
	Lifeline *Lifeline `json:"lifeline,omitempty"`
	Program
}
