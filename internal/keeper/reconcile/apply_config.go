package reconcile

import (
	"maps"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// ReloadBegun means that the instance is about to be reloaded.
func ReloadBegun(run Run) Result {
	return func(s *State) {
		MayGetReadLease(run)(s)

		// Once a parameter may have changed, another restart can help again.
		applied := s.Applied
		isKnown := applied != nil && applied.ListState == conf.ListActive
		if !isKnown || len(conf.Changed(applied.Parameters, run.Config.Parameters)) > 0 {
			s.Restart = NotRestarted
		}
	}
}

// recordHBA records that the running instance was given the pg_hba.conf of run.
func (s *State) recordHBA(run Run) {
	switch lines := run.DB.Spec.PGHBA; {
	case lines == nil, s.LastGood.IsHBA(lines):
		s.RunningHBA = &conf.UserHBA{Lines: lines}
	case !s.Rejected.IsHBA(lines):
		s.RunningHBA = nil // the lines are untried, so they may or may not be in effect
	}
}

// SyncListChanging means that the instance is about to get this list of synchronous standbys.
func SyncListChanging(names string) Result {
	return func(s *State) {
		s.ListProof = s.proofAfterChange(names)
		s.Applied = s.Applied.WhileChangingSyncList(names)
		s.SyncList.Active = false
		s.EmptyList = EmptyList{}
	}
}

// activateSyncList records that run's list of synchronous standbys is in effect, if it is that of a primary.
func (s *State) activateSyncList(run Run) {
	s.SyncList = conf.SyncList{
		Active: run.Mode == conf.Primary,
		Names:  run.Config.Parameters[conf.SyncStandbyNames],
		Epoch:  s.SyncList.Epoch + 1,
	}
}

// ReloadSignaled means that the instance was reloaded while it accepted no connections, so that no query could confirm
// that the configuration is in effect.
func ReloadSignaled(run Run) Result {
	return func(s *State) {
		s.Applied = &conf.Applied{Config: run.Config, ListState: conf.ListUnknown}
		s.recordHBA(run)
	}
}

// ReloadConfirmed means that the instance was reloaded, and that the configuration is in effect.
func ReloadConfirmed(run Run) Result {
	return func(s *State) {
		s.Applied = &conf.Applied{Config: run.Config, ListState: conf.ListActive}
		s.recordHBA(run)
		s.UsersLockedOut = run.UsersLockedOut
		if !s.SyncList.Active {
			s.activateSyncList(run)
		}
	}
}

// ParametersChecked is PostgreSQL's verdict on the user's parameters.
func ParametersChecked(parameters map[string]string, rejected map[string]conf.RejectedValue) Result {
	return func(s *State) {
		if len(rejected) == 0 {
			s.LastGood.Parameters = parameters
			s.ParametersValidated = true
			return
		}

		all := map[string]conf.RejectedValue{}
		maps.Copy(all, s.Rejected.Parameters)
		maps.Copy(all, rejected)
		s.Rejected.Parameters = all

		// A value that an earlier version of PostgreSQL has accepted may be rejected now. It is then no fallback either.
		s.LastGood.Parameters = maps.Clone(s.LastGood.Parameters)
		maps.DeleteFunc(s.LastGood.Parameters, func(name, value string) bool {
			_, isRejected := s.Rejected.Parameter(name, value)
			return isRejected
		})
	}
}

// HBAChecked is PostgreSQL's verdict on the pg_hba.conf of a reload.
// invalidLine is the number of the first invalid line, counted from 1, or 0 if all are valid.
func HBAChecked(run Run, invalidLine int, message string) Result {
	return func(s *State) {
		lines := run.DB.Spec.PGHBA
		if invalidLine == 0 {
			s.LastGood.HBA = lines
			s.recordHBA(run)
			return
		}

		s.Rejected.HBA = lines
		s.Rejected.HBAReason = message
		s.Rejected.HBAIndex = invalidLine - 1 - conf.UserHBAStart(run.Config.HBA, lines)
		s.Rejected.OwnHBALine = ""
		if s.Rejected.HBAIndex < 0 || len(lines) == 0 { // the invalid line is one of the keeper's own
			s.Rejected.HBAIndex = 0
			s.Rejected.OwnHBALine = run.Config.HBA[min(invalidLine, len(run.Config.HBA))-1]
		}

		// The rejected file is on disk now. Applied must say so, because the next step then finds a difference, and writes
		// the fallback.
		if s.Applied != nil {
			applied := *s.Applied
			applied.HBA = run.Config.HBA
			s.Applied = &applied
		}
	}
}

// IdentPatternChecked is PostgreSQL's verdict on a regular expression of pgIdent. reason is "" for a valid one.
func IdentPatternChecked(pattern, reason string) Result {
	return func(s *State) {
		all := conf.PatternErrors{}
		maps.Copy(all, s.IdentErrors)
		all[pattern] = reason
		s.IdentErrors = all
	}
}

// PendingRestartListed has the current values of the parameters that wait for a restart of the DB's instance.
func PendingRestartListed(db *cluster.DB, inEffect map[string]string) Result {
	return func(s *State) { s.LastGood = s.LastGood.AfterStart(db, inEffect) }
}
