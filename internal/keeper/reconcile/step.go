package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// Step is the next thing to do. Its type says what that is, and its fields are what it
// takes to do it.
//
//	Done, Idle, Wait, Refuse           there is nothing to do now
//	InitNew, Adopt, Restore, Resync    give the db its data
//	FindEnd                            find out where the data ends
//	DropMasterSlots                    drop users' slots of a former master
//	Start, Stop, Restart, Crash, Promote  change what runs
//	Reload, ChangeSlots                change how it runs
//	Note, Record                       tell what was done
//	Prepare, StopForSwitchover                  take part in a switchover
type Step interface {
	// Why returns the reason; its text is "" where the step speaks for itself.
	Why() Reason
}

// Steps that leave the instance as it is.
type (
	// Done reports that the instance is as it should be.
	Done struct{ Reason }
	// Idle reports that nothing is asked of the instance, or that it may not be touched yet.
	Idle struct{ Reason }
	// Wait reports that something under way has to end first.
	Wait struct{ Reason }
	// Refuse reports that nothing may be done: an operator must act, or a new copy is needed.
	Refuse struct {
		Reason
		// Forked reports that the standby can't follow and needs that copy.
		Forked bool
	}
)

// Run is how an instance is to run.
type Run struct {
	DB           *cluster.DB // that it is
	Mode         Mode
	Config       conf.Config
	UsersKeptOut bool // Config keeps users out
	// ForeignArchive reports that the data comes with the settings of another cluster's
	// archive, which are not taken over.
	ForeignArchive bool
}

// ToRun returns how the instance is to run after a step that has a Run.
func (r Run) ToRun() Run { return r }

// Steps that give a db its data.
type (
	// InitNew makes a new data directory.
	InitNew struct {
		Reason
		Run
	}
	// Adopt takes the data that is here as the db's.
	Adopt struct {
		Reason
		Run
	}
	// Restore restores the db's data from a backup.
	Restore struct {
		Reason
		Run
	}
	// Resync makes the db a standby of the followed one.
	Resync struct {
		Reason
		Run
		FollowedDB string
		// Ways are tried in this order, until one of them succeeds. Without any the copy
		// is complete, and only has to be recorded.
		Ways []Way
		// WentBack reports that the disk went back, or that a standby was promoted by hand: the
		// data may hold what no other has, whatever its positions say.
		WentBack bool
		// CopyAsked reports that an operator wants a copy, however well the data would fit.
		CopyAsked bool
	}
	// FindEnd finds out where the data ends.
	FindEnd struct {
		Reason
		Run
	}
)

// Way is how data becomes that of a standby.
type Way string

const (
	Follow Way = "follow" // as it is, being a beginning of the followed db's
	Rewind Way = "rewind" // once pg_rewind has undone what only the data here has
	Copy   Way = "copy"   // by a copy of the followed db in its place
)

// Steps that change what runs, or how.
type (
	// Start starts the instance.
	Start struct {
		Reason
		Run
	}
	// Stop stops it.
	Stop struct{ Reason }
	// Restart restarts it, for parameters that need that.
	Restart struct{ Reason }
	// Crash ends it as a crash would, so that another DB is elected.
	Crash struct{ Reason }
	// Promote makes the running standby a primary.
	Promote struct {
		Reason
		DB    *cluster.DB
		Slots ChangeSlots // that its standbys need at once
		// Peers are the standbys from which it first fetches the WAL that it lacks.
		Peers []*cluster.DB
	}
	// Reload gives the running instance its configuration.
	Reload struct {
		Reason
		Run
		// Checkpoint reports that the list of synchronous standbys counts only after a
		// checkpoint (doc/protocol.md K6).
		Checkpoint bool
	}
	// ChangeSlots makes and drops replication slots.
	ChangeSlots struct {
		Reason
		Create, Drop []string
	}
	// DropMasterSlots drops the slots that users created while the data was a master's. If the
	// instance runs, there are none, which is only recorded.
	DropMasterSlots struct{ Reason }
)

// Steps that tell what was done, or belong to a switchover.
type (
	// Note tells the cluster which timeline the db created.
	Note struct{ Reason }
	// Record records that the generation is applied.
	Record struct {
		Reason
		Generation int64
	}
	// Prepare does before a switchover what would make the stop take long.
	Prepare struct {
		Reason
		Switchover *cluster.Switchover
	}
	// StopForSwitchover stops the instance for a switchover.
	StopForSwitchover struct {
		Reason
		Switchover *cluster.Switchover
	}
)

// Mode is what an instance shall be.
type Mode string

const (
	Primary Mode = "primary"
	Standby Mode = "standby"
	// Parked is a replaced master whose db is not removed yet: a standby that
	// follows no DB. It reports its position and can be elected again
	// (doc/protocol.md K4).
	Parked Mode = "parked"
)
