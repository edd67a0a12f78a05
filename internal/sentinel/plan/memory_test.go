package plan

import (
	"encoding/json"
	"testing"
	"time"

	"stolon/internal/cluster"
)

// sights is a sentinel that looks at a cluster of one keeper with its db.
type sights struct {
	v   View
	mem Memory
	now time.Duration
}

func newSights() *sights {
	s := &sights{v: onlyDB(&cluster.PostgresState{UID: "db", Generation: 1, Healthy: true, XLogPos: 10, ReplayPos: 10}, 0), now: time.Hour}
	s.v.Data.Cluster.Status.Master = "db"
	return s
}

// says has the keeper report, in good health or not.
func (s *sights) says(infoUID string, healthy bool) {
	info := s.v.Keepers["k"]
	st := *info.PostgresState
	st.Healthy = healthy
	info.InfoUID, info.PostgresState = infoUID, &st
	s.v.Keepers["k"] = info
}

// look lets time pass and looks, by a read or at what a watch has delivered.
func (s *sights) look(after time.Duration, read bool) (keeperSight, dbSight) {
	s.now += after
	s.mem = Observe(s.mem, s.v, s.now, read)
	return s.mem.keepers["k"], s.mem.dbs["db"]
}

// Nobody may have been able to report while this sentinel could not read
// (doc/protocol.md S7).
func TestAGapBetweenReadsStartsEachSilenceAnew(t *testing.T) {
	gap := readGap((&cluster.Spec{}).Settings().SleepInterval.Duration)
	for _, tt := range []struct {
		name   string
		first  bool // whether the store was read before
		after  time.Duration
		read   bool
		starts bool
	}{
		{"not before", true, gap, true, false},
		{"a gap", true, gap + 1, true, true},
		{"what a watch delivers is no read", true, gap + 1, false, false},
		{"before the first read there is none", false, gap + 1, true, false},
	} {
		s := newSights()
		s.look(0, tt.first)
		s.says("2", false)
		s.look(time.Second, tt.first)
		s.mem.deathProbe.db = "db"
		s.mem.deathProbe.keeper, s.mem.deathProbe.infoUID = "k", "2"
		seen := s.now
		k, db := s.look(tt.after, tt.read)
		want := seen
		if tt.starts {
			want = s.now
		}
		if k.since != want || k.proven == tt.starts || db.failingSince != want || (s.mem.deathProbe.db == "") != tt.starts {
			t.Errorf("%s: silent since %s (proven %t), failing since %s, a probe into %q; want each since %s", tt.name, k.since, k.proven, db.failingSince, s.mem.deathProbe.db, want)
		}
	}
}

// Nor may anybody have been able to while the store took no writes.
func TestAStoreWithoutWritesStartsEachSilenceAnew(t *testing.T) {
	sleep := (&cluster.Spec{}).Settings().SleepInterval.Duration
	for _, quiet := range []int{1, 3} {
		s := newSights()
		s.v.Newest = 1
		s.look(0, true)
		s.says("2", true)
		s.v.Newest = 2
		s.look(time.Second, true)
		seen := s.now
		for range quiet {
			s.look(sleep, true)
		}
		s.v.Newest = 3
		want := seen
		k, db := s.look(time.Second, true)
		if quiet > 1 {
			want = s.now
		}
		if k.since != want || (db.wellSince == s.now) != (quiet > 1) {
			t.Errorf("after %d looks without a write: silent since %s and well since %s, want silence since %s", quiet, k.since, db.wellSince, want)
		}
	}
}

func TestADeathIsRefutedUntilTheDBIsBack(t *testing.T) {
	for name, master := range map[string]string{"the master": "db", "a standby": "other"} {
		s := newSights()
		s.v.Data.Cluster.Status.Master = master
		s.look(0, true)
		s.says("2", true)
		s.look(time.Second, true)
		k := s.mem.keepers["k"]
		k.dead = true
		s.mem.keepers["k"] = k
		s.says("3", false) // it restarts PostgreSQL
		_, db := s.look(time.Second, true)
		if db.deathRefuted != (master == "db") {
			t.Errorf("%s that gives a sign of life: refuted %t", name, db.deathRefuted)
		}
		was := db.deathRefuted
		if _, db = s.look(time.Second, true); db.deathRefuted != was {
			t.Errorf("%s, a second later: refuted %t", name, db.deathRefuted)
		}
		s.says("4", true)
		if _, db = s.look(time.Second, true); db.deathRefuted {
			t.Errorf("%s that is back counts as refuted", name)
		}
	}
}

func TestWhatAReportShowsOfItsDB(t *testing.T) {
	s := newSights()
	st := s.v.Keepers["k"].PostgresState
	s.v.Data.DBs["db"].Generation = 2
	if _, db := s.look(0, true); db.generationFirst != 0 {
		t.Errorf("a report of the generation before has it begin at %d", db.generationFirst)
	}
	st.Generation = 2
	for range 2 {
		if _, db := s.look(time.Second, true); db.generationFirst != 10 {
			t.Errorf("the generation begins at %d, want 10, where the first report was", db.generationFirst)
		}
		st.XLogPos = 20
	}
	s.says("2", false)
	s.v.Keepers["k"].PostgresState.ReplayPos = 5
	if _, db := s.look(time.Second, true); db.replay.lostFrom != 0 {
		t.Errorf("one in bad health shows a loss from %d on", db.replay.lostFrom)
	}
}

