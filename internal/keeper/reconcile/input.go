package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Input is everything from which a step is decided.
type Input struct {
	Now     mono.Time
	Process Process

	// Data is the validated cluster data, or nil if there is none.
	Data *cluster.ClusterData
	// Switchover is the switchover in progress, or nil.
	Switchover *cluster.Switchover
	// PauseID identifies the pause of the cluster. It is "" if the cluster is not paused.
	PauseID    string
	Operations cluster.Operations
	Records    Records

	Observed Observed
	Stored   state.State
	State    State
}

// Process describes the keeper process.
type Process struct {
	KeeperUID string
	BootUUID  string
	// Registered reports that the cluster data has contained BootUUID at some time.
	Registered bool
	// ShuttingDown reports that the keeper only waits for a switchover, or for the replacement of its standby,
	// before it exits.
	ShuttingDown bool
	// PasswordsVersion increases whenever the password files change.
	PasswordsVersion int
	Setup            conf.Setup
}

// Records holds what is read from the store only before an action, and only if the action can depend on it.
type Records struct {
	// Followed is the latest report of the followed DB's keeper, or nil. It matters before a resync.
	Followed *cluster.PostgresState
	// AmbiguousTimeline reports that two DBs may have created a timeline that both the local data and the followed
	// DB are on, so that one number may stand for two histories (doc/protocol.md K7). It matters before a resync,
	// and before a standby follows another DB.
	AmbiguousTimeline bool
	// DiscardAllowed reports that an operator allows this cluster to replace the local data of another cluster.
	DiscardAllowed bool
	// ResyncForced reports that an operator wants the DB to be created from a base backup (doc/protocol.md K16).
	ResyncForced bool
}

// Observed is the result of inspecting the instance.
type Observed struct {
	// Initialized reports that there is a readable data directory, and Damaged that there is an unreadable one.
	Initialized bool
	Damaged     bool
	SystemID    string
	// MajorVersion is the version of the data directory, or 0 if it is unknown.
	MajorVersion int
	// SCRAM reports that a keeper initialized the data with scram-sha-256.
	SCRAM bool
	// StandbySignal reports that the data directory has the file standby.signal.
	StandbySignal bool
	// InRecovery reports that pg_control shows the state of a standby.
	InRecovery bool
	// BackupComplete reports that the data directory is the finished base backup of the resync in progress.
	BackupComplete bool
	// Restored reports that the data is from an unfinished restore or initdb. It may be of any cluster or timeline, and
	// has nothing that must be kept.
	Restored bool
	// Checkpoint is the position of the last checkpoint in pg_control.
	Checkpoint wal.LSN
	// Timeline is the current timeline. Unless Sampled is true it is that of Checkpoint, which may be an earlier one.
	Timeline uint64
	// LaterTimeline is the last timeline that stopped data has followed since Checkpoint, or 0 if there is none.
	LaterTimeline uint64
	// End is where the data's WAL ends, or nil if that is unknown.
	End *WALEnd
	// StandbyMinimums holds the parameter values that the data requires to start as a standby. It is only read if
	// NeedsStandbyMinimums says so.
	StandbyMinimums map[string]int

	Running bool
	// Address and Port are where the instance listens; of several addresses, the first. Port is "" if that is
	// unknown. Address is also "" if the instance only has Unix sockets.
	Address string
	Port    string
	// LoginsBroken reports that logins to the running instance keep failing with a system error or an internal one.
	LoginsBroken bool
	// AdvancedAt is when recovery last got further than before; zero if it never has.
	AdvancedAt mono.Time
	// Exit describes how an instance that isn't running has ended.
	Exit Exit

	// AwaitsSnapshot reports that a standby accepts no connections, but can be promoted (doc/protocol.md K23). The
	// fields from Position on are then from its files.
	AwaitsSnapshot bool
	// Sampled reports that the instance has answered the keeper's queries. The remaining fields are from its answer.
	Sampled  bool
	Primary  bool
	Position wal.LSN
	// ReceiverUp reports that a standby has a WAL receiver, and AwaitsWAL that it has replayed all the WAL it has.
	ReceiverUp bool
	AwaitsWAL  bool
	// Recovering reports that a standby is replaying the WAL that it had when it was started.
	Recovering bool
	// LimitsTooLow reports that replay has paused because the primary has a higher max_connections or the like.
	LimitsTooLow bool
	// PendingRestart reports that a changed parameter takes effect only with a restart.
	PendingRestart bool
	// TargetTimeline is recovery_target_timeline in the configuration files, or "" if it is not set.
	TargetTimeline string
	// SyncListActive reports that standbys are being compared with a list that is in effect on the primary.
	SyncListActive bool
	// InSync holds the DB UIDs of the standbys that are known to have every acknowledged commit.
	InSync []string
	// Joined holds the DB UIDs of the standbys that stream this primary's timeline.
	Joined []string
	// Slots is nil if the replication slots are unknown.
	Slots []Slot
}

// Exit describes how the last postmaster has ended.
type Exit struct {
	// Clean reports a normal shutdown. Time is then when it happened, to the second.
	Clean bool
	Time  time.Time
	// Status is the exit status, or "" if it is unknown.
	Status string
	// ZombiePID is the postmaster's process ID while its parent has not reaped it, and otherwise 0. PostgreSQL takes
	// such a process for a running postmaster.
	ZombiePID int
}

