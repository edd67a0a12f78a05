package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// onlyDB is a view of a cluster with one keeper and its db.
func onlyDB(st *cluster.PostgresState, replayed wal.LSN) View {
	v := View{
		Data:     cluster.New("c", &cluster.Spec{}, time.Time{}),
		Keepers:  map[string]cluster.KeeperInfo{},
		Replayed: cluster.ReplayedRecord{DBs: map[string]cluster.Replayed{"db": {Position: replayed}}},
	}
	v.Data.Keepers["k"] = &cluster.Keeper{UID: "k", Status: cluster.KeeperStatus{Healthy: true}}
	v.Data.DBs["db"] = &cluster.DB{UID: "db", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "k", Role: cluster.RoleStandby}}
	if st != nil {
		v.Keepers["k"] = cluster.KeeperInfo{UID: "k", ClusterUID: "c", InfoUID: "1", PostgresState: st}
	}
	return v
}

// A sentinel that was stopped knows an old report, whose key has gone, beside a
// newer position that the leader recorded.
func TestAReportThatHasGoneShowsNoLossOfWAL(t *testing.T) {
	st := &cluster.PostgresState{UID: "db", Generation: 1, Healthy: true, XLogPos: 10, ReplayPos: 10}
	mem := Observe(Memory{}, onlyDB(st, 10), time.Second, true)
	mem = Observe(mem, onlyDB(nil, 20), 2*time.Second, true)
	if from := mem.dbs["db"].replay.lostFrom; from != 0 {
		t.Errorf("the db counts as having lost WAL from %d on", from)
	}
	mem = Observe(mem, onlyDB(st, 20), 3*time.Second, true)
	if from := mem.dbs["db"].replay.lostFrom; from != 20 {
		t.Errorf("a report that is there shows a loss from %d on, want 20", from)
	}
}

// Elected before it had replayed what is left, the db would otherwise be refused by its
// own keeper at the next start: the store still holds the position that it lost.
func TestALossIsRecordedBeforeTheRestIsReplayed(t *testing.T) {
	st := &cluster.PostgresState{UID: "db", Generation: 1, Healthy: true, XLogPos: 20, ReplayPos: 20}
	mem := Observe(Memory{}, onlyDB(st, 20), time.Second, true)
	v := onlyDB(&cluster.PostgresState{UID: "db", Generation: 1, Healthy: true, XLogPos: 5, LostWAL: 20}, 20)
	again := v.Keepers["k"]
	again.InfoUID = "2"
	v.Keepers["k"] = again
	p := &pass{Input: Input{View: v}, mem: Observe(mem, v, 2*time.Second, true), cd: v.Data, progress: v.Replayed.ValidUnder("")}
	p.noteLostWAL(v.Data.DBs["db"])
	p.keepReplayed()
	if len(p.out.Ext) != 1 {
		t.Fatalf("%d records are written, want one", len(p.out.Ext))
	}
	if got, want := p.out.Ext[0].Value.(cluster.ReplayedRecord).DBs["db"], (cluster.Replayed{Losses: 1}); got != want {
		t.Errorf("recorded %+v, want %+v", got, want)
	}
}

func TestADBWhoseFirstStartIsRefusedForItsTimelineIsInvalid(t *testing.T) {
	for _, forked := range []bool{false, true} {
		v := onlyDB(&cluster.PostgresState{UID: "db", Forked: forked}, 0)
		p := &pass{Input: Input{View: v}, mem: Observe(Memory{}, v, time.Second, true), cd: v.Data, settings: v.Data.Cluster.Spec.Settings()}
		want := initialising
		if forked {
			want = invalid
		}
		if got := p.standingOf(v.Data.DBs["db"], &cluster.DB{UID: "master"}); got != want {
			t.Errorf("forked %t: standing %v, want %v", forked, got, want)
		}
	}
}

