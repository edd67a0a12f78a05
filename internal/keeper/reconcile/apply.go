package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// Result is something that the reconciler has observed or done. A step can have several, because its progress is
// published while it runs. The results are defined in apply.go and apply_*.go.
type Result interface {
	applyTo(*State)
}

// Apply returns the state after a result. It doesn't modify its arguments.
func Apply(s State, result Result) State {
	result.applyTo(&s)
	return s
}

// ClusterSeen is the latest cluster data, which may be nil. It precedes each decision.
type ClusterSeen struct {
	Now       mono.Time
	Data      *cluster.ClusterData
	KeeperUID string
}

func (r ClusterSeen) applyTo(s *State) {
	if r.Data != nil {
		s.LastGood = s.LastGood.ForCluster(r.Data.Cluster.UID)
		if db := r.Data.DBOf(r.KeeperUID); db != nil && db.UID != s.Rejoin.DB {
			s.Rejoin = Rejoin{DB: db.UID, AssignedAt: r.Now}
		}
	}
	if s.ArchivingSuspended && !awaitsRoute(r.Data, r.KeeperUID) {
		s.endArchivingSuspension()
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

func (r Inspected) applyTo(s *State) {
	observed := r.Observed
	if pid := observed.ZombiePID; pid != s.Zombie.PID {
		s.Zombie = Zombie{PID: pid, Since: r.Now}
	}

	switch {
	case !observed.Running:
		r.applyDown(s)
	case observed.Sampled:
		r.applySample(s)
	case s.IsStarting():
		s.Lifecycle = Starting
	default:
		s.Lifecycle = Running
	}
}

func (r Inspected) applyDown(s *State) {
	db := r.Stored.DB
	hasData := r.Observed.Initialized && db.UID != "" && !db.Initializing
	switch {
	case s.Lifecycle == Starting || s.Lifecycle == Running:
		s.beginOutage(unexpectedOutage(r.Observed.DataDirStatus, r.WallTime))
	case s.Lifecycle == Uninspected && hasData:
		s.beginOutage(outageAtStartup(r.Observed.DataDirStatus))
	}

	if s.IsStarting() {
		s.StartFailures = StartFailures{Count: s.StartFailures.Count + 1, LastError: r.StartError}
	}
	if s.Applied != nil {
		Stopped{}.applyTo(s)
	}
	s.Lifecycle = Down
}

// IsStarting reports whether the keeper has started the instance, and not yet seen it accept a connection.
func (s State) IsStarting() bool { return s.Lifecycle == Launched || s.Lifecycle == Starting }

func (r Inspected) applySample(s *State) {
	s.Lifecycle = Running
	s.StartFailures = StartFailures{}
	s.RestartedForLogins = s.RestartedForLogins && r.Observed.LoginsBroken()

	if r.Observed.ReceiverUp || r.Observed.Primary {
		s.NoReceiverSince = 0
	} else if s.NoReceiverSince.IsZero() {
		s.NoReceiverSince = r.Now
	}
}

// DataUnreadable means that the instance is down, and can't be started because its data can't be read.
type DataUnreadable struct{ Paused bool }

func (r DataUnreadable) applyTo(s *State) {
	s.StartFailures.Count++
	if r.Paused {
		s.StartFailures = StartFailures{} // the first start after a pause is not a retry (doc/protocol.md S18)
	}
}

// Settled means that Next has returned Done, Idle, Wait or Refuse for the input.
type Settled struct {
	Input Input
	Step  Step
}

func (r Settled) applyTo(s *State) {
	in := r.Input
	s.AckedPauseID = in.PauseID
	if in.DB() == nil { // no start will end the downtime, and a draining keeper is assigned no DB
		s.Downtime = Downtime{}
	}
	if s.StopCause != NotStopped && in.DB() != nil {
		s.AckedPauseID = "" // the instance has yet to be started again
	}
	if in.paused() {
		s.StartFailures = StartFailures{} // S18
	}

	previous := s.Refusal.last
	s.Refusal = Refusal{}
	refuse, refuses := r.Step.(Refuse)
	if !refuses {
		return
	}

	s.Refusal.last = refuse.Reason
	if refuse.Forked {
		s.Refusal.ForkedDB = in.Stored.DB.UID
	}
	if refuse.Equal(previous) {
		problem := refuse.Problem()
		s.Refusal.Problem = &problem
	}
}

// StepBlocked means that a step can't proceed because of the problem, or that it can again if Problem is nil.
type StepBlocked struct{ Problem *event.Problem }

func (r StepBlocked) applyTo(s *State) { s.Refusal.Problem = r.Problem }

// OperationExecuted gives an operation a result in that state.
type OperationExecuted struct {
	Operation cluster.Operation
	State     cluster.OperationState
}

func (r OperationExecuted) applyTo(s *State) {
	s.Results = s.Results.With(r.Operation, cluster.Result{State: r.State})
}

// OutageClosed means that the outage has been added to the history, or concerned data that is being replaced.
type OutageClosed struct{}

func (OutageClosed) applyTo(s *State) { s.Outage = Outage{} }
