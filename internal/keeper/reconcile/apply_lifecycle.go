package reconcile

import (
	"maps"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
)

// Started means that the postmaster is running. It may not accept connections yet.
func Started(run Run, now mono.Time) Result {
	return func(s *State) {
		s.Lifecycle = Launched
		s.StartedAt = now
		s.UnprovenStart = &run
		s.StartedWithHistory = run.UpstreamHistory
		s.StartedOnLastTimeline = run.Config.Recovery != nil && run.Config.Recovery.TargetTimeline != "latest"
		s.StartDroppedSyncedSlots = run.Config.DropsSyncedSlots
		s.StopCause = NotStopped
		s.Maintenance.CertificateError = "" // if it still applies, the start fails
		if s.Restart == RestartInProgress {
			s.Restart = RestartComplete
		}

		s.Applied = &conf.Applied{Config: run.Config, ListState: conf.ListActive}
		s.recordHBA(run)
		s.UsersLockedOut = run.UsersLockedOut
		if run.Mode == conf.Primary && run.UsersLockedOut { // a start first ends the processes of the previous server
			s.WithoutReadLease = run.DB.UID
		}
		s.activateSyncList(run) // the list is in effect before the first connection; but see mayIgnoreFirstList
		s.ListProof = proofAfterStart(s.SyncList.Names)
	}
}

// StartFailed means that the instance could not be started.
// run is nil if the failure preceded the attempt to start PostgreSQL.
func StartFailed(message string, run *Run) Result {
	return func(s *State) {
		s.StartFailures.Count++
		s.StartFailures.LastError = message
		if run != nil {
			ParametersSuspected(*run, message)(s)
		}
	}
}

// ParametersSuspected means that a start has failed, so that the next one reverts the parameters that have changed.
func ParametersSuspected(run Run, message string) Result {
	return func(s *State) { s.LastGood = s.LastGood.AfterFailedStart(run.DB, run.Config, message) }
}

// StandbyMinimumsRead records the limits that pg_control requires of a standby. PostgreSQL writes a higher limit there
// before it exits for it (xlog_redo in xlog.c). So if one has risen and the instance is down, the spec is not taken to
// be at fault, and the parameters that were reverted get another attempt.
func StandbyMinimumsRead(minimums map[string]int) Result {
	return func(s *State) {
		if s.IsStarting() {
			return // the instance may be about to exit for one of these values, which must then count as a rise
		}

		highest := map[string]int{}
		for name, value := range minimums {
			highest[name] = max(value, s.StandbyMinimums[name])
		}

		hasRisen := s.StandbyMinimums != nil && !maps.Equal(highest, s.StandbyMinimums)
		if hasRisen && s.Lifecycle == Down {
			s.LastGood.FailedStart = nil
		}
		s.StandbyMinimums = highest
	}
}

// MasterLostWAL means that the master's data ends before a position that it has reported (protocol.md K14).
func MasterLostWAL(db string) Result {
	return func(s *State) {
		s.LostWALDB = db
		// Further attempts would end in the same way, so the sentinel need not wait for them.
		s.StartFailures.Abandoned = true
	}
}

// StopBegun means that the instance is about to be stopped by the step, which is a Stop, Restart or
// StopForSwitchover.
func StopBegun(step Step, wallTime time.Time) Result {
	return func(s *State) {
		if s.StopCause == NotStopped {
			s.StopCause = StoppedByStep
		}
		// A clean shutdown performs a restartpoint, so earlier changes of the limits aren't replayed again. After an
		// immediate shutdown, failed starts reveal them.
		s.StandbyMinimums = nil

		switch step := step.(type) {
		case StopForSwitchover:
			s.StopCause = StoppedForSwitchover
		case Stop:
			if step.Isolated {
				s.beginOutage(Outage{Code: event.PostgresRestarted, Cause: step.String(), Since: wallTime})
			}
		case Restart:
			s.beginOutage(Outage{Code: event.PostgresRestarted, Cause: step.String(), Since: wallTime})
			s.RestartedForLogins = s.RestartedForLogins || step.LoginsBroken
			if s.Restart == NotRestarted {
				s.Restart = RestartInProgress
			}
		}
	}
}

// Stopped means that what was known about the running instance no longer holds: there was an attempt to stop it, or
// a step has run it with another configuration.
func Stopped(s *State) {
	s.Lifecycle = Down
	s.Applied = nil
	s.RunningHBA = nil
	s.UnprovenStart = nil
	s.SyncList.Active = false
	s.ListProof = ByCheckpoints
	s.Answered = AnsweringServer{}
	s.Promotion = s.Promotion.afterStop()
	s.LaterTimelineSince = 0
	s.UsersLockedOut = false
	s.ArchivingSuspended = false
}

// DrainBegun means that the standby asks to be removed from the synchronous standbys before a restart.
func DrainBegun(s *State) { s.Downtime.Draining = true }

// RestartAnnounced means that the instance is stopped as soon as the keeper has published its downtime. op is the
// request that the restart satisfies, or the zero value.
func RestartAnnounced(reason Reason, op cluster.Operation) Result {
	return func(s *State) {
		s.Downtime.Reason = reason.String()
		if op.ID != "" {
			OperationExecuted(op, cluster.OperationStarted)(s)
		}
	}
}

// RestartCanceled undoes DrainBegun and RestartAnnounced.
func RestartCanceled(op cluster.Operation) Result {
	return func(s *State) {
		s.Downtime = Downtime{}
		s.Results = s.Results.Without(op)
	}
}

// DowntimeEnded means that there has been an attempt to start the instance, so that it is no longer down by plan.
func DowntimeEnded(s *State) { s.Downtime = Downtime{} }

// SwitchoverProgressed is the progress of a switchover on its master. It ends the downtime that SwitchoverShutsDown
// has announced.
func SwitchoverProgressed(progress cluster.SwitchoverProgress) Result {
	return func(s *State) {
		s.SwitchoverProgress = progress
		s.Downtime.Reason = ""
	}
}

// SwitchoverShutsDown takes the place of SwitchoverProgressed from the announcement of the master's shutdown until its
// outcome has been published. It also announces the downtime.
func SwitchoverShutsDown(progress cluster.SwitchoverProgress) Result {
	return func(s *State) {
		s.SwitchoverProgress = progress
		s.Downtime.Reason = "planned shutdown of the master"
	}
}

// SwitchedOver means that the shutdown of a switchover has ended.
func SwitchedOver(now mono.Time) Result { return func(s *State) { s.SwitchedOverAt = now } }
