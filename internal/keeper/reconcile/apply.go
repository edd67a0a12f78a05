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
		}
		if s.Outage.Code != "" && data.Upgrade() != nil && data.IsFenced() {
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
	// StartError is why an instance has exited that was still starting.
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
		s.Rejected, s.ParametersValidated = conf.Rejected{}, false
	}
	if observed.HasCrashedSince(s.Answered.Incarnation) {
		r.applyCrash(s)
	}
	if observed.LacksWAL {
		s.RestoreStalled = false // only the user's command can make the standby consistent
	} else if observed.Running && !s.Applied.InstallsFetchedWAL() {
		idle := r.Now.Sub(max(s.StartedAt, observed.AdvancedAt))
		s.RestoreStalled = observed.StandbySignal && !observed.HasSample() && idle >= restoreStallTimeout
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

func (r Inspected) applyDown(s *State) {
	db := r.Stored.DB
	hasData := r.Observed.Initialized && db.UID != "" && !db.Initializing
	switch {
	case s.StopCause == StoppedForSwitchover && r.Observed.WasShutDown():
		// The step ends with the shutdown checkpoint, so an inspection may still have found the postmaster running.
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

func (r Inspected) applySample(s *State) {
	s.Lifecycle = Running
	s.StartFailures = StartFailures{}
	s.RestartedForLogins = s.RestartedForLogins && r.Observed.LoginsBroken()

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
	if !r.Observed.ReceivesLaterTimeline {
		s.LaterTimelineSince = 0
	} else if s.LaterTimelineSince.IsZero() {
		s.LaterTimelineSince = r.Now
	}
}

// DataUnreadable means that the instance is down, and can't be started because its data can't be read.
func DataUnreadable(paused bool) Result {
	return func(s *State) {
		s.StartFailures.Count++
		if paused {
			s.StartFailures = StartFailures{} // the first start after a pause is not a retry (protocol.md S18)
		}
	}
}

// Settled means that Next has returned a step for the input that is not an action.
func Settled(in Input, step Step) Result {
	return func(s *State) {
		s.AckedPauseID = in.PauseID
		if in.DB() == nil { // no start will end the downtime, and a draining keeper is assigned no DB
			s.Downtime = Downtime{}
		}
		if s.StopCause != NotStopped && in.DB() != nil {
			s.AckedPauseID = "" // the instance has yet to be started again
		}
		if in.paused() {
			s.StartFailures = StartFailures{} // S18
			s.Crashes.RecoveringFromCrash = false
		}

		if _, done := step.(Done); done {
			s.Maintenance = s.Maintenance.afterPass(in)
		}

		previous := s.Refusal.last
		s.Refusal = Refusal{}
		refuse, refuses := step.(Refuse)
		if !refuses {
			return
		}

		s.Refusal.last = refuse.Reason
		if refuse.NeedsResync {
			s.Refusal.NeedsResyncDB = in.Stored.DB.UID
		}
		if refuse.Equal(previous) {
			problem := refuse.Problem()
			s.Refusal.Problem = &problem
		}
	}
}

// StepBlocked means that a step can't proceed because of the problem, or that it can again if Problem is nil.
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
