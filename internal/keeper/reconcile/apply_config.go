package reconcile

import (
	"maps"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// ReloadBegun means that the instance is about to be reloaded.
type ReloadBegun struct{ Run Run }

func (r ReloadBegun) applyTo(s *State) {
	applied := s.Applied
	known := applied != nil && applied.ListState == conf.ListActive
	if !known || len(conf.Changed(applied.Parameters, r.Run.Config.Parameters)) > 0 {
		s.Restart = NotRestarted
	}
	s.acceptDefaultHBA(r.Run)
}

// acceptDefaultHBA records that PostgreSQL accepts the lines that it gets while pgHBA is not set.
func (s *State) acceptDefaultHBA(run Run) {
	if run.DB.Spec.PGHBA == nil {
		s.LastGood.HBA, s.LastGood.HasHBA = nil, true
	}
}

// SyncListChanging means that the instance is about to get this list of synchronous standbys.
type SyncListChanging struct{ Names string }

func (r SyncListChanging) applyTo(s *State) {
	s.Applied = s.Applied.WhileChangingSyncList(r.Names)
	s.SyncList.Active = false
}

// activateSyncList records that run's list of synchronous standbys is in effect, if it is that of a primary.
func (s *State) activateSyncList(run Run) {
	s.SyncList = conf.SyncList{
		Active: run.Mode == conf.Primary,
		Names:  run.Config.Parameters[conf.SyncStandbyNames],
		Epoch:  s.SyncList.Epoch + 1,
	}
}

// Reloaded means that the instance was reloaded.
type Reloaded struct {
	Run Run
	// Confirmed reports that the configuration is in effect. It is false if the instance accepts no connections.
	Confirmed bool
}

func (r Reloaded) applyTo(s *State) {
	if !r.Confirmed {
		s.Applied = &conf.Applied{Config: r.Run.Config, ListState: conf.ListUnknown}
		return
	}
	s.Applied = &conf.Applied{Config: r.Run.Config, ListState: conf.ListActive}
	s.UsersLockedOut = r.Run.UsersLockedOut
	if !s.SyncList.Active {
		s.activateSyncList(r.Run)
	}
}

// ParametersChecked is PostgreSQL's verdict on the user's parameters.
type ParametersChecked struct {
	Parameters map[string]string
	Rejected   map[string]conf.Refusal
}

func (r ParametersChecked) applyTo(s *State) {
	if len(r.Rejected) == 0 {
		s.LastGood.Parameters = r.Parameters
		s.ParametersValidated = true
		return
	}

	rejected := map[string]conf.Refusal{}
	maps.Copy(rejected, s.Rejected.Parameters)
	maps.Copy(rejected, r.Rejected)
	s.Rejected.Parameters = rejected

	// Another version of PostgreSQL may reject a good value.
	s.LastGood.Parameters = maps.Clone(s.LastGood.Parameters)
	maps.DeleteFunc(s.LastGood.Parameters, func(name, value string) bool {
		_, isRejected := s.Rejected.Parameter(name, value)
		return isRejected
	})
}

// HBAChecked is PostgreSQL's verdict on the pg_hba.conf of a reload.
type HBAChecked struct {
	Run Run
	// InvalidLine is the number of the first invalid line, counted from 1, or 0 if all are valid.
	InvalidLine int
	Error       string
}

func (r HBAChecked) applyTo(s *State) {
	lines := r.Run.DB.Spec.PGHBA
	if r.InvalidLine == 0 {
		s.LastGood.HBA, s.LastGood.HasHBA = lines, true
		return
	}

	ownLines := conf.UserHBAStart(r.Run.Config.HBA, lines)
	s.Rejected.HBA = lines
	s.Rejected.HBAIndex = max(r.InvalidLine-1-ownLines, 0)
	s.Rejected.HBAReason = r.Error

	if s.Applied != nil { // the next step finds that the file differs, and writes the fallback
		applied := *s.Applied
		applied.HBA = r.Run.Config.HBA
		s.Applied = &applied
	}
}

// PendingRestartListed has the current values of the parameters that wait for a restart of the DB's instance.
type PendingRestartListed struct {
	DB       *cluster.DB
	InEffect map[string]string
}

func (r PendingRestartListed) applyTo(s *State) { s.LastGood = s.LastGood.AfterStart(r.DB, r.InEffect) }

// ArchivingSuspended means that the instance was reloaded with an empty archive_command.
type ArchivingSuspended struct{}

func (ArchivingSuspended) applyTo(s *State) { s.ArchivingSuspended = true }

// endArchivingSuspension makes the next step find that archive_command differs, and reload the configuration.
func (s *State) endArchivingSuspension() {
	s.ArchivingSuspended = false
	if s.Applied != nil {
		applied := *s.Applied
		applied.Config = conf.SuspendArchiving(applied.Config)
		s.Applied = &applied
	}
}

// PasswordsSet means that the roles have the passwords of that version.
type PasswordsSet struct{ Version int }

func (r PasswordsSet) applyTo(s *State) { s.PasswordsVersion = r.Version }
