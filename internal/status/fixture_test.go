package status_test

import (
	"cmp"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/status"
)

// fixture is the input for a cluster "prod" with synchronous replication: three keepers, two sentinels and
// two proxies. Its methods inject faults.
type fixture struct {
	status.Input
	revision    int64
	verdicts    *cluster.Verdicts // of the leader
	leaderHangs bool              // so its verdicts stay those on the healthy cluster
}

var now = time.Date(2026, 12, 24, 3, 0, 0, 0, time.UTC)

// members names a fixture's processes. The first keeper has the master, the second the synchronous standby, and the
// first sentinel leads.
type members struct {
	cluster, port      string
	keepers, addresses [3]string
	sentinels, proxies []string
}

func newFixture() *fixture {
	return newFixtureOf(members{
		cluster:   "prod",
		port:      "5432",
		keepers:   [3]string{"keeper0", "keeper1", "keeper2"},
		addresses: [3]string{"10.0.0.1", "10.0.0.2", "10.0.0.3"},
		sentinels: []string{"db1-5a1c07de", "db2-97f3ab21"},
		proxies:   []string{"db1-0c2e9b1f", "db2-d81b6a33"},
	})
}

func newFixtureOf(m members) *fixture {
	sync := true
	cd := cluster.New("c1", &cluster.Spec{SynchronousReplication: &sync}, now)
	cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "db0"}
	cd.Proxy = &cluster.Proxy{
		Generation: 4,
		Spec:       cluster.ProxySpec{MasterDBUID: "db0", EnabledProxies: m.proxies},
	}
	s := &fixture{
		Data:            cd,
		Keepers:         map[string]cluster.KeeperInfo{},
		Proxies:         map[string]cluster.ProxyInfo{},
		KeeperRevisions: map[string]int64{},
		ClusterName:     m.cluster,
		Sentinels:       map[string]cluster.SentinelInfo{},
		Leader:          m.sentinels[0],
		Now:             now,
		verdicts: &cluster.Verdicts{
			Master:     "db0",
			Candidates: []string{m.keepers[1]},
			Reinit: map[string]cluster.ReinitVerdict{
				m.keepers[1]: cluster.ReinitAccepted, m.keepers[2]: cluster.ReinitAccepted,
			},
		},
	}

	s.Sentinels[s.Leader] = cluster.SentinelInfo{
		UID: s.Leader, InfoUID: "i", Published: now.Add(-3 * time.Hour), Verdicts: s.verdicts,
		Protocol: cluster.CurrentProtocol,
	}
	for i, age := range []time.Duration{4200, 2800, 1100} {
		s.addKeeper(m, i, age*time.Millisecond)
	}
	for _, uid := range m.sentinels[1:] {
		s.Sentinels[uid] = cluster.SentinelInfo{UID: uid, Published: now.Add(-time.Second)}
	}
	for i, uid := range cd.Proxy.Spec.EnabledProxies {
		s.Proxies[uid] = cluster.ProxyInfo{
			UID:          uid,
			InfoUID:      "i",
			Generation:   4,
			ProxyTimeout: 15 * time.Second,
			Protocol:     cluster.CurrentProtocol,
			Published:    now.Add(-900 * time.Millisecond),
			Clients:      41 - 3*i,
			MasterSeen:   20 * time.Millisecond,
		}
	}

	master := cd.Master()
	master.Spec.Role = cluster.RoleMaster
	master.Spec.FollowConfig = nil
	master.Spec.Followers = []string{"db1", "db2"}
	master.Spec.SynchronousReplication = true
	master.Spec.SynchronousStandbys = []string{"db1"}
	master.Status.SynchronousStandbys = []string{"db1"}

	primary := s.postgres(m.keepers[0])
	primary.Primary = true
	primary.ReceiverUp = false
	primary.SynchronousStandbys = []string{"db1"}
	primary.FlushPositions = map[string]wal.LSN{"db1": position, "db2": position - 16_384}
	primary.ReplayPositions = map[string]wal.LSN{"db1": position, "db2": position - 20_480}

	set := cd.Cluster.Spec.Settings()
	for _, db := range cd.DBs {
		db.Spec.RequestTimeout = set.RequestTimeout
		db.Spec.MaxStandbys = set.MaxStandbys
		db.Spec.AdditionalWalSenders = set.AdditionalWalSenders
	}
	return s
}

const position = 0x5_0000_0000

func (s *fixture) recordWrite(keeper string) {
	s.revision++
	s.KeeperRevisions[keeper] = s.revision
}

