package cluster

import (
	"slices"
	"time"
)

// StageKind names a stage through which WAL passes.
type StageKind string

// The stages.
const (
	// StageCommit is a primary's wait for its own disk and for its synchronous standbys.
	StageCommit StageKind = "commit"
	// StageFlush is one standby's confirmation of WAL, as its primary sees it.
	StageFlush StageKind = "flush"
	// StageReceive is a standby's streaming from its upstream.
	StageReceive StageKind = "receive"
	// StageReplay is a standby's replay of the WAL that it has.
	StageReplay StageKind = "replay"
	// StageArchive is the archiver of a primary, or of a standby with archive_mode = always.
	StageArchive StageKind = "archive"
)

// StallTimeout returns how long the stage may have work without advancing before it is Stalled.
func (k StageKind) StallTimeout() time.Duration {
	switch k {
	case StageFlush:
		return 2 * time.Second
	case StageArchive:
		return 30 * time.Second
	}
	return 5 * time.Second
}

// EarlyStallTimeout replaces the StallTimeout of a StageFlush while commits wait for that standby, and another standby,
// which has had no such delay for SteadyAfter, has flushed what it lacks. Neither the primary nor its load is the cause
// then, and the commits gain by waiting for the other one.
const EarlyStallTimeout = 400 * time.Millisecond

// SteadyAfter is how long a stage is Resumed after a stall.
const SteadyAfter = 10 * time.Second

// StageState says whether a stage advances. A keeper publishes each change at once.
type StageState string

// The states. A stage goes from Steady to Stalled to Resumed, and from there to either of the others.
const (
	Steady  StageState = ""
	Stalled StageState = "stalled" // the stage has had work for its StallTimeout without advancing
	Resumed StageState = "resumed" // the stage was Stalled less than SteadyAfter ago
)

// StallCause is what a stage waits for. It is "" if that is unknown.
type StallCause string

// The causes.
const (
	WaitsForStandby  StallCause = "standby"    // Stage.DB, or any standby if that is ""
	WaitsForDisk     StallCause = "disk"       // the write or fsync of WAL
	WaitsForCPU      StallCause = "cpu"        // the server's processes are short of processor time
	WaitsForLock     StallCause = "lock"       // a WAL sender waits for one of its own server's internal locks
	WaitsForUpstream StallCause = "upstream"   // the connection to the upstream is closed or silent
	WaitsForCommand  StallCause = "command"    // Stage.Command runs
	CommandFails     StallCause = "failure"    // Stage.Command failed at its last attempt
	ReplayPaused     StallCause = "paused"     // by pg_wal_replay_pause, a recovery target or a parameter that is too low
	ReplayConflict   StallCause = "conflict"   // a query on the standby
	ReplayDelayed    StallCause = "delay"      // recovery_min_apply_delay; this is never a stall
	Wraparound       StallCause = "wraparound" // PostgreSQL assigns no transaction IDs until VACUUM has frozen old ones
)

// Stage is a keeper's measurement of one stage of the WAL.
type Stage struct {
	Kind StageKind `json:"kind"`
	// DB is the standby of a StageFlush, or the one that a StageCommit waits for.
	DB    string     `json:"db,omitempty"`
	State StageState `json:"state,omitempty"`
	// Backlog is the WAL that waits for the stage, in bytes; 0 if that is unknown.
	Backlog uint64 `json:"backlog,omitempty"`
	// Idle is how long the stage has had work without advancing. It is at least the wait of the oldest commit
	// for StageCommit, and of the oldest file for StageArchive. It exceeds the StallTimeout of a StageCommit that is not
	// Stalled if the commits wait in a queue that advances.
	Idle time.Duration `json:"idle,omitempty"` // nanoseconds in JSON
	// Unsent is the first part of a StageFlush's Idle, in which the standby had confirmed all that was sent to it. A
	// backend that flushes WAL wakes the WAL senders only when it is done, which takes seconds on a saturated disk
	// (WalSndWakeupProcessRequests in walsender.h).
	Unsent time.Duration `json:"unsent,omitempty"` // nanoseconds in JSON
	// Rate is how many bytes per second have passed the stage since it last had no work; 0 if unknown.
	Rate uint64 `json:"rate,omitempty"`
	// Inflow is how many bytes per second have arrived at a StageFlush in the last seconds; 0 if unknown.
	Inflow uint64     `json:"inflow,omitempty"`
	Cause  StallCause `json:"cause,omitempty"`
	// Command is the name of a parameter, such as "restore_command". Its value may contain secrets.
	Command string `json:"command,omitempty"`
	// Error is why the keeper's test login at an external upstream has failed, for a StageReceive, and the I/O error of
	// its test commit, for a StageCommit.
	Error string `json:"error,omitempty"`
	// AwaitsReplay reports that a StageCommit waits for WAL that its standby has flushed, but not replayed.
	AwaitsReplay bool `json:"awaitsReplay,omitempty"`
	// AwaitsCheckpointer reports that a StageCommit waits for a list of standbys that is no longer in the configuration.
	AwaitsCheckpointer bool `json:"awaitsCheckpointer,omitempty"`
	// CommitsStalled is set only on a StageCommit whose State is Stalled. That state is inferred from positions and wait
	// events, and never causes a failover. CommitsStalled reports that the keeper's test commit has confirmed it, which
	// can cause one (protocol.md F5).
	CommitsStalled bool `json:"tested,omitempty"`
	// Hangs is set only with CommitsStalled. It reports that nothing has explained the wait for nearly
	// Settings.HangTimeout: no standby, no I/O, and no lack of processor time.
	Hangs bool `json:"hangs,omitempty"`
}

// Stages lists the stages of an instance that have work or are not Steady.
type Stages []Stage

// Get returns the stage of that kind, which must not be StageFlush. The result is zero if the stage is not listed.
func (s Stages) Get(kind StageKind) Stage {
	return s.find(func(stage Stage) bool { return stage.Kind == kind })
}

// Flush returns the StageFlush of a standby. The result is zero if that stage is not listed.
func (s Stages) Flush(dbUID string) Stage {
	return s.find(func(stage Stage) bool { return stage.Kind == StageFlush && stage.DB == dbUID })
}

func (s Stages) find(match func(Stage) bool) Stage {
	if i := slices.IndexFunc(s, match); i >= 0 {
		return s[i]
	}
	return Stage{}
}

// States returns the stages that are not Steady, without their measurements and causes.
func (s Stages) States() Stages {
	var states Stages
	for _, stage := range s {
		if stage.State != Steady {
			states = append(states, Stage{
				Kind: stage.Kind, DB: stage.DB, State: stage.State, CommitsStalled: stage.CommitsStalled, Hangs: stage.Hangs,
			})
		}
	}
	return states
}

// GetsNoConfirmations reports whether a primary has no WAL sender for the standby, or one that has stalled.
func (s *PostgresState) GetsNoConfirmations(dbUID string) bool {
	return s.LacksSenderFor(dbUID) || s.Stages.Flush(dbUID).State == Stalled
}

// MissesListedStandby reports whether the master gets no confirmations from a standby that has been in sync, and for
// which its commits wait. s is the master's report, and may be nil.
func (s *PostgresState) MissesListedStandby(master *DB) bool {
	return s != nil && slices.ContainsFunc(master.Status.SynchronousStandbys, s.GetsNoConfirmations)
}
