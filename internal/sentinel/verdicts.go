package sentinel

import (
	"reflect"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// maxVerdictDelay is how long the verdicts stay as they are once a change of master has begun. Their publication would
// delay the leader's next decision. If the change takes longer, the operator needs to know why.
const maxVerdictDelay = 5 * time.Second

// updateVerdicts schedules a heartbeat if the leader's verdicts have changed. The leader must have nothing to write
// for st.
func (s *Sentinel) updateVerdicts(st *store.State, now mono.Time) {
	switch {
	case !masterMayChange(st.View):
		s.session.verdictsDueAt = 0
	case s.session.verdictsDueAt.IsZero():
		s.session.verdictsDueAt = now.Add(maxVerdictDelay)
	}
	if now < s.session.verdictsDueAt {
		s.reconcileAt = min(s.reconcileAt, s.session.verdictsDueAt)
		return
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
