package routing

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// pair is a master m and its standby s.
type pair struct {
	cd              *cluster.ClusterData
	master, standby *cluster.PostgresState
	keepers         map[string]cluster.KeeperInfo
}

func newPair() pair {
	p := pair{
		cd: &cluster.ClusterData{
			Cluster: &cluster.Cluster{Spec: &cluster.Spec{}, Status: cluster.ClusterStatus{Master: "m"}},
			DBs: map[string]*cluster.DB{
				"m": {UID: "m", Spec: &cluster.DBSpec{KeeperUID: "km", Role: cluster.RoleMaster}},
				"s": {
					UID: "s",
					Spec: &cluster.DBSpec{
						KeeperUID: "ks", Role: cluster.RoleStandby, FollowConfig: &cluster.FollowConfig{DBUID: "m"},
					},
					Status: cluster.DBStatus{Healthy: true, ListenAddress: "::1", Port: "5432"},
				},
			},
		},
		master:  &cluster.PostgresState{UID: "m", Healthy: true, Primary: true, XLogPos: 1000},
		standby: &cluster.PostgresState{UID: "s", Healthy: true, ReceiverUp: true, XLogPos: 1000, ReplayPos: 900},
	}
	p.keepers = map[string]cluster.KeeperInfo{
		"km": {PostgresState: p.master, Protocol: cluster.CurrentProtocol},
		"ks": {PostgresState: p.standby, Protocol: cluster.CurrentProtocol, Zone: "z"},
	}
	return p
}

func (p pair) setICU(keeper, version string) {
	info := p.keepers[keeper]
	info.Environment = &cluster.EnvironmentReport{}
	if version != "" {
		info.Environment.Checked = &cluster.Environment{
			Collations: map[string]string{"ICU": version}, CollationsInUse: map[string]string{"ICU": "shop"},
		}
	}
	p.keepers[keeper] = info
}

// fail records that a subject of that kind works on the master, and not on the standby.
func (p pair) fail(kind cluster.SubjectKind) {
	p.cd.DBs["m"].Status.Environment.Findings = []cluster.Finding{{Kind: kind, Works: true}}
	p.cd.DBs["s"].Status.Environment.Findings = []cluster.Finding{{Kind: kind, Error: "missing"}}
}

