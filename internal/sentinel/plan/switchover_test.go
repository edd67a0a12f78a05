package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestWhatEndsThePreparationOfASwitchover(t *testing.T) {
	begun := func(cause cluster.SwitchoverCause) func(*stage) {
		return func(s *stage) {
			serving(s)
			s.Switchover = &cluster.Switchover{ID: "1", Attempt: "1", ClusterUID: "c", Master: "m", Target: "a", Phase: cluster.Preparing, Timeout: time.Minute, Cause: cause}
			s.keeper(s.m, func(k *keeperSight) {
				k.info.Handover = &cluster.Handover{Attempt: "1", Prepared: true, Position: 1000}
			})
			if cause == "" {
				s.Request = &cluster.SwitchoverRequest{ID: "1", ClusterUID: "c", Master: "m"}
			}
		}
	}
	hangs := func(s *stage) { s.settings.SwitchoverOnDegraded = true; s.hasDisk(s.m, cluster.DiskStalled) }
	cuts := func(s *stage) bool { return s.preparing(s.m, s.a, s.Switchover, 0) }
	ends := func(s *stage) bool {
		cuts(s)
		return slices.ContainsFunc(s.out.Events, func(e event.Event) bool { return e.Code == event.SwitchoverFailed })
	}
	disconnected := func(s *stage) bool {
		cuts(s)
		return slices.ContainsFunc(s.out.Ext, func(w ExtWrite) bool { return w.Name == cluster.ExtPlanned })
	}
	ask(t, []question{
		{name: "an operator's goes on", ready: begun(""), ask: ends, want: false, turns: []turn{
			{"until the request is withdrawn", func(s *stage) { s.Request = nil }},
		}, same: []turn{
			{"to another standby when the first one fails", func(s *stage) { s.a.Status.Healthy = false }},
			{"also when a disk takes no more writes, as long as the master serves", hangs},
		}},
		{name: "one that leaves a slow disk goes on", ready: begun(cluster.CauseDegradedDisk), ask: ends, want: false, turns: []turn{
			{"not when its target fails; the next one is planned anew", func(s *stage) { s.a.Status.Healthy = false }},
			{"not when that takes no more writes, since there will be no checkpoint", hangs},
		}},
		{name: "it is on record that clients were disconnected for a planned one", ready: func(s *stage) {
			begun(cluster.CauseDegradedDisk)(s)
			s.Planned = &cluster.PlannedSwitchover{ID: "1"}
		}, ask: disconnected, want: true, turns: []turn{
			{"not for another one", func(s *stage) { s.Planned.ID = "0" }},
		}},
	})
}

// A request outlives its leader, and may be tried again by the next one. What
// the old master's keeper did the first time says nothing of the second.
func TestWhatWasDoneForAnotherAttemptDoesNotCount(t *testing.T) {
	db := &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{KeeperUID: "k1"}}
	stopped := &cluster.Handover{Attempt: "a1", Stopped: true, Position: 10}
	p := &pass{mem: Memory{keepers: map[string]keeperSight{"k1": {info: cluster.KeeperInfo{Handover: stopped}}}}}
	for attempt, want := range map[string]*cluster.Handover{"a1": stopped, "a2": nil} {
		if got := p.reportedHandover(db, &cluster.Switchover{ID: "request", Attempt: attempt}); got != want {
			t.Errorf("in attempt %s the keeper has done %+v, want %+v", attempt, got, want)
		}
	}
}
