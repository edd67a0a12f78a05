package sentinel

import (
	"reflect"
	"time"

	"stolon/internal/cluster"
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

	verdicts, wake := plan.Verdicts(s.input(st, now), s.evidence)
	if !reflect.DeepEqual(verdicts, s.session.verdicts) {
		s.session.verdicts = verdicts
		s.heartbeat.dueAt = s.opts.Clock()
	}
	if wake != 0 {
		s.reconcileAt = min(s.reconcileAt, wake)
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
