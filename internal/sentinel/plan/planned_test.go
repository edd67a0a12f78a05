package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// serving has clients forwarded to m, which a and b follow closely.
func serving(s *stage) {
	s.cd.Proxy.Spec.MasterDBUID = "m"
	for _, db := range []*cluster.DB{s.a, s.b} {
		s.says(db).ReceiverUp = true
		s.sight(db, func(d *dbSight) { d.keepsUp = true })
	}
}

// hasDisk gives the db's keeper a disk in that state since the start of the sentinel's machine.
func (s *stage) hasDisk(db *cluster.DB, state cluster.DiskState) {
	s.keeper(db, func(k *keeperSight) { k.info.DegradedDisks = []cluster.DegradedDisk{{Path: "/data", State: state}} })
	if s.mem.degraded == nil {
		s.mem.degraded = map[string]time.Duration{}
	}
	s.mem.degraded[db.Spec.KeeperUID] = 0
}

func (s *stage) prefers(db *cluster.DB, by int) {
	s.keeper(db, func(k *keeperSight) { k.info.Priority = cluster.DefaultPriority + by })
}

// begins reports whether the pass begins one switchover, for that cause, and does nothing else.
func begins(cause cluster.SwitchoverCause) func(*stage) bool {
	return func(s *stage) bool {
		only := s.planSwitchover(s.m)
		var begun []cluster.SwitchoverCause
		for _, w := range s.out.Ext {
			if st, ok := w.Value.(cluster.Switchover); ok {
				begun = append(begun, st.Cause)
			}
		}
		return only && slices.Equal(begun, []cluster.SwitchoverCause{cause})
	}
}

func TestWhenAMasterLeavesItsDisk(t *testing.T) {
	on := func(state cluster.DiskState) func(*stage) {
		return func(s *stage) {
			serving(s)
			s.settings.SwitchoverOnDegraded = true
			s.hasDisk(s.m, state)
		}
	}
	after := func(r cluster.PlannedSwitchover, rest time.Duration) func(*stage) {
		return func(s *stage) {
			r.ClusterUID = "c"
			s.Planned, s.mem.planned.since, s.Now = &r, cutAt, cutAt+rest
		}
	}
	left := cluster.PlannedSwitchover{Cause: cluster.CauseDegradedDisk, Disconnected: true}
	behind := func(s *stage) { s.a.Status.XLogPos, s.b.Status.XLogPos = 999, 999 }
	replaced := func(s *stage) bool { return s.planSwitchover(s.m) && s.cd.Keepers["km"].Status.ForceFail }
	ask(t, []question{
		{name: "it leaves a slow one", ready: on(cluster.DiskSlow), ask: begins(cluster.CauseDegradedDisk), want: true, turns: []turn{
			{"not unless that is asked for", func(s *stage) { s.settings.SwitchoverOnDegraded = false }},
			{"not for a moment's slowness", func(s *stage) { s.mem.degraded["km"] = s.Now - s.settings.FailInterval.Duration }},
			{"not to other slow disks", func(s *stage) { s.hasDisk(s.a, cluster.DiskSlow); s.hasDisk(s.b, cluster.DiskSlow) }},
			{"not again on the same day", after(left, plannedRest)},
		}, same: []turn{
			{"on the next day", after(left, plannedRest+1)},
			{"soon after an operator has moved the master", after(cluster.PlannedSwitchover{Disconnected: true}, time.Minute)},
			{"whatever was done in a cluster before this one", func(s *stage) { after(left, time.Minute)(s); s.Planned.ClusterUID = "old" }},
			{"to a standby that has yet to receive a little", behind},
			{"to another standby when the first one can't take over", func(s *stage) { s.says(s.a).ReceiverUp = false }},
		}},
		{name: "it is replaced when a disk takes no writes", ready: on(cluster.DiskStalled), ask: replaced, want: true, turns: []turn{
			{"not by a standby that lacks its last commits", behind},
			{"not for some minutes after it has left another disk", after(left, retryRest)},
		}, same: []turn{
			{"a disk that refuses writes is as bad", on(cluster.DiskFailing)},
			{"then it is, as no client can write", after(left, retryRest+1)},
		}},
		{name: "a synchronous standby has every commit, whatever else the master wrote", sync: true, ready: func(s *stage) { on(cluster.DiskStalled)(s); behind(s) }, ask: replaced, want: true},
		{name: "a keeper whose disks were never slow is good", ask: func(s *stage) bool { return s.hasGoodDisks("ka") }, want: true, turns: []turn{
			{"not one with a slow disk", func(s *stage) { s.hasDisk(s.a, cluster.DiskSlow) }},
			{"nor within an hour after that", func(s *stage) { s.mem.recovered = map[string]time.Duration{"ka": cutAt}; s.Now = cutAt + calmFor }},
		}, same: []turn{{"but then", func(s *stage) { s.mem.recovered = map[string]time.Duration{"ka": cutAt}; s.Now = cutAt + calmFor + 1 }}}},
		{name: "the sentinel failed the keeper for its disk", ready: func(s *stage) {
			after(cluster.PlannedSwitchover{Cause: cluster.CauseDegradedDisk, Keeper: "km", Disconnected: true, Failed: true}, time.Minute)(s)
		}, ask: func(s *stage) bool { return s.wasFailedForDisk("km") }, want: true, turns: []turn{
			{"it had only moved the master", func(s *stage) { s.Planned.Failed = false }},
			{"it was another keeper", func(s *stage) { s.Planned.Keeper = "ka" }},
			{"that was a while ago, and an operator has now", func(s *stage) { s.Now++ }},
		}},
	})
}

