package status_test

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

const gigabyte = 1e9

type facts struct{ status.Facts }

func (f facts) examine() []event.Problem { return status.Examine(f.Facts) }

// setClockOffsets makes the first sentinel lead, and report the offset for the processes.
func (f *facts) setClockOffsets(offset time.Duration, processes ...string) {
	leader := &f.Status.Sentinels[0]
	leader.State = status.Leading
	info := f.Sentinels[leader.UID]
	info.ClockOffsets = map[string]cluster.Duration{}
	for _, process := range processes {
		info.ClockOffsets[process] = cluster.Duration{Duration: offset}
	}
	f.Sentinels[leader.UID] = info
}

func (f *facts) setHeartbeatAge(age time.Duration) {
	f.setClockOffsets(0)
	f.Status.Time = now
	info := f.Keepers["keeper0"]
	info.Published = now.Add(-age)
	f.Keepers["keeper0"] = info
}

// healthy returns the facts of a cluster without problems.
func healthy() facts {
	yes := true
	f := facts{
		status.Facts{
			Data:      cluster.New("c1", &cluster.Spec{SynchronousReplication: &yes, UsePgrewind: &yes}, time.Time{}),
			Keepers:   map[string]cluster.KeeperInfo{},
			Sentinels: map[string]cluster.SentinelInfo{},
			Proxies:   map[string]cluster.ProxyInfo{},
			Store: status.Store{
				Etcd:      true,
				WriteTime: 3 * time.Millisecond,
			},
			StoreTimeout: 5 * time.Second,
		},
	}
	f.Data.Cluster.Spec.MaxRetainedWal = new(uint32(0))
	f.Status = status.Status{
		Cluster:  "prod",
		Master:   "keeper0",
		Failover: status.Failover{Successor: "keeper1", Synchronous: true},
	}
	for i, machine := range []string{"a", "b", "c"} {
		uid, program := "keeper"+string(rune('0'+i)), cluster.Program{Version: "v1", Machine: machine}
		k := status.Keeper{
			UID:        uid,
			Role:       status.Standby,
			State:      status.Streaming,
			Sync:       status.Potential,
			PostgreSQL: "17.2",
		}
		if i == 0 {
			k.Role = status.Master
			k.State = status.Running
			k.Sync = ""
		}
		f.Status.Keepers = append(f.Status.Keepers, k)
		f.Data.Keepers[uid] = &cluster.Keeper{UID: uid}
		f.Data.DBs["db"+uid[6:]] = &cluster.DB{UID: "db" + uid[6:], Spec: &cluster.DBSpec{KeeperUID: uid}}
		f.Keepers[uid] = cluster.KeeperInfo{UID: uid, Program: program, Checkup: &cluster.Checkup{
			Volumes:  []cluster.Volume{{Path: "/data", Free: 60 * gigabyte, Total: 100 * gigabyte}},
			DataSize: 30 * gigabyte,
			Settings: map[string]string{
				"max_connections":     "100",
				"data_checksums":      "on",
				"fsync":               "on",
				"full_page_writes":    "on",
				"password_encryption": "scram-sha-256",
				"wal_log_hints":       "off",
			},
		}}
		f.Store.Members = append(
			f.Store.Members,
			status.Member{Name: "etcd-" + machine, Version: "3.6.9", Size: 20e6, Quota: 2 * gigabyte},
		)
		if i == 2 {
			continue
		}
		s, p := "sentinel"+machine, "proxy"+machine
		f.Status.Sentinels = append(f.Status.Sentinels, status.Sentinel{UID: s, State: status.StandingBy})
		f.Sentinels[s] = cluster.SentinelInfo{UID: s, Program: program}
		f.Status.Proxies = append(f.Status.Proxies, status.Proxy{UID: p, State: status.Forwarding})
		f.Proxies[p] = cluster.ProxyInfo{UID: p, Program: program}
	}
	return f
}

