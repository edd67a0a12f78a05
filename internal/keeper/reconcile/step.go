package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// Step is the next thing to do. Its type says what, and its fields say how.
//
//	Done, Idle, Wait, Refuse                        leave the instance as it is
//	InitNew, Adopt, InitPITR                        give the first DB of a cluster its data (provision.go)
//	FindWALEnd, Resync                              give a standby its data (resync.go)
//	RecordCrash, RecoverCrash                       recover a crashed primary that was replaced (crash.go)
//	Start, Stop, Restart                            change what runs
//	Promote                                         makes a standby the primary (promote.go)
//	Reload, ChangeSlots, DropMasterSlots            change how it runs
//	ReleaseCommits                                  ends the waits for a list that is now empty (release.go)
//	FetchArchivedWAL                                gives a standby the WAL that it can't stream (fetchwal.go)
//	RegisterTimeline, RecordGeneration              record what was done
//	PrepareSwitchover, StopForSwitchover            hand the master role over
//	DisconnectExternal, VerifyToken                 hand it over to another site (demotion.go)
//	RunUpgrade, UndoUpgrade, SwitchVersion          change the major version (upgrade.go)
//	Maintain                                        does optional work on a converged instance (maintenance.go)
type Step interface {
	// Why returns the reason for the step. It is the zero Reason if the step needs no explanation.
	Why() Reason
	// Traits says how the step is executed and reported. traits.go has the traits of all steps.
	Traits() Traits
}

// Steps that leave the instance as it is.
type (
	// Done means that the instance matches the cluster data, and that no maintenance is due.
	Done struct{ Reason }

	// Idle means that nothing is required of the instance, or that it must not be touched yet.
	Idle struct{ Reason }

	// Wait means that something in progress must finish first.
	Wait struct{ Reason }

	// Refuse means that the cluster data can't be applied without an operator or a new base backup.
	Refuse struct {
		Reason
		// NeedsResync reports that the standby can't follow the master, so that the sentinel must replace its DB.
		NeedsResync bool
	}
)

// Steps that give a DB its data.
type (
	// InitNew creates a new data directory.
	InitNew struct {
		Reason
		Run
	}

	// Adopt makes the existing data that of the DB.
	Adopt struct {
		Reason
		Run
	}

	// InitPITR creates the DB from a backup by point-in-time recovery (initMode pitr).
	InitPITR struct {
		Reason
		Run
	}

	// Resync is one attempt to make the DB a standby of the followed DB.
	Resync struct {
		Reason
		Run
		FollowedDB string // UID
		Found      Found
		Method     ResyncMethod
		// Cause says why FromBackup or BaseBackup replaces the data. It completes "because", and no step is chosen by it.
		Cause string
		// DiscardsDiverged reports that the data is replaced in place of a rewind that usePgrewind allows, because of its
		// hints. If the replacement needs the space, the step may then discard what the data has past the fork.
		DiscardsDiverged bool
		// Recovery precedes the Rewind of data that has crashed as a primary. It is nil if none is needed.
		Recovery *RecoverCrash
		// Rewound reports that an earlier Rewind has completed pg_rewind, so that the data only has to stream.
		Rewound bool
		// Commands are those of FromBackup.
		Commands *cluster.ResyncConfig
		// Forced reports that an operator has requested a base backup.
		Forced bool
		// Fork says where the local WAL leaves the followed DB's history. The unarchived WAL before that must be kept
		// first (protocol.md K18). It is nil if the local WAL is not known to have that history.
		Fork *wal.Fork
	}

	// FindWALEnd runs the instance without a source of WAL until it has replayed everything, and stops it.
	FindWALEnd struct {
		Reason
		Run
	}
)

// ResyncMethod is a way to turn the local data into that of a standby. Its value is a metric label.
type ResyncMethod string

// The methods of a resync, from the cheapest to the most expensive.
const (
	// Follow uses the data as it is, because its WAL is a prefix of the followed DB's and it has not crashed as a
	// primary.
	Follow ResyncMethod = "follow"
	// Rewind undoes the changes that the followed DB lacks with pg_rewind.
	Rewind ResyncMethod = "rewind"
	// FromBackup replaces the data with a backup of the user, as resyncConfig says.
	FromBackup ResyncMethod = "restore"
	// BaseBackup replaces the data with that of the followed DB. If an interrupted attempt has already completed the
	// backup, the step only records that.
	BaseBackup ResyncMethod = "basebackup"
)

// Steps that change what runs, or how it runs.
type (
	// Start starts the instance.
	Start struct {
		Reason
		Run
	}

	// Stop stops the instance.
	Stop struct {
		Reason
		Method StopMethod
		// Isolated is set by StopIfIsolated.
		Isolated bool
	}

	// Restart announces a restart and stops the instance. The next step starts it.
	Restart struct {
		Reason
		// Primary is true if a checkpoint should shorten the shutdown. A standby is drained instead.
		Primary bool
		// LoginsBroken reports that the keeper can open no new connection.
		LoginsBroken bool
		// InTurn reports that the restart is canceled if the leading sentinel withdraws the turn during its preparation.
		InTurn bool
	}

	// Reload gives the running instance its configuration. See PlanReload.
	Reload struct {
		Reason
		Run
		// NeedsProof reports that the list of synchronous standbys is in effect only once the checkpointer has read it,
		// and that this must be proven; see ListProof (protocol.md K29).
		NeedsProof bool
		// Requested reports that nothing differs, and that an operator has requested the reload.
		Requested bool
		// ResumesArchiving reports that the reload undoes the promotion's SuspendArchiving.
		ResumesArchiving bool
	}

	// ChangeSlots drops and creates replication slots, in that order.
	ChangeSlots struct {
		Reason
		Create []string
		Drop   []string
	}

	// DropMasterSlots drops the slots that users created while the data was a master's.
	DropMasterSlots struct {
		Reason
		// Stopped is false if the instance is running. It then has no such slots, which only has to be recorded.
		Stopped bool
	}
)

// IsEmpty reports whether there is nothing to change.
func (c ChangeSlots) IsEmpty() bool { return len(c.Create) == 0 && len(c.Drop) == 0 }

// StopMethod says how a Stop shuts PostgreSQL down.
type StopMethod int

// The methods of a Stop. All are fast shutdowns.
const (
	// StopWithoutArchiving leaves unarchived WAL alone, because it may lie past a fork (protocol.md K18).
	StopWithoutArchiving StopMethod = iota
	// StopAfterArchiving lets PostgreSQL archive its WAL first.
	StopAfterArchiving
	// FinishShutdown ends the shutdown of an aborted switchover quickly, because clients are waiting.
	FinishShutdown
)

// Steps that record what was done, or that are part of a switchover.
type (
	// RegisterTimeline records in the store that the DB has created the timeline (protocol.md K7).
	RegisterTimeline struct {
		Reason
		Timeline uint64
	}

	// RecordGeneration records that the generation is applied. The keeper publishes the recorded generation, and the
	// sentinel routes clients to a new master when it sees it.
	RecordGeneration struct {
		Reason
		Generation int64
		// LeadsStandbyCluster reports that the DB is the elected master of a standby cluster, which is routed to
		// without a promotion.
		LeadsStandbyCluster bool
	}

	// PrepareSwitchover writes a checkpoint, so that the shutdown is short.
	PrepareSwitchover struct {
		Reason
		Switchover *cluster.Switchover
	}

	// StopForSwitchover shuts the master down and reports where its WAL ends.
	StopForSwitchover struct {
		Reason
		Switchover *cluster.Switchover
	}
)
