package cluster

import (
	"time"

	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// Protocol is the version of protocol.md that a process implements. It is published in the process's info.
type Protocol int

// The protocol versions.
const (
	// LegacyProtocol is that of 0.17, which publishes none.
	LegacyProtocol Protocol = 0
	// CurrentProtocol is that of this release.
	CurrentProtocol Protocol = 1
)

// IsExtended reports whether the process is known to support the extensions of 0.17's protocol (protocol.md V1). It is
// false for a process of 0.17, and also for the zero value that stands for a missing heartbeat.
func (p Protocol) IsExtended() bool { return p != LegacyProtocol }

// IsLegacy reports whether this is the heartbeat of a keeper of 0.17. It is false for the zero value.
func (k KeeperInfo) IsLegacy() bool { return k.InfoUID != "" && !k.Protocol.IsExtended() }

// IsLegacy reports whether this is the heartbeat of a proxy of 0.17. It is false for the zero value.
func (p ProxyInfo) IsLegacy() bool { return p.InfoUID != "" && !p.Protocol.IsExtended() }

// KeeperInfo is a keeper's heartbeat. It is published at least every sleepInterval.
type KeeperInfo struct {
	InfoUID                 string         `json:"infoUID,omitempty"` // changes with every heartbeat
	UID                     string         `json:"uid,omitempty"`
	ClusterUID              string         `json:"clusterUID,omitempty"`
	BootUUID                string         `json:"bootUUID,omitempty"`
	PostgresBinaryVersion   BinaryVersion  `json:"postgresBinaryVersion"`
	PostgresState           *PostgresState `json:"postgresState,omitempty"`
	CanBeMaster             *bool          `json:"canBeMaster,omitempty"`
	CanBeSynchronousReplica *bool          `json:"canBeSynchronousReplica,omitempty"`

	// Unknown to 0.17, which ignores them.

	Protocol Protocol `json:"protocol,omitempty"`
	// Published is when this was written, by the keeper's wall clock. It is informational.
	Published time.Time `json:"published,omitzero"`
	// Activity describes what the keeper is doing or waiting for; "" if the instance is reconciled. It may
	// be a sleepInterval old.
	Activity string `json:"activity,omitempty"`
	// ActivitySince is when the activity began or, for a base backup or a restore, last made progress.
	ActivitySince time.Time `json:"activitySince,omitzero"`
	// Progress increases while a base backup, restore, recovery or promotion advances.
	Progress uint64 `json:"progress,omitempty"`
	// BaseBackup is the progress of the running base backup; nil for none.
	BaseBackup *BaseBackupProgress `json:"baseBackup,omitempty"`
	// SourceFault is why the last base backup has failed, if the cause is in the files of its source.
	SourceFault SourceFault `json:"sourceFault,omitzero"`
	// HostFault is why the last start of PostgreSQL or a step fails, if the cause is in the keeper's host.
	HostFault HostFault `json:"hostFault,omitempty"`
	// MasterPosition is nil unless the keeper has read a position from the master.
	MasterPosition *MasterPosition `json:"masterPosition,omitempty"`
	// Unreachable is the UID of the master if no connection to its PostgreSQL has been accepted or answered for 1.5
	// silenceTimeout (protocol.md F1).
	Unreachable string `json:"unreachable,omitempty"`
	// Refused reports that the address of the Unreachable master refuses connections, or has another server.
	Refused bool `json:"refused,omitempty"`
	// AwaitsDisk reports that a standby has waited for its disk within SteadyAfter, and could confirm no WAL meanwhile.
	// Only a listed standby with a minSynchronousStandbys of 0 states that (protocol.md F3).
	AwaitsDisk bool `json:"awaitsDisk,omitempty"`
	// ServingProxies has the UIDs of the proxies that hold a grant of this keeper, and have requested it as
	// GrantRequest.Serving. It is the only evidence from a proxy that has lost the store (protocol.md F1).
	ServingProxies []string `json:"servingProxies,omitempty"`
	// ServiceEnd covers all proxies that are not enabled. Only the master's keeper states it.
	ServiceEnd ServiceEnd `json:"serviceEnd,omitzero"`
	// Peer is where this keeper process answers requests for grants; zero if it has no peer port.
	Peer Peer `json:"peer,omitzero"`
	// Zone is the failure domain that the keeper's machine is in, such as a data centre or
	// a rack; "" when it isn't known.
	Zone string `json:"zone,omitempty"`
	// Priority is the keeper's preference as master; 0 means DefaultPriority. A keeper that must never be
	// master sets CanBeMaster to false instead.
	Priority int `json:"priority,omitempty"`
	// DataDirectory is the identifier that the keeper's data directory got at its creation.
	DataDirectory string `json:"dataDirectory,omitempty"`
	// Stopping is set in the last heartbeat before a graceful shutdown.
	Stopping bool `json:"stopping,omitempty"`
	// ShutDownAt is the position of the primary's shutdown checkpoint after a graceful shutdown of the keeper. A standby
	// that has replayed past that position has all WAL. The field is informational.
	ShutDownAt wal.LSN `json:"shutDownAt,omitempty"`
	// Draining asks the sentinel to remove the instance from the synchronous standbys, because the keeper
	// is about to stop it. A draining keeper gets no new DB.
	Draining bool `json:"draining,omitempty"`
	// ShuttingDown reports that the keeper is Draining for its own shutdown, not for a restart of the instance.
	ShuttingDown bool `json:"shuttingDown,omitempty"`
	// Downtime is the reason for a planned restart of the healthy instance; "" if none is imminent.
	Downtime string `json:"downtime,omitempty"`
	// Refusal is why the keeper does not apply the cluster data; nil if it does.
	Refusal *event.Problem `json:"refusal,omitempty"`
	// Problems are the conditions that an operator should fix.
	Problems []event.Problem `json:"problems,omitempty"`
	// Events are the latest events of the instance, at most MaxPublishedEvents. The leading sentinel adds
	// them to the cluster's History.
	Events []HistoryEntry `json:"events,omitempty"`
	// DegradedDisks lists the instance's degraded disks.
	DegradedDisks []DegradedDisk `json:"degradedDisks,omitempty"`
	// Archive is the state of WAL that is not archived.
	Archive ArchiveStatus `json:"archive,omitzero"`
	// Foreign describes the keeper's data if it belongs to another cluster.
	Foreign *ForeignData `json:"foreign,omitempty"`
	// ImportedData reports that the keeper has data of a cluster that was created by a restore or an adoption, and has
	// been in use (protocol.md K30).
	ImportedData bool `json:"importedData,omitempty"`
	// DataEnd is nil while the instance is healthy or the master, and if the end is unknown. It is informational.
	DataEnd *DataEnd `json:"dataEnd,omitempty"`
	// LostDB is the UID of the keeper's DB if the DB's volume is mounted, but empty. Only a keeper on Kubernetes sets
	// it, because no container starts there before its volumes are mounted. Elsewhere, an empty directory may be the
	// mount point of a disk that still has the data.
	LostDB string `json:"lostDB,omitempty"`
	// SwitchoverProgress is the keeper's progress in the current or the last switchover.
	SwitchoverProgress *SwitchoverProgress `json:"switchoverProgress,omitempty"`
	// Connections has the keeper's logins at other DBs as the replication role.
	Connections ConnectionTests `json:"connections,omitzero"`
	// AwaitsReadLease reports that the keeper knows directClients, and delays a promotion for it (protocol.md L10).
	AwaitsReadLease bool `json:"awaitsReadLease,omitempty"`
	// Environment is nil if the keeper doesn't check its environment.
	Environment *EnvironmentReport `json:"environment,omitempty"`
	// UpgradeProgress is the last part of an upgrade that the keeper has done.
	UpgradeProgress *UpgradeProgress `json:"upgradeProgress,omitempty"`
	// KeepsOldVersion reports that the keeper has usable data from before an upgrade.
	KeepsOldVersion bool `json:"keepsOldVersion,omitempty"`
	// Paused is the ID of the Pause that the keeper has acknowledged; "" for none. While it is set, the
	// keeper neither starts nor stops PostgreSQL.
	Paused string `json:"paused,omitempty"`
	// Results are the keeper's results for the current operations.
	Results Results `json:"results,omitempty"`
	// SyncedSlots are the valid slots that were synchronized from a primary. They are at most a sleepInterval old.
	SyncedSlots []string `json:"syncedSlots,omitempty"`
	// FailoverSlots are a primary's valid logical slots that its standbys should synchronize. They are as old as
	// SyncedSlots, and remain after the instance has stopped.
	FailoverSlots []string `json:"failoverSlots,omitempty"`
	// LogicalSlots is as old as SyncedSlots. It is nil on a standby, and if there is neither a slot nor a record of one.
	LogicalSlots *LogicalSlots `json:"logicalSlots,omitempty"`
	// Retention says for whom the instance retains WAL.
	Retention Retention `json:"retention,omitzero"`
	Program
	Dependencies
	// Checkup is the latest checkup; nil before the first.
	Checkup *Checkup `json:"checkup,omitempty"`
}

// DefaultPriority is the priority of a keeper that publishes none.
const DefaultPriority = 100

// MissingFailoverSlots returns those of the master's FailoverSlots of which this keeper's standby has no usable copy.
func (k KeeperInfo) MissingFailoverSlots(master KeeperInfo) []string {
	return k.uncopied(master.FailoverSlots)
}

// Published rounds a wall-clock time to the form in which infos store it.
func Published(now time.Time) time.Time { return now.UTC().Truncate(time.Millisecond) }

// BaseBackupProgress is the progress of a base backup, in bytes. Total is PostgreSQL's initial
// estimate.
type BaseBackupProgress struct {
	Done  int64 `json:"done"`
	Total int64 `json:"total"`
}

// SourceFault describes a file of another instance that has failed a base backup of that instance. It is informational.
type SourceFault struct {
	DB string `json:"db"` // UID of the source
	// Checksum reports that a page has a wrong checksum. Otherwise the source can't read or send a file.
	Checksum bool `json:"checksum,omitempty"`
	// File is the first file with a wrong checksum, or "" if that is unknown.
	File string `json:"file,omitempty"`
	// Error is the source's message about a file that it can't read or send.
	Error string `json:"error,omitempty"`
	// IOError reports that the cause of Error is the source's disk, and not the file's name or permissions.
	IOError bool `json:"ioError,omitempty"`
}

// HostFault is a code for a failure that other data would not cure. It is informational.
type HostFault string

// The faults.
const (
	HostLacksSpace    HostFault = "space"    // a file system or a quota is full
	HostLacksTLS      HostFault = "tls"      // PostgreSQL can't set up TLS (protocol.md K36)
	HostLacksResource HostFault = "resource" // such as a port, memory or a library
)

// ForeignData describes a data directory that belongs to another cluster.
type ForeignData struct {
	ClusterUID string  `json:"clusterUID,omitempty"` // "" when it is not known
	SystemID   string  `json:"systemID,omitempty"`
	TimelineID uint64  `json:"timelineID,omitempty"`
	Checkpoint wal.LSN `json:"checkpoint,omitempty"`
	Standby    bool    `json:"standby,omitempty"`
	InPod      bool    `json:"inPod,omitempty"` // a restore needs permission to replace it (protocol.md K30)
}

// Disk is what shows that the cluster data is older than a keeper's data.
type Disk struct {
	Timeline uint64 `json:"timeline,omitempty"`
	Primary  bool   `json:"primary,omitempty"` // it has last run as a primary, and would start as one
}

// MaxStartFailures is the number of consecutive failed starts after which no process waits for another
// attempt. A single failure may be caused by leftovers of the previous postmaster.
const MaxStartFailures = 2

// RepeatedCrashes is the number of PostgresState.Crashes at which the master is moved (protocol.md F2).
const RepeatedCrashes = 3

// PostgresState is a keeper's report: the part of its heartbeat that describes its instance. Its fields are evidence;
// [Assess] concludes from them whether the instance serves.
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

	// Disk describes the data directory, also while the instance is not healthy.
	Disk Disk `json:"disk,omitzero"`
	// SyncGeneration is the DB generation whose synchronous_standby_names was
	// in force when SynchronousStandbys was sampled (protocol.md K8).
	SyncGeneration int64 `json:"syncGeneration,omitempty"`
	// UnverifiedStandbys lists the standbys in whose name another WAL client may have confirmed commits, or that may have
	// confirmed zeros in place of DeletedWAL, and that were not proven in sync since; DB UIDs.
	UnverifiedStandbys []string `json:"unverifiedStandbys,omitempty"`
	// ReplayPositions has the replay positions that the followers report, by DB UID.
	ReplayPositions map[string]wal.LSN `json:"replayed,omitempty"`
	// FlushPositions has the flush positions that the followers have reported, by DB UID. They persist after a
	// disconnect, and may lie inside a record.
	FlushPositions map[string]wal.LSN `json:"flushed,omitempty"`
	// Delays has the replication lag of the followers whose lag is significant, by DB UID. It is
	// informational.
	Delays map[string]Delay `json:"delays,omitempty"`
	// Latencies says how long the followers take to confirm WAL, by DB UID. Only a synchronous primary that writes WAL
	// measures that.
	Latencies map[string]Latency `json:"latencies,omitempty"`
	// NoSender lists the followers that have no WAL sender on this primary; DB UIDs.
	NoSender []string `json:"missing,omitempty"`
	// Behind lists the followers of a synchronous primary that are not known to confirm WAL within MaxJoinDelay; DB UIDs.
	Behind []string `json:"behind,omitempty"`
	// Stages has the stages of the WAL that have work or have stalled. Unless the instance is Healthy, it has at most
	// a StageCommit, whose commits have stalled or wait in a queue that advances.
	Stages Stages `json:"stages,omitempty"`
	// SamplesTimeOut reports that the instance runs, and is not Healthy because the keeper's queries take too long. It is
	// informational.
	SamplesTimeOut bool `json:"samplesTimeOut,omitempty"`
	// OnlySlow reports that a primary is not Healthy only because it is too slow for the keeper's samples: its clients'
	// commits complete, or wait for a flush on a saturated disk (protocol.md F5).
	OnlySlow bool `json:"onlySlow,omitempty"`
	// ServerVersion is the version that runs, or zero if that is unknown. KeeperInfo.PostgresBinaryVersion is the one that
	// is installed. It is informational.
	ServerVersion BinaryVersion `json:"serverVersion,omitzero"`
	// Primary reports that pg_is_in_recovery() is false.
	Primary bool `json:"primary,omitempty"`
	// ReadLease reports that the instance's configuration turns the read lease on. It is informational.
	ReadLease bool `json:"readLease,omitempty"`
	// ReceiverUp reports that a standby's WAL receiver is streaming. The position of a
	// standby whose receiver has lost its master is final.
	ReceiverUp bool `json:"receiverUp,omitempty"`
	// Upstream is zero unless the instance follows an external primary.
	Upstream Upstream `json:"upstream,omitzero"`
	// LoginsBlocked reports that a healthy standby accepts no connections, because it awaits a snapshot of the running
	// transactions or a lock on a system catalog. It can still be promoted.
	LoginsBlocked bool `json:"loginsBlocked,omitempty"`
	// ReplayEstimated reports that ReplayPos is only an upper bound, so that a later report may have a lower one without
	// a loss of WAL. A standby that accepts no connections reports the end of its WAL once replay has opened the last
	// segment.
	ReplayEstimated bool `json:"replayEstimated,omitempty"`
	// ReplayPos is the end of the last record that a standby has replayed, or that a primary has flushed.
	// It decreases only if WAL was lost, or after ReplayEstimated. It is 0 while a standby still replays the WAL that
	// it had at its start.
	ReplayPos wal.LSN `json:"replayPos,omitempty"`
	// LostWAL, unless 0, is a previously published replay position that the data directory no longer
	// reached at its last start.
	LostWAL wal.LSN `json:"lostWAL,omitempty"`
	// DeletedWAL names a segment that a running primary has written since its last checkpoint, and that has been deleted.
	DeletedWAL string `json:"missingWAL,omitempty"`
	// WALReset is NotReset unless pg_resetwal was run on the DB's data. The instance is then never Healthy.
	WALReset WALReset `json:"walReset,omitempty"`
	// Login says why new logins to the running instance fail. Unless the failure is fatal, the instance can be Healthy
	// meanwhile, because the keeper uses an existing connection.
	Login Login `json:"login,omitzero"`
	// StartFailures counts consecutive failed starts. It is at least MaxStartFailures if the keeper won't attempt one.
	StartFailures int `json:"failedStart,omitempty"`
	// StartError is the reason for the last failed start, if known. It is informational.
	StartError string `json:"startError,omitempty"`
	// LacksWAL reports that a recovery accepts no connections yet, and waits for WAL that no source delivers.
	LacksWAL bool `json:"lacksWAL,omitempty"`
	// Crashes counts the instance's recent crashes: the last crash was within Cooldown of now, and each earlier crash
	// within Cooldown of the next.
	Crashes int `json:"crashes,omitempty"`
	// RecoveringFromCrash reports that the instance has not answered since its last crash.
	RecoveringFromCrash bool `json:"crashed,omitempty"`
	// RestartDue reports that a changed parameter waits for a restart of the healthy
	// instance.
	RestartDue bool `json:"restartDue,omitempty"`
	// LowersLimit reports that the spec has a lower value of a StandbyLimit than the instance runs with. A standby's
	// restart for that is due only when it has replayed the master's change.
	LowersLimit bool `json:"lowersLimit,omitempty"`
	// LimitsTooLow reports that a standby's replay has paused until its restart, because the master has a higher limit.
	LimitsTooLow bool `json:"limitsTooLow,omitempty"`
	// Reverted reports that PostgreSQL did not start with changed parameters, and runs with
	// their earlier values.
	Reverted bool `json:"reverted,omitempty"`
	// NeedsResync reports that the data can't follow the master as it is, because it has or may have diverged. The
	// sentinel then assigns the keeper a new DB.
	NeedsResync bool `json:"forked,omitempty"`
	// WALSegmentSize is in bytes, or 0 for the default; see SegmentSize.
	WALSegmentSize uint64 `json:"walSegmentSize,omitempty"`
}

