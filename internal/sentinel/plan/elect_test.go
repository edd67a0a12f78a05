package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

func TestWhoMayBeElected(t *testing.T) {
	heir := func(s *stage) {
		s.elected()
		rep := s.says(s.a)
		rep.TimelineID, rep.TimelinesHistory = 2, []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 999}}
	}
	returning := func(s *stage) {
		s.elected()
		s.Election.Previous, s.Election.SynchronousStandbys = "b", []string{"a"}
		s.Election.Route, s.Election.AllCut, s.cd.Proxy.Generation = 3, true, 3
	}
	ask(t, []question{
		{name: "the record of an election", ready: (*stage).elected, ask: func(s *stage) bool { return s.validElection(s.m) != nil }, want: true, turns: []turn{
			{"none", func(s *stage) { s.Election = nil }},
			{"of another cluster", func(s *stage) { s.Election.ClusterUID = "other" }},
			{"of another db", func(s *stage) { s.Election.DB = "a" }},
			{"of another generation", func(s *stage) { s.Election.Generation++ }},
			{"of a db that is new", func(s *stage) { delete(s.old.DBs, "m") }},
		}},
		{name: "an heir", sync: true, ready: heir, ask: func(s *stage) bool { return s.followedNewMaster(s.a, s.m) }, want: true, turns: []turn{
			{"without an election", func(s *stage) { s.Election = nil }},
			{"without a report", func(s *stage) { s.keeper(s.a, silent) }},
			{"unheard since the cut", func(s *stage) { s.keeper(s.a, unheardSinceTheCut) }},
			{"never heard", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.proven = false }) }},
			{"of a master that was seen on its timeline", func(s *stage) { s.m.Status.TimelineID = 2 }},
			{"without a history", func(s *stage) { s.says(s.a).TimelinesHistory = nil }},
			{"from another timeline", func(s *stage) { s.says(s.a).TimelinesHistory[0].TimelineID = 3 }},
			{"that is at the switch", func(s *stage) { s.says(s.a).XLogPos = 999 }},
		}},
		{name: "a standby of the election that followed", sync: true, ready: func(s *stage) { s.elected(); s.a.Status.TimelineID = 2 }, ask: func(s *stage) bool { return s.followedUnseen(s.a, s.m) }, want: true, turns: []turn{
			{"without an election", func(s *stage) { s.Election = nil }},
			{"unheard since the cut", func(s *stage) { s.keeper(s.a, unheardSinceTheCut) }},
			{"not listed", func(s *stage) { s.Election.SynchronousStandbys = []string{"b"} }},
			{"that did not follow", func(s *stage) { s.a.Status.TimelineID = 1 }},
		}},
		{name: "the master of before", sync: true, ready: returning, ask: func(s *stage) bool { return s.mayReturn(s.b, s.m) }, want: true, turns: []turn{
			{"another one", func(s *stage) { s.Election.Previous = "other" }},
			{"on another timeline", func(s *stage) { s.b.Status.TimelineID = 2 }},
			{"unheard since the cut", func(s *stage) { s.keeper(s.b, unheardSinceTheCut) }},
			{"in need of a copy", func(s *stage) { s.says(s.b).Forked = true }},
			{"without an election", func(s *stage) { s.Election = nil }},
			{"of an election without standbys", func(s *stage) { s.Election.SynchronousStandbys = nil }},
			{"for one that a silent proxy may lead to", func(s *stage) { s.Election.AllCut = false }},
			{"for one that clients were forwarded to", func(s *stage) { s.Election.Routed = true }},
			{"for one that a sentinel of 0.17 may have forwarded clients to", func(s *stage) { s.cd.Proxy.Generation = 4 }},
		}},
		{name: "a standby of the timeline before", ready: func(s *stage) { s.m.Status.TimelineID = 2 }, ask: func(s *stage) bool { return s.neverFollowed(s.a, s.m) }, want: true, turns: []turn{
			{"an old master", func(s *stage) { s.a.Spec.Role = cluster.RoleMaster }},
			{"one that followed", func(s *stage) { s.a.Status.TimelineID = 2 }},
			{"of one earlier", func(s *stage) { s.a.Status.TimelineID = 0 }},
			{"of a master that nobody has seen promoted", func(s *stage) { s.sight(s.m, func(d *dbSight) { d.last = nil }) }},
		}},
		{name: "able", ask: func(s *stage) bool { return s.isPromotable(s.a) }, want: true, turns: []turn{
			{"sick", func(s *stage) { s.a.Status.Healthy = false }},
			{"behind its generation", func(s *stage) { s.a.Generation++ }},
			{"never master", func(s *stage) { s.cd.Keepers["ka"].Status.CanBeMaster = new(bool) }},
		}},
	})
}

