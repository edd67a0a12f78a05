package doctor

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/report"
)

const gigabyte = 1e9

// healthy returns the facts about a cluster of which nothing is to be said.
func healthy() Facts {
	yes := true
	f := Facts{
		Data:    cluster.New("c1", &cluster.Spec{SynchronousReplication: &yes}, time.Time{}),
		Keepers: map[string]cluster.KeeperInfo{}, Sentinels: map[string]cluster.SentinelInfo{}, Proxies: map[string]cluster.ProxyInfo{},
		Store: Store{Etcd: true, WriteTime: 3 * time.Millisecond}, Clocks: Clocks{}, StoreTimeout: 5 * time.Second,
	}
	f.Report = report.Report{Cluster: "prod", Master: "keeper0", Failover: report.Failover{Successor: "keeper1", Synchronous: true}}
	for i, machine := range []string{"a", "b", "c"} {
		uid, program := "keeper"+string(rune('0'+i)), cluster.Program{Version: "v1", Machine: machine}
		k := report.Keeper{UID: uid, Role: report.Standby, State: report.Streaming, Sync: report.Potential, PostgreSQL: "17.2"}
		if i == 0 {
			k.Role, k.State, k.Sync = report.Master, report.Running, ""
		}
		f.Report.Keepers = append(f.Report.Keepers, k)
		f.Data.Keepers[uid], f.Data.DBs["db"+uid[6:]] = &cluster.Keeper{UID: uid}, &cluster.DB{UID: "db" + uid[6:], Spec: &cluster.DBSpec{KeeperUID: uid}}
		f.Keepers[uid] = cluster.KeeperInfo{UID: uid, Program: program, Checkup: &cluster.Checkup{
			Volumes: []cluster.Volume{{Path: "/data", Free: 60 * gigabyte, Total: 100 * gigabyte}}, DataSize: 30 * gigabyte,
			Settings: map[string]string{"max_connections": "100", "data_checksums": "on", "fsync": "on", "full_page_writes": "on", "password_encryption": "scram-sha-256", "wal_log_hints": "off"},
		}}
		f.Clocks[report.Process{Kind: report.KeeperKind, UID: uid}] = -4 * time.Millisecond
		f.Store.Members = append(f.Store.Members, Member{Name: "etcd-" + machine, Version: "3.6.9", Size: 20e6, Quota: 2 * gigabyte})
		if i == 2 {
			continue
		}
		s, p := "sentinel"+machine, "proxy"+machine
		f.Report.Sentinels, f.Sentinels[s] = append(f.Report.Sentinels, report.Sentinel{UID: s, State: report.StandingBy}), cluster.SentinelInfo{UID: s, Program: program}
		f.Report.Proxies, f.Proxies[p] = append(f.Report.Proxies, report.Proxy{UID: p, State: report.Forwarding}), cluster.ProxyInfo{UID: p, Program: program}
	}
	return f
}

// set changes a parameter in force.
func (f Facts) set(keeper, name, value string) { f.Keepers[keeper].Checkup.Settings[name] = value }

