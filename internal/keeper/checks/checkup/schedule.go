package checkup

import (
	"maps"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	interval = time.Minute
	// retryInterval follows a checkup that the instance didn't answer, or that has found a problem whose repair
	// "stolonctl status" should show at once. It also follows a change of the parameters, so that the checkup doesn't
	// coincide with the reload, or with the change of master that has caused it.
	retryInterval = 5 * time.Second
)

// schedule decides when a checkup is due. The zero value has one due at once.
type schedule struct {
	dueAt      mono.Time
	parameters map[string]string // as they were last observed

	// These describe the instance that was checked last.
	pid       int
	primary   bool
	hasAsides bool
}

// hasten makes a checkup due within retryInterval.
func (s *schedule) hasten(now mono.Time) { s.dueAt = min(s.dueAt, now.Add(retryInterval)) }

// observe reports whether the instance must be checked now, and then assumes that it is.
func (s *schedule) observe(o postgresql.Observation, now mono.Time) (isDue bool) {
	if o.Queried && !maps.Equal(o.FileParameters, s.parameters) {
		s.parameters = o.FileParameters
		s.hasten(now)
	}

	restarted := o.Queried && o.PID != s.pid
	promoted := o.Queried && o.Primary && !s.primary // some facts exist only on a primary
	if restarted || promoted {
		s.pid = o.PID
		s.primary = o.Primary
	}
	isDue = restarted || promoted || now >= s.dueAt || o.HasAsides != s.hasAsides
	s.hasAsides = o.HasAsides
	return isDue
}
