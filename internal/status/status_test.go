package status_test

import (
	"flag"
	"os"
	"path/filepath"
	"stolon/internal/status"
	"stolon/internal/status/text"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/plan"
)

var update = flag.Bool("update", false, "write the reports to testdata")

// scene is a cluster "prod" of three keepers with synchronous replication, two
// sentinels and two proxies, to which something happens.
type scene struct {
	status.Input
	revision int64
}

var noon = time.Date(2026, 12, 24, 3, 0, 0, 0, time.UTC)

func newScene() *scene {
	sync := true
	cd := cluster.New("c1", &cluster.Spec{SynchronousReplication: &sync}, noon)
	cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "db0"}
	cd.Proxy = &cluster.Proxy{Generation: 4, Spec: cluster.ProxySpec{MasterDBUID: "db0", EnabledProxies: []string{"db1-0c2e9b1f", "db2-d81b6a33"}}}
	s := &scene{Input: status.Input{View: plan.View{Data: cd, Keepers: map[string]cluster.KeeperInfo{}, Proxies: map[string]cluster.ProxyInfo{}},
		ClusterName: "prod", Sentinels: map[string]cluster.SentinelInfo{}, Leader: "db1-5a1c07de", Revisions: map[status.Process]int64{}, Now: noon, StoreTimeout: 5 * time.Second}}
	s.Sentinels["db1-5a1c07de"] = cluster.SentinelInfo{UID: "db1-5a1c07de", Published: noon.Add(-3 * time.Hour)}
	s.wrote(status.KindSentinel, "db1-5a1c07de")
	for i, age := range []time.Duration{4200, 2800, 1100} {
		s.keeper(i, age*time.Millisecond)
	}
	s.Sentinels["db2-97f3ab21"] = cluster.SentinelInfo{UID: "db2-97f3ab21", Published: noon.Add(-time.Second)}
	s.wrote(status.KindSentinel, "db2-97f3ab21")
	for i, uid := range cd.Proxy.Spec.EnabledProxies {
		s.Proxies[uid] = cluster.ProxyInfo{UID: uid, InfoUID: "i", Generation: 4, ProxyTimeout: 15 * time.Second, Features: []cluster.Feature{cluster.AtomicCheck},
			Published: noon.Add(-900 * time.Millisecond), Clients: 41 - 3*i, MasterSeen: 20 * time.Millisecond}
		s.wrote(status.KindProxy, uid)
	}
	master := cd.Master()
	master.Spec.Role, master.Spec.FollowConfig, master.Spec.Followers = cluster.RoleMaster, nil, []string{"db1", "db2"}
	master.Spec.SynchronousReplication, master.Spec.SynchronousStandbys, master.Status.SynchronousStandbys = true, []string{"db1"}, []string{"db1"}
	word := s.says("keeper0")
	word.Primary, word.ReceiverUp, word.SynchronousStandbys = true, false, []string{"db1"}
	word.Flushed, word.Replayed = map[string]wal.LSN{"db1": position, "db2": position - 16_384}, map[string]wal.LSN{"db1": position, "db2": position - 20_480}
	set := cd.Cluster.Spec.Settings()
	for _, db := range cd.DBs {
		db.Spec.RequestTimeout, db.Spec.MaxStandbys, db.Spec.AdditionalWalSenders = set.RequestTimeout, set.MaxStandbys, set.AdditionalWalSenders
	}
	return s
}

const position = 0x5_0000_0000

func (s *scene) wrote(kind status.ProcessKind, uid string) {
	s.revision++
	s.Revisions[status.Process{Kind: kind, UID: uid}] = s.revision
}