// moved makes the processes run on one machine.
func (f Facts) moved(machine string, uids ...string) {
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

func ptr[T any](v T) *T { return &v }

func duration(d time.Duration) *cluster.Duration { return &cluster.Duration{Duration: d} }

// Each row changes one thing about a healthy cluster. An empty code wants nothing to be found.
func TestFindings(t *testing.T) {
	for _, tt := range []struct {
		name     string
		change   func(f *Facts)
		severity Severity
		code     report.Code
		text     string // part of it
	}{
		{"healthy", func(*Facts) {}, "", "", ""},
		{"nothing is known of the instances", func(f *Facts) { f.Keepers = nil }, "", "", ""},

		{"a problem of status", func(f *Facts) {
			f.Report.Problems = []report.Problem{{Code: report.NotArchiving, Text: "it doesn't archive"}}
		}, Warning, report.NotArchiving, "it doesn't archive"},
		{"a grave one", func(f *Facts) {
			f.Report.Problems = []report.Problem{{Code: report.NoSentinel, Text: "No sentinel leads."}}
		}, Critical, report.NoSentinel, "No sentinel leads"},
		{"no master, and none in sight", func(f *Facts) {
			f.Report.Problems = []report.Problem{{Code: "no-eligible-masters", Text: "no eligible masters"}}
		}, Critical, "no-eligible-masters", "no eligible masters"},
		{"no successor", func(f *Facts) { f.Report.Failover = report.Failover{Why: "it is the only keeper"} }, Critical, "no-successor", "keeper0 died now, no keeper would take over: it is the only keeper."},
		{"no successor of a dead master", func(f *Facts) {
			f.Report.Keepers[0].State, f.Report.Keepers[2].State = report.Dead, report.Dead
			f.Report.Failover = report.Failover{Why: "why", Text: "The master is dead, and no keeper can take over."}
		}, Critical, "no-successor", "The master is dead, and no keeper can take over."},
		{"no successor, as the cluster is paused", func(f *Facts) {
			f.Report.Failover, f.Report.Paused = report.Failover{Why: "the cluster is paused"}, &report.Pause{}
		}, "", "", ""},
		{"one synchronous standby", func(f *Facts) { f.Report.Keepers[2].State = report.Dead }, Warning, "no-spare-synchronous-standby", "minSynchronousStandbys: 1, available standbys: 1"},
		{"writes go on without one", func(f *Facts) {
			f.Report.Keepers[2].State, f.Data.Cluster.Spec.MinSynchronousStandbys = report.Dead, ptr(uint16(0))
		}, "", "", ""},
		{"asynchronous", func(f *Facts) {
			f.Data.Cluster.Spec.SynchronousReplication, f.Report.Failover.Synchronous = nil, false
		}, Note, "asynchronous", "loses the commits"},
		{"the successor lags", func(f *Facts) {
			f.Data.Cluster.Spec.SynchronousReplication, f.Report.Failover.Synchronous, f.Report.Failover.LossBytes = nil, false, 40e6
		}, Warning, "standbys-lag", "40 MB of WAL would be lost, because keeper1 is that far behind"},

		{"a member of three is silent", func(f *Facts) { f.Store.Members[1].Silence = "refused" }, Critical, "store-member-silent", "1 of 3 members of the store don't answer: etcd-b (refused). If one more member fails"},
		{"a member of five is silent", func(f *Facts) {
			f.Store.Members[1].Silence = "refused"
			f.Store.Members = append(f.Store.Members, Member{Name: "d"}, Member{Name: "e"})
		}, Warning, "store-member-silent", "One more member may fail"},
		{"one member", func(f *Facts) { f.Store.Members = f.Store.Members[:1] }, Warning, "store-has-one-member", ""},
		{"two members and one without a vote", func(f *Facts) { f.Store.Members[0].Learner = true }, Warning, "store-has-two-members", ""},
		{"the members don't tell", func(f *Facts) { f.Store.Members, f.Store.Unknown = nil, "permission denied" }, Note, "store-unknown", "permission denied"},
		{"watches of 3.5", func(f *Facts) { f.Store.Members[2].Version = "3.5.21" }, Warning, "store-version", "its watches can deliver events twice, or not at all (etcd-c 3.5.21)"},
		{"watches of 3.6", func(f *Facts) { f.Store.Members[2].Version = "3.6.1" }, Warning, "store-version", "its watches"},
		{"permissions of 3.5", func(f *Facts) { f.Store.Members[2].Version = "3.5.22" }, Note, "store-version", "users have no permission"},
		{"permissions of 3.6", func(f *Facts) { f.Store.Members[2].Version = "3.6.8" }, Note, "store-version", "users have no permission"},
		{"3.4", func(f *Facts) { f.Store.Members[2].Version = "3.4.40" }, Warning, "store-version", "no longer maintained"},
		{"later ones", func(f *Facts) { f.Store.Members[1].Version, f.Store.Members[2].Version = "3.5.30", "3.7.0-rc.1" }, "", "", ""},
		{"Consul", func(f *Facts) { f.Store.Etcd, f.Store.Members[2].Version = false, "3.4.1" }, "", "", ""},
		{"no space", func(f *Facts) { f.Store.Members[0].Alarms = []string{"NOSPACE"} }, Critical, "store-alarm", "etcd-a of the store has raised the alarm NOSPACE. Until it is disarmed, the store accepts no writes"},
		{"corruption", func(f *Facts) { f.Store.Members[0].Alarms = []string{"CORRUPT"} }, Critical, "store-alarm", "CORRUPT."},
		{"the store fills up", func(f *Facts) { f.Store.Members[0].Size = 1.7 * gigabyte }, Warning, "store-fills-up", "1.7 GB of its quota of 2.0 GB"},
		{"one that doesn't tell its quota", func(f *Facts) { f.Store.Members[0].Size, f.Store.Members[0].Quota = 1.8*gigabyte, 0 }, Warning, "store-fills-up", ""},
		{"a slow store", func(f *Facts) { f.Store.WriteTime = 140 * time.Millisecond }, Warning, "store-slow", "takes 140ms"},
		{"a very slow store", func(f *Facts) { f.Store.WriteTime = 2 * time.Second }, Critical, "store-slow", "takes 2s"},

		{"a disk is nearly full", func(f *Facts) {
			f.Keepers["keeper1"].Checkup.Volumes = append(f.Keepers["keeper1"].Checkup.Volumes, cluster.Volume{Path: "/wal", Free: 9 * gigabyte, Total: 100 * gigabyte})
		}, Warning, "disk-fills-up", "keeper1 has only 9.0 GB of 100 GB free at /wal"},
		{"a disk is full", func(f *Facts) {
			f.Keepers["keeper1"].Checkup.Volumes = append(f.Keepers["keeper1"].Checkup.Volumes, cluster.Volume{Path: "/wal", Total: 100 * gigabyte})
		}, Critical, "disk-fills-up", "0 B"},
		{"a disk will be full tomorrow", func(f *Facts) {
			f.Keepers["keeper1"].Checkup.Volumes[0].FullIn = 20 * time.Hour
		}, Warning, "disk-fills-up", "in about 20h if it fills up as fast as in the last hour"},
		{"a disk will be full soon", func(f *Facts) { f.Keepers["keeper1"].Checkup.Volumes[0].FullIn = time.Hour }, Critical, "disk-fills-up", "in about 60m"},
		{"a disk will be full in a month", func(f *Facts) { f.Keepers["keeper1"].Checkup.Volumes[0].FullIn = 30 * 24 * time.Hour }, "", "", ""},
		{"status tells of that disk already", func(f *Facts) {
			k := f.Keepers["keeper1"]
			k.Checkup.Volumes = append(k.Checkup.Volumes, cluster.Volume{Path: "/wal", Total: 100 * gigabyte})
			k.DegradedDisks = []cluster.DegradedDisk{{Path: "/wal", State: cluster.DiskFull}}
			f.Keepers["keeper1"] = k
		}, "", "", ""},
		{"no room for a copy", func(f *Facts) { f.Keepers["keeper1"].Checkup.Volumes[0].Free = 20 * gigabyte }, Warning, "no-room-for-a-copy", "master's data (30 GB) beside their own: keeper1 (20 GB free)"},
		{"archive_command fails", func(f *Facts) {
			f.Keepers["keeper0"].Checkup.ArchivingFails, f.Keepers["keeper0"].Checkup.Unarchived = true, 12
		}, Warning, "archiving-fails", "12 WAL files wait"},
		{"it failed last, and nothing waits", func(f *Facts) { f.Keepers["keeper0"].Checkup.ArchivingFails = true }, "", "", ""},
		{"no archive_command", func(f *Facts) { f.Keepers["keeper0"].Checkup.NoArchiving = true }, Warning, "no-archive-command", ""},
		{"a forgotten slot", func(f *Facts) {
			f.Keepers["keeper0"].Checkup.InactiveSlots = []cluster.InactiveSlot{{Name: "old", Retained: 5e9}}
		}, Warning, "slot-holds-wal", "slot old on keeper keeper0 is unused, but retains 5.0 GB"},
		{"a lower limit on a standby", func(f *Facts) { f.set("keeper2", "max_connections", "50") }, Warning, "standby-has-lower-limits", "keeper2 has lower limits than the master: max_connections 50 instead of 100"},
		{"a higher one", func(f *Facts) { f.set("keeper2", "max_connections", "500") }, "", "", ""},
		{"fsync", func(f *Facts) { f.set("keeper2", "fsync", "off") }, Critical, "unsafe-parameter", "fsync is off (keeper2)"},
		{"full_page_writes", func(f *Facts) { f.set("keeper2", "full_page_writes", "off") }, Critical, "unsafe-parameter", "pg_rewind"},
		{"a restart is due", func(f *Facts) { f.Report.Keepers[1].RestartPending = true }, Note, "restart-pending", "(keeper1)"},
		{"pg_rewind has checksums", func(f *Facts) { f.Data.Cluster.Spec.UsePgrewind = ptr(true) }, "", "", ""},
		{"no checksums", func(f *Facts) { f.set("keeper0", "data_checksums", "off") }, Note, "no-data-checksums", "(keeper0)"},
		{"a password as MD5", func(f *Facts) { f.Keepers["keeper0"].Checkup.MD5Passwords = 1 }, Note, "md5-passwords", "The password of 1 role is"},
		{"passwords as MD5", func(f *Facts) { f.Keepers["keeper0"].Checkup.MD5Passwords = 3 }, Note, "md5-passwords", "The passwords of 3 roles are"},
		{"new passwords as MD5", func(f *Facts) { f.set("keeper0", "password_encryption", "md5") }, Note, "md5-passwords", "New passwords"},

		{"two keepers on one machine", func(f *Facts) { f.moved("a", "keeper1") }, Warning, "same-machine", "Keepers run on the same machine (keeper0, keeper1). If it fails, they all fail"},
		{"all keepers on one machine", func(f *Facts) { f.moved("a", "keeper1", "keeper2") }, Warning, "same-machine", "no keeper can take over"},
		{"all sentinels on one machine", func(f *Facts) { f.moved("a", "sentinelb") }, Warning, "same-machine", "All sentinels run on the same machine (sentinela, sentinelb)"},
		{"all proxies on one machine", func(f *Facts) { f.moved("a", "proxyb") }, Warning, "same-machine", "All proxies"},
		{"one sentinel", func(f *Facts) { f.Report.Sentinels[1].State = report.Gone }, Warning, "one-sentinel", "There is only one sentinel, sentinela."},
		{"one proxy", func(f *Facts) { f.Report.Proxies = f.Report.Proxies[:1] }, Warning, "one-proxy", "There is only one proxy"},
		{"a lifeline that a firewall keeps from the sentinels", func(f *Facts) {
			f.Sentinels["sentinela"] = cluster.SentinelInfo{UID: "sentinela", UnheldLifelines: []string{"proxyb", "ended"}, Program: f.Sentinels["sentinela"].Program}
		}, Warning, "lifeline-not-held", "(sentinela) can't connect to these processes: proxy proxyb"},
		{"a proxy that is not enabled", func(f *Facts) { f.Report.Proxies[1].State = report.NotEnabled }, Warning, "proxy-not-enabled", "Proxy proxyb is running"},
		{"a clock", func(f *Facts) {
			f.Clocks[report.Process{Kind: report.KeeperKind, UID: "keeper1"}] = 2500 * time.Millisecond
		}, Warning, "clocks-differ", "keeper keeper1 is 2.5s ahead"},
		{"our clock", func(f *Facts) {
			for p := range f.Clocks {
				f.Clocks[p] = -3 * time.Second
			}
		}, Note, "own-clock-differs", "by 3s"},
		{"an upgrade", func(f *Facts) {
			f.Proxies["proxyb"] = cluster.ProxyInfo{Program: cluster.Program{Version: "v2", Machine: "b"}}
		}, Note, "versions-differ", "; v2 (proxyb)"},
		{"an old process", func(f *Facts) { f.Proxies["proxyb"] = cluster.ProxyInfo{} }, Note, "versions-differ", "an earlier version (proxyb)"},
		{"releases of PostgreSQL", func(f *Facts) { f.Report.Keepers[1].PostgreSQL = "17.4" }, Note, "postgresql-versions-differ", "17.2 (keeper0, keeper2); 17.4 (keeper1)"},

		{"synchronous replication that isn't", func(f *Facts) { f.Data.Cluster.Spec.PGParameters = map[string]string{"synchronous_commit": "local"} }, Warning, Contradiction, "no commit waits"},
		{"synchronous replication of a standby cluster", func(f *Facts) { f.Data.Cluster.Spec.Role = ptr(cluster.RoleStandby) }, Note, Contradiction, "ignored in a standby cluster"},
		{"one check of a proxy", func(f *Facts) { f.Data.Cluster.Spec.ProxyTimeout = duration(9 * time.Second) }, Warning, Contradiction, "a single failed check is enough"},
		{"failInterval", func(f *Facts) { f.Data.Cluster.Spec.FailInterval = duration(10 * time.Second) }, Note, Contradiction, "failInterval is 10s, but 15s applies"},
		{"deadKeeperRemovalInterval", func(f *Facts) { f.Data.Cluster.Spec.DeadKeeperRemovalInterval = duration(20 * time.Second) }, Warning, Contradiction, "removed after 20s"},
		{"places for standbys", func(f *Facts) {
			f.Data.Cluster.Spec.MaxStandbys, f.Data.Cluster.Spec.AdditionalMasterReplicationSlots = ptr(uint16(2)), []string{"x"}
		}, Warning, Contradiction, "need 3 replication slots, but maxStandbys allows only 2"},
		{"keepers without data", func(f *Facts) { f.Data.Cluster.Spec.MaxStandbysPerSender = ptr(uint16(1)) }, Note, Contradiction, "2 keepers could be standbys, but maxStandbysPerSender allows only 1"},
		{"logical slots before 17", func(f *Facts) {
			f.Data.Cluster.Spec.SyncLogicalSlots = ptr(true)
			for i := range f.Report.Keepers {
				f.Report.Keepers[i].PostgreSQL = "16.4"
			}
		}, Warning, Contradiction, "ignored before PostgreSQL 17"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := healthy()
			tt.change(&f)
			found := Examine(f)
			switch {
			case tt.code == "" && len(found) > 0:
				t.Errorf("found %+v, want nothing", found)
			case tt.code != "" && (len(found) != 1 || found[0].Severity != tt.severity || found[0].Code != tt.code || !strings.Contains(found[0].Text, tt.text)):
				t.Errorf("found %+v, want one %s %s with %q", found, tt.severity, tt.code, tt.text)
			}
			if page, err := os.ReadFile("../../doc/doctor.md"); err != nil || tt.code != report.NotArchiving && tt.code != report.NoSentinel && !strings.Contains(string(page), "`"+string(tt.code)+"`") && tt.code != "" {
				t.Errorf("doc/doctor.md does not tell of %s (%v)", tt.code, err)
			}
		})
	}
}