// Delay is a standby's flush lag and replay lag.
type Delay struct {
	Flush  time.Duration `json:"flush"` // nanoseconds in JSON
	Replay time.Duration `json:"replay"`
}

// DefaultSegmentSize is initdb's default size of a WAL segment, in bytes.
const DefaultSegmentSize = 16 << 20

// SegmentSize returns the size of a WAL segment in bytes. It returns the default if none is reported,
// as by 0.17, so the result is valid only for a healthy report.
func (s *PostgresState) SegmentSize() uint64 {
	if s.WALSegmentSize == 0 {
		return DefaultSegmentSize
	}
	return s.WALSegmentSize
}

// SentinelInfo is a sentinel's heartbeat.
type SentinelInfo struct {
	UID string `json:"UID"`

	// Unknown to 0.17, which ignores it.
	InfoUID string `json:"infoUID,omitempty"`
	// Published is as in KeeperInfo. The leading sentinel publishes only after a change, or if no other
	// process has written.
	Published time.Time `json:"published,omitzero"`
	// Verdicts is nil unless this sentinel is the leader and has reached its first verdicts.
	Verdicts *Verdicts `json:"verdicts,omitempty"`
	// Problems are the conditions that an operator should fix.
	Problems []event.Problem `json:"problems,omitempty"`
	// ClockOffsets says how far the clocks of other processes are ahead of this sentinel's, in whole seconds. It has only
	// those that differ by MaxClockSkew or more. A key is the kind and the UID of a process, as in "keeper db1".
	ClockOffsets map[string]Duration `json:"clockOffsets,omitempty"`
	Protocol     Protocol            `json:"protocol,omitempty"`
	Program
	Dependencies
}

