package sentinel

import (
	"errors"
	"reflect"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// maxVerdictDelay is how long the leader postpones new verdicts while it has decisions to write, or once a change of
// master has begun. Publishing the verdicts would delay the next decision. After this delay the operator needs to know
// what the leader waits for.
const maxVerdictDelay = 5 * time.Second

// updateVerdicts schedules a heartbeat if the leader's verdicts have changed. writes is true if the leader has a
// decision to write for st.
//
// That decision takes precedence, and so does a change of master that may be beginning. But in a slow store the leader
// may always have a decision, because the positions are outdated by the time they are written. So the verdicts are
// postponed for at most maxVerdictDelay.
func (s *Sentinel) updateVerdicts(st *store.State, now mono.Time, writes bool) {
	isBusy := writes || masterMayChange(st.View)
	switch {
	case !isBusy:
		s.session.verdictsDueAt = 0
	case s.session.verdictsDueAt.IsZero():
		s.session.verdictsDueAt = now.Add(maxVerdictDelay)
	}
	if now < s.session.verdictsDueAt {
		s.reconcileAt = min(s.reconcileAt, s.session.verdictsDueAt)
		return
	}
	if writes {
		s.session.verdictsDueAt = 0 // the next decision has precedence again
	}

	s.publishVerdicts(st, now)
}

// publishVerdicts is updateVerdicts without any delay.
func (s *Sentinel) publishVerdicts(st *store.State, now mono.Time) {
	verdicts, wake := plan.Verdicts(s.input(st, now), s.evidence)
	if failed := s.session.failedWrites; failed.persist() && verdicts != nil {
		verdicts.Candidates = nil
		verdicts.WhyNoCandidate = "the leading sentinel can't write to the store: " + failed.last.Error()
	}
	if !reflect.DeepEqual(verdicts, s.session.verdicts) {
		s.session.verdicts = verdicts
		s.heartbeat.dueAt = s.opts.Clock()
	}
	if wake != 0 {
		s.reconcileAt = min(s.reconcileAt, wake)
	}
}

// failedWrites has the leader's consecutive failures to write a decision. A store may accept heartbeats and yet refuse
// the cluster data, for its size or for lack of a permission, and no failover is possible then.
type failedWrites struct {
	count int
	last  error
}

// persist reports whether a retry has failed too.
func (f failedWrites) persist() bool { return f.count > 1 }

// recordFailedWrite takes the promise of a failover back if the failure persists. A conflict is no failure.
func (s *Sentinel) recordFailedWrite(st *store.State, err error) {
	if errors.Is(err, store.ErrConflict) {
		return
	}
	s.session.failedWrites = failedWrites{count: s.session.failedWrites.count + 1, last: err}
	if s.session.failedWrites.persist() {
		s.publishVerdicts(st, s.opts.Clock())
		s.publishProblems([]event.Event{{Code: event.LeaderCannotWrite, Why: err.Error()}})
	}
}

// masterMayChange reports whether the proxies are fenced, or a keeper suspects the master.
func masterMayChange(v cluster.View) bool {
	for _, suspicion := range v.Suspicions {
		if suspicion.Concerns(v.Data) {
			return true
		}
	}
	return v.Data.IsFenced()
}