func (s *fixture) addKeeper(m members, i int, age time.Duration) {
	uid := m.keepers[i]
	db := "db" + string(rune('0'+i))
	host := m.addresses[i]
	version := cluster.BinaryVersion{Maj: 17, Min: 2}
	s.Data.Keepers[uid] = &cluster.Keeper{
		UID:        uid,
		Generation: 1,
		Spec:       &cluster.KeeperSpec{},
		Status: cluster.KeeperStatus{
			Healthy:               true,
			LastHealthyTime:       now.Add(-time.Minute),
			BootUUID:              "boot",
			PostgresBinaryVersion: version,
		},
	}
	s.Data.DBs[db] = &cluster.DB{
		UID:        db,
		Generation: 2,
		Spec: &cluster.DBSpec{KeeperUID: uid, InitMode: cluster.InitNone, Role: cluster.RoleStandby, Followers: []string{},
			FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db0"}},
		Status: cluster.DBStatus{
			Healthy:           true,
			CurrentGeneration: 2,
			ListenAddress:     host,
			Port:              m.port,
			SystemID:          "1",
			TimelineID:        3,
			XLogPos:           position,
		},
	}
	s.Keepers[uid] = cluster.KeeperInfo{
		InfoUID:               "i",
		UID:                   uid,
		ClusterUID:            "c1",
		BootUUID:              "boot",
		PostgresBinaryVersion: version,
		Published:             now.Add(-age),
		Protocol:              cluster.CurrentProtocol,
		Checkup:               &cluster.Checkup{CommitGuard: true},
		PostgresState: &cluster.PostgresState{
			UID:            db,
			Generation:     2,
			SyncGeneration: 2,
			ListenAddress:  host,
			Port:           m.port,
			Healthy:        true,
			SystemID:       "1",
			TimelineID:     3,
			XLogPos:        position - 16_384*wal.LSN(i/2),
			ReplayPos:      position - 16_384*wal.LSN(i/2),
			ReceiverUp:     true,
		},
	}
	s.recordWrite(uid)
}

// build returns the report after the leader has judged the heartbeats. Unless a scenario says otherwise, its verdict
// is the outage that they state.
func (s *fixture) build() status.Status {
	if v := s.verdicts; s.Data.Master() != nil && !s.leaderHangs {
		v.ReportedOutage = s.ReportedOutage(v.SilentKeepers, v.SilentProxies)
		v.Outage = cmp.Or(v.Outage, v.ReportedOutage)
	}
	return status.Build(s.Input)
}

// postgres returns the state that a keeper reports, for modification.
func (s *fixture) postgres(uid string) *cluster.PostgresState { return s.Keepers[uid].PostgresState }

// editInfo modifies a keeper's info.
func (s *fixture) editInfo(uid string, edit func(*cluster.KeeperInfo)) {
	k := s.Keepers[uid]
	edit(&k)
	s.Keepers[uid] = k
}

// silenceKeeper sets the age of a keeper's last report, and the leader's verdict.
func (s *fixture) silenceKeeper(uid string, age time.Duration) {
	s.editInfo(uid, func(k *cluster.KeeperInfo) { k.Published = now.Add(-age) })
	s.KeeperRevisions[uid] = -int64(age)
	s.verdicts.SilentKeepers = append(s.verdicts.SilentKeepers, uid)
	if uid == "keeper1" {
		s.noCandidate("keeper1 can't be elected: unhealthy")
	}
}

// noCandidate makes the leader publish why a running master has no successor.
func (s *fixture) noCandidate(obstacle string) {
	s.verdicts.Candidates = nil
	s.verdicts.WhyNoCandidate = "only a standby that is in sync holds every acknowledged commit, and " + obstacle
}

// standbyCluster makes the master follow an external primary, as a spec without archive settings says.
func (s *fixture) standbyCluster(upstream cluster.Upstream) {
	s.asynchronous()
	settings := &cluster.StandbySettings{PrimaryConninfo: "host=proxy.site-b user=repl password=secret"}
	spec := s.Data.Cluster.Spec
	spec.Role, spec.StandbyConfig = new(cluster.RoleStandby), &cluster.StandbyConfig{StandbySettings: settings}
	s.Data.Master().Spec.Role = cluster.RoleStandby
	s.Data.Master().Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowExternal, StandbySettings: settings}
	master := s.postgres("keeper0")
	master.Primary, master.ReceiverUp, master.Upstream = false, true, upstream
}

