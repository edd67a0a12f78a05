package conf

import (
	"maps"
	"reflect"

	"stolon/internal/cluster"
)

// Rollout tracks the changes of one setting that users control. A new value is Untried until PostgreSQL accepts or
// rejects it. While the desired value is a rejected one, the last good value stays in use, so a mistake in the cluster
// spec doesn't take the instance down.
//
// A Rollout is immutable, like every type in this file: methods return an updated copy.
type Rollout[T any] struct {
	// LastGood is the last value that PostgreSQL accepted. It is valid if HasLastGood is true.
	LastGood    T    `json:"lastGood"`
	HasLastGood bool `json:"hasLastGood"`
	// Rejected is the last value that PostgreSQL rejected, or nil.
	Rejected *Rejection[T] `json:"rejected,omitempty"`
}

// Rejection is a value that PostgreSQL has rejected.
type Rejection[T any] struct {
	Value  T      `json:"value"`
	Reason string `json:"reason,omitempty"`
	// Index is the position of the first invalid element, if Value is a list.
	Index int `json:"index,omitempty"`
}

// RolloutStatus is PostgreSQL's verdict on a value.
type RolloutStatus int

// The verdicts on a value.
const (
	Untried RolloutStatus = iota
	Good
	Rejected
)

// Status returns the verdict on value. A nil slice differs from an empty one.
func (r Rollout[T]) Status(value T) RolloutStatus {
	switch {
	case r.Rejected != nil && reflect.DeepEqual(r.Rejected.Value, value):
		return Rejected
	case r.HasLastGood && reflect.DeepEqual(r.LastGood, value):
		return Good
	default:
		return Untried
	}
}

// Resolve returns the value to use for desired. It returns false if desired was rejected and there is no good value.
func (r Rollout[T]) Resolve(desired T) (T, bool) {
	if r.Status(desired) == Rejected {
		return r.LastGood, r.HasLastGood
	}
	return desired, true
}

// Accept records that PostgreSQL has accepted value.
func (r Rollout[T]) Accept(value T) Rollout[T] {
	if r.Status(value) == Rejected {
		r.Rejected = nil
	}
	r.LastGood, r.HasLastGood = value, true
	return r
}

// Reject records a rejection. It can be that of the last good value, after an upgrade of PostgreSQL.
func (r Rollout[T]) Reject(rejection Rejection[T]) Rollout[T] {
	if r.Status(rejection.Value) == Good {
		r = r.withoutLastGood()
	}
	r.Rejected = &rejection
	return r
}

func (r Rollout[T]) withoutLastGood() Rollout[T] { return Rollout[T]{Rejected: r.Rejected} }

func (r Rollout[T]) withoutRejection() Rollout[T] {
	r.Rejected = nil
	return r
}

// ParameterRollouts holds a Rollout for each parameter, by name.
type ParameterRollouts map[string]Rollout[string]

// LastGood returns the last good value of each parameter that has one.
func (p ParameterRollouts) LastGood() map[string]string {
	values := map[string]string{}
	for name, rollout := range p {
		if rollout.HasLastGood {
			values[name] = rollout.LastGood
		}
	}
	return values
}

// Accept records that PostgreSQL has accepted these parameters. No others have a good value afterwards.
func (p ParameterRollouts) Accept(params map[string]string) ParameterRollouts {
	next := p.transform(Rollout[string].withoutLastGood)
	for name, value := range params {
		next[name] = next[name].Accept(value)
	}
	return next
}

// Reject records that PostgreSQL has rejected these parameters.
func (p ParameterRollouts) Reject(rejected map[string]Refusal) ParameterRollouts {
	next := ParameterRollouts{}
	maps.Copy(next, p)
	for name, r := range rejected {
		next[name] = next[name].Reject(Rejection[string]{Value: r.Value, Reason: r.Reason})
	}
	return next
}

// resolve replaces each rejected value by the last good one, or omits the parameter, and returns a warning for it.
func (p ParameterRollouts) resolve(desired map[string]string) (map[string]string, []Warning) {
	resolved := map[string]string{}
	var warnings []Warning
	for _, name := range cluster.SortedKeys(desired) {
		rollout := p[name]
		if value, ok := rollout.Resolve(desired[name]); ok {
			resolved[name] = value
		}
		if rollout.Status(desired[name]) == Rejected {
			reason := "PostgreSQL rejects it: " + rollout.Rejected.Reason
			warnings = append(warnings, Warning{Parameter: name, Reason: reason})
		}
	}
	return resolved, warnings
}