func TestACandidateOfASynchronousMaster(t *testing.T) {
	candidate := func(s *stage) bool { return slices.Contains(s.candidates(s.m), s.a) }
	ask(t, []question{
		{name: "in sync", sync: true, ask: candidate, want: true, turns: []turn{
			{"marked as forked", func(s *stage) { s.Forked = []string{"a"} }},
			{"sick", func(s *stage) { s.a.Status.Healthy = false }},
			{"in doubt", func(s *stage) { s.says(s.m).UnverifiedStandbys = []string{"a"} }},
			{"with lost WAL", func(s *stage) { s.progress["a"] = cluster.Replayed{LostFrom: 1} }},
			{"not waited for", func(s *stage) { s.m.Spec.SynchronousStandbys = []string{"b"} }},
			{"not known in sync", func(s *stage) { s.m.Status.SynchronousStandbys = []string{"b"} }},
			{"on another timeline", func(s *stage) { s.m.Status.TimelineID = 2 }},
			{"of another system", func(s *stage) { s.a.Status.SystemID = "2" }},
		}, same: []turn{{"far behind", func(s *stage) { s.m.Status.XLogPos += soMuch }}}},
		{name: "asynchronous", ask: candidate, want: true, turns: []turn{
			{"far behind", func(s *stage) { s.m.Status.XLogPos += soMuch }},
			{"far behind, though it was in sync as long as that was asked for", func(s *stage) {
				s.m.Spec.SynchronousStandbys, s.m.Status.SynchronousStandbys = []string{"a"}, []string{"a"}
				s.m.Status.XLogPos += soMuch
			}},
			{"two timelines behind", func(s *stage) { s.m.Status.TimelineID = 3 }},
			{"where one of the present timeline is", func(s *stage) {
				s.m.Status.TimelineID, s.b.Status.TimelineID = 2, 2
				s.says(s.b).TimelineID = 2
			}},
		}, same: []turn{
			{"a timeline behind", func(s *stage) { s.m.Status.TimelineID = 2 }},
			{"in doubt", func(s *stage) { s.says(s.m).UnverifiedStandbys = []string{"a"} }},
			{"unheard, and far behind when it was last seen", func(s *stage) { s.m.Status.XLogPos += soMuch; s.keeper(s.a, unheardSinceTheCut) }},
			{"still receiving, and far behind", func(s *stage) { s.m.Status.XLogPos += soMuch; s.says(s.a).ReceiverUp = true }},
		}},
	})
}

