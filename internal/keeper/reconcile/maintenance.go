package reconcile

import "stolon/internal/postgresql/conf"

// Maintain does optional work on an instance that matches the cluster data. Next returns it in place of Done, so it
// delays no other step, and a change of the keeper's assignment cancels it.
type Maintain struct {
	Reason
	Task MaintenanceTask
}

// MaintenanceTask says what a Maintain does.
type MaintenanceTask int

// The maintenance tasks, in their order. Each task that is due is attempted once before Next returns Done, so a task
// that fails is retried when the instance is inspected the next time.
const (
	// SetPasswords gives the roles of a primary the current passwords (ALTER ROLE).
	SetPasswords MaintenanceTask = iota + 1
	// SkipLeftoverOIDs makes a primary reserve the numbers of the files that a crash has left (leftovers.go).
	SkipLeftoverOIDs
	// EnableSlotFailover sets the option failover on the SlotsToMakeFailover.
	EnableSlotFailover
	// ReloadCertificates signals the postmaster if its TLS files have been replaced. It is always due if ssl is on.
	ReloadCertificates
	// RemoveOldData deletes the redundant data directories that were set aside, once the standby streams
	// (protocol.md K9).
	RemoveOldData
)

// taskSet is indexed by MaintenanceTask.
type taskSet [RemoveOldData + 1]bool

// Maintenance is what the maintenance tasks have achieved.
type Maintenance struct {
	// Attempted has the tasks that were attempted since Next last returned Done. None of them is attempted again before
	// the next Done, so a task that keeps failing can't occupy the keeper.
	Attempted taskSet
	// PasswordsVersion is the Process.PasswordsVersion that the roles have.
	PasswordsVersion int
	// SlotFailures counts the failed attempts of EnableSlotFailover, by the name of the slot.
	SlotFailures map[string]int
	// OldDataChecked reports that all redundant directories have been removed since the last resync.
	OldDataChecked bool
	// PasswordError and CertificateError are published. Each is "" unless its task is due and has failed.
	PasswordError, CertificateError string
}

// converged returns the step for an instance that matches the cluster data.
func converged(in Input) Step {
	for task := SetPasswords; task <= RemoveOldData; task++ {
		if task.isDue(in) && !in.State.Maintenance.Attempted[task] {
			return Maintain{Task: task}
		}
	}
	return Done{}
}

func (t MaintenanceTask) isDue(in Input) bool {
	observed, achieved := in.Observed, in.State.Maintenance
	switch t {
	case SetPasswords:
		return observed.Primary && achieved.PasswordsVersion != in.Process.PasswordsVersion
	case SkipLeftoverOIDs:
		return mayHaveLeftovers(in)
	case EnableSlotFailover:
		return len(SlotsToMakeFailover(in)) > 0
	case ReloadCertificates:
		return conf.UsesTLS(observed.FileParameters)
	case RemoveOldData:
		return observed.HasAsides && observed.ReceiverUp && !achieved.OldDataChecked
	default:
		return false
	}
}

// afterPass returns m once Next has returned Done for in. Every task may then be attempted again.
func (m Maintenance) afterPass(in Input) Maintenance {
	m.Attempted = taskSet{}
	if !SetPasswords.isDue(in) {
		m.PasswordError = ""
	}
	if !ReloadCertificates.isDue(in) {
		m.CertificateError = ""
	}
	return m
}

// MaintenanceAttempted means that the task has succeeded or failed.
func MaintenanceAttempted(task MaintenanceTask) Result {
	return func(s *State) { s.Maintenance.Attempted[task] = true }
}

// MaintenanceInterrupted means that a task has ended early, and should continue as soon as no other step is due.
func MaintenanceInterrupted(s *State) { s.Maintenance.Attempted = taskSet{} }

// PasswordsSet means that the roles have the passwords of that version.
func PasswordsSet(version int) Result {
	return func(s *State) {
		s.Maintenance.PasswordsVersion = version
		s.Maintenance.PasswordError = ""
	}
}

// PasswordsNotSet means that SetPasswords has failed.
func PasswordsNotSet(message string) Result {
	return func(s *State) { s.Maintenance.PasswordError = message }
}

// CertificatesChecked is the outcome of ReloadCertificates. message is "" if PostgreSQL can use its TLS files.
func CertificatesChecked(message string) Result {
	return func(s *State) { s.Maintenance.CertificateError = message }
}

// OldDataChecked means that RemoveOldData has left no redundant directory.
func OldDataChecked(s *State) { s.Maintenance.OldDataChecked = true }

// Resynced means that a Resync has completed, and may have set data aside.
func Resynced(s *State) { s.Maintenance.OldDataChecked = false }
