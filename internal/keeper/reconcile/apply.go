package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Result records something that the executor has observed or done. A step can have several results, because its
// progress is published while it runs. A Result replaces the maps and slices of the state instead of modifying them.
type Result func(*State)

// Apply returns the state after a result. It doesn't modify its arguments.
func Apply(s State, result Result) State {
	result(&s)
	return s
}

// ClusterSeen is the latest cluster data, which may be nil. It precedes each decision.
func ClusterSeen(now mono.Time, data *cluster.ClusterData, keeperUID string) Result {
	return func(s *State) {
		if data == nil {
			return
		}
		s.LastGood = s.LastGood.ForCluster(data.Cluster.UID)
		if db := data.DBOf(keeperUID); db != nil && db.UID != s.Attempts.DB {
			s.Attempts = ResyncAttempts{DB: db.UID, AssignedAt: now}
			s.StandbyMinimums = nil
		}

		isFencedForUpgrade := data.Upgrade() != nil && data.IsFenced()
		if s.Outage.Code != "" && isFencedForUpgrade {
			s.Outage.FencedForUpgrade = true
		}
	}
}

// Inspected is an inspection of the instance.
type Inspected struct {
	Now      mono.Time
	WallTime time.Time
	Observed postgresql.Observation
	Stored   state.State
	// StartError is why the instance has exited, if it did so before it accepted connections.
	StartError string
}

// Record is the Result of the inspection.
func (r Inspected) Record(s *State) {
	observed := r.Observed
	if pid := observed.ZombiePID; pid != s.Zombie.PID {
		s.Zombie = Zombie{PID: pid, Since: r.Now}
	}
	if observed.MajorVersion != s.DataMajor {
		s.DataMajor = observed.MajorVersion
		s.Rejected = conf.Rejected{}
		s.ParametersValidated = false
	}
	if observed.HasCrashedSince(s.Answered.Incarnation) {
		r.applyCrash(s)
	}
	r.updateRestoreStalled(s)
	switch {
	case !observed.Running && observed.State == postgresql.ShutDown: // the state of a standby is ShutDownInRecovery
		s.WithoutReadLease = r.Stored.DB.UID
	case observed.Running && s.Applied == nil: // someone else has started it
		s.WithoutReadLease = ""
	}

	switch {
	case !observed.Running:
		r.applyDown(s)
	case observed.Queried:
		r.applySample(s)
	case s.IsStarting():
		s.Lifecycle = Starting
	default:
		s.Lifecycle = Running
	}
}

// updateRestoreStalled determines State.RestoreStalled (protocol.md K33).
func (r Inspected) updateRestoreStalled(s *State) {
	observed := r.Observed
	switch {
	case observed.LacksWAL:
		// Only the user's restore_command can make this standby consistent, so it must get that command back.
		s.RestoreStalled = false
	case observed.Running && !s.Applied.InstallsFetchedWAL():
		recoversWithoutSample := observed.StandbySignal && !observed.HasSample()
		idle := r.Now.Sub(max(s.StartedAt, observed.AdvancedAt))
		s.RestoreStalled = recoversWithoutSample && idle >= restoreStallTimeout
	}
}

// applyCrash records a crash that the postmaster has survived. Its configuration stays in effect.
func (r Inspected) applyCrash(s *State) {
	outage := Outage{Code: event.PostgresStartedAgain, Cause: "one of its processes had crashed"}
	if !r.Observed.Queried { // otherwise its recovery has ended already
		outage.Since = r.WallTime
	}
	s.beginOutage(outage)

	if s.Answered.Primary {
		s.Crashes.add(r.Now)
	}
	s.Answered = AnsweringServer{}
	s.Lifecycle = Starting
	s.Promotion = s.Promotion.afterStop()
	s.LaterTimelineSince = 0
}

// applyDown records that no postmaster runs.
func (r Inspected) applyDown(s *State) {
	db := r.Stored.DB
	hasData := r.Observed.Initialized && db.UID != "" && !db.Initializing
	switch {
	case s.StopCause == StoppedForSwitchover && r.Observed.WasShutDown():
		// StopForSwitchover returns as soon as the shutdown checkpoint is written, so a later inspection may still have
		// found the postmaster running. Its exit is no unexpected outage.
	case s.Lifecycle == Starting || s.Lifecycle == Running:
		s.beginOutage(unexpectedOutage(r.Observed.DataDirStatus, r.WallTime))
	case s.Lifecycle == Uninspected && hasData:
		s.beginOutage(outageAtStartup(r.Observed.DataDirStatus))
	}

	if s.Answered.Primary && !r.Observed.WasShutDown() {
		s.Crashes.add(r.Now)
	}
	s.Answered = AnsweringServer{}

	if s.IsStarting() {
		StartFailed(r.StartError, s.UnprovenStart)(s)
	}
	if s.Applied != nil {
		Stopped(s)
	}
	s.Lifecycle = Down
}