// set changes the active value of a parameter.
func (f facts) set(keeper, name, value string) {
	f.Keepers[keeper].Checkup.Settings[name] = value
}

// moveTo makes the processes run on one machine.
func (f facts) moveTo(machine string, uids ...string) {
	for _, uid := range uids {
		if i, ok := f.Keepers[uid]; ok {
			i.Machine = machine
			f.Keepers[uid] = i
		}
		if i, ok := f.Sentinels[uid]; ok {
			i.Machine = machine
			f.Sentinels[uid] = i
		}
		if i, ok := f.Proxies[uid]; ok {
			i.Machine = machine
			f.Proxies[uid] = i
		}
	}
}

func duration(d time.Duration) *cluster.Duration { return &cluster.Duration{Duration: d} }

// Each row changes one thing about a healthy cluster. An empty code means that no problem is expected.
func TestFindings(t *testing.T) {
	for _, tt := range []struct {
		name     string
		change   func(f *facts)
		severity event.Severity
		code     event.Code
		text     string // a substring
	}{
		{"healthy", func(*facts) {}, 0, "", ""},
		{"nothing is known of the instances", func(f *facts) { f.Keepers = nil }, 0, "", ""},

		{"a problem of status", func(f *facts) {
			f.Status.Problems = []event.Problem{event.NewProblem(event.NotArchiving, "it doesn't archive")}
		}, event.Warning, event.NotArchiving, "it doesn't archive"},
		{"a critical problem of status", func(f *facts) {
			f.Status.Problems = []event.Problem{event.NoLeader.Problem()}
		}, event.Critical, event.NoLeader, "No sentinel is leading"},
		{"no eligible masters", func(f *facts) {
			f.Status.Problems = []event.Problem{event.NoEligibleMasters.Problem()}
		}, event.Critical, "no-eligible-masters", "no eligible masters"},
		{"no successor", func(f *facts) {
			f.Status.Failover = status.Failover{Impossible: true, Why: "it is the only keeper"}
		}, event.Critical, "no-successor", "keeper0 died now, no keeper would take over: it is the only keeper."},
		{"no successor of a dead master", func(f *facts) {
			f.Status.Keepers[0].State, f.Status.Keepers[2].State = status.KeeperDead, status.KeeperDead
			f.Status.Failover = status.Failover{Impossible: true, Text: "No keeper can take over from the master."}
		}, event.Critical, "no-successor", "No keeper can take over from the master."},
		{"no successor, as the cluster is paused", func(f *facts) {
			f.Status.Failover, f.Status.Paused = status.Failover{Impossible: true}, &cluster.Pause{}
		}, 0, "", ""},
		{"one synchronous standby", func(f *facts) {
			f.Status.Keepers[2].State = status.KeeperDead
		}, event.Warning, "no-spare-sync-standby", "minSynchronousStandbys: 1, available standbys: 1"},
		{"no synchronous standby is required", func(f *facts) {
			f.Status.Keepers[2].State, f.Data.Cluster.Spec.MinSynchronousStandbys = status.KeeperDead, new(uint16(0))
		}, 0, "", ""},
		{"every candidate is in another zone", func(f *facts) {
			f.Status.Keepers[0].Zone, f.Status.Keepers[1].Zone, f.Status.Keepers[2].Zone = "a", "b", "a"
			f.Status.Failover.Candidates = []string{"keeper1"}
		}, event.Note, "failover-leaves-zone", "out of zone a, because only keeper1"},
		{"a candidate is in the master's zone", func(f *facts) {
			f.Status.Keepers[0].Zone, f.Status.Keepers[1].Zone, f.Status.Keepers[2].Zone = "a", "b", "a"
			f.Status.Failover.Candidates = []string{"keeper1", "keeper2"}
		}, 0, "", ""},
		{"asynchronous", func(f *facts) {
			f.Data.Cluster.Spec.SynchronousReplication, f.Status.Failover.Synchronous = nil, false
		}, event.Note, "asynchronous", "loses the commits"},
		{"the successor lags", func(f *facts) {
			f.Data.Cluster.Spec.SynchronousReplication = nil
			f.Status.Failover.Synchronous = false
			f.Status.Failover.LossBytes = 40e6
		}, event.Warning, "standbys-lag", "40 MB of WAL would be lost, because keeper1 is that far behind"},

		{"a member of three is silent", func(f *facts) {
			f.Store.Members[1].Error = "refused"
		}, event.Critical, "store-member-unreachable",
			"1 of 3 members of the store are down or cut off: etcd-b (refused). If one more member fails"},
		{"a member of five is silent", func(f *facts) {
			f.Store.Members[1].Error = "refused"
			f.Store.Members = append(f.Store.Members, status.Member{Name: "d"}, status.Member{Name: "e"})
		}, event.Warning, "store-member-unreachable", "One more member may fail"},
		{"one member", func(f *facts) { f.Store.Members = f.Store.Members[:1] }, event.Warning, "store-not-redundant", ""},
		{"two members and one without a vote", func(f *facts) {
			f.Store.Members[0].Learner = true
		}, event.Warning, "store-not-redundant", ""},
		{"a member denies access to its status", func(f *facts) {
			f.Store.Members[1] = status.Member{Name: "etcd-b", Denied: true}
		}, event.Note, "store-unknown", "may not read the version and size of etcd-b"},
		{"a member can't be queried", func(f *facts) {
			f.Store.Members[1] = status.Member{Name: "etcd-b", Unknown: "bad certificate"}
		}, event.Note, "store-unknown", "can't query etcd-b (bad certificate)"},
		{"the members can't be listed", func(f *facts) {
			f.Store.Members, f.Store.Unknown = nil, "permission denied"
		}, event.Note, "store-unknown", "permission denied"},
		{"watches of 3.5", func(f *facts) {
			f.Store.Members[2].Version = "3.5.21"
		}, event.Warning, "store-version", "its watches can deliver events twice, or not at all (etcd-c 3.5.21)"},
		{"watches of 3.6", func(f *facts) {
			f.Store.Members[2].Version = "3.6.1"
		}, event.Warning, "store-version", "its watches"},
		{"permissions of 3.5", func(f *facts) {
			f.Store.Members[2].Version = "3.5.22"
		}, event.Note, "store-version", "users have no permission"},
		{"permissions of 3.6", func(f *facts) {
			f.Store.Members[2].Version = "3.6.8"
		}, event.Note, "store-version", "users have no permission"},
		{"3.4", func(f *facts) {
			f.Store.Members[2].Version = "3.4.40"
		}, event.Warning, "store-version", "no longer maintained"},
		{"fixed releases", func(f *facts) {
			f.Store.Members[1].Version, f.Store.Members[2].Version = "3.5.30", "3.7.0-rc.1"
		}, 0, "", ""},
		{"Consul", func(f *facts) { f.Store.Etcd, f.Store.Members[2].Version = false, "3.4.1" }, 0, "", ""},
		{"no space", func(f *facts) {
			f.Store.Members[0].Alarms = []string{"NOSPACE"}
		}, event.Critical, "store-alarm",
			"etcd-a of the store has raised the alarm NOSPACE. Until it is disarmed, the store accepts no writes"},
		{"corruption", func(f *facts) {
			f.Store.Members[0].Alarms = []string{"CORRUPT"}
		}, event.Critical, "store-alarm", "CORRUPT."},
		{"the store fills up", func(f *facts) {
			f.Store.Members[0].Size = 1.7 * gigabyte
		}, event.Warning, "store-nearly-full", "1.7 GB of its quota of 2.0 GB"},
		{"default quota", func(f *facts) {
			f.Store.Members[0].Size, f.Store.Members[0].Quota = 1.8*gigabyte, 0
		}, event.Warning, "store-nearly-full", ""},
		{"a slow store", func(f *facts) {
			f.Store.WriteTime = 140 * time.Millisecond
		}, event.Warning, "store-slow", "takes 140ms"},
		{"a very slow store", func(f *facts) {
			f.Store.WriteTime = 2 * time.Second
		}, event.Critical, "store-slow", "takes 2s"},

		{"a disk is nearly full", func(f *facts) {
			c := f.Keepers["keeper1"].Checkup
			c.Volumes = append(c.Volumes, cluster.Volume{Path: "/wal", Free: 9 * gigabyte, Total: 100 * gigabyte})
		}, event.Warning, "disk-space-low", "keeper1 has only 9.0 GB of 100 GB free at /wal"},
		{"a disk is full", func(f *facts) {
			c := f.Keepers["keeper1"].Checkup
			c.Volumes = append(c.Volumes, cluster.Volume{Path: "/wal", Total: 100 * gigabyte})
		}, event.Critical, "disk-space-low", "0 B"},
		{"status reports that disk already", func(f *facts) {
			k := f.Keepers["keeper1"]
			k.Checkup.Volumes = append(k.Checkup.Volumes, cluster.Volume{Path: "/wal", Total: 100 * gigabyte})
			k.DegradedDisks = []cluster.DegradedDisk{{Path: "/wal", State: cluster.DiskFull}}
			f.Keepers["keeper1"] = k
		}, 0, "", ""},
		{"no room for a copy", func(f *facts) {
			f.Keepers["keeper1"].Checkup.Volumes[0].Free = 20 * gigabyte
		}, event.Warning, "low-space-for-base-backup", "their own: keeper1 (30 GB needed at /data, 20 GB free)"},
		{"no archiving", func(f *facts) {
			f.Keepers["keeper0"].Checkup.Settings["archive_mode"] = "off"
		}, event.Warning, "no-archive", ""},
		{"no retention", func(f *facts) { f.Data.Cluster.Spec.MaxRetainedWal = nil }, event.Note, "no-wal-retention", ""},
		{"no slot for the retention", func(f *facts) {
			info := f.Keepers["keeper1"]
			info.Retention.NoFreeSlot = true
			f.Keepers["keeper1"] = info
		}, event.Note, "no-wal-retention", ""},
		{"slots without a limit", func(f *facts) {
			f.Keepers["keeper0"].Checkup.Settings["max_slot_wal_keep_size"] = "-1"
		}, event.Warning, "unlimited-slots", ""},
		{"slots that only maxRetainedWal limits", func(f *facts) {
			f.Data.Cluster.Spec.MaxRetainedWal = new(uint32(128))
			f.Keepers["keeper0"].Checkup.Settings["max_slot_wal_keep_size"] = "-1"
		}, event.Warning, "unlimited-slots", ""},
		{"no archiving and no slot limit, by the operator's choice", func(f *facts) {
			chosen := map[string]string{"archive_mode": "false", "max_slot_wal_keep_size": "-1"}
			f.Data.Cluster.Spec.PGParameters = chosen
			maps.Copy(f.Keepers["keeper0"].Checkup.Settings, chosen)
		}, 0, "", ""},
		{"a read-only database", func(f *facts) {
			f.Keepers["keeper0"].Checkup.ReadOnlyDatabases = []string{"shop"}
		}, event.Warning, "read-only-database", "these databases: shop"},
		{"an inactive slot", func(f *facts) {
			f.Keepers["keeper0"].Checkup.RetainingSlots = []cluster.RetainingSlot{{Name: "old", Retained: 5e9}}
		}, event.Warning, "slot-holds-wal", "slot old on keeper keeper0 is unused, but retains 5.0 GB"},
		{"old data", func(f *facts) {
			aside := cluster.Aside{Path: "/d/postgres.aside", Size: 2e9, Timeline: 1, Position: 16}
			f.Keepers["keeper1"].Checkup.Asides = []cluster.Aside{aside}
		}, event.Note, event.OldDataKept, "/d/postgres.aside (2.0 GB, with WAL up to at least 0/10 on timeline 1)"},
		{"a lower limit on a standby", func(f *facts) {
			f.set("keeper2", "max_connections", "50")
		}, event.Warning, "standby-has-lower-limits",
			"keeper2 has lower limits than the master: max_connections 50 instead of 100"},
		{"a higher limit on a standby", func(f *facts) { f.set("keeper2", "max_connections", "500") }, 0, "", ""},
		{"fsync", func(f *facts) {
			f.set("keeper2", "fsync", "off")
		}, event.Critical, "unsafe-parameter", "fsync is off (keeper2)"},
		{"full_page_writes", func(f *facts) {
			f.set("keeper2", "full_page_writes", "off")
		}, event.Critical, "unsafe-parameter", "pg_rewind"},
		{"a restart is due", func(f *facts) {
			f.Status.Keepers[1].RestartPending = true
		}, event.Note, "restart-pending", "(keeper1)"},
		{
			"no pg_rewind", func(f *facts) { f.Data.Cluster.Spec.UsePgrewind = nil },
			event.Note, "rewind-off", "usePgrewind is off",
		},
		{"no checksums", func(f *facts) {
			f.set("keeper0", "wal_log_hints", "on")
			f.set("keeper0", "data_checksums", "off")
		}, event.Note, "no-data-checksums", "(keeper0)"},
		{"the master lacks an extension", func(f *facts) {
			f.Data.Cluster.Status.Master = "db0"
			findings := []cluster.Finding{
				{Kind: cluster.SubjectExtension, Name: "postgis", Database: "shop", Error: "the control file is missing"},
			}
			info := f.Keepers["keeper0"]
			info.Environment = &cluster.EnvironmentReport{Checked: &cluster.Environment{Findings: findings}}
			f.Keepers["keeper0"] = info
		}, event.Warning, "extension-missing", "keeper0 lacks files of these installed extensions: postgis."},
		{"a delayed successor", func(f *facts) {
			f.Data.Cluster.Spec.PGParameters = map[string]string{"recovery_min_apply_delay": "1h"}
		}, event.Warning, "successor-delayed", "recovery_min_apply_delay of 1h"},
		{"a password as MD5", func(f *facts) {
			f.Keepers["keeper0"].Checkup.MD5Passwords = 1
		}, event.Note, "md5-passwords", "The password of 1 role is"},
		{"passwords as MD5", func(f *facts) {
			f.Keepers["keeper0"].Checkup.MD5Passwords = 3
		}, event.Note, "md5-passwords", "The passwords of 3 roles are"},
		{"new passwords as MD5", func(f *facts) {
			f.set("keeper0", "password_encryption", "md5")
		}, event.Note, "md5-passwords", "New passwords"},

		{"two keepers on one machine", func(f *facts) {
			f.moveTo("a", "keeper1")
		}, event.Warning, "same-machine", "Keepers run on the same machine (keeper0, keeper1). If it fails, they all fail"},
		{"all keepers on one machine", func(f *facts) {
			f.moveTo("a", "keeper1", "keeper2")
		}, event.Warning, "same-machine", "no keeper can take over"},
		{"all sentinels on one machine", func(f *facts) {
			f.moveTo("a", "sentinelb")
		}, event.Warning, "same-machine", "All sentinels run on the same machine (sentinela, sentinelb)"},
		{"all proxies on one machine", func(f *facts) {
			f.moveTo("a", "proxyb")
		}, event.Warning, "same-machine", "All proxies"},
		{"one sentinel", func(f *facts) {
			f.Status.Sentinels = f.Status.Sentinels[:1]
		}, event.Warning, "single-process", "There is only one sentinel, sentinela."},
		{"one proxy", func(f *facts) {
			f.Status.Proxies = f.Status.Proxies[:1]
		}, event.Warning, "single-process", "There is only one proxy"},
		{"a proxy that is not enabled", func(f *facts) {
			f.Status.Proxies[1].State = status.NotEnabled
		}, event.Warning, "proxy-not-enabled", "Proxy proxyb is running"},
		{"a skewed clock", func(f *facts) {
			f.setClockOffsets(3*time.Second, "keeper keeper1")
		}, event.Warning, "clocks-differ", "differ: keeper keeper1 is 3s ahead."},
		{"the clock of the leader", func(f *facts) {
			f.setClockOffsets(3*time.Second, "keeper keeper0", "keeper keeper1", "keeper keeper2", "proxy proxya")
		}, event.Warning, "clocks-differ", "sentinel sentinela is 3s behind"},
		{"the caller's clock is behind", func(f *facts) {
			f.setHeartbeatAge(-3 * time.Second)
		}, event.Note, "clocks-differ", "by at least 3s"},
		{"the caller's clock is ahead", func(f *facts) {
			f.setHeartbeatAge(8 * time.Second)
		}, event.Note, "clocks-differ", "by at least 3s"},
		{"an upgrade", func(f *facts) {
			f.Proxies["proxyb"] = cluster.ProxyInfo{Version: "v2", Machine: "b"}
		}, event.Note, "versions-differ", "; v2 (proxyb)"},
		{"an old process", func(f *facts) {
			f.Proxies["proxyb"] = cluster.ProxyInfo{}
		}, event.Note, "versions-differ", "0.17 (proxyb)"},
		{"releases of PostgreSQL", func(f *facts) {
			f.Status.Keepers[1].PostgreSQL = "17.4"
		}, event.Note, "versions-differ", "17.2 (keeper0, keeper2); 17.4 (keeper1)"},

		{"remote_apply of a role", func(f *facts) {
			f.Data.Cluster.Spec.SynchronousReplication = new(true)
			f.Keepers["keeper0"].Checkup.RemoteApply = []cluster.CommitSetting{{Object: "role app"}}
		}, event.Warning, event.PartialRemoteApply, "commits of role app wait for a standby's replay"},
		{"synchronous_commit is local", func(f *facts) {
			f.Data.Cluster.Spec.PGParameters = map[string]string{"synchronous_commit": "local"}
		}, event.Warning, event.SpecConflict, "no commit waits"},
		{"synchronous replication of a standby cluster", func(f *facts) {
			f.Data.Cluster.Spec.Role = new(cluster.RoleStandby)
		}, event.Note, event.SpecConflict, "ignored in a standby cluster"},
		{"one check of a proxy", func(f *facts) {
			f.Data.Cluster.Spec.ProxyTimeout = duration(9 * time.Second)
		}, event.Warning, event.SpecConflict, "a single failed check is enough"},
		{"failInterval", func(f *facts) {
			f.Data.Cluster.Spec.FailInterval = duration(10 * time.Second)
		}, event.Note, event.SpecConflict, "failInterval is 10s, but 15s applies"},
		{"silenceTimeout above failInterval", func(f *facts) {
			f.Data.Cluster.Spec.SilenceTimeout = duration(time.Minute)
		}, event.Note, event.SpecConflict, "also replaced after failInterval (20s)"},
		{"deadKeeperRemovalInterval", func(f *facts) {
			f.Data.Cluster.Spec.DeadKeeperRemovalInterval = duration(20 * time.Second)
		}, event.Warning, event.SpecConflict, "removed after 20s"},
		{"too few slots", func(f *facts) {
			f.Data.Cluster.Spec.MaxStandbys = new(uint16(2))
			f.Data.Cluster.Spec.AdditionalMasterReplicationSlots = []string{"x"}
		}, event.Warning, event.SpecConflict, "need 3 replication slots, but maxStandbys allows only 2"},
		{"keepers without data", func(f *facts) {
			f.Data.Cluster.Spec.MaxStandbysPerSender = new(uint16(1))
		}, event.Note, event.SpecConflict, "2 keepers could be standbys, but maxStandbysPerSender allows only 1"},
		{"logical slots before 17", func(f *facts) {
			f.Data.Cluster.Spec.SyncLogicalSlots = new(true)
			f.Data.Cluster.Status.LogicalSlots.States = map[string]cluster.SlotState{"app": cluster.SlotValid}
			for i := range f.Status.Keepers {
				f.Status.Keepers[i].PostgreSQL = "16.4"
			}
		}, event.Warning, event.SpecConflict, "copy none before PostgreSQL 17"},
		{"logical slots without copies", func(f *facts) {
			f.Data.Cluster.Status.LogicalSlots.States = map[string]cluster.SlotState{"app": cluster.SlotValid}
			for i := range f.Status.Keepers {
				f.Status.Keepers[i].PostgreSQL = "18.1"
			}
		}, event.Warning, event.SpecConflict, "because syncLogicalSlots is off: app"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := healthy()
			tt.change(&f)
			found := f.examine()
			if tt.code == "" {
				if len(found) > 0 {
					t.Errorf("found %+v, want nothing", found)
				}
				return
			}

			if len(found) != 1 {
				t.Fatalf("found %+v, want one problem", found)
			}
			if got := found[0]; got.Severity != tt.severity || got.Code != tt.code || !strings.Contains(got.Text, tt.text) {
				t.Errorf("found %+v, want %s %s with %q", got, tt.severity, tt.code, tt.text)
			}
			wantValidPatches(t, f.Data.Cluster.Spec, found)
		})
	}
}