// retainWAL makes the master report the slots, and that much free space of 10 GB.
func (s *fixture) retainWAL(free uint64, slots ...cluster.RetainingSlot) {
	s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
		disk := cluster.Volume{Path: "/data/postgres", Free: free, Total: 10e9, HoldsWAL: true}
		k.Checkup.Volumes, k.Checkup.RetainingSlots = []cluster.Volume{disk}, slots
		if disk.IsFull(5) {
			k.DegradedDisks = []cluster.DegradedDisk{{Path: disk.Path, State: cluster.DiskFull}}
		}
	})
}

// silenceProxy sets the age of a proxy's last report, and the leader's verdict.
func (s *fixture) silenceProxy(uid string, age time.Duration) {
	p := s.Proxies[uid]
	p.Published = now.Add(-age)
	s.Proxies[uid] = p
	s.verdicts.SilentProxies = append(s.verdicts.SilentProxies, uid)
}

// rejectWritesFor simulates a store that has rejected writes for that long, and a caller that has
// waited for one.
func (s *fixture) rejectWritesFor(age time.Duration) {
	s.Now = now.Add(age)
	s.SinceLastWrite = 7 * time.Second
}

// publishLeaderProblem adds a problem of the leader that is older than the keepers' reports.
func (s *fixture) publishLeaderProblem(code event.Code, problem string) {
	info := s.Sentinels[s.Leader]
	info.Problems = []event.Problem{{Code: code, Text: problem}}
	s.Sentinels[s.Leader] = info
}

// disconnect makes the master report that it has no WAL sender for the DBs.
func (s *fixture) disconnect(dbs ...string) { s.postgres("keeper0").NoSender = dbs }

// stall makes a keeper report that the stage has not advanced for 40 s.
func (s *fixture) stall(uid string, stage cluster.Stage) {
	stage.State, stage.Idle = cluster.Stalled, 40*time.Second
	s.postgres(uid).Stages = append(s.postgres(uid).Stages, stage)
}

// asynchronous switches synchronous replication off.
func (s *fixture) asynchronous() {
	off := false
	s.Data.Cluster.Spec.SynchronousReplication = &off
	m := s.Data.Master()
	m.Spec.SynchronousReplication = false
	m.Spec.SynchronousStandbys = nil
	m.Status.SynchronousStandbys = nil
	s.verdicts.Candidates = []string{"keeper1", "keeper2"}
}

// pause pauses the cluster, with the acknowledgement of every process.
func (s *fixture) pause() {
	s.Pause = &cluster.Pause{
		ID:         "p",
		ClusterUID: "c1",
		Since:      now.Add(-10 * time.Minute),
		Until:      now.Add(50 * time.Minute),
		By:         "ann@db1",
	}
	for uid := range s.Keepers {
		s.editInfo(uid, func(k *cluster.KeeperInfo) { k.Protocol, k.Paused = cluster.CurrentProtocol, "p" })
	}
	for uid, info := range s.Sentinels {
		info.Protocol = cluster.CurrentProtocol
		s.Sentinels[uid] = info
	}
}

// restoring turns the cluster into a new one whose first master is being restored from a backup.
func (s *fixture) restoring() {
	s.Data.Cluster.Status.Phase = cluster.Initializing
	s.Data.DBs = map[string]*cluster.DB{"db0": s.Data.DBs["db0"]}
	s.Data.Proxy = &cluster.Proxy{}
	db := s.Data.DBs["db0"]
	reprovision(db, cluster.InitPITR)
	for uid := range s.Keepers {
		s.editInfo(uid, func(k *cluster.KeeperInfo) { k.PostgresState = nil })
	}
}

// reprovision turns db into a DB that has no data yet.
func reprovision(db *cluster.DB, mode cluster.InitMode) {
	db.Generation = 1
	db.Spec.InitMode = mode
	db.Status = cluster.DBStatus{}
}

// failBaseBackup makes keeper2 a new standby that has waited for an hour, because its base backup has failed.
func (s *fixture) failBaseBackup(fault cluster.SourceFault) {
	reprovision(s.Data.DBs["db2"], cluster.InitResync)
	s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
		k.PostgresState = nil
		k.ActivitySince = now.Add(-time.Hour)
		k.SourceFault = fault
	})
}

func (s *fixture) slowDownStandbys() {
	slow := cluster.Latency{Mean: 300 * time.Millisecond, Lasting: 90 * time.Millisecond, Best: time.Millisecond}
	s.postgres("keeper0").Latencies = map[string]cluster.Latency{"db1": slow, "db2": slow}
}

func (s *fixture) setEnvironment(keeper string, environment cluster.Environment) {
	info := s.Keepers[keeper]
	info.Environment = &cluster.EnvironmentReport{Checked: &environment}
	s.Keepers[keeper] = info
}
