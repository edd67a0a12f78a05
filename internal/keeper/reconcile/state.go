package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// State is what a keeper process knows about its instance from earlier inspections and steps. Only
// Apply changes it. Whatever it refers to is never modified, so a copy is an immutable snapshot.
type State struct {
	Lifecycle Lifecycle
	// Answered is the server that has last answered a query. It is zero once that server has stopped or crashed.
	Answered AnsweringServer
	// StartedAt is when this process last started the instance.
	StartedAt mono.Time
	// UnprovenStart is how the instance was started, from that start until it has answered a query or is down. At all
	// other times it is nil. Its parameters become LastGood if the instance answers, and are suspected if it exits.
	UnprovenStart *Run
	// StartedWithHistory is the Run.UpstreamHistory of that start.
	StartedWithHistory []cluster.TimelineHistory
	// StartedOnLastTimeline reports that the recovery target of that start is the data's last timeline, which no history
	// file changes (protocol.md K28).
	StartedOnLastTimeline bool
	// SwitchedOverAt is when a switchover last stopped the instance.
	SwitchedOverAt mono.Time
	// StopCause is NotStopped unless this process has stopped the instance, and has yet to start it again.
	StopCause StopCause
	// Restart keeps the keeper from restarting the instance twice for the same parameters.
	Restart RestartPhase
	// RestartedForLogins reports that the instance was restarted for broken logins, and none has worked since.
	RestartedForLogins bool
	// StartDroppedSyncedSlots reports that the last start was to drop the synchronized slots, and that the instance has
	// not been seen without any since. Another restart wouldn't help then.
	StartDroppedSyncedSlots bool
	// Zombie is the postmaster that has exited but has not been reaped, if any.
	Zombie Zombie

	// Applied is the configuration of the running instance. It is nil while the instance is down, and from when the keeper
	// finds an instance running until it has reloaded it.
	Applied *conf.Applied
	// RunningHBA is the valid pgHBA that this process has last given the running instance, or nil.
	RunningHBA *conf.UserHBA
	// SyncList is the list of synchronous standbys from which the monitor determines who is in sync. It is Active only
	// while that list is known to be in force on a primary (protocol.md K8).
	SyncList conf.SyncList
	// ListProof is how a list that is not known to be in force can be proven to be.
	ListProof ListProof
	// EmptyList is zero unless the instance is a primary without synchronous standbys.
	EmptyList EmptyList
	// UsersLockedOut reports that the primary admits no users until its synchronous standbys have caught up
	// (protocol.md K10).
	UsersLockedOut bool
	// WithoutReadLease is the UID of the DB if it has run as a primary, all of its processes of that time have exited,
	// and it has admitted no user as a primary since. Otherwise it is "" (protocol.md L10).
	WithoutReadLease string
	// ArchivingSuspended reports that a promotion has emptied archive_command, whatever Applied says. That lasts until
	// clients are routed to the instance, another DB is elected, or the instance stops (protocol.md K18).
	ArchivingSuspended bool
	// LastGood has the settings that PostgreSQL has last accepted, which replace rejected ones. It is saved as
	// state.State.LastGood, but a failure to do so blocks no step.
	LastGood conf.LastGood
	// StandbyMinimums has the highest value of each limit that this process has read from pg_control since it last
	// stopped the instance or was assigned a DB. A standby is started with at least these. After a crash it replays each
	// XLOG_PARAMETER_CHANGE record since its last restartpoint, and exits at one that exceeds its own limits
	// (CheckRequiredParameterValues in xlog.c), whereas pg_control has only the values of the last one replayed.
	StandbyMinimums map[string]int
	// Rejected has the parameters and the pgHBA that PostgreSQL has rejected.
	Rejected conf.Rejected
	// IdentErrors has PostgreSQL's verdicts on the regular expressions of pgIdent.
	IdentErrors conf.PatternErrors
	// ParametersValidated reports that PostgreSQL has accepted the user's parameters since the process started.
	ParametersValidated bool
	// DataMajor is the major version of the data, or 0 without data. It selects the programs, so Rejected and
	// ParametersValidated hold only until it changes.
	DataMajor   int
	Maintenance Maintenance

	// NoReceiverSince is since when a standby has had no WAL receiver. It is zero while there is one.
	NoReceiverSince mono.Time
	// LaterTimelineSince is since when postgresql.Sample.ReceivesLaterTimeline has been true, or zero.
	LaterTimelineSince mono.Time
	// RestoreStalled reports that a standby which may be running the user's restore_command has no sample, and has not
	// advanced for restoreStallTimeout. It keeps its value while the instance is down or runs with conf.FetchedWALCommand
	// instead, so that the user's command stays removed. It is reset if the standby then lacks WAL (protocol.md K33).
	RestoreStalled bool
	// ArchiveReadAt is when the last FetchArchivedWAL ended.
	ArchiveReadAt mono.Time
	// Attempts and Promotion may describe an earlier DB. Read them through their methods "of".
	Attempts  ResyncAttempts
	Promotion PromotionProgress
	// RegisteredTimeline is the timeline whose creator the store knows to be this DB.
	RegisteredTimeline uint64
	// LostWALDB is the UID of a master whose data ends before a position that it has reported, or "". This process never
	// starts that DB as the master (protocol.md K14).
	LostWALDB string

	// The remaining fields are published in the keeper's info.

	StartFailures StartFailures
	Crashes       Crashes
	Downtime      Downtime
	Outage        Outage
	Refusal       Refusal
	// SwitchoverProgress is the progress of the last switchover in which this DB was the master.
	SwitchoverProgress cluster.SwitchoverProgress
	// DisconnectedAttempt is the last demotion for which there was a DisconnectExternal.
	DisconnectedAttempt string
	// AckedPauseID is the ID of the pause once the keeper has nothing left to finish, and otherwise "".
	AckedPauseID string
	// Results holds the results of the operations that are executed as steps.
	Results cluster.Results
}

