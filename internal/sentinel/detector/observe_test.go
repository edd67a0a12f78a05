package detector

import (
	"encoding/json"
	"reflect"
	"strconv"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

const (
	sleepInterval = 5 * time.Second
	maxGap        = sleepInterval * 3 / 2
)

// sentinel observes a cluster with the keeper "k" and its DB "db", which is the master.
type sentinel struct {
	State
	view       cluster.View
	now        mono.Time
	heartbeats int
}

func newSentinel() *sentinel {
	s := &sentinel{now: mono.Time(time.Hour)}
	cd := cluster.New("c", &cluster.Spec{}, time.Time{})
	cd.Cluster.Status.Master = "db"
	cd.Keepers["k"] = &cluster.Keeper{UID: "k", Status: cluster.KeeperStatus{Healthy: true}}
	cd.DBs["db"] = &cluster.DB{UID: "db", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "k"}}

	report := &cluster.PostgresState{UID: "db", Generation: 1, Healthy: true, XLogPos: 10, ReplayPos: 10}
	s.view = cluster.View{
		Data:    cd,
		Keepers: map[string]cluster.KeeperInfo{"k": {UID: "k", ClusterUID: "c", InfoUID: "first", PostgresState: report}},
		Proxies: map[string]cluster.ProxyInfo{},
	}
	return s
}

func (s *sentinel) infoUID() string {
	s.heartbeats++
	return strconv.Itoa(s.heartbeats)
}

// publish replaces the keeper's info by an edited copy.
func (s *sentinel) publish(edit func(*cluster.KeeperInfo, *cluster.PostgresState)) {
	info := s.view.Keepers["k"]
	report := *info.PostgresState
	info.InfoUID, info.PostgresState = s.infoUID(), &report
	edit(&info, &report)
	s.view.Keepers["k"] = info
}

func (s *sentinel) heartbeat(healthy bool) {
	s.publish(func(_ *cluster.KeeperInfo, r *cluster.PostgresState) { r.Healthy = healthy })
}

func (s *sentinel) observe(after time.Duration, linearizable bool) {
	s.now = s.now.Add(after)
	s.Observe(s.view, s.now, linearizable)
}

// read observes the view one second later, and returns the observation of the DB.
func (s *sentinel) read() DBObservation {
	s.observe(time.Second, true)
	return s.DBs["db"]
}

// protocol.md S7
func TestGapBetweenReadsResetsTimeouts(t *testing.T) {
	for _, tt := range []struct {
		name         string
		readBefore   bool
		after        time.Duration
		linearizable bool
		wantReset    bool
	}{
		{"no gap", true, maxGap, true, false},
		{"gap", true, maxGap + 1, true, true},
		{"a watch event is no read", true, maxGap + 1, false, false},
		{"first read", false, maxGap + 1, true, false},
	} {
		s := newSentinel()
		s.observe(0, tt.readBefore)
		s.heartbeat(false)
		s.observe(time.Second, tt.readBefore)

		since := s.now
		if s.observe(tt.after, tt.linearizable); tt.wantReset {
			since = s.now
		}
		if k, db := s.Keepers["k"], s.DBs["db"]; k.HeartbeatAt != since || db.Failing.Since != since {
			t.Errorf("%s: heartbeat at %s, failing since %s, want %s", tt.name, k.HeartbeatAt, db.Failing.Since, since)
		}
		if seen := s.Keepers["k"].HeartbeatSeen; seen == tt.wantReset {
			t.Errorf("%s: heartbeat seen is %t, want %t", tt.name, seen, !tt.wantReset)
		}
	}
}

func TestGapBetweenWritesResetsTimeouts(t *testing.T) {
	for reads, wantReset := range map[int]bool{1: false, 3: true} {
		s := newSentinel()
		s.view.Newest = 1
		s.read()
		s.heartbeat(true)
		s.view.Newest = 2
		s.read()
		for range reads {
			s.observe(sleepInterval, true)
		}

		s.view.Newest = 3
		db := s.read()
		if k := s.Keepers["k"]; (k.HeartbeatAt == s.now) != wantReset || (db.Failing.Since == s.now) != wantReset {
			t.Errorf("after %d reads without a write: heartbeat at %s, healthy since %s, now %s; want a reset: %t",
				reads, k.HeartbeatAt, db.Failing.Since, s.now, wantReset)
		}
	}
}