func TestProxyOnKeepersHostDefeatsStrictAccess(t *testing.T) {
	for _, tt := range []struct {
		mode                              cluster.SUReplAccessMode
		proxyHost, superuser, replication string
		want                              string // the flag in the remedy
	}{
		{cluster.AccessStrict, "h1", "scram-sha-256", "cert", "--pg-su-auth-method"},
		{cluster.AccessStrict, "h1", "cert", "scram-sha-256", "--pg-repl-auth-method"},
		{cluster.AccessStrict, "h1", "cert", "cert", ""},
		{cluster.AccessStrict, "elsewhere", "md5", "md5", ""},
		{cluster.AccessAll, "h1", "md5", "md5", ""},
	} {
		f := healthy()
		f.Data.Cluster.Spec.DefaultSUReplAccessMode = &tt.mode
		keeper, proxy := f.Keepers["keeper1"], f.Proxies[f.Status.Proxies[0].UID]
		keeper.Host, proxy.Host = "h1", tt.proxyHost
		keeper.Checkup.SuperuserAuth, keeper.Checkup.ReplicationAuth = tt.superuser, tt.replication
		f.Keepers["keeper1"], f.Proxies[f.Status.Proxies[0].UID] = keeper, proxy

		got := f.examine()
		found := len(got) == 1 && got[0].Code == event.StrictAccessBypassed && strings.Contains(got[0].String(), tt.want)
		if tt.want == "" && len(got) > 0 || tt.want != "" && !found {
			t.Errorf("with %+v: got %v", tt, got)
		}
	}
}