// transform returns a new map with the results of f. It omits empty ones.
func (p ParameterRollouts) transform(f func(Rollout[string]) Rollout[string]) ParameterRollouts {
	next := ParameterRollouts{}
	for name, rollout := range p {
		if rollout = f(rollout); rollout != (Rollout[string]{}) {
			next[name] = rollout
		}
	}
	return next
}

// Rollouts holds the rollouts of an instance, one for each way in which PostgreSQL can reject a setting.
type Rollouts struct {
	// ClusterUID is the cluster whose settings Parameters and HBA refer to.
	ClusterUID string `json:"clusterUID"`
	// Parameters tracks the validation of pgParameters, before a start or after a reload.
	Parameters ParameterRollouts `json:"parameters,omitempty"`
	// Startup tracks the parameters that wait for a restart. Only a start shows whether a valid value works, as with
	// too large a shared_buffers, and that start may be the one after a crash. The good value is the one in effect.
	Startup ParameterRollouts `json:"startup,omitempty"`
	// HBA tracks pgHBA, which is nil while it is not set.
	HBA Rollout[[]string] `json:"hba"`
}

// ForCluster discards the good values of another cluster's settings.
func (r Rollouts) ForCluster(clusterUID string) Rollouts {
	if r.ClusterUID != clusterUID {
		r.ClusterUID = clusterUID
		r.Parameters = r.Parameters.transform(Rollout[string].withoutLastGood)
		r.HBA = r.HBA.withoutLastGood()
	}
	return r
}

// Durable returns the part that outlives the keeper process. The next one validates rejected settings again, because
// it may use another version of PostgreSQL.
func (r Rollouts) Durable() Rollouts {
	r.Parameters = r.Parameters.transform(Rollout[string].withoutRejection)
	r.HBA = r.HBA.withoutRejection()
	return r
}

// Equal reports whether r and other record the same verdicts.
func (r Rollouts) Equal(other Rollouts) bool {
	equal := func(a, b Rollout[string]) bool { return reflect.DeepEqual(a, b) }
	sameParameters := maps.EqualFunc(r.Parameters, other.Parameters, equal) &&
		maps.EqualFunc(r.Startup, other.Startup, equal)
	return sameParameters && r.ClusterUID == other.ClusterUID && reflect.DeepEqual(r.HBA, other.HBA)
}

// Reverted returns the values that replace those with which db failed to start. It isn't known which parameter was
// at fault, so all are tried again as soon as one of them is changed.
func (r Rollouts) Reverted(db *cluster.DB) map[string]string {
	reverted := map[string]string{}
	for name, rollout := range r.Startup {
		if rollout.Rejected == nil {
			continue
		}
		if rollout.Status(db.Spec.PGParameters[name]) != Rejected {
			return nil
		}
		reverted[name] = rollout.LastGood
	}
	return reverted
}

// RetryStartup makes the next start try the desired values again.
func (r Rollouts) RetryStartup() Rollouts {
	r.Startup = r.Startup.transform(Rollout[string].withoutRejection)
	return r
}

// AfterStart records that db is running. inEffect has the current values of the parameters that wait for a restart.
func (r Rollouts) AfterStart(db *cluster.DB, inEffect map[string]string) Rollouts {
	startup := ParameterRollouts{}.Accept(inEffect)
	for name := range r.Reverted(db) {
		startup[name] = r.Startup[name]
	}
	r.Startup = startup
	return r
}

// AfterFailedStart records that db failed to start with config, and rejects the values that it had never started
// with. If config had the good values already, they were not the cause, and the desired ones are tried again.
func (r Rollouts) AfterFailedStart(db *cluster.DB, config Config) Rollouts {
	r = r.RetryStartup()
	for name, rollout := range r.Startup {
		if !Managed(name) && config.Parameters[name] != rollout.LastGood {
			// An empty value stands for a parameter that was removed from the spec.
			rollout.Rejected = &Rejection[string]{Value: db.Spec.PGParameters[name]}
			r.Startup[name] = rollout
		}
	}
	return r
}