// A keeper that starts waits until a leader has recorded its process.
func TestWhichProcessWaitsForARecord(t *testing.T) {
	s := newSights()
	s.v.Data.Keepers["k"].Status.BootUUID = "before"
	if _, db := s.look(0, true); db.unrecorded {
		t.Error("what may be a corpse's waits")
	}
	s.says("2", false)
	if _, db := s.look(time.Second, true); !db.unrecorded {
		t.Error("another process than the recorded one does not wait")
	}
	if _, db := s.look(time.Minute, true); db.failingSince != s.now {
		t.Errorf("while no sentinel leads it fails since %s, now is %s", db.failingSince, s.now)
	}
}

func TestWhoIsCutOff(t *testing.T) {
	s := newSights()
	if _, db := s.look(0, true); !db.cutOff || db.cutOffSince != s.now {
		t.Errorf("a standby that receives nothing: %+v", db)
	}
	s.v.Keepers["k"].PostgresState.Primary = true
	if _, db := s.look(time.Second, true); db.cutOff {
		t.Errorf("a primary, which receives nothing: %+v", db)
	}
}

func TestWhatProvesThatAKeeperLives(t *testing.T) {
	for _, tt := range []struct {
		name string
		play func(*sights)
		want bool
	}{
		{"not what is there at the first look", func(*sights) {}, false},
		{"a change of it", func(s *sights) { s.says("2", true) }, true},
		{"not that it is there still", func(s *sights) { s.look(time.Second, true) }, false},
	} {
		s := newSights()
		s.look(0, false)
		tt.play(s)
		if k, _ := s.look(time.Second, false); k.proven != tt.want {
			t.Errorf("%s: proven %t", tt.name, k.proven)
		}
	}
	for _, read := range []bool{true, false} {
		s := newSights()
		info, keepers := s.v.Keepers["k"], s.v.Data.Keepers
		s.v.Keepers, s.v.Data.Keepers = map[string]cluster.KeeperInfo{}, nil
		s.look(0, read)
		s.look(time.Second, false)
		s.v.Keepers["k"], s.v.Data.Keepers = info, keepers
		if k, _ := s.look(time.Second, false); k.proven != read {
			t.Errorf("one that appears after a look by a read (%t): proven %t", read, k.proven)
		}
	}
	s := newSights()
	s.v.Keepers["other"] = cluster.KeeperInfo{UID: "other", ClusterUID: "old", InfoUID: "1"}
	info := s.v.Keepers["k"]
	info.ClusterUID = "old"
	s.v.Keepers["k"] = info
	if k, _ := s.look(0, true); k.infoUID != "" || len(s.mem.keepers) != 1 {
		t.Errorf("of what keepers said in another cluster is remembered: %+v", s.mem.keepers)
	}
}

func TestSinceWhenADBFails(t *testing.T) {
	s := newSights()
	if _, db := s.look(0, true); db.failing || db.wellSince != s.now || db.unappliedSince != s.now {
		t.Errorf("at first: %+v", db)
	}
	well := s.now
	s.says("2", true)
	if _, db := s.look(time.Second, true); db.wellSince != well || db.unappliedSince != well || db.failingSince != well {
		t.Errorf("in health: %+v, want everything since %s", db, well)
	}
	s.says("3", false)
	_, db := s.look(time.Second, true)
	began := s.now
	if !db.failing || db.failingSince != began {
		t.Errorf("when it fails: %+v, want that since %s", db, began)
	}
	s.says("4", false)
	if _, db = s.look(time.Second, true); db.failingSince != began || db.wellSince != well {
		t.Errorf("a second later: %+v, want that since %s still", db, began)
	}
	s.v.Switchover = &cluster.Switchover{Master: "other", Phase: cluster.Stopping}
	if _, db = s.look(time.Second, true); db.failingSince != began {
		t.Errorf("while another db is stopped for a switchover: %+v", db)
	}
	s.v.Switchover = &cluster.Switchover{Master: "db", Phase: cluster.Stopping}
	if _, db = s.look(time.Second, true); db.failingSince != s.now {
		t.Errorf("while it is stopped for a switchover: %+v, want that to be no failure", db)
	}
	s.v.Switchover = nil
	s.v.Data.DBs["db"].Generation = 2
	s.says("5", true)
	if _, db = s.look(time.Second, true); db.failing || db.wellSince != s.now || db.unappliedSince != s.now {
		t.Errorf("back in health with a new generation: %+v, want both since %s", db, s.now)
	}
}