func (s *scene) keeper(i int, age time.Duration) {
	uid, db, host := "keeper"+string(rune('0'+i)), "db"+string(rune('0'+i)), "10.0.0."+string(rune('1'+i))
	version := cluster.BinaryVersion{Maj: 17, Min: 2}
	s.Data.Keepers[uid] = &cluster.Keeper{UID: uid, Generation: 1, Spec: &cluster.KeeperSpec{}, Status: cluster.KeeperStatus{Healthy: true, LastHealthyTime: noon.Add(-time.Minute), BootUUID: "boot", PostgresBinaryVersion: version}}
	s.Data.DBs[db] = &cluster.DB{UID: db, Generation: 2, Spec: &cluster.DBSpec{KeeperUID: uid, InitMode: cluster.InitNone, Role: cluster.RoleStandby, Followers: []string{},
		FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db0"}},
		Status: cluster.DBStatus{Healthy: true, CurrentGeneration: 2, ListenAddress: host, Port: "5432", SystemID: "1", TimelineID: 3, XLogPos: position}}
	s.Keepers[uid] = cluster.KeeperInfo{InfoUID: "i", UID: uid, ClusterUID: "c1", BootUUID: "boot", PostgresBinaryVersion: version, Published: noon.Add(-age),
		Program:  cluster.Program{Supervisor: cluster.Supervisor{Kind: cluster.Systemd}},
		Features: []cluster.Feature{cluster.FailClosedPromotion, cluster.Ping, cluster.SwitchoverSupport},
		PostgresState: &cluster.PostgresState{UID: db, Generation: 2, SyncGeneration: 2, ListenAddress: host, Port: "5432", Healthy: true, SystemID: "1", TimelineID: 3,
			XLogPos: position - 16_384*wal.LSN(i/2), ReplayPos: position - 16_384*wal.LSN(i/2), ReceiverUp: true}}
	s.wrote(status.KindKeeper, uid)
}

// says is the report of a keeper, to be changed.
func (s *scene) says(uid string) *cluster.PostgresState { return s.Keepers[uid].PostgresState }

// info changes what a keeper says.
func (s *scene) info(uid string, edit func(*cluster.KeeperInfo)) {
	k := s.Keepers[uid]
	edit(&k)
	s.Keepers[uid] = k
}

// silence makes a keeper say nothing more; it spoke last so long ago.
func (s *scene) silence(uid string, age time.Duration) {
	s.info(uid, func(k *cluster.KeeperInfo) { k.Published = noon.Add(-age) })
	s.Revisions[status.Process{Kind: status.KindKeeper, UID: uid}] = -int64(age)
}

// lateProxy is that a proxy spoke last so long ago.
func (s *scene) lateProxy(uid string, age time.Duration) {
	p := s.Proxies[uid]
	p.Published = noon.Add(-age)
	s.Proxies[uid], s.Revisions[status.Process{Kind: status.KindProxy, UID: uid}] = p, -int64(age)
}

// fullFor is that the store has taken no writes for so long, and that the reader has
// waited for one.
func (s *scene) fullFor(age time.Duration) {
	for _, uid := range []string{"keeper0", "keeper1", "keeper2"} {
		s.silence(uid, age)
	}
	for uid := range s.Proxies {
		s.lateProxy(uid, age)
	}
	s.Sentinels["db2-97f3ab21"] = cluster.SentinelInfo{UID: "db2-97f3ab21", Published: noon.Add(-age)}
	s.SinceLastWrite = 7 * time.Second
}

// leaderSays is a problem that the leading sentinel told before the keepers reported.
func (s *scene) leaderSays(code event.Code, problem string) {
	info := s.Sentinels[s.Leader]
	info.Problems = []event.Problem{{Code: code, Text: problem}}
	s.Sentinels[s.Leader] = info
}

// lost is that the master sends nothing to the standbys.
func (s *scene) lost(dbs ...string) { s.says("keeper0").Missing = dbs }

// asynchronous switches synchronous replication off.
func (s *scene) asynchronous() {
	off := false
	s.Data.Cluster.Spec.SynchronousReplication = &off
	m := s.Data.Master()
	m.Spec.SynchronousReplication, m.Spec.SynchronousStandbys, m.Status.SynchronousStandbys = false, nil, nil
}

// pause is that an operator has paused the cluster, and every process heeds that.
func (s *scene) pause() {
	s.Pause = &cluster.Pause{ID: "p", ClusterUID: "c1", Since: noon.Add(-10 * time.Minute), Until: noon.Add(50 * time.Minute), By: "ann@db1"}
	for uid := range s.Keepers {
		s.info(uid, func(k *cluster.KeeperInfo) { k.Features, k.Paused = append(k.Features, cluster.Pausing), "p" })
	}
	for uid, info := range s.Sentinels {
		info.Features = cluster.Features{cluster.Pausing}
		s.Sentinels[uid] = info
	}
}

// restoring makes it a new cluster whose first master is to be restored from a backup.
func (s *scene) restoring() {
	s.Data.Cluster.Status.Phase = cluster.Initializing
	s.Data.DBs = map[string]*cluster.DB{"db0": s.Data.DBs["db0"]}
	s.Data.Proxy = &cluster.Proxy{}
	db := s.Data.DBs["db0"]
	db.Generation, db.Spec.InitMode, db.Status = 1, cluster.InitPITR, cluster.DBStatus{}
	for uid := range s.Keepers {
		s.info(uid, func(k *cluster.KeeperInfo) { k.PostgresState = nil })
	}
}

var scenes = []struct {
	name      string
	condition status.Condition
	is        func(*scene)
}{
	{"healthy", status.Healthy, func(*scene) {}},
	{"asynchronous", status.Healthy, (*scene).asynchronous},
	// The keeper was killed with kill -9; the sentinel waits for it.
	{"master_silent", status.Impaired, func(s *scene) { s.silence("keeper0", 7300*time.Millisecond) }},
	// Its machine is frozen: connections are open, and nothing comes by them.
	{"master_frozen", status.Impaired, func(s *scene) {
		s.silence("keeper0", 9*time.Second)
		for uid, p := range s.Proxies {
			p.MasterSeen = 8 * time.Second
			s.Proxies[uid] = p
		}
	}},
	{"master_without_key", status.Impaired, func(s *scene) { delete(s.Keepers, "keeper0") }},
	{"master_killed", status.Interrupted, func(s *scene) {
		s.silence("keeper0", 3*time.Second)
		s.Data.Keepers["keeper0"].Status.Healthy, s.Data.Keepers["keeper0"].Status.Ended = false, cluster.Died
		s.Data.Master().Status.Healthy = false
		s.Data.Proxy.Spec.MasterDBUID, s.Data.Proxy.Generation = "", 5
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.says(standby).ReceiverUp = false
		}
		p := s.Proxies["db1-0c2e9b1f"]
		p.Generation, p.Clients, p.Waiting = 5, 0, 41
		s.Proxies["db1-0c2e9b1f"] = p
	}},
	{"standbys_killed", status.Impaired, func(s *scene) {
		s.silence("keeper1", 12*time.Second)
		s.silence("keeper2", 9*time.Second)
		s.lost("db1", "db2")
	}},
	// The master was elected while neither standby could follow it, and waits for a placeholder.
	{"no_sync_standby", status.Impaired, func(s *scene) {
		m := s.Data.Master()
		m.Spec.SynchronousStandbys, m.Status.SynchronousStandbys, m.Spec.ExternalSynchronousStandbys = []string{}, nil, []string{"stolonfakestandby"}
		s.says("keeper1").ReceiverUp = false
		db := s.Data.DBs["db2"]
		db.Generation, db.Spec.InitMode, db.Status = 1, cluster.InitResync, cluster.DBStatus{}
		s.info("keeper2", func(k *cluster.KeeperInfo) { k.PostgresState = nil })
	}},
	// It was elected a moment ago, and the other standby is joining.
	{"no_sync_standby_yet", status.Impaired, func(s *scene) {
		m := s.Data.Master()
		m.Spec.SynchronousStandbys, m.Status.SynchronousStandbys, m.Spec.ExternalSynchronousStandbys = []string{}, nil, []string{"stolonfakestandby"}
		for _, uid := range []string{"db1", "db2"} {
			db := s.Data.DBs[uid]
			db.Generation, db.Spec.InitMode, db.Status = 1, cluster.InitResync, cluster.DBStatus{}
			s.info(db.Spec.KeeperUID, func(k *cluster.KeeperInfo) { k.PostgresState = nil })
		}
		s.History = cluster.History{{Time: noon.Add(-time.Second), What: event.ProxiesRouted, Keeper: "keeper0", By: "sentinel db1-5a1c07de"}}
	}},
	// Both were killed, and the other standby was not in sync yet.
	{"master_and_sync_standby_killed", status.Down, func(s *scene) {
		s.silence("keeper0", 6*time.Second)
		s.Data.Keepers["keeper0"].Status.Healthy, s.Data.Keepers["keeper0"].Status.Ended = false, cluster.Died
		s.silence("keeper1", 11*time.Second)
		s.lost("db1", "db2")
		s.says("keeper2").ReceiverUp = false
		m := s.Data.Master()
		m.Status.Healthy, m.Spec.SynchronousStandbys = false, []string{"db1", "db2"}
		s.Data.Proxy.Spec.MasterDBUID = ""
	}},
	// The superuser's password was changed, and the keeper was started again.
	{"master_no_login", status.Impaired, func(s *scene) {
		st := s.says("keeper0")
		st.Healthy, st.LoginError = false, "password authentication failed"
		s.info("keeper0", func(k *cluster.KeeperInfo) {
			k.Problems = []event.Problem{{Code: event.NoLogin, Text: "PostgreSQL runs, but the keeper can't log in"}}
		})
	}},
	// The replication role's password was changed.
	{"standbys_refused", status.Impaired, func(s *scene) {
		s.lost("db1", "db2")
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.says(standby).ReceiverUp = false
			s.info(standby, func(k *cluster.KeeperInfo) {
				k.Problems = []event.Problem{{Code: event.NoReplication, Text: "the master refuses new connections of the replication role"}}
			})
		}
	}},
	// It was killed a moment ago, and the master has noticed.
	{"sync_standby_just_killed", status.Impaired, func(s *scene) {
		s.lost("db1")
		s.wrote(status.KindKeeper, "keeper0")
	}},
	{"host_cut_off", status.Interrupted, func(s *scene) {
		s.silence("keeper0", 11*time.Second)
		for uid, p := range s.Proxies {
			p.Suspect, p.Clients = "", 3
			p.Unanswered = "db0"
			s.Proxies[uid] = p
		}
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.says(standby).ReceiverUp = false
		}
	}},
	{"keeper_copying", status.Healthy, func(s *scene) {
		db := s.Data.DBs["db2"]
		db.Generation, db.Spec.InitMode, db.Status = 1, cluster.InitResync, cluster.DBStatus{}
		s.info("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState = &cluster.PostgresState{UID: "db2"}
			k.BaseBackup = &cluster.BaseBackupProgress{Done: 35 << 30, Total: 100 << 30}
		})
	}},
	{"power_cut", status.Interrupted, func(s *scene) {
		for _, uid := range []string{"old1", "old2", "old3"} {
			s.Sentinels[uid] = cluster.SentinelInfo{UID: uid, Published: noon.Add(-4 * time.Minute)}
			s.Revisions[status.Process{Kind: status.KindSentinel, UID: uid}] = -1
			s.Proxies[uid] = cluster.ProxyInfo{UID: uid, Generation: 3, ProxyTimeout: 15 * time.Second, Published: noon.Add(-4 * time.Minute), Features: []cluster.Feature{cluster.AtomicCheck}}
			s.Revisions[status.Process{Kind: status.KindProxy, UID: uid}] = -1
		}
		s.Data.Proxy.Spec.MasterDBUID = ""
		s.info("keeper0", func(k *cluster.KeeperInfo) {
			k.Activity, k.ActivitySince = "PostgreSQL is being started", noon.Add(-2*time.Second)
		})
		*s.says("keeper0") = cluster.PostgresState{UID: "db0", Generation: 2}
	}},
	// Its keeper is not late yet, but clients wait.
	{"host_just_cut_off", status.Interrupted, func(s *scene) {
		for uid, p := range s.Proxies {
			p.Clients, p.Waiting = 0, 12
			s.Proxies[uid] = p
		}
	}},
	// A failover has just ended, and one proxy told of the client that it then let through.
	{"clients_let_in", status.Healthy, func(s *scene) {
		p := s.Proxies["db2-d81b6a33"]
		p.Clients, p.Waiting = 0, 1
		s.Proxies["db2-d81b6a33"] = p
		s.History = cluster.History{{Time: noon.Add(-time.Second), What: event.ProxiesRouted, Keeper: "keeper0", By: "sentinel db1-5a1c07de"}}
	}},
	// A switchover has just ended, and the standbys haven't connected to the new master yet.
	{"standbys_connect", status.Healthy, func(s *scene) {
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.says(standby).ReceiverUp = false
		}
		s.History = cluster.History{{Time: noon.Add(-time.Second), What: event.ProxiesRouted, Keeper: "keeper0", By: "sentinel db1-5a1c07de"}}
	}},
	// Its processes were killed a moment ago, and nobody but the standbys has noticed.
	{"master_just_killed", status.Impaired, func(s *scene) {
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.says(standby).ReceiverUp = false
		}
	}},
	// The machine refuses connections, which one proxy has noticed; the other has no client.
	{"silent_master_refuses", status.Interrupted, func(s *scene) {
		s.silence("keeper0", 9*time.Second)
		for uid, p := range s.Proxies {
			p.MasterSeen, p.Clients = 0, 0
			if uid == "db2-d81b6a33" {
				p.Suspect = "db0"
			}
			s.Proxies[uid] = p
		}
	}},
	{"standbys_lag", status.Healthy, func(s *scene) {
		word := s.says("keeper0")
		word.XLogPos += 700 << 20
		word.Flushed, word.Replayed = map[string]wal.LSN{"db1": word.XLogPos, "db2": position + 100<<20}, map[string]wal.LSN{"db1": word.XLogPos - 40<<20, "db2": position + 99<<20}
		word.Delays = map[string]cluster.Delay{"db1": {Replay: 3200 * time.Millisecond}, "db2": {Flush: 11 * time.Second, Replay: 12 * time.Second}}
	}},
	{"restore_fails", status.Down, func(s *scene) {
		s.restoring()
		s.info("keeper0", func(k *cluster.KeeperInfo) {
			k.Activity = "the backup can't be restored, trying again: data restore command: exit status 3"
			k.Problems = []event.Problem{{Code: event.StepFails, Text: k.Activity}}
		})
	}},
	{"restore_hangs", status.Interrupted, func(s *scene) {
		s.restoring()
		s.info("keeper0", func(k *cluster.KeeperInfo) {
			k.Activity, k.ActivitySince = "a backup is being restored", noon.Add(-47*time.Minute)
		})
	}},
	{"old_master_waits", status.Healthy, func(s *scene) {
		db := s.Data.DBs["db2"]
		db.Spec.Role, db.Spec.FollowConfig, db.Status.RestartDue = cluster.RoleMaster, nil, true
		s.says("keeper2").ReceiverUp = false
	}},
	{"disks_degraded", status.Impaired, func(s *scene) {
		for uid, disks := range map[string][]cluster.DegradedDisk{
			"keeper0": {{Path: "/var/lib/stolon/postgres", State: cluster.DiskSlow}, {Path: "/wal", State: cluster.DiskStalled}},
			"keeper1": {{Path: "/wal", State: cluster.DiskFailing}},
			"keeper2": {{Path: "/wal", State: cluster.DiskFull}, {Path: "/wal", State: "of a later version"}},
		} {
			info := s.Keepers[uid]
			info.DegradedDisks = disks
			s.Keepers[uid] = info
		}
	}},
	{"keeper_refuses", status.Impaired, func(s *scene) {
		s.info("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState = &cluster.PostgresState{UID: "db2"}
			refusal := event.Event{Code: event.DataMissing, Args: []any{"db2", "keeper2"}}.Problem()
			k.Refuses = &refusal
		})
	}},
	// One of two proxies is frozen.
	{"proxy_silent", status.Impaired, func(s *scene) { s.lateProxy("db2-d81b6a33", 9*time.Second) }},
	// etcd has no space: it answers reads, and keeps the leader's session.
	{"store_full", status.Down, func(s *scene) { s.fullFor(32 * time.Second) }},
	{"store_just_full", status.Impaired, func(s *scene) { s.fullFor(8 * time.Second) }},
	// The store was away; the proxies are the first to write again.
	{"store_returned", status.Impaired, func(s *scene) { clear(s.Keepers); s.Sentinels, s.Leader = nil, "" }},
	// The same, seen by who has watched it return.
	{"store_returns", status.Interrupted, func(s *scene) {
		clear(s.Keepers)
		s.Sentinels, s.Leader, s.SinceRecovery = nil, "", 300*time.Millisecond
	}},
	// And when each of them should have written.
	{"store_returned_keeper_silent", status.Impaired, func(s *scene) {
		s.silence("keeper2", 40*time.Second)
		s.SinceRecovery = 7 * time.Second
	}},
	// The master was started after the end of a pause, which the proxies haven't noticed yet.
	{"resumed", status.Interrupted, func(s *scene) {
		for uid, p := range s.Proxies {
			p.Suspect, p.Clients, p.Waiting = "db0", 0, 12
			s.Proxies[uid] = p
		}
		s.History = cluster.History{{Time: noon.Add(-time.Hour), What: event.ProxiesRouted}, {Time: noon.Add(-8 * time.Second), What: event.Resumed, By: "ann@db1"}}
	}},
	// What it has may do, and it may have to copy the master's.
	{"keeper_joins", status.Healthy, func(s *scene) {
		db := s.Data.DBs["db2"]
		db.Generation, db.Spec.InitMode, db.Status = 1, cluster.InitResync, cluster.DBStatus{}
		s.info("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState, k.Activity, k.ActivitySince = nil, "PostgreSQL is being stopped", noon
		})
	}},
	{"no_sentinel", status.Impaired, func(s *scene) { s.Sentinels, s.Leader = nil, "" }},
	{"no_proxy", status.Down, func(s *scene) { s.Proxies = nil }},
	{"postgresql_hangs", status.Interrupted, func(s *scene) {
		*s.says("keeper0") = cluster.PostgresState{UID: "db0", Generation: 2}
		s.info("keeper0", func(k *cluster.KeeperInfo) { k.Activity = "it does not answer new connections" })
	}},
	// It was elected a moment ago, and its standbys turn to it.
	{"master_elected", status.Interrupted, func(s *scene) {
		s.Data.Proxy.Spec.MasterDBUID = ""
		s.lost("db1", "db2")
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.says(standby).ReceiverUp = false
		}
		s.leaderSays(event.WritesBlocked, "writes wait for a synchronous standby: nothing is sent to the standby of keeper1")
	}},
	// The leading sentinel hasn't heard yet that it is back.
	{"standby_back", status.Healthy, func(s *scene) {
		s.leaderSays(event.WritesBlocked, "writes wait for a synchronous standby: nothing is sent to the standby of keeper1")
	}},
	{"switchover", status.Interrupted, func(s *scene) {
		s.Switchover = &cluster.Switchover{ID: "s", Attempt: "a", ClusterUID: "c1", Master: "db0", Target: "db1", Phase: cluster.Stopping}
		s.Data.Proxy.Spec.MasterDBUID = ""
	}},
	{"paused", status.Impaired, func(s *scene) {
		s.pause()
		s.info("keeper2", func(k *cluster.KeeperInfo) { k.Features = nil }) // a keeper of 0.17 that was started since
	}},
	// The keeper is being upgraded, and its PostgreSQL goes on.
	{"paused_keeper_stopped", status.Impaired, func(s *scene) {
		s.pause()
		s.silence("keeper0", 8*time.Second)
		s.info("keeper0", func(k *cluster.KeeperInfo) { k.Stopping = true })
	}},
	{"paused_master_down", status.Down, func(s *scene) {
		s.pause()
		*s.says("keeper0") = cluster.PostgresState{UID: "db0", Generation: 2}
		s.info("keeper0", func(k *cluster.KeeperInfo) {
			k.Activity, k.ActivitySince = "the cluster is paused; PostgreSQL is down, and would be started otherwise", noon.Add(-2*time.Minute)
		})
	}},
	{"keeper_stopped", status.Impaired, func(s *scene) {
		s.silence("keeper2", 15*time.Second)
		s.info("keeper2", func(k *cluster.KeeperInfo) { k.Stopping = true })
	}},
	{"postgresql_does_not_start", status.Impaired, func(s *scene) {
		s.info("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState = &cluster.PostgresState{UID: "db2", Generation: 2, StartFailures: 4}
			k.Problems = []event.Problem{{Text: "PostgreSQL does not start (its log tells why), trying again: exit status 1"}}
		})
	}},
}