func TestPgRewindNeedsHintsOrChecksums(t *testing.T) {
	f := healthy()
	f.Data.Cluster.Spec.UsePgrewind = new(true)
	f.set("keeper0", "data_checksums", "off")
	found := f.examine()
	if len(found) != 2 || found[0].Code != "rewind-impossible" || found[1].Code != "no-data-checksums" {
		t.Errorf("found %+v", found)
	}
	f.set("keeper0", "wal_log_hints", "on")
	if found := f.examine(); len(found) != 1 || found[0].Code != "no-data-checksums" {
		t.Errorf("with wal_log_hints found %+v", found)
	}
}

// wantValidPatches fails the test if a remedy patches the spec into one that is invalid, or doesn't change it.
func wantValidPatches(t *testing.T, spec *cluster.Spec, problems []event.Problem) {
	t.Helper()
	base := *spec
	base.InitMode = new(cluster.InitNew)
	base.Role = nil
	for _, p := range problems {
		for _, action := range p.Remedy {
			patch, isPatch := strings.CutPrefix(action.Command, "stolonctl update --patch ")
			if !isPatch {
				continue
			}
			patched, err := base.Patch([]byte(strings.Trim(patch, "'")))
			if err == nil {
				err = patched.Validate()
			}
			if err != nil || reflect.DeepEqual(patched, &base) {
				t.Errorf("%s: got %v, want a valid spec that has changed", action.Command, err)
			}
		}
	}
}