func TestWriteAfterAGapResetsTimeouts(t *testing.T) {
	const seen = mono.Time(time.Hour)
	for _, tt := range []struct {
		name         string
		lastResponse mono.Time
		after        time.Duration
		wantReset    bool
	}{
		{"no gap", seen, maxGap, false},
		{"gap", seen, maxGap + 1, true},
		{"first response", 0, maxGap + 1, false},
	} {
		s := State{
			Store:   StoreObservation{LastResponse: tt.lastResponse},
			Keepers: map[string]KeeperObservation{"k": {HeartbeatAt: seen, HeartbeatSeen: true}},
			DBs:     map[string]DBObservation{"db": {Failing: Condition{Since: seen}}},
		}
		since, now := seen, seen.Add(tt.after)
		if s.RecordWrite((&cluster.Spec{}).Settings(), now); tt.wantReset {
			since = now
		}
		k, db := s.Keepers["k"], s.DBs["db"]
		if k.HeartbeatSeen == tt.wantReset || k.HeartbeatAt != since || db.Failing.Since != since {
			t.Errorf("%s: keeper %+v, db %+v; want both since %s", tt.name, k, db, since)
		}
	}
}

// A sentinel writes its own info before it reads. What it finds then may have been left by dead processes.
func TestFirstInfoIsNoHeartbeat(t *testing.T) {
	for _, linearizable := range []bool{false, true} {
		s := newSentinel()
		s.view.Proxies["p"] = cluster.ProxyInfo{UID: "p", InfoUID: "first"}
		s.RecordWrite((&cluster.Spec{}).Settings(), s.now)
		s.observe(0, linearizable)
		s.observe(time.Second, linearizable)
		if s.Keepers["k"].HeartbeatSeen || s.Proxies["p"].HeartbeatSeen {
			t.Errorf("linearizable %t: an unchanged info counts as a heartbeat", linearizable)
		}

		s.heartbeat(true)
		s.view.Proxies["p"] = cluster.ProxyInfo{UID: "p", InfoUID: "second"}
		if s.observe(time.Second, linearizable); !s.Keepers["k"].HeartbeatSeen || !s.Proxies["p"].HeartbeatSeen {
			t.Errorf("linearizable %t: a changed info doesn't count as a heartbeat", linearizable)
		}
	}
}

func TestNewInfoIsAHeartbeatOnlyAfterARead(t *testing.T) {
	for _, linearizable := range []bool{true, false} {
		s := newSentinel()
		infos, keepers := s.view.Keepers, s.view.Data.Keepers
		s.view.Keepers, s.view.Data.Keepers = nil, nil
		s.observe(0, linearizable)
		s.observe(time.Second, false)

		s.view.Keepers, s.view.Data.Keepers = infos, keepers
		if s.observe(time.Second, false); s.Keepers["k"].HeartbeatSeen != linearizable {
			t.Errorf("linearizable %t: heartbeat seen is %t", linearizable, !linearizable)
		}
	}
}

func TestInfoOfAnotherClusterIsIgnored(t *testing.T) {
	s := newSentinel()
	s.view.Keepers["other"] = cluster.KeeperInfo{UID: "other", ClusterUID: "old", InfoUID: "1"}
	s.publish(func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.ClusterUID = "old" })
	if s.read(); s.Keepers["k"].Info.InfoUID != "" || len(s.Keepers) != 1 {
		t.Errorf("observed %+v", s.Keepers)
	}
}

func TestGenerationStartIsTheFirstReportedPosition(t *testing.T) {
	s := newSentinel()
	s.view.Data.DBs["db"].Generation = 2
	if got := s.read().GenerationStart; got != 0 {
		t.Errorf("a report of the previous generation sets its start to %d", got)
	}

	for _, position := range []wal.LSN{10, 20} {
		s.publish(func(_ *cluster.KeeperInfo, r *cluster.PostgresState) { r.Generation, r.XLogPos = 2, position })
		if got := s.read().GenerationStart; got != 10 {
			t.Errorf("the generation starts at %d, want 10", got)
		}
	}
}