// NewState returns the state of a new keeper process. running is whether it has found PostgreSQL running.
func NewState(stored state.State, running bool) State {
	lockedOut := stored.LockedOutDB
	s := State{UsersLockedOut: lockedOut != "" && lockedOut == stored.DB.UID, LastGood: stored.LastGood}
	if !running {
		// The parameters of an earlier failed start get another attempt, because the instance must be started anyway. A
		// running instance keeps its reverted values, because a restart would probably only fail again.
		s.LastGood.FailedStart = nil
	}
	return s
}

// runsIsolated reports whether the instance is known to be a standby that streams from no source.
func (s State) runsIsolated() bool {
	return s.Applied != nil && s.Applied.Recovery != nil && s.Applied.Recovery.PrimaryConninfo == ""
}

// CannotRecover reports whether the instance needs more WAL to become consistent, and has no source of WAL.
func (s State) CannotRecover(observed postgresql.Observation) bool {
	return observed.LacksWAL && s.runsIsolated() && s.Applied.Recovery.RestoreCommand == ""
}

// AnsweringServer is a server that has answered a query, and its role at that time.
type AnsweringServer struct {
	postgresql.Incarnation
	Primary bool
}

// Lifecycle is the state of the postmaster.
//
//	Uninspected -> Down | Running                     the first inspection
//	Down -> Launched -> Starting -> Running           a start; an inspection may skip a state
//	Down -> Running                                   someone else has started it
//	Running -> Starting                               another process has crashed, and the postmaster recovers
//	Launched | Starting | Running -> Down             it was stopped, or has exited
//
// An exit from Launched or Starting counts as a failed start. An exit from Starting or Running is an Outage.
type Lifecycle int

// The states of the postmaster.
const (
	Uninspected Lifecycle = iota
	Down
	// Launched means that this process has started the postmaster, and has not inspected it since.
	Launched
	// Starting means that the postmaster runs, but has answered no query since its start or since a crash.
	Starting
	Running
)

// StopCause says why this process has stopped the instance. The next start resets it. If it is set, the keeper starts
// the instance even during a pause (protocol.md S18).
type StopCause int

// The causes of a stop.
const (
	// NotStopped means that the instance runs, or is down for another reason.
	NotStopped StopCause = iota
	// StoppedByStep is the result of Stop or Restart.
	StoppedByStep
	// StoppedForSwitchover means that the shutdown for a switchover has begun. It may still be in progress.
	StoppedForSwitchover
)

// RestartPhase says whether the instance was restarted for its current parameters. Another restart
// would not help.
//
//	NotRestarted -> RestartInProgress -> RestartComplete -> NotRestarted, when a parameter changes
type RestartPhase int

// The phases of a restart.
const (
	NotRestarted RestartPhase = iota
	RestartInProgress
	RestartComplete
)

// Zombie is a postmaster that has exited but has not been reaped. PID is 0 if there is none.
type Zombie struct {
	PID   int
	Since mono.Time
}

// StartFailures counts the failed starts since the instance last answered.
type StartFailures struct {
	Count     int
	LastError string
	// Abandoned reports that the keeper has found that no start could succeed, however few have failed.
	Abandoned bool
}

// AreFinal reports whether nobody should wait for another start.
func (f StartFailures) AreFinal() bool { return f.Abandoned || f.Count >= cluster.MaxStartFailures }

// Crashes counts the crashes of a primary (protocol.md F2).
type Crashes struct {
	series int       // the number of crashes since the instance last ran for cluster.Cooldown without one
	lastAt mono.Time // of the last crash
	// RecoveringFromCrash reports that the instance has not answered since the last crash.
	RecoveringFromCrash bool
}

// Recent returns cluster.PostgresState.Crashes.
func (c Crashes) Recent(now mono.Time) int {
	if now.Sub(c.lastAt) > cluster.Cooldown {
		return 0
	}
	return c.series
}

func (c *Crashes) add(now mono.Time) {
	c.series = c.Recent(now) + 1
	c.lastAt = now
	c.RecoveringFromCrash = true
}

// Downtime announces a planned stop, so that the sentinel doesn't take it for a failure (protocol.md S24).
type Downtime struct {
	// Reason is "" if there is no planned stop.
	Reason string
	// Draining asks the sentinel to remove the standby from the synchronous standbys before its restart.
	Draining bool
}

// Refusal records why the keeper doesn't apply the cluster data.
type Refusal struct {
	// Problem is what is published, or nil. A Refuse step is published only if the next step repeats it,
	// because the reports on which it is based may be stale.
	Problem *event.Problem
	// NeedsResyncDB is the UID of the DB that can't follow the master, or "".
	NeedsResyncDB string

	last Reason // of the last step, if that was a Refuse
}