func TestWhatAnElectionWaitsFor(t *testing.T) {
	elects := func(want ...string) func(*stage) bool {
		return func(s *stage) bool {
			var got []string
			for _, db := range s.comparableCandidates([]*cluster.DB{s.a, s.b}, s.m.Spec.SynchronousReplication) {
				got = append(got, db.UID)
			}
			return slices.Equal(got, want)
		}
	}
	at := func(after time.Duration) func(*stage) { return func(s *stage) { s.Now = cutAt + after } }
	late := newStage(false).reportDeadline() - cutAt
	bUnheard := func(after time.Duration) func(*stage) {
		return func(s *stage) { s.keeper(s.b, unheardSinceTheCut); s.Now = cutAt + after }
	}
	aUnheard := func(after time.Duration) func(*stage) {
		return func(s *stage) { s.keeper(s.a, unheardSinceTheCut); s.Now = cutAt + after }
	}
	recovers := func(seen wal.LSN, after time.Duration) func(*stage) {
		return func(s *stage) {
			s.says(s.b).ReplayPos = 0
			s.sight(s.b, func(d *dbSight) { d.replay.position = seen })
			s.Now = cutAt + after
		}
	}
	ask(t, []question{
		{name: "nobody, once all have reported", ask: elects("a", "b"), want: true, turns: []turn{
			{"one still receives", func(s *stage) { s.says(s.a).ReceiverUp = true }},
			{"one still replays", func(s *stage) { s.says(s.b).ReplayPos = 999 }},
			{"one still receives until the last moment", func(s *stage) { s.says(s.a).ReceiverUp = true; s.Now = cutAt + finalWait }},
		}, same: []turn{
			{"one receives for too long", func(s *stage) { s.says(s.a).ReceiverUp = true; s.Now = cutAt + finalWait + 1 }},
			{"all is replayed to the byte", func(s *stage) { s.says(s.a).ReplayPos = 1000 }},
			{"0.17 does not tell what it replays", func(s *stage) { s.keeper(s.a, old017); s.says(s.a).ReplayPos = 0 }},
		}},
		{name: "one that was behind", ready: bUnheard(finalWait + 1), ask: elects("a"), want: true, turns: []turn{
			{"for a moment", at(finalWait)},
		}, same: []turn{{"not for ever", at(time.Hour)}}},
		{name: "one that was ahead", ready: aUnheard(finalWait + 1), ask: elects(), want: true, turns: []turn{
			{"unless it was pinged in vain", func(s *stage) {
				s.mem.deathProbe.asked = map[string]time.Duration{"ka": cutAt}
				s.Now = cutAt + pingTimeout + 1
			}},
		}, same: []turn{{"until the last moment", at(late)}}},
		{name: "both that were ahead, though one was pinged in vain", ready: aUnheard(finalWait + pingTimeout), ask: func(s *stage) bool {
			s.keeper(s.b, unheardSinceTheCut)
			return len(s.comparableCandidates([]*cluster.DB{s.a, s.b, s.m}, false)) == 0 // m stands for a third one
		}, want: true, same: []turn{
			{"the second", func(s *stage) { s.mem.deathProbe.asked = map[string]time.Duration{"kb": cutAt} }},
		}, turns: []turn{
			{"not when both were", func(s *stage) { s.mem.deathProbe.asked = map[string]time.Duration{"ka": cutAt, "kb": cutAt} }},
		}},
		{name: "not for ever", ready: aUnheard(late + 1), ask: elects("b"), want: true},
		{name: "nobody who may be behind, with synchronous replication", sync: true, ready: aUnheard(finalWait + 1), ask: elects("b"), want: true, turns: []turn{
			{"for a moment", at(finalWait)},
		}},
		{name: "one that recovers and was ahead", ready: recovers(1002, finalWait+1), ask: elects(), want: true, same: []turn{{"until the last moment", at(late)}}},
		{name: "not one that recovers and was as far", ready: recovers(1001, finalWait+1), ask: elects("a"), want: true, turns: []turn{{"for a moment", at(finalWait)}}},
		{name: "one that recovers is taken as it is in the end", ready: recovers(1002, late+1), ask: elects("a", "b"), want: true, turns: []turn{
			{"but not when it is down", func(s *stage) { s.says(s.b).Healthy = false }},
		}},
		{name: "never one that recovers, with synchronous replication", sync: true, ready: recovers(1002, late+1), ask: elects("a"), want: true},
		{name: "one whose copy confirmed more", sync: true, ready: func(s *stage) { s.says(s.m).Replayed = map[string]wal.LSN{"b": 1002}; s.Now = cutAt + finalWait + 1 }, ask: elects("a"), want: true, turns: []turn{
			{"as much", func(s *stage) { s.says(s.m).Replayed["b"] = 1001 }},
			{"which says nothing without synchronous replication", func(s *stage) { s.m.Spec.SynchronousReplication = false }},
			{"by a master that can't be asked", func(s *stage) { s.keeper(s.m, silent) }},
			{"by a keeper of 0.17", func(s *stage) { s.keeper(s.b, old017) }},
		}},
		{name: "a standby that is down is not taken for a copy of another", sync: true, ready: func(s *stage) {
			s.says(s.m).Replayed = map[string]wal.LSN{"b": 1002} // after b's last report
			s.keeper(s.b, unheardSinceTheCut)
			s.Now = cutAt + late + 1
		}, ask: func(s *stage) bool { return elects("a")(s) && len(s.out.Waiting) == 0 }, want: true, turns: []turn{
			{"that has reported since is one", func(s *stage) { s.keeper(s.b, func(k *keeperSight) { k.since = cutAt }) }},
		}},
	})
}

