package reconcile

import (
	"maps"

	"stolon/internal/postgresql/conf"
)

// ValidationBefore returns the user's parameters if PostgreSQL must validate them before the step, so that no start
// fails because of an invalid value. A running instance validates them after a reload instead, except while a restart
// is pending: it reports no error for a parameter that already waits for one.
func ValidationBefore(in Input, step Step) (params map[string]string, needed bool) {
	run, configures := RunOf(step)
	_, isReload := step.(Reload)
	hidesErrors := isReload && in.Observed.PendingRestart
	if !configures || (in.Observed.Running && !hidesErrors) {
		return nil, false
	}
	return UnvalidatedParameters(in, run)
}

// UnvalidatedParameters returns the user's parameters in run's configuration, unless PostgreSQL has accepted exactly
// those. Each keeper process validates them once, because it may use another version of PostgreSQL.
func UnvalidatedParameters(in Input, run Run) (params map[string]string, found bool) {
	params = map[string]string{}
	for _, source := range []map[string]string{in.Stored.DB.InitPGParameters, run.DB.Spec.PGParameters} {
		for name := range source {
			if value, used := run.Config.Parameters[name]; used {
				params[name] = value
			}
		}
	}

	if in.State.ParametersValidated && maps.Equal(params, in.State.Rollouts.Parameters.LastGood()) {
		return nil, false
	}
	return params, true
}

// HasUnvalidatedHBA reports whether run's configuration has the user's pgHBA, and PostgreSQL has yet to accept it.
func HasUnvalidatedHBA(s State, run Run) bool {
	lines := run.DB.Spec.PGHBA
	if lines == nil || s.Rollouts.HBA.Status(lines) == conf.Good {
		return false
	}
	return conf.ContainsUserHBA(run.Config, lines)
}