// WALEnd is the exact end of the WAL in a data directory. It is found by running the instance without a source of
// WAL until it has replayed everything.
type WALEnd struct {
	Timeline uint64
	Position wal.LSN
	History  []cluster.TimelineHistory // the last entries, oldest first
}

// Slot is a replication slot that is not temporary.
type Slot struct {
	Name   string
	Active bool
	// Lost reports that PostgreSQL has invalidated the slot, because it retained too much WAL or was idle too long.
	Lost    bool
	Logical bool
	// Synced reports that a logical slot was synchronized from a primary.
	Synced bool
}

// runsAsPrimary reports whether a primary is running. Without a sample, the data directory decides.
func (o Observed) runsAsPrimary() bool {
	if o.Sampled {
		return o.Running && o.Primary
	}
	return o.Running && !o.StandbySignal
}

// minimumEnd returns how far the data reaches: exactly if its End is known, and otherwise at least.
func (o Observed) minimumEnd() (timeline uint64, position wal.LSN) {
	if o.End != nil {
		return o.End.Timeline, o.End.Position
	}
	return o.Timeline, o.Checkpoint
}

// DB returns the DB that is assigned to the keeper, or nil.
func (in Input) DB() *cluster.DB {
	if in.Data == nil {
		return nil
	}
	return in.Data.DBOf(in.Process.KeeperUID)
}

func (in Input) paused() bool { return in.PauseID != "" }

// switchoverOf returns the switchover in which db hands the master role over, or nil.
func (in Input) switchoverOf(db *cluster.DB) *cluster.Switchover {
	sw := in.Switchover
	if sw == nil || sw.ClusterUID != in.Data.Cluster.UID || sw.Master != db.UID {
		return nil
	}
	return sw
}

// PendingOperation returns the operation of that kind if it is for this instance and has no result yet.
func (in Input) PendingOperation(kind cluster.OperationKind) (cluster.Operation, bool) {
	op, exists := in.Operations[kind]
	if !exists || in.Data == nil {
		return cluster.Operation{}, false
	}

	self := cluster.OperationTarget{
		ClusterUID: in.Data.Cluster.UID,
		DBUID:      in.Stored.DB.UID,
	}
	if !op.IsFor(self) || in.State.Results.Has(op) {
		return cluster.Operation{}, false
	}
	return op, true
}

func (in Input) isRequested(kind cluster.OperationKind) bool {
	_, pending := in.PendingOperation(kind)
	return pending
}

// disconnectedTimeout is how long a standby is without a WAL receiver before it retries less often.
const disconnectedTimeout = time.Minute

// Renderer returns the renderer of db's configuration.
func (in Input) Renderer(db *cluster.DB) conf.Renderer {
	observed, since := in.Observed, in.State.NoReceiverSince
	instance := conf.Instance{
		MajorVersion:    observed.MajorVersion,
		SCRAM:           observed.SCRAM,
		Running:         observed.Running,
		Sampled:         observed.Sampled,
		Recovering:      observed.Recovering,
		ReceiverDown:    observed.Sampled && !observed.Primary && !observed.ReceiverUp,
		Disconnected:    observed.Sampled && !since.IsZero() && in.Now.Sub(since) > disconnectedTimeout,
		Timeline:        observed.Timeline,
		LaterTimeline:   observed.LaterTimeline,
		TargetTimeline:  observed.TargetTimeline,
		Joined:          observed.Joined,
		Slots:           slotNames(observed.Slots),
		StandbyMinimums: observed.StandbyMinimums,
		InitParameters:  in.Stored.DB.InitParametersOf(db.UID),
	}
	if archive := in.ExternalArchive(); archive.Master {
		instance.ExternalArchive = archive.RestoreCommand
	}
	if promotion := in.Stored.Promotion; promotion.DB == in.Stored.DB.UID {
		instance.Timeline = max(instance.Timeline, promotion.Created) // pg_control has it only after a checkpoint
	}

	return conf.Renderer{
		Data:       in.Data,
		DB:         db,
		Switchover: in.switchoverOf(db),
		Setup:      in.Process.Setup,
		Instance:   instance,
		Applied:    in.State.Applied,
		Rollouts:   in.State.Rollouts,
	}
}

// NeedsStandbyMinimums reports whether the next step can depend on Observed.StandbyMinimums.
func (in Input) NeedsStandbyMinimums() bool {
	db := in.DB()
	switch {
	case db == nil:
		return false
	case in.Observed.StandbySignal:
		return in.Renderer(db).MayLowerLimits()
	default:
		// A former primary may have run with higher values than those in its configuration.
		return !in.Observed.Running && conf.ModeOf(in.Data, db) != conf.Primary
	}
}

// FollowedReport returns the most recent status of the followed DB: its keeper's report if that is usable, and
// otherwise what the sentinel has recorded. Only the fields about WAL are set.
func (in Input) FollowedReport(followed *cluster.DB) cluster.PostgresState {
	if report := in.Records.Followed; report != nil && report.UID == followed.UID && report.Healthy {
		return *report
	}
	return cluster.PostgresState{
		TimelineID:       followed.Status.TimelineID,
		XLogPos:          followed.Status.XLogPos,
		TimelinesHistory: followed.Status.TimelinesHistory,
		OlderWalFile:     followed.Status.OlderWalFile,
	}
}