func TestStandbys(t *testing.T) {
	standby := func(lag uint64, streaming bool) []Standby {
		return []Standby{{Keeper: "ks", Address: "[::1]:5432", Zone: "z", Lag: lag, GetsNewClients: streaming}}
	}
	for _, tt := range []struct {
		name   string
		change func(p pair)
		want   []Standby
	}{
		{"at the limit", func(pair) {}, standby(100, true)},
		{"received but not replayed", func(p pair) { p.standby.ReplayPos = 899 }, nil},
		{
			"the master knows more", func(p pair) { p.master.ReplayPositions = map[string]wal.LSN{"s": 990} },
			standby(10, true),
		},
		{"newer than the master's report", func(p pair) { p.standby.ReplayPos = 2000 }, standby(0, true)},
		{"no WAL receiver", func(p pair) { p.standby.ReceiverUp = false }, standby(100, false)},
		{"no WAL sender", func(p pair) { p.master.NoSender = []string{"s"} }, standby(100, false)},
		{"silent", func(p pair) {
			p.master.Stages = cluster.Stages{{Kind: cluster.StageFlush, DB: "s", State: cluster.Stalled}}
		}, standby(100, false)},
		{"follows another DB", func(p pair) { p.cd.DBs["s"].Spec.FollowConfig.DBUID = "x" }, standby(100, false)},
		{"the same collations", func(p pair) { p.setICU("km", "153.120"); p.setICU("ks", "153.120") }, standby(100, true)},
		{"other collations", func(p pair) { p.setICU("km", "153.120"); p.setICU("ks", "153.128") }, nil},
		{"its collations are not known yet", func(p pair) { p.setICU("ks", "") }, standby(100, false)},
		{"it lacks a time zone", func(p pair) { p.fail(cluster.SubjectParameter) }, nil},
		{"its logins fail", func(p pair) { p.fail(cluster.SubjectLogins) }, standby(100, false)},
		{
			"it lacks an extension, and there is no other", func(p pair) { p.fail(cluster.SubjectExtension) },
			[]Standby{{Keeper: "ks", Address: "[::1]:5432", Zone: "z", Lag: 100, GetsNewClients: true, ServesPart: true}},
		},
		{"the master reports no collations", func(p pair) { p.setICU("ks", "153.128") }, standby(100, true)},
		{"failed by its report", func(p pair) { p.standby.Healthy = false }, nil},
		{"failed for the sentinel", func(p pair) { p.cd.DBs["s"].Status.Healthy = false }, nil},
		{"no report", func(p pair) { delete(p.keepers, "ks") }, nil},
		{"a report about other data", func(p pair) { p.standby.UID = "x" }, nil},
		{"elected", func(p pair) { p.cd.Cluster.Status.Master = "s" }, nil},
		{"promoted by a user", func(p pair) { p.standby.Primary = true }, nil},
		{"of 0.17", func(p pair) {
			state := &cluster.PostgresState{UID: "s", Healthy: true, XLogPos: 950}
			p.keepers["ks"] = cluster.KeeperInfo{PostgresState: state, Zone: "z"}
		}, standby(50, true)},
	} {
		p := newPair()
		tt.change(p)
		got := Standbys(p.cd, p.keepers, 100, nil, 1)
		for i := range got {
			got[i].Replayed = 0 // Lag is derived from it
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: Standbys() = %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

func TestStandbyLosesItsSessionsIfItLagsAndDoesNotReplay(t *testing.T) {
	p := newPair()
	p.standby.Stages = cluster.Stages{{Kind: cluster.StageReplay, Cause: cluster.ReplayPaused}}
	var standbys []Standby
	for _, step := range []struct {
		second          time.Duration
		lag             wal.LSN
		sessions, newly bool
	}{
		{1, 100, true, true},
		{2, 101, true, false},
		{21, 100, true, true},
		{22, 101, true, false},
		{41, 101, true, false},
		{42, 101, false, false}, // after failInterval
		{43, 101, false, false},
		{44, 100, true, true},
	} {
		p.standby.ReplayPos = p.master.XLogPos - step.lag
		p.report(step.second.String())
		standbys = Standbys(p.cd, p.keepers, 100, standbys, mono.Time(step.second*time.Second))
		if kept := len(standbys) == 1; kept != step.sessions || (kept && standbys[0].GetsNewClients != step.newly) {
			t.Errorf("Standbys() = %+v, want %+v", standbys, step)
		}
	}
}

// Lag is what a bulk load does to a healthy standby, and must not end the reports that run there.
func TestLaggingStandbyKeepsItsSessionsWhileItsReplayWorks(t *testing.T) {
	waitsFor := func(cause cluster.StallCause) func(pair) {
		return func(p pair) { p.standby.Stages = cluster.Stages{{Kind: cluster.StageReplay, Cause: cause}} }
	}
	for _, tt := range []struct {
		name   string
		change func(pair)
		kept   bool
	}{
		{"replay advances", func(p pair) { p.standby.ReplayPos++ }, true},
		{"replay waits for the disk", waitsFor(cluster.WaitsForDisk), true},
		{"replay waits for a query", waitsFor(cluster.ReplayConflict), true},
		{"replay is paused", waitsFor(cluster.ReplayPaused), false},
		{"replay waits for another process", waitsFor(""), true},
		{"there is no WAL receiver", func(p pair) { p.standby.ReceiverUp = false }, false},
		{"there is no WAL sender", func(p pair) { p.master.NoSender = []string{"s"} }, false},
		{"replay advances, but the standby is unhealthy", func(p pair) {
			p.standby.ReplayPos++
			p.standby.Healthy = false
		}, false},
	} {
		p := newPair()
		standbys := Standbys(p.cd, p.keepers, 100, nil, 1)
		p.master.XLogPos = 5000
		for elapsed := 5 * time.Second; elapsed <= time.Minute; elapsed += 5 * time.Second {
			tt.change(p)
			p.report(elapsed.String())
			standbys = Standbys(p.cd, p.keepers, 100, standbys, mono.Time(elapsed))
		}
		if kept := len(standbys) == 1; kept != tt.kept || (kept && standbys[0].GetsNewClients) {
			t.Errorf("%s: Standbys() = %+v, want no new clients, and sessions kept = %t", tt.name, standbys, tt.kept)
		}
	}
}

// report replaces the InfoUID of the standby's keeper.
func (p pair) report(infoUID string) {
	info := p.keepers["ks"]
	info.InfoUID = infoUID
	p.keepers["ks"] = info
}

func TestStandbyKeepsItsSessionsAfterOneBadReport(t *testing.T) {
	for name, change := range map[string]func(pair){
		"it lags without a source": func(p pair) { p.standby.ReplayPos, p.standby.ReceiverUp = 1, false },
		"a sample has timed out":   func(p pair) { p.standby.Healthy = false },
		"its keeper has restarted": func(p pair) { p.keepers["ks"] = cluster.KeeperInfo{Protocol: cluster.CurrentProtocol} },
	} {
		p := newPair()
		standbys := Standbys(p.cd, p.keepers, 100, nil, 1)
		change(p)
		p.report("first")
		for _, now := range []mono.Time{2, mono.Time(time.Hour)} { // the store may have been down in between
			if standbys = Standbys(p.cd, p.keepers, 100, standbys, now); len(standbys) != 1 || standbys[0].GetsNewClients {
				t.Errorf("%s: Standbys() = %+v, want one that only keeps its sessions", name, standbys)
			}
		}
		p.report("second")
		if standbys = Standbys(p.cd, p.keepers, 100, standbys, mono.Time(time.Hour)); len(standbys) != 0 {
			t.Errorf("%s: after a second report Standbys() = %+v, want none", name, standbys)
		}
	}
}
