package postgresql

import (
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// Sample is the state of a running instance. If a query fails, there is no sample. The exception is a query for fields
// that are marked as optional: those fields then keep their previous values.
type Sample struct {
	Primary bool // not in recovery
	// CheckpointerPID changes if the postmaster recovers from a crash of another process.
	CheckpointerPID int
	// CheckpointerStarted reports that this or an earlier sample has shown that checkpointer in its main loop. It has then
	// put the synchronous_standby_names of its start into force (CheckpointerMain in checkpointer.c).
	CheckpointerStarted bool
	// ServerSystemID is the system identifier according to the server, which has it even if its files are unreadable.
	ServerSystemID string
	// Version is that of the running server, which may differ from that of the installed programs. It is zero if the
	// sample is not from a query.
	Version cluster.BinaryVersion
	// TimelineID is the timeline that a primary writes, or the last one of which a standby has replayed a record.
	TimelineID uint64
	History    []cluster.TimelineHistory // oldest first; empty on timeline 1

	// Position is the end of the flushed WAL. On a standby it is the greater of the received and
	// the replayed position. It may be inside a record, except on a standby that has replayed all
	// its WAL and has no WAL receiver.
	Position wal.LSN
	// Replayed is the end of a record that a standby has replayed or a primary has flushed, or 0 if
	// none is known. The WAL up to there survives a crash.
	Replayed wal.LSN
	// ReplayEstimated reports that Replayed is only an upper bound. That requires LoginsBlocked.
	ReplayEstimated bool
	// Recovering reports whether a standby is still replaying the WAL that it had at startup. Until that ends, Position
	// may be lower than the end of its WAL.
	Recovering bool
	// AwaitsWAL reports whether a standby has replayed all that it can and is waiting for WAL. At
	// other times, such as during a pause or a recovery conflict, PostgreSQL starts no WAL receiver.
	AwaitsWAL bool
	// Connecting reports that a standby waits for a WAL receiver that doesn't stream yet. The standby tries no other
	// source of WAL until that connection attempt has failed.
	Connecting bool
	// AtEnd reports whether a standby has replayed all its WAL and has none of a later timeline.
	AtEnd bool
	// EndBoundary is the segment boundary at which a standby's WAL ends, if it has not replayed up to there. The WAL
	// then probably ends inside a record (protocol.md K25). In all other cases EndBoundary is 0.
	EndBoundary wal.LSN
	// ReceivesLaterTimeline reports that a standby has received WAL of a later timeline than TimelineID. The field is
	// set only until the standby has replayed the first record of that timeline. Position doesn't include the WAL of
	// that timeline.
	ReceivesLaterTimeline bool
	// LoginsBlocked reports that a consistent standby accepts no connections, because it doesn't know which
	// transactions are running, or because one of them has locked a system catalog. The sample is then from its files and
	// processes; see datadir.Reader.SampleRecovery.
	LoginsBlocked bool
	// ReplayWait is what a standby's replay waits for, other than WAL. If replay waits for a command, ReplayCommand
	// names the parameter that has the command. The monitor derives ReplayCommand from
	// DataDirStatus.RunsRestoreCommand.
	ReplayWait    cluster.StallCause
	ReplayCommand string
	// ReplayBlocked reports that AwaitsWAL is set with a backlog, while the startup process is stopped or waits for a
	// disk. Such a process keeps its last wait event.
	ReplayBlocked bool
	// Startup is the activity of a standby's startup process just after the queries. It is zero with AwaitsWAL.
	Startup StartupActivity
	// Limits has the values in effect of cluster.StandbyMinimums.
	Limits map[string]int

	// ReceiverUp reports whether a standby's WAL receiver is streaming, and ReceiverPID is its
	// process ID.
	ReceiverUp  bool
	ReceiverPID int
	// ReceiverSilent reports that the WAL receiver has received nothing for wal_receiver_timeout and has not exited.
	ReceiverSilent bool
	// ReceiverBlocked reports that the WAL receiver's process is stopped, or waits for a disk.
	ReceiverBlocked bool
	// ReceiverHeard reports that the upstream has sent a message to the WAL receiver, and ReceiverSilence is the age of
	// the last message.
	ReceiverHeard   bool
	ReceiverSilence time.Duration
	// ReceiverTimeout is wal_receiver_timeout. After half of that time without a message, the WAL receiver requests a
	// reply.
	ReceiverTimeout time.Duration
	// LastCommit is when the last replayed transaction ended, by the primary's clock. It is zero if there was none.
	LastCommit time.Time
	// ReceiverExited is closed when the process ReceiverPID exits. It is nil if no WAL receiver is streaming.
	ReceiverExited <-chan struct{}

	// Standbys are the rows of pg_stat_replication.
	Standbys []ReplicationRow
	// SendersExhausted reports that there are max_wal_senders WAL senders, so that no further standby can connect.
	SendersExhausted bool
	// SlotPositions has the flush position that each physical replication slot of a primary has recorded, or 0 if that
	// is beyond the primary's own position. A slot keeps its position after the standby has disconnected.
	SlotPositions map[string]wal.LSN
	// SenderExited is closed when the WAL sender of any standby exits. It is nil if there is none.
	SenderExited <-chan struct{}
	// SyncNames is synchronous_standby_names in the backend that took the sample.
	SyncNames string
	// HasClients reports that the instance has a session other than those of the keepers.
	HasClients bool
	// CommitWait is the age of the oldest statement whose commit is waiting for a synchronous
	// standby, or 0.
	CommitWait time.Duration
	// AwaitsDisk reports whether a process is waiting for WAL to be written or flushed.
	AwaitsDisk bool
	// AwaitsLWLock reports whether a process is waiting for one of PostgreSQL's internal locks.
	AwaitsLWLock bool
	// TestAwaitsIO reports that the keeper's test commit is running, and that either its backend or a process that writes
	// WAL waits in the kernel for a disk.
	TestAwaitsIO bool
	// TestCommitWait is what the keeper's test commit is waiting for.
	TestCommitWait TestCommitWait
	// CommitMark changes when a primary has completed a commit other than a test commit. It is optional.
	CommitMark int64
	// Wraparound reports that a primary assigns no more transaction IDs, to prevent their wraparound. It is optional.
	Wraparound bool
	// WritesAbort reports that a primary's write transactions have aborted in the last seconds, and that none has
	// committed since. It is optional.
	WritesAbort bool

	// FileParameters are the effective settings of the configuration files.
	FileParameters map[string]string
	// InvalidExtensionParameters has the names, in lower case, of the FileParameters that a loaded extension rejects.
	// Validating the parameters before a reload doesn't detect these errors.
	InvalidExtensionParameters []string
	// PendingRestart reports whether a changed parameter requires a restart.
	PendingRestart bool

	// OldestWAL, Unarchived and ArchiveWait may be some seconds old if pg_wal has very many files, or if a primary's disk
	// is saturated.
	OldestWAL   string // name of the oldest segment from which a standby can stream
	SegmentSize uint64 // in bytes
	// DeletedWAL names a segment after a primary's last checkpoint that has been deleted. It is as old as OldestWAL.
	DeletedWAL string
	// Unarchived is the number of WAL files that the instance has yet to archive, and ArchiveWait is how
	// long the first of them has waited.
	Unarchived  int
	ArchiveWait time.Duration
	// Archived counts the files that the archiver has stored. ArchivingFails reports that its last attempt failed.
	// Both are optional, and are zero while no file waits for the archiver.
	Archived       uint64
	ArchivingFails bool
	// ArchiveMode is the current archive_mode: "off", "on" or "always".
	ArchiveMode string
}

// TestCommitWait classifies the wait event of a test commit's backend (protocol.md F5).
type TestCommitWait int

// The waits, in the order in which a commit meets them.
const (
	// TestAwaitsOther means that no test is running, or that the test waits for something else and may not have flushed
	// its WAL yet. If it waits for a lock, the holder of that lock may in turn be waiting for the WAL.
	TestAwaitsOther TestCommitWait = iota
	// TestAwaitsWAL means that it waits to insert, write or flush WAL.
	TestAwaitsWAL
	// TestAwaitsFinalLock means that it has flushed its WAL, and waits for SyncRepLock or ProcArrayLock.
	TestAwaitsFinalLock
	// TestAwaitsStandby means that it has flushed its WAL, and waits for a synchronous standby.
	TestAwaitsStandby
)

// CommitsAwaitReplay reports whether the configuration files set synchronous_commit to remote_apply. The setting of a
// role, a database or a session is not known here. "stolonctl doctor" names the first two.
func (s Sample) CommitsAwaitReplay() bool {
	return strings.EqualFold(s.FileParameters["synchronous_commit"], "remote_apply")
}

// CommitsAwaitCheckpointer reports whether commits wait although no synchronous standby is listed. They do until the
// checkpointer has read the empty list (SyncRepUpdateSyncStandbysDefined in syncrep.c).
func (s Sample) CommitsAwaitCheckpointer() bool {
	return s.Primary && s.SyncNames == "" && s.CommitWait > 0
}

// CannotStream reports whether a standby needs WAL, and has no WAL receiver that streams. Unlike AwaitsWAL, it holds
// however much of an incomplete record the standby has, so it doesn't prove that all complete records are replayed.
func (s Sample) CannotStream() bool { return !s.ReceiverUp && (s.AwaitsWAL || s.Connecting) }

// ReplicationRow is a row of pg_stat_replication.
type ReplicationRow struct {
	ApplicationName string
	State           string // "streaming", "catchup", …
	SyncState       string // "sync", "async", "potential" or "quorum"
	// Sent, Flush and Replay are sent_lsn, flush_lsn and replay_lsn.
	Sent, Flush, Replay wal.LSN
	// FlushDelay and ReplayDelay are flush_lag and replay_lag. They are 0 if the standby has caught
	// up or its lag is unknown.
	FlushDelay, ReplayDelay time.Duration
	PID                     int    // of the WAL sender
	Slot                    string // the replication slot that the WAL sender holds, if any
	// AwaitsLWLock reports that the WAL sender is waiting for one of PostgreSQL's internal locks.
	AwaitsLWLock bool
}

// PeerState is the state of another instance of the cluster.
type PeerState struct {
	Primary bool // if set, the other fields are unset
	// Position and Recovering are as in a Sample.
	Position   wal.LSN
	Recovering bool
	// Upstream is the host and port from which the peer streams, as written in its
	// primary_conninfo. It is empty if the peer isn't streaming.
	Upstream string
}

// Slot is a physical or logical replication slot.
type Slot struct {
	Name    string
	Active  bool
	Logical bool
	// Lost reports whether PostgreSQL has invalidated the slot. Since PostgreSQL 18 no client can
	// use such a slot (ReplicationSlotAcquire in slot.c).
	Lost bool
	// Synced reports whether this logical slot was synchronized from a primary (PostgreSQL 17 and
	// later). It stays set after a promotion.
	Synced bool
	// Failover reports that this is a primary's logical slot with the option failover.
	Failover bool
	// Position is restart_lsn. It is 0 if the slot is lost, or has reserved no WAL.
	Position wal.LSN
	// Retained is the WAL, in bytes, that the slot retains. It is 0 if wal_keep_size retains at least as much. It is
	// also 0 for a synchronized slot on a standby, because that slot follows the primary's.
	Retained uint64
	// Limited reports that max_slot_wal_keep_size is set. The slot is then invalidated after another SafeSize bytes.
	Limited  bool
	SafeSize uint64
}

// FindSlot returns the slot with that name, or the zero value and false.
func FindSlot(slots []Slot, name string) (Slot, bool) {
	for _, s := range slots {
		if s.Name == name {
			return s, true
		}
	}
	return Slot{}, false
}

// HasSyncedSlot reports whether any slot, valid or not, was synchronized from a primary.
func HasSyncedSlot(slots []Slot) bool {
	return slices.ContainsFunc(slots, func(s Slot) bool { return s.Synced })
}

// SyncedSlots returns the names of the valid slots that were synchronized from a primary.
func SyncedSlots(slots []Slot) []string {
	var names []string
	for _, s := range slots {
		if s.Synced && !s.Lost {
			names = append(names, s.Name)
		}
	}
	return names
}

// UpstreamState is what a replication connection shows of a server of another cluster.
type UpstreamState struct {
	Primary  bool
	SystemID string
	Timeline uint64
	Position wal.LSN
	// Slot is the value of primary_slot_name, or "". It identifies a keeper's standby.
	Slot string
	// Token is the value of conf.TokenParameter, or "".
	Token string
}