func TestAFailedMasterThatLivesIsHeardOut(t *testing.T) {
	failed := func(s *stage) {
		s.forced["km"], s.mem.forced = true, map[string]time.Duration{"km": cutAt}
		s.says(s.a).ReceiverUp = true
		s.m.Status.XLogPos = 1001
	}
	soon := 2 * newStage(false).settings.SleepInterval.Duration
	both := func(edit func(*stage, *cluster.DB)) func(*stage) {
		return func(s *stage) { edit(s, s.a); edit(s, s.b) }
	}
	ask(t, []question{
		{name: "its last WAL is waited for", ready: failed, ask: func(s *stage) bool { return s.stillSends(s.m, s.a) }, want: true, turns: []turn{
			{"not failed by an operator", func(s *stage) { s.forced = nil }},
			{"with synchronous replication", func(s *stage) { s.m.Spec.SynchronousReplication = true }},
			{"for too long", func(s *stage) { s.Now = cutAt + lastWALWait + 1 }},
			{"unheard since the cut", func(s *stage) { s.keeper(s.m, unheardSinceTheCut) }},
			{"to nobody", func(s *stage) { s.says(s.a).ReceiverUp = false }},
			{"when it has arrived", func(s *stage) { s.a.Status.XLogPos = 1001 }},
		}, same: []turn{
			{"until the last moment", func(s *stage) { s.Now = cutAt + lastWALWait }},
			{"longer when a switchover was tried", func(s *stage) { s.Now = cutAt + lastWALWait + 1; s.mem.handover.since = cutAt + 1 }},
			{"from one that no longer tells where it is", func(s *stage) { s.a.Status.XLogPos = 1001; s.says(s.m).Healthy = false }},
		}},
		{name: "a standby that seems to lag is looked at again", ready: failed, ask: func(s *stage) bool { return s.mayCatchUp(s.m) }, want: true, turns: []turn{
			{"not failed by an operator", func(s *stage) { s.mem.forced = nil }},
			{"nor on a machine that has just started", func(s *stage) { s.mem.forced, s.Now = nil, time.Second }},
			{"for too long", func(s *stage) { s.Now = cutAt + soon + 1 }},
			{"with synchronous replication", func(s *stage) { s.m.Spec.SynchronousReplication = true }},
			{"none that can be master", both(func(s *stage, db *cluster.DB) { s.cd.Keepers[db.Spec.KeeperUID].Status.CanBeMaster = new(bool) })},
			{"none of its timeline", func(s *stage) { s.m.Status.TimelineID = 2 }},
			{"none that is not marked", func(s *stage) { s.Forked = []string{"a", "b"} }},
		}, same: []turn{{"until the last moment", func(s *stage) { s.Now = cutAt + soon }}}},
	})
}

