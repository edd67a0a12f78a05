package plan

import (
	"testing"
	"time"
)

func TestPositionsAreRecordedOnceInASleepInterval(t *testing.T) {
	w := newWorld(t)
	w.play("keeper k1 k2\nproxy p1\ntick 30s")
	at := w.cd.ChangeTime
	w.play("tick 60s")
	if !w.cd.ChangeTime.Equal(at) {
		t.Errorf("written at rest, %s after the last change", w.cd.ChangeTime.Sub(at))
	}
	writes := 0
	for range 30 {
		before := w.cd.ChangeTime
		w.play("write 100 k1 k2\ntick 1s")
		if !w.cd.ChangeTime.Equal(before) {
			writes++
		}
	}
	if writes != 6 {
		t.Errorf("positions that move each second are written %d times in 30 s, want 6, once in 5 s", writes)
	}
	w.play("tick 5s")
	for uid, db := range w.cd.DBs {
		if got, want := db.Status.XLogPos, w.keepers[db.Spec.KeeperUID].position; got != want {
			t.Errorf("recorded position of %s is %d, want %d", uid, got, want)
		}
	}
}

func TestAGenerationMovesOnceWithWhatADBShallBe(t *testing.T) {
	changed := func(s *stage) { s.a.Spec.MaxStandbys++ }
	ask(t, []question{{name: "nothing changes", ready: func(s *stage) { s.old = s.cd.Clone() }, ask: func(s *stage) bool {
		s.bumpGenerations()
		return s.a.Generation == 3
	}, want: false, turns: []turn{
		{"its spec", changed},
		{"it was elected", func(s *stage) { s.pass.elected = &ElectionRecord{DB: "a"} }},
		{"it must prove anew who is in sync", func(s *stage) { s.proveAgain, s.cd.Cluster.Status.Master = true, "a" }},
		{"it has moved already", func(s *stage) { changed(s); s.a.Generation = 3 }},
	}, same: []turn{
		{"another one was elected", func(s *stage) { s.pass.elected = &ElectionRecord{DB: "b"} }},
		{"another one must prove that", func(s *stage) { s.proveAgain = true }},
		{"it is new", func(s *stage) { changed(s); delete(s.old.DBs, "a") }},
	}}})
}

// The record of an election says who may succeed the new master while nobody has seen its
// standbys in sync (doc/protocol.md S11).
func TestTheRecordOfAnElectionIsKeptWhileItIsTrue(t *testing.T) {
	record := func(s *stage) *ElectionRecord {
		r := *s.Election
		s.keepRecords()
		for _, w := range s.out.Ext {
			if w.Name == ExtElection {
				next, _ := w.Value.(ElectionRecord)
				r = next
			}
		}
		return &r
	}
	doubted := func(s *stage) { s.says(s.m).UnverifiedStandbys = []string{"a"} }
	led := func(s *stage) { s.cd.Proxy.Spec.MasterDBUID = "m" }
	ask(t, []question{
		{name: "it is kept", sync: true, ready: (*stage).elected, ask: func(s *stage) bool { return record(s).DB == "m" }, want: true, turns: []turn{
			{"another standby is listed", func(s *stage) { s.m.Spec.SynchronousStandbys = []string{"a"} }},
			{"another client may have confirmed commits in a standby's name", func(s *stage) { led(s); doubted(s) }},
		}, same: []turn{{"while there are no clients whose commits it could have confirmed", doubted}}},
		{name: "clients were forwarded to the new master", sync: true, ready: (*stage).elected, ask: func(s *stage) bool { return record(s).Routed }, want: false, turns: []turn{
			{"they are now", led},
			{"by a sentinel of 0.17, and this one has just disconnected them", func(s *stage) { s.old.Proxy.Spec.MasterDBUID = "m" }},
			{"they were before", func(s *stage) { s.Election.Routed = true }},
		}, same: []turn{{"nor by cluster data without a route", func(s *stage) { s.old.Proxy = nil }}}},
		{name: "commits have always waited for a standby", sync: true, ready: func(s *stage) { s.elected(); s.Election.AlwaysWaited = true }, ask: func(s *stage) bool { return record(s).AlwaysWaited }, want: true, turns: []turn{
			{"PostgreSQL may have taken an old standby for one that confirms, as a keeper of 0.17 allows", func(s *stage) { s.keeper(s.m, old017) }},
		}, same: []turn{
			{"also for a new leader that has yet to hear of the master", func(s *stage) {
				s.keeper(s.m, func(k *keeperSight) { k.proven, k.info.Features = false, nil })
			}},
		}},
	})
}

func TestNothingIsEqualToNothingOnly(t *testing.T) {
	one := 1
	if !equalJSON[int](nil, nil) || equalJSON(nil, &one) || equalJSON(&one, nil) || !equalJSON(&one, &one) {
		t.Error("nil and 1 are taken for each other, or not for themselves")
	}
}

func TestANewLeaderWritesOnce(t *testing.T) {
	w := newWorld(t)
	w.play("keeper k1 k2\nproxy p1\ntick 30s")
	in := w.in()
	if d := Next(in, w.mem); d.Data != nil {
		t.Fatalf("a leader at rest writes: %+v", d.Events)
	}
	in.NewLeader = true
	in.Wall = in.Wall.Add(time.Minute)
	d := Next(in, w.mem)
	if d.Data == nil {
		t.Fatal("a new leader writes nothing")
	}
	empty := newWorld(t).in()
	if empty.NewLeader = true; Next(empty, Memory{}).Data != nil {
		t.Error("a new leader writes though there is nothing yet")
	}
	for uid, k := range d.Data.Keepers {
		if !k.Status.LastHealthyTime.Equal(in.Wall) {
			t.Errorf("keeper %s was last healthy at %s, want now", uid, k.Status.LastHealthyTime)
		}
	}
}