// A clock that is wrong makes nobody silent who lives, and nobody alive who is silent.
func TestAgesAllowForClocks(t *testing.T) {
	tests := []struct {
		name   string
		is     func(*scene)
		offset time.Duration // give or take 3 s
		silent string        // the keeper that is
	}{
		{name: "all agree", is: func(*scene) {}},
		{name: "the reader's is ahead", is: func(s *scene) { s.Now = noon.Add(time.Minute) }, offset: time.Minute},
		{name: "the reader's is behind", is: func(s *scene) { s.Now = noon.Add(-time.Minute) }, offset: -time.Minute},
		{name: "the reader's is behind, and a keeper is silent", is: func(s *scene) { s.silence("keeper1", 15*time.Second); s.Now = noon.Add(-time.Minute) }, offset: -time.Minute, silent: "keeper1"},
		{name: "a keeper's is behind", is: func(s *scene) {
			s.info("keeper2", func(k *cluster.KeeperInfo) { k.Published = noon.Add(-time.Minute) })
		}},
		{name: "a keeper's is ahead", is: func(s *scene) { s.info("keeper2", func(k *cluster.KeeperInfo) { k.Published = noon.Add(time.Minute) }) }},
		{name: "most are silent", is: func(s *scene) {
			s.silence("keeper1", 15*time.Second)
			for _, uid := range []string{"db1-0c2e9b1f", "db2-d81b6a33"} {
				p := s.Proxies[uid]
				p.Published = noon.Add(-15 * time.Second)
				s.Proxies[uid], s.Revisions[status.Process{Kind: status.KindProxy, UID: uid}] = p, -1
			}
		}, silent: "keeper1"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newScene()
			tt.is(s)
			rep := status.Build(s.Input)
			if d := time.Duration(rep.ClockOffset) - tt.offset; d.Abs() > 3*time.Second {
				t.Errorf("offset %s, want %s", time.Duration(rep.ClockOffset), tt.offset)
			}
			for _, k := range rep.Keepers {
				if (k.State == status.KeeperSilent) != (k.UID == tt.silent) {
					t.Errorf("%s is %s", k.UID, k.State)
				}
			}
		})
	}
}