func TestOnlyACurrentHealthyReportShowsLostWAL(t *testing.T) {
	s := newSentinel()
	s.read()
	infos := s.view.Keepers

	// The leader has recorded a later position than this sentinel has seen.
	s.view.Keepers = nil
	s.view.Replayed.DBs = map[string]cluster.Replayed{"db": {Position: 20}}
	if from := s.read().Replay.LostFrom; from != 0 {
		t.Errorf("an expired report shows a loss from %d", from)
	}

	s.view.Keepers = infos
	if s.heartbeat(false); s.read().Replay.LostFrom != 0 {
		t.Error("an unhealthy report shows a loss")
	}
	if s.heartbeat(true); s.read().Replay.LostFrom != 20 {
		t.Errorf("a healthy report shows a loss from %d, want 20", s.DBs["db"].Replay.LostFrom)
	}
}

func TestTimeoutsDoNotRunUntilARestartedKeeperIsRegistered(t *testing.T) {
	s := newSentinel()
	s.view.Data.Keepers["k"].Status.BootUUID = "before"
	s.read()
	s.heartbeat(false)
	s.read()
	if db := s.read(); db.Failing.Since != s.now {
		t.Errorf("failing since %s, want now, %s", db.Failing.Since, s.now)
	}
}

func TestReplicationConditions(t *testing.T) {
	disconnected := func(db DBObservation) bool { return db.NoReceiver.Active }
	missing := func(db DBObservation) bool { return db.NoSender.Active }

	// Both reports are edited; the standby streams at position 10, and the master misses it.
	type report = cluster.PostgresState
	for _, tt := range []struct {
		name string
		get  func(DBObservation) bool
		edit func(standby, master *report)
		want bool
	}{
		{"streaming", disconnected, func(_, _ *report) {}, false},
		{"no WAL receiver", disconnected, func(s, _ *report) { s.ReceiverUp = false }, true},
		{"a primary has no WAL receiver", disconnected, func(s, _ *report) { s.ReceiverUp, s.Primary = false, true }, false},
		{"missed", missing, func(_, _ *report) {}, true},
		{"another one is missed", missing, func(_, m *report) { m.NoSender = []string{"other"} }, false},
		{"missed by an unhealthy master", missing, func(_, m *report) { m.Healthy = false }, false},
		{"missed, no report of the master", missing, func(_, m *report) { m.UID = "other" }, false},
	} {
		s := newSentinel()
		master := &report{UID: "m", Healthy: true, NoSender: []string{"db"}}
		s.view.Keepers["km"] = cluster.KeeperInfo{UID: "km", ClusterUID: "c", InfoUID: "1", PostgresState: master}
		s.view.Data.DBs["m"] = &cluster.DB{UID: "m", Spec: &cluster.DBSpec{KeeperUID: "km"}}
		s.view.Data.Cluster.Status.Master = "m"
		s.publish(func(_ *cluster.KeeperInfo, standby *report) {
			standby.ReceiverUp = true
			tt.edit(standby, master)
		})
		if got := tt.get(s.read()); got != tt.want {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestIncompleteClusterDataIsTolerated(t *testing.T) {
	for _, master := range []string{"", "no spec", "nil"} {
		s := newSentinel()
		cd := s.view.Data
		cd.Keepers["nil"], cd.DBs["nil"] = nil, nil
		cd.DBs["no spec"] = &cluster.DB{UID: "no spec"}
		cd.Cluster.Status.Master, cd.Proxy = master, nil
		if db := s.read(); db.NoSender.Active || len(s.DBs) != 1 {
			t.Errorf("master %q: observed %+v", master, s.DBs)
		}
	}
}

func TestFailingSince(t *testing.T) {
	s := newSentinel()
	expect := func(when string, failing bool, since mono.Time) {
		t.Helper()
		if db := s.DBs["db"]; db.Failing != (Condition{Active: failing, Since: since}) {
			t.Errorf("%s: got %+v, want failing %t since %s", when, db, failing, since)
		}
	}

	s.read()
	start := s.now
	s.heartbeat(true)
	s.read()
	expect("healthy", false, start)

	s.heartbeat(false)
	s.read()
	failedAt := s.now
	s.heartbeat(false)
	s.read()
	expect("failing", true, failedAt)

	s.view.Switchover = &cluster.Switchover{Master: "other", Phase: cluster.Stopping}
	s.read()
	expect("switchover from another DB", true, failedAt)

	s.view.Switchover.Master = "db"
	s.read()
	expect("stopped for a switchover", true, s.now)
	if since := s.DBs["db"].Generation.Since; since != start {
		t.Errorf("generation since %s, want %s", since, start)
	}

	s.view.Switchover = nil
	s.view.Data.DBs["db"].Generation = 2
	s.heartbeat(true)
	if db := s.read(); db.Generation.Since != s.now {
		t.Errorf("new generation since %s, want %s", db.Generation.Since, s.now)
	}
	expect("recovered", false, s.now)
}

// protocol.md S9
func TestLastHealthyReportYieldsToALaterStoredPosition(t *testing.T) {
	for _, tt := range []struct {
		timeline uint64
		position wal.LSN
		wantKept bool
	}{{2, 99, true}, {2, 100, true}, {2, 101, false}, {1, 200, true}, {3, 50, false}} {
		s := newSentinel()
		s.publish(func(_ *cluster.KeeperInfo, r *cluster.PostgresState) { r.TimelineID, r.XLogPos = 2, 100 })
		s.read()

		s.heartbeat(false)
		s.view.Data.DBs["db"].Status = cluster.DBStatus{TimelineID: tt.timeline, XLogPos: tt.position}
		if kept := s.read().LastHealthy != nil; kept != tt.wantKept {
			t.Errorf("stored position %d on timeline %d: kept is %t, want %t", tt.position, tt.timeline, kept, tt.wantKept)
		}
	}
}

func TestForceFailedSince(t *testing.T) {
	s := newSentinel()
	if s.read(); s.Keepers["k"].ForceFailed.Active {
		t.Error("failed without a mark")
	}

	s.view.Data.Keepers["k"].Status.ForceFail = true
	s.read()
	want := Condition{Active: true, Since: s.now}
	s.heartbeat(true)
	if s.read(); s.Keepers["k"].ForceFailed != want {
		t.Errorf("got %+v, want %+v", s.Keepers["k"].ForceFailed, want)
	}
}

func TestDiskDegradedSince(t *testing.T) {
	s := newSentinel()
	var want Condition
	for _, step := range []struct {
		state   cluster.DiskState
		restart bool
	}{
		{"", false},
		{cluster.DiskFull, true},
		{cluster.DiskHanging, false},
		{"", true},
		{"", false},
	} {
		s.publish(func(info *cluster.KeeperInfo, _ *cluster.PostgresState) {
			if info.DegradedDisks = nil; step.state != "" {
				info.DegradedDisks = []cluster.DegradedDisk{{State: step.state}}
			}
		})
		if s.read(); step.restart {
			want = Condition{Active: step.state != "", Since: s.now}
		}
		if got := s.Keepers["k"].DiskDegraded; got != want {
			t.Errorf("disk %q: got %+v, want %+v", step.state, got, want)
		}
	}
}

// protocol.md S4
func TestProxyIsRememberedAfterItsKeyExpires(t *testing.T) {
	s := newSentinel()
	info := cluster.ProxyInfo{UID: "p", InfoUID: "1", ProxyTimeout: 15 * time.Second}
	s.view.Proxies["p"] = info
	s.read()
	heartbeatAt := s.now
	if s.read(); !s.Proxies["p"].Present || s.Proxies["p"].HeartbeatAt != heartbeatAt {
		t.Errorf("with an unchanged info: %+v", s.Proxies["p"])
	}

	delete(s.view.Proxies, "p")
	if s.observe(49*time.Second, true); s.Proxies["p"].Present || s.Proxies["p"].HeartbeatAt != heartbeatAt {
		t.Errorf("without a key: %+v", s.Proxies["p"])
	}

	s.view.Data.Proxy.Spec.EnabledProxies = []string{"p", "never seen", "stopped"}
	s.view.Withdrawn = []string{"stopped"}
	if s.read(); len(s.Proxies) != 2 || s.Proxies["never seen"].HeartbeatAt != s.now {
		t.Errorf("with enabled proxies: %+v", s.Proxies)
	}

	s.view.Data.Proxy.Spec.EnabledProxies = nil
	s.view.Withdrawn = []string{"never seen"}
	s.view.Proxies["never seen"] = info
	if s.read(); len(s.Proxies) != 0 {
		t.Errorf("with one proxy timed out and one withdrawn: %+v", s.Proxies)
	}
}

func TestRouteSince(t *testing.T) {
	s := newSentinel()
	s.read()
	start := s.now
	if s.read(); s.Route.Since != start {
		t.Errorf("since %s, want %s", s.Route.Since, start)
	}

	s.view.Data.Proxy.Generation++
	if s.read(); s.Route.Since != s.now {
		t.Errorf("new route since %s, want %s", s.Route.Since, s.now)
	}

	s.view.Data.Proxy = nil
	if s.read(); s.Route != (Tracked[int64]{Since: s.now}) {
		t.Errorf("without a proxy object the route is %+v", s.Route)
	}
}

// A copy of a State is a snapshot, and the leader logs it as JSON.
func TestStateIsASnapshotThatSurvivesJSON(t *testing.T) {
	s := newSentinel()
	s.view.Proxies["p"] = cluster.ProxyInfo{UID: "p", InfoUID: "1"}
	s.read()

	snapshot := s.State
	stored, err := json.Marshal(snapshot)
	if err != nil {
		t.Fatal(err)
	}

	for _, change := range []func(*State){
		func(next *State) { next.RecordWrite((&cluster.Spec{}).Settings(), s.now.Add(time.Hour)) },
		func(next *State) { next.Observe(s.view, s.now.Add(time.Hour), true) },
	} {
		next := snapshot
		change(&next)
	}

	var decoded State
	if err := json.Unmarshal(stored, &decoded); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(decoded, snapshot) {
		t.Errorf("decoded %+v, want %+v", decoded, snapshot)
	}
}

func TestSlowestCallIsRememberedForOneHeartbeatGap(t *testing.T) {
	var s State
	for _, call := range []struct{ answered, latency, want time.Duration }{
		{2 * time.Second, time.Second, time.Second},
		{5 * time.Second, 2 * time.Second, 2 * time.Second},
		{5*time.Second + maxGap, time.Millisecond, 2 * time.Second},
		{6*time.Second + maxGap, time.Millisecond, time.Millisecond},
	} {
		s.RecordLatency((&cluster.Spec{}).Settings(), mono.Time(call.answered-call.latency), mono.Time(call.answered))
		if got := s.Store.MaxLatency.Value; got != call.want {
			t.Errorf("at %s: got %s, want %s", call.answered, got, call.want)
		}
	}
}

// A restored store has older heartbeats, although its newest key may be newer. A disk may have been
// restored at the same time (protocol.md S9).
func TestOnlyANewHeartbeatShowsLostWAL(t *testing.T) {
	s := newSentinel()
	s.view.Newest = 5
	s.view.KeeperRevisions = map[string]int64{"k": 5}
	s.view.Replayed.DBs = map[string]cluster.Replayed{"db": {Position: 10}}
	s.read()

	for _, step := range []struct {
		newest, revision int64
		want             wal.LSN
	}{
		{7, 3, 0},
		{9, 4, 0}, // another backup
		{8, 4, 0}, // the newest key was deleted
		{10, 10, 10},
	} {
		s.publish(func(_ *cluster.KeeperInfo, r *cluster.PostgresState) { r.ReplayPos = 9 })
		s.view.Newest = step.newest
		s.view.KeeperRevisions["k"] = step.revision
		if got := s.read().Replay.LostFrom; got != step.want {
			t.Errorf("the heartbeat at revision %d shows a loss from %d, want %d", step.revision, got, step.want)
		}
	}
}

// After a restore of etcd, new heartbeats have lower revisions than those before.
func TestLostWALIsDetectedAfterTheRevisionsWentBack(t *testing.T) {
	s := newSentinel()
	for _, step := range []struct {
		revision       int64
		position, want wal.LSN
	}{{50, 10, 0}, {3, 5, 0}, {4, 12, 0}, {5, 11, 12}} {
		s.publish(func(_ *cluster.KeeperInfo, r *cluster.PostgresState) { r.ReplayPos = step.position })
		s.view.Newest = step.revision
		s.view.KeeperRevisions = map[string]int64{"k": step.revision}
		if got := s.read().Replay.LostFrom; got != step.want {
			t.Errorf("the heartbeat at revision %d shows a loss from %d, want %d", step.revision, got, step.want)
		}
	}
}