func TestWhyNobodyTakesOverFromABadDisk(t *testing.T) {
	for _, tt := range []struct {
		name string
		is   func(*stage)
		want string
	}{
		{"alone", func(s *stage) { delete(s.cd.Keepers, "ka"); delete(s.cd.Keepers, "kb") }, "there is no other keeper"},
		{"for a reason that is none of the keepers'", func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "" }, "the master is not ready; see stolonctl status"},
		{"for a reason each", func(s *stage) { s.hasDisk(s.a, cluster.DiskSlow) }, "a disk of keeper ka is degraded too, or was within the last hour; keeper kb may lack the last commits"},
	} {
		s := newStage(false)
		serving(s)
		tt.is(s)
		if got := s.whyNoSuccessor(s.m); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

// preferring has b, and after it a, preferred to the master in the window that the spec names.
func preferring(s *stage) {
	serving(s)
	s.Now, s.Wall = 12*time.Hour, time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	s.settings.FailbackWindow = "02:00-04:00"
	s.prefers(s.a, 1)
	s.prefers(s.b, 2)
}

func TestWhenTheMasterReturnsToThePreferredKeeper(t *testing.T) {
	ask(t, []question{
		{name: "it returns", ready: preferring, ask: begins(cluster.CauseFailback), want: true, turns: []turn{
			{"not on the day on which it was moved", func(s *stage) {
				s.Planned, s.mem.planned.since = &cluster.PlannedSwitchover{ClusterUID: "c", Disconnected: true}, s.Now
			}},
		}},
		{name: "to the most preferred keeper", ready: preferring, ask: func(s *stage) bool { return s.returnsTo(s.m) == s.b }, want: true, turns: []turn{
			{"unless nobody asked for that", func(s *stage) { s.settings.FailbackWindow = "" }},
			{"or it is another time of day", func(s *stage) { s.Wall = s.Wall.Add(time.Hour) }},
			{"or it can't have the master", func(s *stage) { s.cd.Keepers["kb"].Status.CanBeMaster = new(bool) }},
			{"or its disks were slow within the hour", func(s *stage) { s.mem.recovered = map[string]time.Duration{"kb": s.Now - calmFor} }},
			{"or it has lost the master", func(s *stage) { s.sight(s.b, func(d *dbSight) { d.keepsUp = false }) }},
			{"or it had until some minutes ago", func(s *stage) { s.sight(s.b, func(d *dbSight) { d.keepsUpSince = s.Now - settledAfter }) }},
		}},
		{name: "a standby keeps up", ready: serving, ask: func(s *stage) bool { return s.mem.keepsUp(s.cd, s.says(s.a)) }, want: true, turns: []turn{
			{"it does not answer", func(s *stage) { s.says(s.a).Healthy = false }},
			{"it receives nothing", func(s *stage) { s.says(s.a).ReceiverUp = false }},
			{"it is far behind", func(s *stage) { s.says(s.m).XLogPos = 1001 + mostBehind + 1 }},
			{"there is no master", func(s *stage) { s.cd.Cluster.Status.Master = "" }},
		}, same: []turn{
			{"as far as is allowed", func(s *stage) { s.says(s.m).XLogPos = 1001 + mostBehind }},
		}},
	})
}

func TestOnlyOneSwitchoverBeginsAtATime(t *testing.T) {
	scheduled := func(s *stage) {
		preferring(s)
		s.Scheduled = &cluster.ScheduledSwitchover{ClusterUID: "c", Master: "m", At: s.Wall}
	}
	dropped := func(why string) func(*stage) bool {
		return func(s *stage) bool {
			s.planSwitchover(s.m)
			return slices.ContainsFunc(s.out.Events, func(e event.Event) bool {
				return e.Code == event.ScheduledSwitchoverDropped && strings.Contains(e.Why, why)
			})
		}
	}
	ask(t, []question{
		{name: "the scheduled one first", ready: scheduled, ask: begins(cluster.CauseScheduled), want: true, turns: []turn{
			{"which waits for its time", func(s *stage) { s.Scheduled.At = s.Wall.Add(1) }},
		}},
		{name: "what could not begin in time is dropped", ready: func(s *stage) { scheduled(s); s.Scheduled.At = s.Wall.Add(-cluster.MaxScheduleDelay - 1) }, ask: dropped("no sentinel could begin it within 10m"), want: true},
		{name: "and so is one for another master", ready: func(s *stage) { scheduled(s); s.Scheduled.Master = "a" }, ask: dropped("the master has changed"), want: true},
		{name: "it is wanted until it is put off", ready: scheduled, ask: func(s *stage) bool { return s.isWanted(&cluster.Switchover{Cause: cluster.CauseScheduled}) }, want: true, turns: []turn{
			{"to later", func(s *stage) { s.Scheduled.At = s.Wall.Add(time.Hour) }},
			{"for good", func(s *stage) { s.Scheduled = nil }},
			{"or an operator asks for another one now", func(s *stage) { s.Request = &cluster.SwitchoverRequest{} }},
		}},
		{name: "after an operator's, the master stays for a day", ready: preferring, ask: func(s *stage) bool { s.restAfterRequest(s.m, &cluster.Switchover{}); return len(s.out.Ext) == 1 }, want: true, turns: []turn{
			{"which needs no record where it never returns", func(s *stage) { s.settings.FailbackWindow = "" }},
			{"not after the sentinel failed its keeper for a disk", func(s *stage) {
				s.Planned, s.mem.planned.since = &cluster.PlannedSwitchover{Failed: true, Keeper: "km"}, s.Now
			}},
		}},
		{name: "also after a scheduled one", ready: preferring, ask: func(s *stage) bool {
			s.restAfterRequest(s.m, &cluster.Switchover{Cause: cluster.CauseScheduled})
			return len(s.out.Ext) == 1
		}, want: true},
		{name: "one that the sentinel began by itself has a record already", ready: preferring, ask: func(s *stage) bool {
			s.restAfterRequest(s.m, &cluster.Switchover{Cause: cluster.CauseFailback})
			return len(s.out.Ext) == 0
		}, want: true},
	})
}

// With synchronous replication only a listed standby can be elected, so the next master is listed
// first (doc/protocol.md S20, W4).
func TestTheNextMasterIsListedFirst(t *testing.T) {
	asked := func(s *stage) {
		preferring(s)
		s.prefers(s.b, 0)
		s.Request = &cluster.SwitchoverRequest{Target: "kb"}
	}
	never := func(db string) func(*stage) {
		return func(s *stage) { s.cd.Keepers["k"+db].Status.CanBeSynchronousReplica = new(bool) }
	}
	is := func(db string) func(*stage) bool {
		return func(s *stage) bool {
			next := s.nextMaster(s.m)
			return next == nil && db == "" || next != nil && next.UID == db
		}
	}
	slow := func(s *stage) {
		serving(s)
		s.settings.SwitchoverOnDegraded = true
		s.hasDisk(s.m, cluster.DiskSlow)
		s.m.Spec.SynchronousStandbys, s.m.Status.SynchronousStandbys = []string{"a"}, []string{"a"}
		s.prefers(s.b, 2)
	}
	ask(t, []question{
		{name: "the one that an operator names", sync: true, ready: asked, ask: is("b"), want: true, turns: []turn{
			{"unless commits can't wait for it", never("b")},
		}, same: []turn{
			{"also at a scheduled time", func(s *stage) {
				s.Request, s.Scheduled = nil, &cluster.ScheduledSwitchover{Target: "kb", At: s.Wall}
			}},
			{"until the switchover is over", func(s *stage) { s.Request, s.Switchover = nil, &cluster.Switchover{Target: "b"} }},
		}},
		{name: "no other one in its place", sync: true, ready: func(s *stage) { asked(s); never("b")(s) }, ask: is(""), want: true},
		{name: "the preferred one, which the master returns to", sync: true, ready: preferring, ask: is("b"), want: true, turns: []turn{
			{"not on the day on which it was moved", func(s *stage) { s.Planned = &cluster.PlannedSwitchover{} }},
		}, same: []turn{
			{"as long as the scheduled one is for later", func(s *stage) { s.Scheduled = &cluster.ScheduledSwitchover{Target: "ka", At: s.Wall.Add(1)} }},
		}},
		{name: "from a slow disk to the standby that has every commit, whatever is preferred", sync: true, ready: slow, ask: is("a"), want: true, turns: []turn{
			{"unless its disks are slow too", func(s *stage) { s.hasDisk(s.a, cluster.DiskSlow) }},
			{"or the master's takes no writes, so that no other list can come into force", func(s *stage) { s.hasDisk(s.m, cluster.DiskStalled) }},
		}},
		{name: "then to another one", sync: true, ready: func(s *stage) { slow(s); s.hasDisk(s.a, cluster.DiskSlow) }, ask: is("b"), want: true, turns: []turn{
			{"whose disks are well", func(s *stage) { s.hasDisk(s.b, cluster.DiskSlow) }},
			{"and that commits can wait for", never("b")},
		}},
		{name: "one that could take over", sync: true, ready: serving, ask: func(s *stage) bool { return s.mayBeListed(s.b, s.m) }, want: true, turns: []turn{
			{"never master", func(s *stage) { s.cd.Keepers["kb"].Status.CanBeMaster = new(bool) }},
			{"never synchronous", never("b")},
			{"of 0.17", func(s *stage) { s.keeper(s.b, old017) }},
		}},
		{name: "it takes the place of another one", sync: true, ready: asked, ask: func(s *stage) bool { return slices.Equal(s.listNextMaster([]string{"a"}, s.m), []string{"b"}) }, want: true, turns: []turn{
			{"not before the master has reported", func(s *stage) { s.keeper(s.m, silent) }},
		}},
		{name: "where commits wait for none it has no place", sync: true, ready: asked, ask: func(s *stage) bool { return len(s.listNextMaster(nil, s.m)) == 0 }, want: true},
	})
}

// No sentinel moves the master again soon, by its own clock.
func TestSinceWhenAPlannedSwitchoverIsOver(t *testing.T) {
	for _, tt := range []struct {
		name  string
		is    func(*View)
		anew  bool
		state cluster.SwitchoverPhase
	}{
		{"nothing has happened since", func(*View) {}, false, ""},
		{"clients have been disconnected for it", func(v *View) { v.Planned.Disconnected = true }, true, cluster.Cutting},
		{"it is still under way", func(v *View) { v.Switchover = &cluster.Switchover{} }, true, ""},
		{"it is another one", func(v *View) { v.Planned.ID = "2" }, true, ""},
	} {
		v := View{Planned: &cluster.PlannedSwitchover{ID: "1"}}
		var first, then Memory
		first.observePlanned(Memory{}, v, time.Hour)
		tt.is(&v)
		then.observePlanned(first, v, 2*time.Hour)
		if anew := then.planned.since == 2*time.Hour; anew != tt.anew || then.planned.phase != tt.state {
			t.Errorf("%s: %+v, want that the time counts anew: %t", tt.name, then.planned, tt.anew)
		}
	}
	v := onlyDB(nil, 0)
	v.Keepers["k"] = cluster.KeeperInfo{UID: "k", ClusterUID: "c", InfoUID: "1"}
	mem := Observe(Observe(Memory{}, v, time.Second, true), v, 2*time.Second, true)
	if len(mem.recovered)+len(mem.degraded) > 0 {
		t.Errorf("disks that were always well are remembered as slow: %v, %v", mem.degraded, mem.recovered)
	}
}