func TestWhenAMasterIsReplaced(t *testing.T) {
	late := func(s *stage) {
		s.m.Generation++
		s.Now = 10 * time.Hour
		s.cd.Proxy.Spec.MasterDBUID = "m"
	}
	ask(t, []question{
		{name: "a master in order", sync: true, ask: func(s *stage) bool { return s.masterFailed(s.m) != "" }, want: false, turns: []turn{
			{"sick", func(s *stage) { s.m.Status.Healthy = false }},
			{"with lost WAL", func(s *stage) { s.progress["m"] = cluster.Replayed{LostFrom: 1} }},
			{"that never came to serve", func(s *stage) { late(s); s.m.Status.CurrentGeneration = 0 }},
			{"that does not become one", func(s *stage) { late(s); s.cd.Proxy.Spec.MasterDBUID = "" }},
		}, same: []turn{
			{"that serves and does not apply a change", late},
			{"with lost WAL, which nobody vouches for", func(s *stage) {
				s.m.Spec.SynchronousReplication = false
				s.progress["m"] = cluster.Replayed{LostFrom: 1}
			}},
		}},
		{name: "who can be master is to return as it is", sync: true, ask: func(s *stage) bool { return strings.Contains(s.whyNoCandidates(s.m), "ka (restarted") }, want: false, turns: []turn{
			{"who can't is not", func(s *stage) { s.cd.Keepers["ka"].Status.CanBeMaster = new(bool) }},
		}, same: []turn{{"who says that it can", func(s *stage) { can := true; s.cd.Keepers["ka"].Status.CanBeMaster = &can }}}},
		{name: "one that was told to promote and led nobody is marked", ready: (*stage).elected, ask: func(s *stage) bool { s.markForked(s.m, s.a); return len(s.out.Ext) == 1 }, want: true, turns: []turn{
			{"not one of a standby cluster, which makes no timeline", func(s *stage) { s.m.Spec.Role = cluster.RoleStandby }},
			{"not one that clients were led to, and that its successor has followed", func(s *stage) { s.Election.Routed, s.a.Status.TimelineID = true, 2 }},
			{"not one that was elected long ago", func(s *stage) { s.Election = nil }},
		}, same: []turn{
			{"nor one that its successor has not followed, wherever clients were led", func(s *stage) { s.Election.Routed = true }},
			{"nor one that led nobody, though its successor is on a timeline of that number: that may be another's", func(s *stage) { s.a.Status.TimelineID = 2 }},
		}},
		{name: "one running standby that commits can wait for is enough", sync: true, ready: func(s *stage) { s.keeper(s.b, unheardSinceTheCut) }, ask: func(s *stage) bool {
			third := *s.a // which is to be elected
			third.UID = "c"
			return s.awaitsFollowers(&third, s.m)
		}, want: false, turns: []turn{{"but not one whose PostgreSQL is down", func(s *stage) { s.says(s.a).Healthy = false }}}},
		{name: "a standby that commits could wait for has yet to report", sync: true, ready: func(s *stage) { s.keeper(s.b, unheardSinceTheCut) },
			ask: func(s *stage) bool { return s.awaitsFollowers(s.a, s.m) }, want: true, turns: []turn{
				{"it has", func(s *stage) { s.keeper(s.b, func(k *keeperSight) { k.since = cutAt }) }},
				{"for long", func(s *stage) { s.Now += time.Millisecond }},
				{"it is sick", func(s *stage) { s.b.Status.Healthy = false }},
				{"it can't be synchronous", func(s *stage) { s.cd.Keepers["kb"].Status.CanBeSynchronousReplica = new(bool) }},
				{"it is to be elected itself", func(s *stage) { s.a.Status.Healthy, s.a, s.b = false, s.b, s.a }},
				{"it has not answered a ping", func(s *stage) {
					s.keeper(s.b, func(k *keeperSight) { k.since = cutAt - time.Second })
					s.mem.deathProbe.asked = map[string]time.Duration{"kb": cutAt - pingTimeout}
				}},
				{"commits wait for none", func(s *stage) { s.settings.SynchronousReplication = false }},
				{"there are enough others", func(s *stage) { s.settings.MaxSynchronousStandbys = 0 }},
			}},
		{name: "the last resort is told", ready: func(s *stage) { s.m.Status.Healthy = false }, ask: func(s *stage) bool { loss, _ := s.lastResort(s.m); return loss != "" }, want: true, turns: []turn{
			{"while the master lives", func(s *stage) { s.m.Status.Healthy = true }},
			{"when an operator failed it", func(s *stage) { s.forced["km"] = true }},
			{"in a standby cluster", func(s *stage) { s.settings.Role = cluster.RoleStandby }},
			{"when the master has lost acknowledged commits itself, of which more is told", func(s *stage) {
				s.m.Spec.SynchronousReplication = true
				s.progress["m"] = cluster.Replayed{LostFrom: 1}
			}},
			{"without a healthy one", func(s *stage) { s.a.Status.Healthy, s.b.Status.Healthy = false, false }},
			{"without one that has data", func(s *stage) { s.a.Status.CurrentGeneration, s.b.Status.CurrentGeneration = 0, 0 }},
			{"without one that can be master", func(s *stage) {
				s.cd.Keepers["ka"].Status.CanBeMaster, s.cd.Keepers["kb"].Status.CanBeMaster = new(bool), new(bool)
			}},
			{"without one that can follow", func(s *stage) { s.says(s.a).Forked, s.says(s.b).Forked = true, true }},
			{"without one of its history", func(s *stage) { s.a.Status.SystemID, s.b.Status.SystemID = "2", "2" }},
		}, same: []turn{{"also when the master has lost WAL that nobody vouched for", func(s *stage) { s.progress["m"] = cluster.Replayed{LostFrom: 1} }}}},
	})
}
