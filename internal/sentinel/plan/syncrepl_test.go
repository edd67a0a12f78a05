package plan

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

func TestWhoIsInSync(t *testing.T) {
	ready := func(s *stage) {
		s.m.Status.SynchronousStandbys = nil
		s.says(s.m).SynchronousStandbys = []string{"a", "b"}
		s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
	}
	known := func(s *stage) bool {
		return slices.Contains(s.knownInSync(s.m, s.m.Spec.SynchronousStandbys, nil), "a")
	}
	old := func(s *stage) {
		ready(s)
		s.keeper(s.m, old017)
		s.sight(s.m, func(d *dbSight) { d.generationFirst = 1000 })
	}
	lost := func(s *stage) { s.progress["a"] = cluster.Replayed{LostFrom: 1001} }
	ask(t, []question{
		{name: "one that the master reports", sync: true, ready: ready, ask: known, want: true, turns: []turn{
			{"without a report", func(s *stage) { s.keeper(s.m, silent) }},
			{"by a sick master", func(s *stage) { s.says(s.m).Healthy = false }},
			{"by a report of an earlier generation", func(s *stage) { s.says(s.m).Generation-- }},
			{"by a look at an earlier list", func(s *stage) { s.says(s.m).SyncGeneration-- }},
			{"of others only", func(s *stage) { s.says(s.m).SynchronousStandbys = []string{"b"} }},
			{"not waited for", func(s *stage) { s.m.Spec.SynchronousStandbys = []string{"b"} }},
			{"that receives nothing", func(s *stage) { s.says(s.a).ReceiverUp = false }},
			{"that is silent, so another one answers to its name", func(s *stage) { s.keeper(s.a, silent) }},
			{"that lost WAL, before it is written down", func(s *stage) { lost(s); s.proveAgain = true }},
			{"that has not regained what it lost", func(s *stage) { s.progress["a"] = cluster.Replayed{LostFrom: 1002} }},
		}, same: []turn{
			{"that has regained it", lost},
			{"of 0.17, which doesn't tell", func(s *stage) { s.keeper(s.a, old017); s.says(s.a).ReceiverUp = false }},
		}},
		{name: "one that a master of 0.17 reports", sync: true, ready: old, ask: known, want: true, turns: []turn{
			{"before its generation was seen", func(s *stage) { s.sight(s.m, func(d *dbSight) { d.generationFirst = 0 }) }},
			{"that was not as far then", func(s *stage) { s.sight(s.m, func(d *dbSight) { d.generationFirst = 1001 }) }},
			{"that is sick", func(s *stage) { s.says(s.a).Healthy = false }},
			{"that has gone", func(s *stage) { delete(s.cd.DBs, "a") }},
			{"that is silent", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { old017(k); silent(k) }) }},
		}},
	})
}

