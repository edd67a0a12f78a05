package reconcile

import (
	"maps"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// ValidationBefore returns the user's parameters that PostgreSQL must validate before the step writes its
// configuration, and whether there is a need for that. An invalid value would make a start fail, and an unknown name
// makes a reload apply nothing (ProcessConfigFileInternal in guc.c).
//
// There is no need if PostgreSQL has accepted exactly these parameters since this process started. An earlier process
// doesn't count, because it may have used another version of PostgreSQL. A rejected value stays in the configuration if
// it has no fallback, and is not validated again.
func ValidationBefore(in Input, step Step) (params map[string]string, needed bool) {
	run, configures := RunOf(step)
	if !configures {
		return nil, false
	}
	if resync, ok := step.(Resync); ok && resync.Method == BaseBackup {
		// A base backup starts no instance, and the data that it replaces may select the programs of another version.
		return nil, false
	}

	params = map[string]string{}
	for _, source := range []map[string]string{in.Stored.DB.InitPGParameters, run.DB.Spec.PGParameters} {
		for name := range source {
			value, used := run.Config.Parameters[name]
			if _, isRejected := in.State.Rejected.Parameter(name, value); used && !isRejected {
				params[name] = value
			}
		}
	}

	if in.State.ParametersValidated && maps.Equal(params, in.State.LastGood.Parameters) {
		return nil, false
	}
	return params, true
}

// HasUnvalidatedHBA reports whether run's configuration has the user's pgHBA, and PostgreSQL has yet to accept it.
func HasUnvalidatedHBA(s State, run Run) bool {
	lines := run.DB.Spec.PGHBA
	if lines == nil || s.LastGood.IsHBA(lines) || s.Rejected.IsHBA(lines) {
		return false
	}
	return conf.ContainsUserHBA(run.Config, lines)
}

// UncheckedIdentPatterns returns the regular expressions in db's pgIdent that the instance must compile before
// pg_ident.conf gets them. It returns none while the instance accepts no connections.
func UncheckedIdentPatterns(in Input, db *cluster.DB) []string {
	if !in.Observed.Queried {
		return nil
	}
	return in.State.IdentErrors.Unchecked(db.Spec.PGIdent)
}