func TestPgRewindNeedsHintsOrChecksums(t *testing.T) {
	f := healthy()
	f.Data.Cluster.Spec.UsePgrewind = ptr(true)
	f.set("keeper0", "data_checksums", "off")
	found := Examine(f)
	if len(found) != 2 || found[0].Code != "rewind-impossible" || found[1].Code != "no-data-checksums" {
		t.Errorf("found %+v", found)
	}
	f.set("keeper0", "wal_log_hints", "on")
	if found := Examine(f); len(found) != 1 || found[0].Code != "no-data-checksums" {
		t.Errorf("with wal_log_hints found %+v", found)
	}
}

// The slot of a standby goes when its keeper is forgotten.
func TestTheSlotOfAStandbyNamesItsKeeper(t *testing.T) {
	f := healthy()
	f.Keepers["keeper0"].Checkup.InactiveSlots = []cluster.InactiveSlot{{Name: "stolon_db2", Retained: 5e9}}
	if found := Examine(f); len(found) != 1 || found[0].Remedy[0].Command != "stolonctl removekeeper keeper2" {
		t.Errorf("found %+v", found)
	}
}

func TestFindingsAreOrderedAndCounted(t *testing.T) {
	f := healthy()
	if code, text := ExitCode(Examine(f)), Text("prod", Examine(f), report.Style{Width: 80}); code != 0 || text != "Cluster prod: no problems found.\n" {
		t.Errorf("exit code %d, text %q", code, text)
	}
	f.set("keeper0", "data_checksums", "off")
	if code := ExitCode(Examine(f)); code != 0 {
		t.Errorf("a note has exit code %d", code)
	}
	f.Report.Proxies = f.Report.Proxies[:1]
	f.Report.Sentinels = f.Report.Sentinels[:1]
	if code := ExitCode(Examine(f)); code != 1 {
		t.Errorf("a warning has exit code %d", code)
	}
	f.Store.Members[0].Alarms = []string{"NOSPACE"}
	found := Examine(f)
	if code := ExitCode(found); code != 2 || !slices.IsSortedFunc(found, func(a, b Finding) int { return a.Severity.rank() - b.Severity.rank() }) {
		t.Errorf("exit code %d of %+v", code, found)
	}
	text := Text("prod", found, report.Style{Width: 80})
	if !strings.HasPrefix(text, "Cluster prod: 1 critical, 2 warnings, 1 note.\n\nCritical") || !strings.Contains(text, "\n    etcdctl alarm disarm\n") {
		t.Errorf("text is\n%s", text)
	}
}