func TestWhoIsWaitedForNoMore(t *testing.T) {
	streams := func(s *stage) {
		s.Now += s.settings.FailInterval.Duration
		s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
	}
	hopeless := func(s *stage) bool { return s.isHopeless("a", s.m) }
	cutOff := func(s *stage) {
		s.says(s.a).ReceiverUp = false
		s.sight(s.a, func(d *dbSight) { d.cutOff, d.cutOffSince = true, cutAt })
	}
	missing := func(s *stage) { s.sight(s.a, func(d *dbSight) { d.missing, d.missingSince = true, cutAt }) }
	alone := func(then ...func(*stage)) func(*stage) {
		return func(s *stage) {
			for _, f := range then {
				f(s)
			}
			s.says(s.b).ReceiverUp = false
		}
	}
	leaving := func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Draining = true }) }
	stopping := func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Stopping = true }) }
	doubted := func(s *stage) { s.says(s.m).UnverifiedStandbys = []string{"a"} }
	two := func(s *stage) { s.settings.MinSynchronousStandbys = 2 }
	ask(t, []question{
		{name: "one that streams", sync: true, ready: streams, ask: hopeless, want: false, turns: []turn{
			{"gone", func(s *stage) { delete(s.cd.DBs, "a") }},
			{"sick", func(s *stage) { s.a.Status.Healthy = false }},
			{"with a sick keeper", func(s *stage) { s.cd.Keepers["ka"].Status.Healthy = false }},
			{"failed by an operator", func(s *stage) { s.forced["ka"] = true }},
			{"of another system", func(s *stage) { s.a.Status.SystemID = "2" }},
			{"in need of a copy", func(s *stage) { s.says(s.a).Forked = true }},
			{"sick, and behind its generation", func(s *stage) {
				s.a.Generation++
				s.a.Status.Healthy = false
				s.sight(s.a, func(d *dbSight) { d.unappliedSince = s.Now })
			}},
			{"cut off for long", func(s *stage) { cutOff(s); s.Now++ }},
			{"sent nothing for long", missing},
			{"leaving", leaving},
			{"stopping", stopping},
			{"in doubt", doubted},
		}, same: []turn{
			{"behind its generation", func(s *stage) { s.a.Generation++; s.sight(s.a, func(d *dbSight) { d.unappliedSince = s.Now }) }},
			{"cut off for as long as failInterval", func(s *stage) { cutOff(s); s.Now = cutAt + s.settings.FailInterval.Duration }},
			{"cut off as the other one is", alone(cutOff)},
			{"of 0.17, which doesn't tell what it receives", func(s *stage) { cutOff(s); s.keeper(s.a, old017) }},
			{"sent nothing for a moment", func(s *stage) { missing(s); s.Now = cutAt + missingLimit }},
			{"sent nothing, never in sync yet", func(s *stage) {
				missing(s)
				s.m.Status.SynchronousStandbys = nil
				s.Now = cutAt + s.settings.SleepInterval.Duration
			}},
			{"sent nothing as the other one", alone(missing)},
			{"leaving where two are asked for", func(s *stage) { leaving(s); two(s) }},
			{"in doubt without another one", alone(doubted)},
		}},
		{name: "who can confirm commits", sync: true, ready: streams, ask: func(s *stage) bool { return s.canConfirmCommits(s.a, s.m) }, want: true, turns: []turn{
			{"never synchronous", func(s *stage) { s.cd.Keepers["ka"].Status.CanBeSynchronousReplica = new(bool) }},
			{"receiving nothing", func(s *stage) { s.says(s.a).ReceiverUp = false }},
			{"without a report", func(s *stage) { s.keeper(s.a, silent) }},
			{"sent nothing", missing},
			{"leaving", leaving},
			{"stopping", stopping},
			{"in doubt", doubted},
			{"on another timeline", func(s *stage) { s.m.Status.TimelineID = 2 }},
		}, same: []turn{{"saying that it may", func(s *stage) { can := true; s.cd.Keepers["ka"].Status.CanBeSynchronousReplica = &can }}}},
	})
}

func TestAStandbyThatIsBackIsEnoughAgain(t *testing.T) {
	noMaster := func(s *stage) { s.cd.Keepers["ka"].Status.CanBeMaster = new(bool) }
	ask(t, []question{
		{name: "one in sync, one to take its place", sync: true, ready: func(s *stage) {
			s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
		}, ask: func(s *stage) bool { return s.replacedIsBack(s.m, []string{"a", "b"}, []string{"a"}) }, want: true, turns: []turn{
			{"both are asked for", func(s *stage) { s.settings.MaxSynchronousStandbys = 2 }},
			{"it is hopeless", func(s *stage) { s.a.Status.Healthy = false }},
			{"it has just lost the master", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.missing, d.missingSince = true, s.Now }) }},
			{"only the other one can be master", noMaster},
		}, same: []turn{
			{"the only one that can be master is far behind", func(s *stage) { noMaster(s); s.m.Status.XLogPos = 1000 + mostBehind }},
		}},
		{name: "two in sync, one is enough", sync: true, ready: func(s *stage) {
			s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
		}, ask: func(s *stage) bool { return s.replacedIsBack(s.m, []string{"a", "b", "c"}, []string{"a", "b"}) }, want: true, same: []turn{
			{"also when one of them is hopeless", func(s *stage) { s.a.Status.Healthy = false }},
		}},
	})
}

// With none that can be master listed, the master's death would leave no DB to elect.
func TestWhoIsListedToFollowTheMaster(t *testing.T) {
	behind := func(bytes wal.LSN) func(*stage) { return func(s *stage) { s.m.Status.XLogPos = 1000 + bytes } }
	listed := func(prev, want []string) func(*stage) bool {
		return func(s *stage) bool { return slices.Equal(s.chooseSync(s.m, prev), want) }
	}
	onlyB := func(s *stage) {
		s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
		s.cd.Keepers["ka"].Status.CanBeMaster = new(bool)
	}
	ask(t, []question{
		{name: "it is added when it is close", sync: true, ready: func(s *stage) { onlyB(s); behind(nearlyThere - 1)(s) }, ask: listed([]string{"a"}, []string{"a", "b"}), want: true, turns: []turn{
			{"it would hold up writes", behind(nearlyThere)},
		}},
		{name: "with an empty list it is the first, however far behind", sync: true, ready: func(s *stage) { onlyB(s); behind(nearlyThere)(s) }, ask: listed(nil, []string{"b"}), want: true, turns: []turn{
			{"either can be master", func(s *stage) { s.cd.Keepers["ka"].Status.CanBeMaster = nil }},
		}},
	})
}