// IsStarting reports whether the instance has accepted no connection since the keeper started it, or since a crash.
func (s State) IsStarting() bool { return s.Lifecycle == Launched || s.Lifecycle == Starting }

// applySample records that the instance has answered the keeper's queries.
func (r Inspected) applySample(s *State) {
	s.Lifecycle = Running
	s.StartFailures = StartFailures{}
	if !r.Observed.LoginsBroken() {
		s.RestartedForLogins = false
	}
	if r.Observed.Slots != nil && !postgresql.HasSyncedSlot(r.Observed.Slots) {
		s.StartDroppedSyncedSlots = false
	}

	// The answer proves that PostgreSQL can start with its present parameters.
	switch {
	case s.UnprovenStart != nil:
		s.LastGood = s.LastGood.StartedWith(s.UnprovenStart.Config)
		s.UnprovenStart = nil
	case s.LastGood.AtStart == nil && s.Applied != nil: // a keeper of 0.17 has started the instance
		s.LastGood = s.LastGood.StartedWith(s.Applied.Config)
	}

	s.Answered = AnsweringServer{r.Observed.Incarnation(), r.Observed.Primary}
	s.Crashes.RecoveringFromCrash = false
	if !r.Observed.Primary {
		s.Crashes = Crashes{}
	}

	if r.Observed.ReceiverUp || r.Observed.Primary {
		s.NoReceiverSince = 0
	} else if s.NoReceiverSince.IsZero() {
		s.NoReceiverSince = r.Now
	}
	if s.SyncList.IsOverridden(r.Observed) { // the next reload puts the keeper's list into force again
		SyncListChanging("")(s)
		s.ListProof = ByCheckpoints
	}
	if !r.Observed.Primary || r.Observed.SyncNames != "" {
		s.EmptyList = EmptyList{}
	} else if s.EmptyList.Since.IsZero() {
		s.EmptyList.Since = r.Now
	}
	if !r.Observed.ReceivesLaterTimeline {
		s.LaterTimelineSince = 0
	} else if s.LaterTimelineSince.IsZero() {
		s.LaterTimelineSince = r.Now
	}
}

// DataUnreadable means that the instance is down, and can't be started because its data can't be read. That counts as a
// failed start.
func DataUnreadable(s *State) { s.StartFailures.Count++ }

// DataUnreadableInPause takes the place of DataUnreadable during a pause. An operator may be working on the data then,
// so failed starts count from zero when the pause ends (protocol.md S18).
func DataUnreadableInPause(s *State) { s.StartFailures = StartFailures{} }

// Settled means that the step which Next has returned for the input needs no execution, so that the keeper has nothing
// left to do for now.
func Settled(in Input, step Step) Result {
	return func(s *State) {
		hasDB := in.DB() != nil
		if !hasDB {
			// Normally the next start ends the downtime, but none will follow. The keeper must stop draining too, because the
			// sentinel assigns no DB to a keeper that drains.
			s.Downtime = Downtime{}
		}

		// The keeper acknowledges a pause only after it has restarted an instance that it has stopped itself.
		s.AckedPauseID = in.PauseID
		if hasDB && s.StopCause != NotStopped {
			s.AckedPauseID = ""
		}

		// Failures from before the end of a pause must not cause a failover afterwards (protocol.md S18).
		if in.paused() {
			s.StartFailures = StartFailures{}
			s.Crashes.RecoveringFromCrash = false
		}

		if _, done := step.(Done); done {
			s.Maintenance = s.Maintenance.afterPass(in)
		}
		s.Refusal = s.Refusal.after(in, step)
	}
}

// after returns the refusal once the keeper has settled on the step.
func (r Refusal) after(in Input, step Step) Refusal {
	refuse, refuses := step.(Refuse)
	if !refuses {
		return Refusal{}
	}

	next := Refusal{last: refuse.Reason}
	if refuse.NeedsResync {
		next.NeedsResyncDB = in.Stored.DB.UID
	}
	if refuse.Equal(r.last) {
		next.Problem = new(refuse.Problem())
	}
	return next
}

// StepBlocked means that a step can't proceed because of the problem, or that it can proceed again if problem is nil.
func StepBlocked(problem *event.Problem) Result {
	return func(s *State) { s.Refusal.Problem = problem }
}

// OperationExecuted gives an operation a result in that state.
func OperationExecuted(op cluster.Operation, result cluster.OperationState) Result {
	return func(s *State) {
		s.Results = s.Results.With(op, cluster.Result{State: result})
	}
}

// OutageClosed means that the outage has been added to the history, or concerned data that is being replaced.
func OutageClosed(s *State) { s.Outage = Outage{} }