// What the master knows of its standbys, and these of the master, is recorded for
// the keeper whose disk went back.
func TestOthersAttestHowFarADBHasCome(t *testing.T) {
	v := onlyDB(&cluster.PostgresState{UID: "db", Healthy: true, TimelineID: 1, ReplayPos: 20, XLogPos: 20}, 0)
	v.Data.DBs["db"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "master"}
	v.Data.Keepers["m"] = &cluster.Keeper{UID: "m"}
	v.Data.DBs["master"] = &cluster.DB{UID: "master", Spec: &cluster.DBSpec{KeeperUID: "m", Role: cluster.RoleMaster}}
	st := &cluster.PostgresState{UID: "master", Healthy: true, Primary: true, TimelineID: 1, Flushed: map[string]wal.LSN{"db": 25}, Missing: []string{"db"}}
	v.Keepers["m"] = cluster.KeeperInfo{UID: "m", ClusterUID: "c", InfoUID: "1", PostgresState: st}
	v.Data.Cluster.Status.Master = "master"

	attest := func() *pass {
		p := &pass{Input: Input{View: v}, mem: Observe(Memory{}, v, time.Second, true), cd: v.Data, progress: map[string]cluster.Replayed{}}
		p.recordFlushed(v.Data.DBs["master"])
		return p
	}
	p := attest()
	if db, master := p.progress["db"].Attested, p.progress["master"].Attested; db != 25 || master != 20 || !p.lossNoted {
		t.Errorf("attested %d of the standby and %d of the master, to be written at once: %t; want 25, 20, true", db, master, p.lossNoted)
	}
	st.TimelineID = 2 // what the standby has is not of this primary
	if got := attest().progress["master"].Attested; got != 0 {
		t.Errorf("a standby of the timeline before attests %d of the master, want nothing", got)
	}
	st.TimelineID, st.Flushed = 1, nil // its timeline 1 may be another db's
	if got := attest().progress["master"].Attested; got != 0 {
		t.Errorf("a standby that never streamed from the master attests %d of it, want nothing", got)
	}
}

// A sentinel of 0.17 elects and leaves the record alone.
func TestWhatAnotherMasterAttestedIsForgotten(t *testing.T) {
	for _, tt := range []struct {
		by   string
		want wal.LSN
	}{{"master", 30}, {"", 30}, {"the one before", 0}} {
		v := onlyDB(nil, 20)
		v.Data.Cluster.Status.Master = "master"
		v.Replayed = cluster.ReplayedRecord{Master: tt.by, DBs: map[string]cluster.Replayed{"db": {Position: 20, Attested: 30}}}
		p := &pass{Input: Input{View: v}, mem: Observe(Memory{}, v, time.Second, true), cd: v.Data, progress: v.Replayed.ValidUnder("master")}
		p.keepReplayed()
		next := v.Replayed
		for _, w := range p.out.Ext {
			next = w.Value.(cluster.ReplayedRecord)
		}
		if got := next.DBs["db"]; next.Master != "master" || got.Position != 20 || got.Attested != tt.want {
			t.Errorf("attested by %q, the record became %+v, want 20 and %d under the present master", tt.by, next, tt.want)
		}
	}
}

func TestWhichStandbyOf017IsNotBackYet(t *testing.T) {
	at := func(position wal.LSN) func(*stage) {
		return func(s *stage) { s.sight(s.a, func(d *dbSight) { d.replay.position = position }) }
	}
	ask(t, []question{
		{name: "one behind itself", ready: func(s *stage) { s.keeper(s.a, old017); at(s.a.Status.XLogPos + 1)(s) }, ask: func(s *stage) bool { return s.notBackYet(s.a) }, want: true, turns: []turn{
			{"where it had been", func(s *stage) { at(s.a.Status.XLogPos)(s) }},
			{"of ours", func(s *stage) {
				s.keeper(s.a, func(k *keeperSight) { k.info.Features = []cluster.Feature{cluster.FailClosedPromotion} })
			}},
			{"that has told nothing", func(s *stage) { s.keeper(s.a, silent) }},
		}},
	})
}

