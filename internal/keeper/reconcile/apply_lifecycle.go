package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
)

// StartBegun means that the instance is about to be started.
type StartBegun struct{ Run Run }

func (r StartBegun) applyTo(s *State) { s.acceptDefaultHBA(r.Run) }

// Started means that the postmaster is running. It may not accept connections yet.
type Started struct {
	Run Run
	Now mono.Time
}

func (r Started) applyTo(s *State) {
	s.Lifecycle = Launched
	s.StartedAt = r.Now
	s.StopCause = NotStopped
	if s.Restart == RestartInProgress {
		s.Restart = RestartComplete
	}

	s.Applied = &conf.Applied{Config: r.Run.Config, ListState: conf.ListActive}
	s.UsersLockedOut = r.Run.UsersLockedOut
	s.activateSyncList(r.Run) // it is in effect before the first connection
}

// StartFailed means that the instance could not be started.
type StartFailed struct {
	Error string
	// Run is nil if the failure preceded the attempt to start PostgreSQL.
	Run *Run
}

func (r StartFailed) applyTo(s *State) {
	s.StartFailures = StartFailures{Count: s.StartFailures.Count + 1, LastError: r.Error}
	if r.Run != nil {
		s.LastGood = s.LastGood.AfterFailedStart(r.Run.DB, r.Run.Config)
	}
}

// MasterLostWAL means that the master's data ends before a position that it has reported (doc/protocol.md K14).
type MasterLostWAL struct{ DB string }

func (r MasterLostWAL) applyTo(s *State) {
	s.LostWALDB = r.DB
	// Further attempts would end in the same way, so the sentinel need not wait for them.
	s.StartFailures.Count = max(s.StartFailures.Count, cluster.MaxStartFailures)
}

// StopBegun means that the instance is about to be stopped by the step, which is a Stop, Restart or
// StopForSwitchover.
type StopBegun struct {
	Step     Step
	WallTime time.Time
}

func (r StopBegun) applyTo(s *State) {
	if s.StopCause == NotStopped {
		s.StopCause = StoppedByStep
	}

	switch step := r.Step.(type) {
	case StopForSwitchover:
		s.StopCause = StoppedForSwitchover
	case Restart:
		s.beginOutage(Outage{Code: event.PostgresRestarted, Cause: step.String(), Since: r.WallTime})
		s.RestartedForLogins = s.RestartedForLogins || step.LoginsBroken
		if s.Restart == NotRestarted {
			s.Restart = RestartInProgress
		}
	}
}

// Stopped means that what was known about the running instance no longer holds: there was an attempt to stop it, or
// a step has run it with another configuration.
type Stopped struct{}

func (Stopped) applyTo(s *State) {
	s.Lifecycle = Down
	s.Applied = nil
	s.SyncList.Active = false
	s.Promotion.Target = nil
	s.UsersLockedOut = false
	s.ArchivingSuspended = false
}

// DrainBegun means that the standby asks to be removed from the synchronous standbys before a restart.
type DrainBegun struct{}

func (DrainBegun) applyTo(s *State) { s.Downtime.Draining = true }

// RestartAnnounced means that the instance is stopped as soon as the cluster knows (doc/protocol.md K11).
type RestartAnnounced struct {
	Reason Reason
	// Operation is the request that the restart satisfies, or the zero value.
	Operation cluster.Operation
}

func (r RestartAnnounced) applyTo(s *State) {
	s.Downtime.Reason = r.Reason.String()
	if r.Operation.ID != "" {
		OperationExecuted{r.Operation, cluster.OperationStarted}.applyTo(s)
	}
}

// RestartCanceled undoes DrainBegun and RestartAnnounced.
type RestartCanceled struct{ Operation cluster.Operation }

func (r RestartCanceled) applyTo(s *State) {
	s.Downtime = Downtime{}
	s.Results = s.Results.Without(r.Operation)
}

// DowntimeEnded means that there has been an attempt to start the instance, so that it is no longer down by plan.
type DowntimeEnded struct{}

func (DowntimeEnded) applyTo(s *State) { s.Downtime = Downtime{} }

// SwitchoverProgressed is the progress of a switchover on its master.
type SwitchoverProgressed struct {
	SwitchoverProgress cluster.SwitchoverProgress
	// ShuttingDown is true from the announcement of the shutdown until its outcome has been published.
	ShuttingDown bool
}

func (r SwitchoverProgressed) applyTo(s *State) {
	s.SwitchoverProgress = r.SwitchoverProgress
	s.Downtime.Reason = ""
	if r.ShuttingDown {
		s.Downtime.Reason = "switchover"
	}
}