func TestSuggestedSlotLimitFitsTheDisk(t *testing.T) {
	f := healthy()
	f.set("keeper0", "max_slot_wal_keep_size", "-1")
	checkup := f.Keepers["keeper0"].Checkup
	checkup.Volumes = append(checkup.Volumes, cluster.Volume{Path: "/wal", Free: 4 << 30, Total: 5 << 30, HoldsWAL: true})
	if found := f.examine(); len(found) != 1 || !strings.Contains(found[0].Remedy[0].Command, `"2048MB"`) {
		t.Errorf("found %+v, want a limit of 2048MB", found)
	}
}

func TestFindingsAreOrderedAndCounted(t *testing.T) {
	f := healthy()
	f.set("keeper0", "wal_log_hints", "on")
	got := status.RenderFindings("prod", f.examine(), status.Style{Width: 80})
	if code := status.DoctorExitCode(f.examine()); code != 0 || got != "Cluster prod: no problems found.\n" {
		t.Errorf("exit code %d, text %q", code, got)
	}
	f.set("keeper0", "data_checksums", "off")
	if code := status.DoctorExitCode(f.examine()); code != 0 {
		t.Errorf("a note has exit code %d", code)
	}
	f.Status.Proxies = f.Status.Proxies[:1]
	f.Status.Sentinels = f.Status.Sentinels[:1]
	if code := status.DoctorExitCode(f.examine()); code != 1 {
		t.Errorf("a warning has exit code %d", code)
	}
	f.Store.Members[0].Alarms = []string{"NOSPACE"}
	found := f.examine()
	bySeverity := func(a, b event.Problem) int { return int(b.Severity - a.Severity) }
	if code := status.DoctorExitCode(found); code != 2 || !slices.IsSortedFunc(found, bySeverity) {
		t.Errorf("exit code %d of %+v", code, found)
	}
	got = status.RenderFindings("prod", found, status.Style{Width: 80})
	if !strings.HasPrefix(got, "Cluster prod: 1 critical, 2 warnings, 1 note.\n\nCritical") ||
		!strings.Contains(got, "\n    etcdctl alarm disarm\n") {
		t.Errorf("text is\n%s", got)
	}
}

func TestFindingsSayWhereACitedPageIs(t *testing.T) {
	for remedy, want := range map[string]bool{"see doc/operations/pitr.md": true, "start it": false} {
		found := []event.Problem{{Severity: event.Warning, Remedy: []event.Action{{Do: remedy}}}}
		got := status.RenderFindings("prod", found, status.Style{Width: 80})
		if strings.Contains(got, "/usr/share/stolon") != want {
			t.Errorf("with the remedy %q the text is\n%s", remedy, got)
		}
	}
}

func TestDoctorKeepsTheSentinelsFindingIfItCannotQueryTheMember(t *testing.T) {
	f := healthy()
	f.Store.Members[1] = status.Member{Name: "etcd-b", Unknown: "refused"}
	f.Status.Problems = []event.Problem{event.StoreMemberSilent.Problem(1, 3, "etcd-b", "")}
	if got := f.examine(); !event.Contains(got, event.StoreMemberSilent) {
		t.Errorf("got %v, want %s", got, event.StoreMemberSilent)
	}
}
