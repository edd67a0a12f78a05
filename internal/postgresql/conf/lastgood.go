package conf

import (
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// LastGood is the part of users' settings that PostgreSQL has last accepted. These settings replace those that
// PostgreSQL rejects, so that a mistake in the cluster spec doesn't take the instance down. protected.go has the
// exceptions. LastGood is stored on disk. Its maps and slices are never modified, only replaced.
type LastGood struct {
	// ClusterUID is the cluster whose settings Parameters and HBA are.
	ClusterUID string            `json:"clusterUID"`
	Parameters map[string]string `json:"parameters,omitempty"`
	// HBA is the last pgHBA that PostgreSQL has accepted, or nil. A start may use it without a further check. It never
	// replaces another pgHBA, which may revoke what this one grants.
	HBA []string `json:"hba"`

	// InEffect has the running instance's values of the parameters that wait for a restart. A valid value can still
	// prevent a start, as too large a shared_buffers does. The next start may be an unplanned one after a crash, so the
	// values that are known to work are kept.
	InEffect map[string]string `json:"inEffect,omitempty"`
	// AtStart has the parameters of the last successful start. A reload accepts some values with which PostgreSQL doesn't
	// start, such as an ssl_cert_file that doesn't exist.
	AtStart map[string]string `json:"atStart,omitzero"`
	// FailedStart has the values that the spec had for the reverted parameters when a start failed. The value is "" for a
	// parameter that the spec didn't set.
	FailedStart map[string]string `json:"failedStart,omitempty"`
	// FailedLibraries are omitted from shared_preload_libraries while FailedStart has that parameter.
	FailedLibraries []string `json:"failedLibraries,omitempty"`
}

// Rejected holds the settings that PostgreSQL has rejected. The next keeper process tries them again, because it may
// use another version of PostgreSQL.
type Rejected struct {
	Parameters map[string]RejectedValue
	// HBA is nil unless a pgHBA was rejected. HBAIndex is the position of its first invalid line.
	HBA       []string
	HBAIndex  int
	HBAReason string
	// OwnHBALine is set if the invalid line is one of the keeper's own. HBAIndex is then 0.
	OwnHBALine string
}

// Parameter returns why PostgreSQL has rejected that value, if it has.
func (r Rejected) Parameter(name, value string) (reason string, rejected bool) {
	refusal, exists := r.Parameters[name]
	return refusal.Reason, exists && refusal.Value == value
}

// IsHBA reports whether PostgreSQL has rejected these lines.
func (r Rejected) IsHBA(lines []string) bool { return r.HBA != nil && slices.Equal(r.HBA, lines) }

// IsHBA reports whether PostgreSQL has accepted these lines. nil differs from an empty list.
func (g LastGood) IsHBA(lines []string) bool {
	return (g.HBA == nil) == (lines == nil) && slices.Equal(g.HBA, lines)
}

// Equal reports whether g and other have the same settings.
func (g LastGood) Equal(other LastGood) bool {
	return g.ClusterUID == other.ClusterUID && g.IsHBA(other.HBA) && maps.Equal(g.Parameters, other.Parameters) &&
		maps.Equal(g.InEffect, other.InEffect) && maps.Equal(g.AtStart, other.AtStart) &&
		maps.Equal(g.FailedStart, other.FailedStart) && slices.Equal(g.FailedLibraries, other.FailedLibraries)
}

// ForCluster discards the settings of another cluster.
func (g LastGood) ForCluster(clusterUID string) LastGood {
	if g.ClusterUID == clusterUID {
		return g
	}
	g.ClusterUID = clusterUID
	g.Parameters = nil
	g.HBA = nil
	return g
}

// Reverted returns the values that replace those with which db failed to start. It isn't known which parameter was at
// fault, so all of the spec's values are tried again as soon as one of them is changed.
func (g LastGood) Reverted(db *cluster.DB) map[string]string {
	reverted := map[string]string{}
	for name, value := range g.FailedStart {
		if db.Spec.PGParameters[name] != value {
			return nil
		}
		reverted[name], _ = g.fallback(name)
	}
	return reverted
}

// fallback returns the value that replaces the one in FailedStart, or false if the parameter is omitted.
func (g LastGood) fallback(name string) (value string, isSet bool) {
	if name == preloadedLibraries {
		return omitLibraries(g.FailedStart[name], g.FailedLibraries), true
	}
	return g.lastUsed(name)
}

// lastUsed returns the value with which the instance has last started, or false if the parameter was not set.
func (g LastGood) lastUsed(name string) (value string, isSet bool) {
	if value, isSet = g.InEffect[name]; !isSet {
		value, isSet = g.AtStart[name]
	}
	return value, isSet
}

// revert replaces the values in params with which db failed to start.
func (g LastGood) revert(params map[string]string, db *cluster.DB) {
	for name := range g.Reverted(db) {
		delete(params, name)
		if value, isSet := g.fallback(name); isSet {
			params[name] = value
		}
	}
}

// StartedWith records that PostgreSQL starts with config.
func (g LastGood) StartedWith(config Config) LastGood {
	g.AtStart = Reported(config.Parameters, nil)
	return g
}

// AfterStart records that db is running. inEffect has the current values of the parameters that wait for a restart.
func (g LastGood) AfterStart(db *cluster.DB, inEffect map[string]string) LastGood {
	reverted := g.Reverted(db)
	if len(reverted) == 0 {
		g.FailedStart = nil
		g.FailedLibraries = nil
	}

	previous := g.InEffect
	g.InEffect = map[string]string{}
	maps.Copy(g.InEffect, inEffect)
	for name, value := range previous {
		if _, isReverted := reverted[name]; isReverted {
			g.InEffect[name] = value
		}
	}
	return g
}

// AfterFailedStart records that db failed to start with config, and so reverts values that it had never started with:
// those that have waited for a restart, unless TLS is at fault, and those that the error message concerns. Other values
// stay, because they are in effect already, and the failure may have any cause. If there is nothing further to revert,
// the parameters were not the cause, and the spec's values are tried again.
func (g LastGood) AfterFailedStart(db *cluster.DB, config Config, message string) LastGood {
	isTLSFailure := postgresql.IsTLSFailure(message)
	var suspects []string
	for name, value := range g.InEffect {
		if config.Parameters[name] != value && !isTLSFailure {
			suspects = append(suspects, name)
		}
	}
	for _, name := range Changed(g.AtStart, config.Parameters) {
		_, hasWaited := g.InEffect[name]
		if g.AtStart != nil && !hasWaited && g.concerns(message, name, config.Parameters[name]) {
			suspects = append(suspects, name)
		}
	}
	suspects = slices.DeleteFunc(suspects, func(name string) bool { return !mayRevert(name) })
	libraries := g.blamedLibraries(config, message)
	if len(libraries) > 0 {
		suspects = append(suspects, preloadedLibraries)
	}
	if reverted := g.Reverted(db); len(suspects) > 0 && !isTLSFailure {
		suspects = append(suspects, cluster.SortedKeys(reverted)...)
		if _, isReverted := reverted[preloadedLibraries]; isReverted {
			libraries = append(libraries, g.FailedLibraries...)
		}
	}

	g.FailedLibraries = libraries
	g.FailedStart = map[string]string{}
	for _, name := range suspects {
		g.FailedStart[name] = db.Spec.PGParameters[name]
	}
	return g
}

// concerns reports whether the error of a start names the parameter or quotes its value, which may be a directory. A
// certificate and its key work only together, so an error of either concerns all their parameters, provided that the
// instance has started with a named certificate before. A self-signed one is no fallback.
func (g LastGood) concerns(message, name, value string) bool {
	if isCertificate(name) {
		namesCertificate := strings.Contains(message, "server certificate") || strings.Contains(message, "private key")
		return namesCertificate && UsesTLS(g.AtStart) && NamesCertificate(g.AtStart)
	}
	isQuoted := strings.Contains(message, `"`+value+`"`) || strings.Contains(message, `"`+value+`/`)
	return strings.Contains(message, name) || (value != "" && isQuoted)
}

// userParameters returns the parameters that users want. It returns a warning for each rejected value, and replaces
// or omits that value unless it has no fallback.
func (r Renderer) userParameters() (map[string]string, []Warning) {
	desired := DesiredParameters(r.DB, r.InitParameters)
	params := maps.Clone(desired)
	var warnings []Warning
	for _, name := range cluster.SortedKeys(params) {
		reason, rejected := r.Rejected.Parameter(name, params[name])
		if !rejected {
			continue
		}
		warnings = append(warnings, Warning{Parameter: name, Reason: "PostgreSQL rejects it: " + reason})
		if HasNoFallback(name, desired) {
			continue
		}
		delete(params, name)
		if value, isSet := r.LastGood.Replacement(name); isSet {
			params[name] = value
		}
	}
	return params, warnings
}

// omitUnknownNames removes the parameters that PostgreSQL doesn't know from the configuration of a reload. A reload
// skips an invalid value, but applies nothing if a name is unknown (ProcessConfigFileInternal in guc.c).
func (r Renderer) omitUnknownNames(config Config) {
	for name, refusal := range r.Rejected.Parameters {
		if refusal.UnknownName {
			delete(config.Parameters, name)
		}
	}
}

// UserHBA is a value of pgHBA. Lines is nil if that is not set.
type UserHBA struct{ Lines []string }

// userHBA returns the user's lines for pg_hba.conf; nil selects the default lines.
//
// One invalid line keeps PostgreSQL from starting, and makes a reload ignore the whole file. So untried lines are
// omitted from a start, and applied once the instance runs. If it rejects them, it keeps the rules that it has, as
// PostgreSQL does. Any other instance gets the lines before the invalid one. Their meaning doesn't depend on the lines
// that follow, so they admit nobody whom the user didn't want to admit (protocol.md K36).
func (r Renderer) userHBA() []string {
	desired := r.DB.Spec.PGHBA
	rejected := r.Rejected.IsHBA(desired)
	switch {
	case desired == nil:
		return nil
	case rejected && r.Instance.Running && r.RunningHBA != nil:
		return r.RunningHBA.Lines
	case rejected:
		return slices.Clip(desired[:min(r.Rejected.HBAIndex, len(desired))])
	case r.Instance.Running || r.LastGood.IsHBA(desired):
		return desired
	default:
		return []string{} // unlike nil, this admits no user until a reload has applied the untried lines
	}
}