func TestSinceWhenAKeeperIsFailedByAnOperator(t *testing.T) {
	s := newSights()
	s.v.Data.Keepers["gone"], s.v.Data.DBs["odd"], s.v.Data.DBs["none"] = nil, &cluster.DB{UID: "odd"}, nil
	s.v.Data.Keepers["k2"] = &cluster.Keeper{UID: "k2", Status: cluster.KeeperStatus{ForceFail: true}}
	s.look(0, true)
	s.v.Data.Keepers["k"].Status.ForceFail = true
	first := s.now
	s.look(time.Second, true)
	if s.look(time.Second, true); len(s.mem.forced) != 2 || s.mem.forced["k2"] != first || s.mem.forced["k"] != first+time.Second {
		t.Errorf("failed since %v, want k2 since %s and k a second later", s.mem.forced, first)
	}
	if mem, known := Exited(s.mem, "p"); known || len(mem.proxies) != 0 {
		t.Errorf("a process that is no proxy becomes one by its exit: %v", mem.proxies)
	}
}

// What a later version has written stays, though this one can't make sense of it.
func TestFieldsOfALaterVersionAreKept(t *testing.T) {
	kept := func(s *stage) map[string]json.RawMessage {
		s.keepNewFields()
		for _, x := range s.out.Ext {
			if next, ok := x.Value.(cluster.NewFields); ok {
				return next.Fields
			}
		}
		return nil
	}
	ask(t, []question{{name: "beside those that change", ready: func(s *stage) {
		s.cd.Cluster.Spec.FastFailover = new(bool)
		s.NewFields = &cluster.NewFields{ClusterUID: "c", Fields: map[string]json.RawMessage{"later": json.RawMessage("1"), "fastFailover": json.RawMessage("true")}}
	}, ask: func(s *stage) bool {
		got := kept(s)
		return string(got["later"]) == "1" && string(got["fastFailover"]) == "false"
	}, want: true, turns: []turn{
		{"not another cluster's", func(s *stage) { s.NewFields.ClusterUID = "old" }},
		{"not where there were none", func(s *stage) { s.NewFields = nil }},
	}}})
}

// What a proxy promised holds after its key has gone (doc/protocol.md S4).
func TestAPromiseOutlivesItsKey(t *testing.T) {
	s := newSights()
	info := cluster.ProxyInfo{UID: "p", InfoUID: "1", ProxyTimeout: 15 * time.Second}
	s.v.Proxies = map[string]cluster.ProxyInfo{"p": info}
	s.look(0, true)
	began := s.now
	if p := s.mem.proxies["p"]; !p.present || p.proven || p.since != began {
		t.Errorf("at the first look: %+v", p)
	}
	s.look(time.Second, true)
	if p := s.mem.proxies["p"]; p.proven || p.since != began {
		t.Errorf("when nothing new is there: %+v", p)
	}
	info.InfoUID = "2"
	s.v.Proxies["p"] = info
	s.look(time.Second, true)
	began = s.now
	if p := s.mem.proxies["p"]; !p.proven || p.since != began {
		t.Errorf("when it has published again: %+v", p)
	}
	delete(s.v.Proxies, "p")
	if s.look(50*time.Second, true); s.mem.proxies["p"].present || s.mem.proxies["p"].since != began {
		t.Errorf("without a key: %+v", s.mem.proxies["p"])
	}
	s.v.Data.Proxy.Spec.EnabledProxies = []string{"p", "never seen", "stopped"}
	s.v.Withdrawn = []string{"stopped"}
	if s.look(time.Second, true); len(s.mem.proxies) != 2 || s.mem.proxies["never seen"].since != s.now {
		t.Errorf("of those on the list are remembered: %+v", s.mem.proxies)
	}
	s.v.Data.Proxy.Spec.EnabledProxies = nil
	s.v.Withdrawn = []string{"never seen"}
	if s.look(time.Second, true); len(s.mem.proxies) != 0 {
		t.Errorf("when nothing depends on them: %+v", s.mem.proxies)
	}
	s.v.Proxies["never seen"] = info
	if s.look(time.Second, true); len(s.mem.proxies) != 0 {
		t.Errorf("what one that has stopped in order left there counts: %+v", s.mem.proxies)
	}
}

// Before its first read a sentinel has seen only what a watch delivers.
func TestAChangeProvesThatAProxyLives(t *testing.T) {
	s := newSights()
	for _, infoUID := range []string{"1", "2"} {
		s.v.Proxies = map[string]cluster.ProxyInfo{"p": {UID: "p", InfoUID: infoUID}}
		if s.look(time.Second, false); s.mem.proxies["p"].proven != (infoUID == "2") {
			t.Errorf("by info %s: %+v", infoUID, s.mem.proxies["p"])
		}
	}
}

func TestSinceWhenTheRouteIsKnown(t *testing.T) {
	s := newSights()
	s.look(0, true)
	began := s.now
	if s.look(time.Second, true); s.mem.route.since != began {
		t.Errorf("since %s, want %s", s.mem.route.since, began)
	}
	s.v.Data.Proxy.Generation++
	if s.look(time.Second, true); s.mem.route.since != s.now {
		t.Errorf("another one is known since %s, want %s", s.mem.route.since, s.now)
	}
	s.v.Data.Proxy = nil
	if s.look(time.Second, true); s.mem.route != (routeSight{since: s.now}) {
		t.Errorf("none is known as %+v", s.mem.route)
	}
}