// A leading sentinel writes nothing while others do. When it freezes, it has been silent since
// then, and not since its last word.
func TestAFormerLeaderIsSilentSinceItLostTheLead(t *testing.T) {
	s := newScene()
	frozen, next := s.Leader, ""
	for uid := range s.Sentinels {
		if uid != frozen {
			next = uid
		}
	}
	set := func(uid string, published, leading time.Duration) {
		info := s.Sentinels[uid]
		info.Published, info.LeadingSince = noon.Add(-published), noon.Add(-leading)
		s.Sentinels[uid], s.Revisions[status.Process{Kind: status.KindSentinel, UID: uid}] = info, -int64(published)
	}
	set(frozen, 10*time.Minute, 10*time.Minute)
	for _, tt := range []struct {
		leader string
		want   time.Duration
	}{{"", 5 * time.Second}, {next, 12 * time.Second}} {
		if s.Leader = tt.leader; tt.leader != "" {
			set(next, 7*time.Second, 7*time.Second)
		}
		for _, is := range status.Build(s.Input).Sentinels {
			if is.UID == frozen && (is.LastSeen == nil || time.Duration(*is.LastSeen) != tt.want) {
				t.Errorf("led by %q, the former leader was last seen %v ago, want %s", tt.leader, is.LastSeen, tt.want)
			}
		}
	}
}

