package ctl

import (
	"context"
	"errors"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// Phases that only stolonctl distinguishes, before and after those of the sentinel.
const (
	phaseSubmitted     cluster.SwitchoverPhase = "submitted"     // no sentinel has accepted the operation yet
	phaseSynchronizing cluster.SwitchoverPhase = "synchronizing" // commits wait for a synchronous standby
	phaseEnded         cluster.SwitchoverPhase = "ended"
)

// phaseNames has the names of the phases in the output.
var phaseNames = map[cluster.SwitchoverPhase]string{
	phaseSubmitted:      "submit",
	cluster.Preparing:   "prepare",
	cluster.Pausing:     "hooks",
	cluster.Draining:    "drain",
	cluster.Stopping:    "stop",
	cluster.Replaying:   "replay",
	cluster.Electing:    "promote",
	cluster.RollingBack: "roll back",
	phaseSynchronizing:  "sync",
}

// A phaseLog prints the duration of each phase of a switchover when it ends.
type phaseLog struct {
	env     *env
	start   time.Time
	current cluster.SwitchoverPhase
	since   time.Time       // when current began
	result  *cluster.Result // nil until the sentinel has reported it
}

func newPhaseLog(e *env) *phaseLog {
	now := e.Now()
	return &phaseLog{env: e, start: now, current: phaseSubmitted, since: now}
}

// execution returns how to execute a switchover or a demotion so that l prints its phases.
func (l *phaseLog) execution(op cluster.Operation) execution {
	return execution{
		op:         op,
		timeout:    switchoverProgressTimeout,
		timeoutErr: errors.New("no sentinel reported its end in time"),
		done:       l.observe,
	}
}

// observe records the progress, and reports whether the switchover has ended.
func (l *phaseLog) observe(p store.Progress) bool {
	if p.Result != nil {
		l.result = p.Result
		l.enter(phaseEnded)
	} else if p.Phase != "" {
		l.enter(p.Phase)
	}
	return l.result != nil
}

// enter prints the duration of the current phase and begins the next one, unless both are the same.
func (l *phaseLog) enter(next cluster.SwitchoverPhase) {
	if next == l.current {
		return
	}
	now := l.env.Now()
	l.env.printf("%-10s %6.3f s\n", phaseNames[l.current], now.Sub(l.since).Seconds())
	l.current, l.since = next, now
}

// total returns the duration of the phases that have ended.
func (l *phaseLog) total() time.Duration { return l.since.Sub(l.start) }

// awaitCommits waits until the new master can acknowledge commits, or ctx ends. It returns the master as it was last
// read, or nil if it could not be read.
func awaitCommits(ctx context.Context, e *env, phases *phaseLog) (master *cluster.DB) {
	defer phases.enter(phaseEnded)

	// The first intervals are short, because they limit the precision of the printed duration.
	for range pollWithBackoff(ctx, 20*time.Millisecond, time.Second) {
		if cd, err := e.readRawData(); err == nil && cd != nil {
			master = cd.Master()
		}
		if master == nil || !master.Status.CommitsWait {
			break
		}
		phases.current = phaseSynchronizing
	}
	return master
}