func TestCommitsDoNotWaitForAStandbyToCatchUp(t *testing.T) {
	const far = 1000 + mostBehind + 1
	flushed := func(a, b wal.LSN) func(*stage) {
		return func(s *stage) { s.says(s.m).Flushed = map[string]wal.LSN{"a": a, "b": b} }
	}
	ready := func(s *stage) {
		s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
		s.says(s.m).XLogPos = far
		flushed(1000, far)(s)
	}
	overtaken := func(listed, known []string) func(*stage) bool {
		return func(s *stage) bool { return s.isOvertaken("a", listed, known, s.m) }
	}
	next := func(s *stage) bool { return slices.Equal(s.chooseSync(s.m, []string{"b"}), []string{"b"}) }
	ask(t, []question{
		{name: "another one takes its place", sync: true, ready: ready, ask: overtaken([]string{"a"}, nil), want: true, turns: []turn{
			{"not when it is close itself", flushed(1001, far)},
			{"not one that lags too", flushed(1000, far-nearlyThere-1)},
			{"not one that has lost the master", func(s *stage) { s.says(s.b).ReceiverUp = false }},
			{"not before the master has reported", func(s *stage) { s.keeper(s.m, silent) }},
			{"not by the word of a master of 0.17, which does not say how far each is", func(s *stage) { s.keeper(s.m, old017) }},
		}, same: []turn{{"also one that has nearly caught up", flushed(1000, far-nearlyThere)}}},
		{name: "it leaves the list when enough others are in sync", sync: true, ready: ready, ask: overtaken([]string{"a", "b"}, []string{"b"}), want: true, turns: []turn{
			{"where two are asked for it stays", func(s *stage) { s.settings.MinSynchronousStandbys = 2 }},
			{"also when the other one has just lost the master", func(s *stage) { s.sight(s.b, func(d *dbSight) { d.missing, d.missingSince = true, s.Now }) }},
			{"or can't return", func(s *stage) { s.b.Status.Healthy = false }},
		}},
		{name: "until then the first list stays, so that one of it could succeed the new master", sync: true, ready: ready, ask: overtaken([]string{"a", "b"}, nil), want: false},
		{name: "it is not added beside one in sync", sync: true, ready: func(s *stage) { ready(s); s.settings.MaxSynchronousStandbys = 2 }, ask: next, want: true, turns: []turn{
			{"before it is close", flushed(1001, far)},
			{"unless two are asked for", func(s *stage) { s.settings.MinSynchronousStandbys = 2 }},
		}},
	})
}

func TestNobodyInSyncIsNotEnough(t *testing.T) {
	s := newStage(true)
	s.settings.MaxSynchronousStandbys = 1
	if s.replacedIsBack(s.m, []string{"a", "b"}, nil) {
		t.Error("the newcomers go though nobody is in sync")
	}
}

func TestADoubtedStandbyThatHasGoneIsNotTold(t *testing.T) {
	s := newStage(true)
	s.m.Spec.SynchronousStandbys, s.says(s.m).UnverifiedStandbys = []string{"gone", "a"}, []string{"gone", "a"}
	if s.tellDoubted(s.m); len(s.out.Waiting) != 1 || s.out.Waiting[0].DB != "a" {
		t.Errorf("told: %+v", s.out.Waiting)
	}
}

func TestOneThatCanBeMasterStaysListed(t *testing.T) {
	ask(t, []question{
		{name: "of two in sync, one to stay", sync: true, ready: func(s *stage) {
			s.says(s.a).ReceiverUp, s.says(s.b).ReceiverUp = true, true
			s.cd.Keepers["ka"].Status.CanBeMaster = new(bool)
			// On a busy master each seems to lag until it has reported after it.
			s.m.Status.XLogPos = 1000 + 2*nearlyThere
		}, ask: func(s *stage) bool {
			return slices.Equal(s.chooseSync(s.m, []string{"a", "b"}), []string{"b"})
		}, want: true, turns: []turn{
			{"both are asked for", func(s *stage) { s.settings.MaxSynchronousStandbys = 2 }},
			{"it is hopeless", func(s *stage) { s.b.Status.Healthy = false }},
			{"either can be master", func(s *stage) { s.cd.Keepers["ka"].Status.CanBeMaster = nil }},
		}},
	})
}