// What may be missing in the store, or is no more, stops no report.
func TestAReportIsMadeOfWhatIsThere(t *testing.T) {
	for _, sc := range scenes {
		for _, uid := range []string{"keeper0", "keeper1", "keeper2"} {
			for name, drop := range map[string]func(*scene){
				"info":     func(s *scene) { delete(s.Keepers, uid) },
				"instance": func(s *scene) { s.info(uid, func(k *cluster.KeeperInfo) { k.PostgresState = nil }) },
				"features": func(s *scene) {
					s.info(uid, func(k *cluster.KeeperInfo) { k.Features, k.Published = nil, time.Time{} })
				},
				"db": func(s *scene) {
					if db := s.Data.DBOf(uid); db != nil && db.UID != s.Data.Cluster.Status.Master {
						delete(s.Data.DBs, db.UID)
					}
				},
				"master": func(s *scene) { s.Data.Cluster.Status.Master = "" },
			} {
				s := newScene()
				sc.is(s)
				drop(s)
				if rep := status.Build(s.Input); rep.Summary == "" || rep.Failover.Text == "" {
					t.Errorf("%s without the %s of %s: %+v", sc.name, name, uid, rep)
				}
			}
		}
	}
}

// Each situation has its text in testdata, which doc/status.md shows too.
func TestReports(t *testing.T) {
	for _, sc := range scenes {
		t.Run(sc.name, func(t *testing.T) {
			s := newScene()
			sc.is(s)
			rep := status.Build(s.Input)
			got := text.Report(rep, text.Style{Width: 80})
			wantFile(t, sc.name+".txt", got)
			for line := range strings.Lines(got) {
				if len([]rune(line)) > 81 && !strings.Contains(line, "stolonctl") {
					t.Errorf("longer than 80 columns: %q", line)
				}
			}
			if yaml, err := text.YAML(rep); err != nil {
				t.Error(err)
			} else if sc.name == "standbys_killed" {
				wantFile(t, sc.name+".yaml", yaml)
			}
			if got := rep.Condition; got != sc.condition {
				t.Errorf("condition %q, want %q", got, sc.condition)
			}
		})
	}
}

// wantFile compares what was made with a file in testdata.
func wantFile(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		write(t, path, got)
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got\n%s\nwant\n%s\nIf that is meant, run this test with -update and read the diff", got, want)
	}
}

// shown has the pages that show reports.
var shown = map[string][]string{"../../doc/status.md": {"healthy", "master_silent", "standbys_killed"}, "../../README.md": {"healthy"}}

// write changes a report, in the documentation too.
func write(t *testing.T, path, text string) {
	t.Helper()
	was, _ := os.ReadFile(path) // a new one is in no page
	for page := range shown {
		old, err := os.ReadFile(page)
		if err == nil && len(was) > 0 {
			err = os.WriteFile(page, []byte(strings.ReplaceAll(string(old), string(was), text)), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestTheDocumentationShowsReports(t *testing.T) {
	for page, names := range shown {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			want, err := os.ReadFile(filepath.Join("testdata", name+".txt"))
			if err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(string(text), "\n```\n"+string(want)+"```\n") {
				t.Errorf("%s does not show testdata/%s.txt as it is", page, name)
			}
		}
	}
}