func TestWhatShowsThatADBHasLostWAL(t *testing.T) {
	at := func(position wal.LSN) *cluster.PostgresState { return &cluster.PostgresState{ReplayPos: position} }
	told := func(position, lost wal.LSN) *cluster.PostgresState {
		return &cluster.PostgresState{ReplayPos: position, LostWAL: lost}
	}
	before := replaySight{position: 100}
	lost := replaySight{position: 90, lostFrom: 100, recorded: 1}
	for _, tt := range []struct {
		name   string
		sight  replaySight
		rep    *cluster.PostgresState
		stored cluster.Replayed
		want   replaySight
	}{
		{"nothing, when it goes on", before, at(101), cluster.Replayed{}, replaySight{position: 101}},
		{"nothing, when it stands still", before, at(100), cluster.Replayed{}, before},
		{"that it is behind where it was", before, at(99), cluster.Replayed{Losses: 2}, replaySight{position: 99, lostFrom: 100, recorded: 2}},
		{"or behind what is stored", replaySight{}, at(99), cluster.Replayed{Position: 100}, replaySight{position: 99, lostFrom: 100}},
		{"not one that the leader has seen made good", replaySight{position: 100, lostFrom: 100, recorded: 1, told: 100, lacked: true}, nil, cluster.Replayed{Losses: 1}, replaySight{position: 100, recorded: 1, lacked: true}},
		{"unless its keeper still tells of one", replaySight{position: 100, lostFrom: 100, recorded: 1, told: 100, lacked: true}, told(100, 100), cluster.Replayed{Losses: 1}, replaySight{position: 100, lostFrom: 100, recorded: 1, told: 100}},
		{"but one that it has not", replaySight{position: 100, lostFrom: 100, recorded: 1}, nil, cluster.Replayed{LostFrom: 100, Losses: 1}, replaySight{position: 100, lostFrom: 100, recorded: 1, lacked: true}},
		{"nor ever had to", replaySight{position: 100, lostFrom: 100, recorded: 1}, nil, cluster.Replayed{Losses: 1}, replaySight{position: 100, lostFrom: 100, recorded: 1}},
		{"or that came after it", replaySight{position: 99, lostFrom: 100, recorded: 1, lacked: true}, nil, cluster.Replayed{Losses: 1}, replaySight{position: 99, lostFrom: 100, recorded: 1, lacked: true}},
		{"not that it says nothing", before, nil, cluster.Replayed{}, before},
		{"nor that it still replays what it had", before, at(0), cluster.Replayed{}, before},
		{"that its keeper says so", before, told(101, 150), cluster.Replayed{}, replaySight{position: 101, lostFrom: 150, told: 150}},
		{"once", replaySight{position: 100, told: 150}, told(101, 150), cluster.Replayed{}, replaySight{position: 101, told: 150}},
		{"until that is stored", lost, at(95), cluster.Replayed{Position: 90, Losses: 2}, replaySight{position: 95, recorded: 1}},
		{"not until another loss is", lost, at(95), cluster.Replayed{Position: 90, Losses: 1}, replaySight{position: 95, lostFrom: 100, recorded: 1}},
		{"nor is it taken to be where the store says until then", lost, nil, cluster.Replayed{Position: 100, Losses: 1}, lost},
		{"that its keeper says so before it is known where it is", before, told(0, 150), cluster.Replayed{}, replaySight{lostFrom: 150, told: 150}},
		{"no more than that", before, told(0, 50), cluster.Replayed{}, replaySight{lostFrom: 50, told: 50}},
	} {
		if got := tt.sight.withReport(tt.rep, tt.stored); got != tt.want {
			t.Errorf("%s: %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

// A keeper tells of its last loss for as long as it runs.
func TestALossThatIsMadeGoodIsNoNewOne(t *testing.T) {
	rep := &cluster.PostgresState{ReplayPos: 200, LostWAL: 150}
	s := replaySight{position: 200, told: 150, recorded: 1}
	for _, stored := range []cluster.Replayed{{Position: 200, LostFrom: 150, Losses: 1}, {Position: 200, Losses: 1}} {
		if s = s.withReport(rep, stored); s.lostFrom != 0 {
			t.Fatalf("when %+v is stored it counts as a new one: %+v", stored, s)
		}
	}
}

func TestALossOfWALIsWrittenAndEndsWhatWasKnown(t *testing.T) {
	lost := func(db func(*stage) *cluster.DB) func(*stage) {
		return func(s *stage) {
			s.sight(db(s), func(d *dbSight) { d.replay = replaySight{position: 900, lostFrom: 1001} })
		}
	}
	a := func(s *stage) *cluster.DB { return s.a }
	known := func(s *stage) bool {
		s.noteLostWAL(s.m)
		return slices.Contains(s.m.Status.SynchronousStandbys, "a") && !s.proveAgain
	}
	ask(t, []question{
		{name: "a standby stays known in sync", sync: true, ask: known, want: true, turns: []turn{
			{"not when it has lost WAL", lost(a)},
		}, same: []turn{
			{"when another one has and isn't waited for", func(s *stage) {
				s.m.Spec.SynchronousStandbys = []string{"a"}
				lost(func(s *stage) *cluster.DB { return s.b })(s)
			}},
		}},
		{name: "others stay so", sync: true, ready: lost(a), ask: func(s *stage) bool {
			s.noteLostWAL(s.m)
			return slices.Contains(s.m.Status.SynchronousStandbys, "b")
		}, want: true},
		{name: "where it is now is told", sync: true, ready: lost(a), ask: func(s *stage) bool {
			s.noteLostWAL(s.m)
			return strings.Contains(s.out.Events[0].Why, "it is at 0/384")
		}, want: true, turns: []turn{{"unless it still replays", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.replay.position = 0 }) }}}},
		{name: "that it still replays is told", sync: true, ready: lost(a), ask: func(s *stage) bool {
			s.noteLostWAL(s.m)
			return strings.Contains(s.out.Events[0].Why, "it is replaying")
		}, want: false, turns: []turn{{"when nobody knows where it is", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.replay.position = 0 }) }}}},
		{name: "how far each has come is written", ready: func(s *stage) {
			for _, db := range []*cluster.DB{s.m, s.b} {
				s.sight(db, func(d *dbSight) { d.replay.position = 0 })
			}
		}, ask: func(s *stage) bool { s.keepReplayed(); return len(s.out.Ext) == 1 }, want: true, turns: []turn{
			{"not when that is there", func(s *stage) {
				s.Replayed = cluster.ReplayedRecord{Master: "m", DBs: map[string]cluster.Replayed{"a": {Position: 1001}}}
			}},
			{"not when nothing is known", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.replay.position = 0 }) }},
		}, same: []turn{{"when another master had said it", func(s *stage) {
			s.Replayed = cluster.ReplayedRecord{Master: "b", DBs: map[string]cluster.Replayed{"a": {Position: 1001}}}
		}}}},
		{name: "what the master knows of a standby is written with something else", ready: func(s *stage) { s.says(s.m).Flushed = map[string]wal.LSN{"a": 5} }, ask: func(s *stage) bool {
			s.recordFlushed(s.m)
			return s.lossNoted
		}, want: false, turns: []turn{
			{"or at once, when that is gone", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.missing = true }) }},
			{"or something is to be written at once", func(s *stage) { s.lossNoted = true }},
		}},
		{name: "who has what the master lacks is told", ready: func(s *stage) { s.progress["m"] = cluster.Replayed{LostFrom: 1} }, ask: func(s *stage) bool {
			return strings.Contains(event.WithRemedy("", s.lostWALRemedy(s.m)), "the data of keeper ka,")
		}, want: true, turns: []turn{
			{"not one that lacks some too", func(s *stage) { s.progress["a"] = cluster.Replayed{LostFrom: 1} }},
			{"nobody where all do", func(s *stage) {
				s.progress["a"], s.progress["b"] = cluster.Replayed{LostFrom: 1}, cluster.Replayed{LostFrom: 1}
			}},
		}},
		{name: "from where it lost WAL is kept", sync: true, ready: lost(a), ask: func(s *stage) bool {
			s.noteLostWAL(s.m)
			return s.lossNoted && s.progress["a"] == cluster.Replayed{Position: 900, LostFrom: 1001, Losses: 1}
		}, want: true, turns: []turn{
			{"not without synchronous replication", func(s *stage) { s.m.Spec.SynchronousReplication = false }},
			{"a greater loss of before stays", func(s *stage) { s.progress["a"] = cluster.Replayed{LostFrom: 2000} }},
		}},
		{name: "an old loss is remembered", sync: true, ready: func(s *stage) { s.progress["a"] = cluster.Replayed{LostFrom: 1001} }, ask: func(s *stage) bool {
			s.noteLostWAL(s.m)
			return s.lacksWAL("a")
		}, want: true, turns: []turn{{"as long as it matters", func(s *stage) { s.m.Spec.SynchronousReplication = false }}}},
		{name: "what was lost is there again", sync: true, ready: func(s *stage) { s.progress["a"] = cluster.Replayed{LostFrom: 1001} }, ask: func(s *stage) bool { return s.hasRegainedWAL("a") }, want: true, turns: []turn{
			{"not short of it", func(s *stage) { s.says(s.a).ReplayPos = 1000 }},
			{"not by a report of before the loss", func(s *stage) { s.proveAgain = true }},
			{"not without a report", func(s *stage) { s.keeper(s.a, silent) }},
		}, same: []turn{{"where nothing was", func(s *stage) { s.progress["a"] = cluster.Replayed{}; s.proveAgain = true }}}},
		{name: "a standby attests its master's WAL", ready: func(s *stage) { s.says(s.m).Flushed = map[string]wal.LSN{"a": 1} }, ask: func(s *stage) bool {
			return s.replayedFrom(s.m, s.says(s.m)) == 1001
		}, want: true, turns: []turn{
			{"not one that never streamed from it", func(s *stage) { s.says(s.m).Flushed = nil }},
			{"not one that follows another", func(s *stage) { s.a.Spec.FollowConfig.DBUID = "b" }},
			{"not one that follows nobody", func(s *stage) { s.a.Spec.FollowConfig = nil }},
			{"not a primary", func(s *stage) { s.says(s.a).Primary = true }},
			{"not of a standby", func(s *stage) { s.says(s.m).Primary = false }},
			{"not one of another history", func(s *stage) { s.a.Status.SystemID = "2" }},
			{"not one without a report", func(s *stage) { s.keeper(s.a, silent) }},
		}},
	})
}