// MaxClockSkew is the offset from which a clock is reported. It is large because a measured offset includes the
// latency of the store.
const MaxClockSkew = time.Second

// ReplicaPort is the state of a proxy's read-only port. It is informational.
type ReplicaPort struct {
	Keepers []string `json:"keepers"` // the keepers whose standbys get new clients
	Clients int      `json:"clients"` // the number of clients that are forwarded to standbys
}

// Probe is a proxy's latest test of whether a new client would reach the master (protocol.md F1).
type Probe struct {
	DB     string      `json:"db"`
	Result ProbeResult `json:"result"`
	// Age is how long before the heartbeat the probe was answered or, if the probe has failed, sent.
	Age time.Duration `json:"age,omitempty"` // nanoseconds in JSON
}

// ProbeResult is the outcome of a Probe.
type ProbeResult string

// The outcomes.
const (
	ProbeAdmitted ProbeResult = "admitted" // the master began an authentication, or has too many clients
	ProbeRejected ProbeResult = "rejected" // a server is starting or stopping, or admits no users (K10)
	ProbeFailed   ProbeResult = "failed"   // there was no answer, or that of another server
)

// ProxyInfo is a proxy's heartbeat. It guarantees that the proxy has applied Generation, and that it
// stops forwarding ProxyTimeout after this check unless another one succeeds.
type ProxyInfo struct {
	InfoUID      string        `json:"infoUID,omitempty"`
	UID          string        `json:"UID"`
	Generation   int64         `json:"Generation"`
	ProxyTimeout time.Duration `json:"ProxyTimeout"` // nanoseconds in JSON

	// Unknown to 0.17, which ignores them.
	Protocol Protocol `json:"protocol,omitempty"`
	// Drains reports that the proxy watches the switchover record, and drains its sessions.
	Drains bool `json:"drains,omitempty"`
	// Published is when this was written, see KeeperInfo.
	Published time.Time `json:"published,omitzero"`
	// Lease is how long the proxy forwards after this check, unless it is renewed; 0 means ProxyTimeout
	// (protocol.md L1).
	Lease time.Duration `json:"lease,omitempty"` // nanoseconds in JSON
	// Epoch increases whenever the process applies another generation, and when it stops forwarding for good. Publishing
	// an epoch releases the grants for all lower epochs (protocol.md L5).
	Epoch uint64 `json:"epoch,omitempty"`
	// LeaseMode explains Lease. Withheld has the keepers that don't grant the lease.
	LeaseMode LeaseMode `json:"leaseMode,omitempty"`
	Withheld  []string  `json:"withheld,omitempty"`
	// Clients counts the connections that are forwarded to the master, Waiting those
	// that wait for one.
	Clients int `json:"clients,omitempty"`
	Waiting int `json:"waiting,omitempty"`
	// Source is the proxy's own IP address in its last connection to an instance, or "". It is informational.
	Source string `json:"source,omitempty"`
	// PortClosed reports that the proxy doesn't listen for clients of the master, as before its first check.
	PortClosed bool `json:"portClosed,omitempty"`
	// Replicas describes the read-only port; nil if there is none.
	Replicas *ReplicaPort `json:"replicas,omitempty"`
	// Refused is the DB to which clients are forwarded, if its address refuses connections; "" if it doesn't,
	// or if that isn't known.
	Refused string `json:"refused,omitempty"`
	// Unreachable is the routed DB if the last attempt to connect to it has failed, also by a timeout. At most one
	// of Refused, Unanswered and Unreachable is set, and they are only reported.
	Unreachable string `json:"unreachable,omitempty"`
	// Provisional reports that the proxy forwards no client, and that this heartbeat gives it no lease yet.
	Provisional bool `json:"provisional,omitempty"`
	// MasterSeen is how long before this heartbeat the master last sent data or accepted a connection; 0
	// if it never has on this route.
	MasterSeen time.Duration `json:"masterSeen,omitempty"` // nanoseconds in JSON
	// Served is how long before this heartbeat a client last sent a request that the master has answered; 0 if none has
	// on this route (protocol.md S22).
	Served time.Duration `json:"served,omitempty"` // nanoseconds in JSON
	// Unanswered is the routed DB if it accepts connections but doesn't answer startup packets. It stays set until
	// the DB answers or refuses a connection, even if later attempts to connect time out; MasterSeen shows that.
	Unanswered string `json:"unanswered,omitempty"`
	// Probe is zero before the proxy's first probe of a master, and while it is not asked to probe.
	Probe Probe `json:"probe,omitzero"`
	// ServiceEnd covers this proxy. It is stated only while its probes fail.
	ServiceEnd ServiceEnd `json:"serviceEnd,omitzero"`
	// MasterPosition came with a grant, and is stated only while the probes fail (protocol.md S22).
	MasterPosition MasterPosition `json:"masterPosition,omitzero"`
	// HookTimeout bounds the hook that the proxy runs before a switchover; 0 if it has none.
	HookTimeout time.Duration `json:"hookTimeout,omitempty"` // nanoseconds in JSON
	// SwitchoverProgress is zero before the first switchover.
	SwitchoverProgress ProxyProgress `json:"switchoverProgress,omitzero"`
	// Connections has the proxy's probes of standbys, which it makes only on request.
	Connections ConnectionTests `json:"connections,omitzero"`
	// Events has the proxy's last store outage, for the cluster's History.
	Events []HistoryEntry `json:"events,omitempty"`
	Program
	Dependencies
}

// FailsToReach reports whether the proxy's latest probe of the master has failed, and the master has answered none of
// its sessions for half of failInterval.
func (p ProxyInfo) FailsToReach(masterDB string, failInterval time.Duration) bool {
	return p.Probe.DB == masterDB && p.Probe.Result == ProbeFailed && !p.servesSessions(failInterval)
}

func (p ProxyInfo) servesSessions(failInterval time.Duration) bool {
	return p.Served > 0 && p.Served < failInterval/2
}
