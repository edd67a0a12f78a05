package status_test

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/status"
)

// scenarios are the situations whose reports are in testdata.
var scenarios = []struct {
	name      string
	condition status.Condition
	setup     func(*fixture)
}{
	{"healthy", status.Healthy, func(*fixture) {}},
	{"asynchronous", status.Healthy, (*fixture).asynchronous},
	// The keeper was killed with kill -9, and its PostgreSQL serves clients.
	{"master_silent", status.Impaired, func(s *fixture) {
		s.silenceKeeper("keeper0", 8*time.Second)
		s.verdicts.KeptWithoutKeeper = true
	}},
	// The same, and its synchronous standby has died since, which no heartbeat states.
	{"master_silent_commits_wait", status.Down, func(s *fixture) {
		s.silenceKeeper("keeper0", 40*time.Second)
		s.silenceKeeper("keeper1", 12*time.Second)
		s.verdicts.Outage, s.verdicts.NeedsOperator = cluster.OutageCommitsWait, true
	}},
	// The leader hangs, and has not judged that the proxies have lost the master.
	{"verdicts_outdated", status.Interrupted, func(s *fixture) {
		s.leaderHangs = true
		for uid, p := range s.Proxies {
			p.Refused, p.Clients = "db0", 0
			s.Proxies[uid] = p
		}
	}},
	{"master_rejects_logins", status.Down, func(s *fixture) {
		s.postgres("keeper0").Login = cluster.Login{Failure: cluster.LoginFails, Error: `could not access file "absent"`}
		s.verdicts.Outage, s.verdicts.NeedsOperator = cluster.OutageLoginsFail, true
	}},
	{"master_lacks_processor_time", status.Down, func(s *fixture) {
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForCPU})
		s.verdicts.Outage, s.verdicts.NeedsOperator = cluster.OutageCommitsFail, true
	}},
	{"bulk_job_outruns_the_standby", status.Down, func(s *fixture) {
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby, DB: "db1"})
		flush := cluster.Stage{Kind: cluster.StageFlush, DB: "db1", Backlog: 900e6, Rate: 10e6, Inflow: 40e6}
		s.postgres("keeper0").Stages = append(s.postgres("keeper0").Stages, flush)
		s.verdicts.Outage, s.verdicts.NeedsOperator = cluster.OutageCommitsWait, true
	}},
	{"bulk_job_has_left_a_backlog", status.Down, func(s *fixture) {
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby, DB: "db1"})
		flush := cluster.Stage{Kind: cluster.StageFlush, DB: "db1", Backlog: 900e6, Rate: 10e6}
		s.postgres("keeper0").Stages = append(s.postgres("keeper0").Stages, flush)
		s.verdicts.Outage, s.verdicts.NeedsOperator = cluster.OutageCommitsWait, true
	}},
	{"standby_cannot_serve", status.Healthy, func(s *fixture) {
		shop := cluster.Subject{Kind: cluster.SubjectDatabase, Database: "shop"}
		s.setEnvironment("keeper0", cluster.Environment{Findings: []cluster.Finding{{Subject: shop, Works: true}}})
		s.setEnvironment("keeper1", cluster.Environment{
			Findings: []cluster.Finding{{Subject: shop, Error: "database locale is incompatible with operating system"}},
		})
	}},
	{"standbys_with_other_collations", status.Healthy, func(s *fixture) {
		for uid, version := range map[string]string{"keeper0": "2.36", "keeper1": "2.41", "keeper2": "2.41"} {
			s.setEnvironment(uid, cluster.Environment{
				Collations: map[string]string{"libc": version}, CollationsInUse: map[string]string{"libc": "shop"},
			})
		}
		s.verdicts.Candidates, s.verdicts.LastResort = nil, "keeper1"
		s.verdicts.WhyNoCandidate = "keeper keeper1 would give wrong results"
	}},
	{"few_inodes_and_an_excluded_proxy", status.Impaired, func(s *fixture) {
		info := s.Keepers["keeper1"]
		info.Checkup = &cluster.Checkup{Volumes: []cluster.Volume{{Path: "/var/lib/stolon", FreeInodes: 812, Inodes: 65536}}}
		s.Keepers["keeper1"] = info

		s.Data.Cluster.Spec.PGHBA = []string{"hostssl shop app 10.0.0.1/32 scram-sha-256"}
		for i, uid := range cluster.SortedKeys(s.Proxies) {
			proxy := s.Proxies[uid]
			proxy.Source = fmt.Sprint("10.0.0.", i+1)
			s.Proxies[uid] = proxy
		}
	}},
	{"direct_clients_with_earlier_builds", status.Healthy, func(s *fixture) {
		s.Data.Cluster.Spec.DirectClients = new(true)
		info := s.Keepers["keeper0"]
		info.AwaitsReadLease, info.Checkup = true, &cluster.Checkup{CommitGuard: true}
		s.Keepers["keeper0"] = info
	}},
	{"keeper_with_own_settings", status.Healthy, func(s *fixture) {
		s.Data.Cluster.Spec.Keepers = map[string]cluster.KeeperSettings{"keeper2": {
			Priority: new(uint16(50)), ServesReplicaPort: new(false), PGParameters: map[string]string{"work_mem": "1GB"},
		}}
	}},
	{"switchover_prepares", status.Healthy, func(s *fixture) {
		s.Switchover = &cluster.Switchover{Master: "db0", Target: "db1", Phase: cluster.Preparing}
	}},
	{"no_sentinel_commits_wait", status.Down, func(s *fixture) {
		s.Sentinels, s.Leader = nil, ""
		s.disconnect("db1")
		s.recordWrite("keeper0")
	}},
	{"master_without_key", status.Impaired, func(s *fixture) { delete(s.Keepers, "keeper0") }},
	{"master_killed", status.Interrupted, func(s *fixture) {
		s.silenceKeeper("keeper0", 3*time.Second)
		s.Data.Keepers["keeper0"].Status.Healthy, s.Data.Keepers["keeper0"].Status.Ended = false, cluster.Died
		s.Data.Master().Status.Healthy = false
		s.Data.Proxy.Spec.MasterDBUID, s.Data.Proxy.Generation = "", 5
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.postgres(standby).ReceiverUp = false
		}
		p := s.Proxies["db1-0c2e9b1f"]
		p.Generation = 5
		p.Clients = 0
		p.Waiting = 41
		s.Proxies["db1-0c2e9b1f"] = p
	}},
	// The proxies were fenced for a failover, but its successor has stopped being the faster way.
	{"fenced_but_kept", status.Interrupted, func(s *fixture) {
		s.verdicts.Cause = "the master's PostgreSQL has crashed"
		s.verdicts.Waiting = "not replacing the master: no standby would serve clients sooner"
		s.Data.Proxy.Spec.MasterDBUID, s.Data.Proxy.Generation = "", 5
		*s.postgres("keeper0") = cluster.PostgresState{UID: "db0", Generation: 2}
	}},
	{"standbys_killed", status.Down, func(s *fixture) {
		s.verdicts.NeedsOperator = true
		s.silenceKeeper("keeper1", 12*time.Second)
		s.silenceKeeper("keeper2", 9*time.Second)
		s.disconnect("db1", "db2")
	}},
	// The master was elected while neither standby could follow it, and waits for a placeholder.
	{"no_sync_standby", status.Interrupted, func(s *fixture) {
		m := s.Data.Master()
		m.Spec.SynchronousStandbys = []string{}
		m.Status.SynchronousStandbys = nil
		m.Spec.ExternalSynchronousStandbys = []string{"stolonfakestandby"}
		s.noCandidate("there is none yet")
		s.verdicts.Reinit["keeper1"], s.verdicts.Reinit["keeper2"] = cluster.ReinitOfLastStandby, cluster.ReinitImpossible
		s.postgres("keeper1").ReceiverUp = false
		db := s.Data.DBs["db2"]
		reprovision(db, cluster.InitResync)
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) { k.PostgresState = nil })
	}},
	// It was elected a moment ago, and the other standby is joining.
	{"no_sync_standby_yet", status.Interrupted, func(s *fixture) {
		m := s.Data.Master()
		m.Spec.SynchronousStandbys = []string{}
		m.Status.SynchronousStandbys = nil
		m.Spec.ExternalSynchronousStandbys = []string{"stolonfakestandby"}
		s.noCandidate("there is none yet")
		for _, uid := range []string{"db1", "db2"} {
			db := s.Data.DBs[uid]
			reprovision(db, cluster.InitResync)
			s.editInfo(db.Spec.KeeperUID, func(k *cluster.KeeperInfo) { k.PostgresState = nil })
		}
		s.History = cluster.History{
			{Time: now.Add(-time.Second), What: event.ProxiesRouted, Keeper: "keeper0", By: "sentinel db1-5a1c07de"},
		}
	}},
	// Both were killed, and the other standby was not in sync yet.
	{"master_and_sync_standby_killed", status.Down, func(s *fixture) {
		s.verdicts.NeedsOperator = true
		s.silenceKeeper("keeper0", 6*time.Second)
		s.Data.Keepers["keeper0"].Status.Healthy, s.Data.Keepers["keeper0"].Status.Ended = false, cluster.Died
		s.silenceKeeper("keeper1", 11*time.Second)
		s.verdicts.WhyNoCandidate = "only its synchronous standbys hold every acknowledged commit: " +
			"one of these keepers must return: keeper1, keeper0"
		s.disconnect("db1", "db2")
		s.postgres("keeper2").ReceiverUp = false
		m := s.Data.Master()
		m.Status.Healthy, m.Spec.SynchronousStandbys = false, []string{"db1", "db2"}
		s.Data.Proxy.Spec.MasterDBUID = ""
	}},
	// The superuser's password was changed, and the keeper was started again.
	{"master_no_login", status.Impaired, func(s *fixture) {
		st := s.postgres("keeper0")
		st.Healthy, st.Login = false, cluster.Login{Failure: cluster.LoginRejected, Error: "password authentication failed"}
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
			k.Problems = []event.Problem{{Code: event.NoLogin, Text: "PostgreSQL runs, but the keeper can't log in"}}
		})
	}},
	{"certificate_due_for_renewal", status.Healthy, func(s *fixture) {
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
			k.Certificates = []cluster.Certificate{{Source: "ssl_cert_file", Expires: now.AddDate(0, 0, 1), RenewalDue: now}}
		})
	}},
	{"certificates_and_store_member", status.Impaired, func(s *fixture) {
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
			k.Certificates = []cluster.Certificate{
				{Source: "--store-ca-file", Expires: now.AddDate(0, 0, 7), RenewalDue: now.AddDate(0, 0, 5)},
				{Source: "--store-cert-file", Expires: now.AddDate(0, 0, 29)},
				{Source: "ssl_cert_file", Expires: now.Add(-3 * time.Hour)},
			}
		})
		leader := s.Sentinels[s.Leader]
		leader.StoreVoters, leader.UnreachableVoters = 3, []string{"db2"}
		s.Sentinels[s.Leader] = leader
	}},
	{"master_full", status.Impaired, func(s *fixture) {
		s.postgres("keeper0").Login = cluster.Login{Failure: cluster.LoginFull, Error: "sorry, too many clients already"}
	}},
	{"master_disk_waits", status.Down, func(s *fixture) {
		s.verdicts.NeedsOperator = true
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForDisk})
	}},
	{"sync_standby_stalls", status.Interrupted, func(s *fixture) {
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby, DB: "db1"})
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageFlush, DB: "db1", Backlog: 4000})
	}},
	{"sync_standby_awaits_disk", status.Interrupted, func(s *fixture) {
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby, DB: "db1"})
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageFlush, DB: "db1", Backlog: 4000})
		s.editInfo("keeper1", func(k *cluster.KeeperInfo) { k.AwaitsDisk = true })
	}},
	{"wal_sender_stalls", status.Interrupted, func(s *fixture) {
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby, DB: "db1"})
		s.stall("keeper0", cluster.Stage{Kind: cluster.StageFlush, DB: "db1", Backlog: 4000, Unsent: 40 * time.Second})
	}},
	{"sync_standby_does_not_replay", status.Interrupted, func(s *fixture) {
		s.stall("keeper0",
			cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForStandby, DB: "db1", AwaitsReplay: true})
	}},
	{"commits_queue_for_disk", status.Impaired, func(s *fixture) {
		queued := cluster.Stage{Kind: cluster.StageCommit, Cause: cluster.WaitsForDisk, Idle: 12 * time.Second}
		s.postgres("keeper0").Stages = cluster.Stages{queued}
	}},
	{"archiver_fails", status.Impaired, func(s *fixture) {
		s.stall("keeper0", cluster.Stage{
			Kind: cluster.StageArchive, Backlog: 48 << 20, Cause: cluster.CommandFails, Command: "archive_command",
		})
	}},
	{"replay_stalls", status.Impaired, func(s *fixture) {
		s.stall("keeper1", cluster.Stage{Kind: cluster.StageReplay, Backlog: 9000, Cause: cluster.ReplayPaused})
		s.postgres("keeper2").ReceiverUp = false
		s.stall("keeper2", cluster.Stage{Kind: cluster.StageReceive, Cause: cluster.ReplayConflict})
	}},
	{"successor_replays", status.Healthy, func(s *fixture) {
		s.postgres("keeper1").Stages = cluster.Stages{{Kind: cluster.StageReplay, Backlog: 96e6, Rate: 2e6}}
	}},
	{"standby_cluster", status.Healthy, func(s *fixture) {
		s.standbyCluster(cluster.Upstream{Silence: time.Second, Heard: true, LastCommit: now.Add(-time.Minute)})
	}},
	// The network drops all packets, and the WAL receiver has not timed out yet.
	{"standby_cluster_cut_off", status.Impaired, func(s *fixture) {
		s.standbyCluster(cluster.Upstream{Silence: 13 * time.Second, Heard: true, Overdue: true})
	}},
	{"restored_without_archive", status.Impaired, func(s *fixture) {
		s.Data.Cluster.Spec.StandbyConfig = &cluster.StandbyConfig{
			ArchiveRecoverySettings: &cluster.ArchiveRecoverySettings{RestoreCommand: "cp /archive/%f %p"},
		}
	}},
	{"slot_of_dead_standby", status.Impaired, func(s *fixture) {
		s.silenceKeeper("keeper2", time.Hour)
		s.retainWAL(400e6, cluster.RetainingSlot{Name: "stolon_db2", Retained: 7e9, FillsDisk: true})
	}},
	{"slots_of_clients", status.Impaired, func(s *fixture) {
		s.Data.Cluster.Spec.AdditionalMasterReplicationSlots = []string{"backup", "other"}
		s.retainWAL(4e9,
			cluster.RetainingSlot{Name: "debezium", Retained: 3e9, FillsDisk: true},
			cluster.RetainingSlot{Name: "stolon_backup", Retained: 2e9, FillsDisk: true},
			cluster.RetainingSlot{Name: "slow", Active: true, Retained: 2e9, FillsDisk: true},
			cluster.RetainingSlot{Name: "small", Retained: 3e8})
	}},
	{"disk_full_of_unarchived_wal", status.Impaired, func(s *fixture) {
		s.retainWAL(400e6)
		s.stall("keeper0", cluster.Stage{
			Kind: cluster.StageArchive, Backlog: 7e9, Cause: cluster.CommandFails, Command: "archive_command",
		})
	}},
	{"disk_full_of_data", status.Impaired, func(s *fixture) {
		s.retainWAL(400e6)
		s.Keepers["keeper0"].Checkup.Asides = []cluster.Aside{{Path: "/data/postgres.aside", Size: 4e9}}
	}},
	{"standby_recovers_for_long", status.Impaired, func(s *fixture) {
		*s.postgres("keeper2") = cluster.PostgresState{UID: "db2", Generation: 2}
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
			k.Activity = "waiting for the instance to accept connections"
			k.ActivitySince = now.Add(-time.Minute)
		})
	}},
	{"standby_lacks_wal", status.Impaired, func(s *fixture) {
		*s.postgres("keeper2") = cluster.PostgresState{UID: "db2", Generation: 2, LacksWAL: true}
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
			k.Activity = "it can't become consistent, because it lacks WAL that no source delivers"
			k.ActivitySince = now.Add(-time.Minute)
		})
	}},
	{"standby_cluster_without_primary", status.Impaired, func(s *fixture) {
		s.standbyCluster(cluster.Upstream{Silence: 40 * time.Second, Overdue: true})
		s.postgres("keeper0").ReceiverUp = false
		s.stall("keeper0", cluster.Stage{
			Kind: cluster.StageReceive, Cause: cluster.WaitsForUpstream, Error: `role "repl" is not permitted to log in`,
		})
	}},
	// The replication role's password was changed.
	{"standbys_refused", status.Interrupted, func(s *fixture) {
		s.disconnect("db1", "db2")
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.postgres(standby).ReceiverUp = false
			s.editInfo(standby, func(k *cluster.KeeperInfo) {
				k.Problems = []event.Problem{
					{Code: event.NoReplication, Text: "the master refuses new connections of the replication role"},
				}
			})
		}
	}},
	// It was killed a moment ago, and the master has noticed.
	{"sync_standby_just_killed", status.Interrupted, func(s *fixture) {
		s.disconnect("db1")
		s.recordWrite("keeper0")
	}},
	{"host_cut_off", status.Interrupted, func(s *fixture) {
		s.silenceKeeper("keeper0", 11*time.Second)
		for uid, p := range s.Proxies {
			p.Refused, p.Clients = "", 3
			p.Unanswered = "db0"
			s.Proxies[uid] = p
		}
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.postgres(standby).ReceiverUp = false
		}
	}},
	{"keeper_copying", status.Healthy, func(s *fixture) {
		db := s.Data.DBs["db2"]
		reprovision(db, cluster.InitResync)
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState = &cluster.PostgresState{UID: "db2"}
			k.BaseBackup = &cluster.BaseBackupProgress{Done: 35 << 30, Total: 100 << 30}
		})
	}},
	{"power_cut", status.Interrupted, func(s *fixture) {
		for _, uid := range []string{"old1", "old2", "old3"} {
			s.Sentinels[uid] = cluster.SentinelInfo{UID: uid, Published: now.Add(-4 * time.Minute)}
			s.Proxies[uid] = cluster.ProxyInfo{
				UID:          uid,
				Generation:   3,
				ProxyTimeout: 15 * time.Second,
				Published:    now.Add(-4 * time.Minute),
				Protocol:     cluster.CurrentProtocol,
			}
			s.silenceProxy(uid, 4*time.Minute)
		}
		s.Data.Proxy.Spec.MasterDBUID = ""
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
			k.Activity, k.ActivitySince = "PostgreSQL is being started", now.Add(-2*time.Second)
		})
		*s.postgres("keeper0") = cluster.PostgresState{UID: "db0", Generation: 2}
	}},
	// Its keeper is not overdue yet, but clients wait.
	{"host_just_cut_off", status.Interrupted, func(s *fixture) {
		for uid, p := range s.Proxies {
			p.Clients, p.Waiting = 0, 12
			s.Proxies[uid] = p
		}
	}},
	{"log_not_read", status.Impaired, func(s *fixture) {
		s.editInfo("keeper1", func(k *cluster.KeeperInfo) { k.LogStalled = true })
	}},
	// A failover has just ended, and the heartbeats that have enabled the route still count a waiting client.
	{"clients_let_in", status.Healthy, func(s *fixture) {
		for uid, p := range s.Proxies {
			p.Clients, p.Waiting, p.MasterSeen = 0, 1, 0
			s.Proxies[uid] = p
		}
		s.History = cluster.History{
			{Time: now.Add(-time.Second), What: event.ProxiesRouted, Keeper: "keeper0", By: "sentinel db1-5a1c07de"},
		}
	}},
	// A switchover has just ended, and the standbys haven't connected to the new master yet.
	{"standbys_connect", status.Healthy, func(s *fixture) {
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.postgres(standby).ReceiverUp = false
		}
		s.History = cluster.History{
			{Time: now.Add(-time.Second), What: event.ProxiesRouted, Keeper: "keeper0", By: "sentinel db1-5a1c07de"},
		}
	}},
	// Its processes were killed a moment ago, and nobody but the standbys has noticed.
	{"master_just_killed", status.Impaired, func(s *fixture) {
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.postgres(standby).ReceiverUp = false
		}
	}},
	// The machine refuses connections, which the proxy without clients knows only from its probe.
	{"silent_master_refuses", status.Interrupted, func(s *fixture) {
		s.silenceKeeper("keeper0", 9*time.Second)
		for uid, p := range s.Proxies {
			p.MasterSeen, p.Clients = 0, 0
			p.Probe = cluster.Probe{DB: "db0", Result: cluster.ProbeFailed}
			if uid == "db2-d81b6a33" {
				p.Refused = "db0"
			}
			s.Proxies[uid] = p
		}
	}},
	{"master_lacks_cpu", status.Impaired, func(s *fixture) {
		master := s.postgres("keeper0")
		master.Healthy, master.OnlySlow, master.SamplesTimeOut = false, true, true
		master.Stages = cluster.Stages{{Kind: cluster.StageCommit, Cause: cluster.WaitsForCPU, Idle: 4 * time.Second}}
	}},
	{"standbys_slow", status.Impaired, func(s *fixture) {
		s.postgres("keeper0").Latencies = map[string]cluster.Latency{
			"db1": {Mean: 130 * time.Millisecond, Lasting: 90 * time.Millisecond, Best: time.Millisecond},
			"db2": {Mean: 200 * time.Millisecond, Lasting: 90 * time.Millisecond, Best: time.Millisecond, Replaced: true},
		}
	}},
	{"master_loses_packets", status.Impaired, func(s *fixture) {
		slow := cluster.Latency{Mean: 130 * time.Millisecond, Lasting: 90 * time.Millisecond, Best: time.Millisecond}
		s.postgres("keeper0").Latencies = map[string]cluster.Latency{"db1": slow, "db2": slow}
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) { k.Checkup.LosesPackets = true })
	}},
	{"sync_standby_slow", status.Impaired, func(s *fixture) {
		s.postgres("keeper0").Latencies = map[string]cluster.Latency{
			"db1": {Mean: 130 * time.Millisecond, Lasting: 90 * time.Millisecond, Best: time.Millisecond},
			"db2": {Mean: time.Millisecond, Lasting: time.Millisecond, Best: time.Millisecond},
		}
	}},
	{"standbys_distant", status.Healthy, func(s *fixture) {
		distant := cluster.Latency{Mean: 82 * time.Millisecond, Lasting: 81 * time.Millisecond, Best: 80 * time.Millisecond}
		s.postgres("keeper0").Latencies = map[string]cluster.Latency{"db1": distant, "db2": distant}
	}},
	// The packages are updated on keeper0 and keeper1, and PostgreSQL was restarted on keeper1.
	{"minor_release_installed", status.Healthy, func(s *fixture) {
		old, updated := cluster.BinaryVersion{Maj: 17, Min: 2}, cluster.BinaryVersion{Maj: 17, Min: 4}
		for uid, running := range map[string]cluster.BinaryVersion{"keeper0": old, "keeper1": updated} {
			s.postgres(uid).ServerVersion = running
			s.editInfo(uid, func(k *cluster.KeeperInfo) { k.PostgresBinaryVersion = updated })
		}
	}},
	// Only keeper1 was updated and has restarted PostgreSQL. The others' checkups don't mention the guard.
	{"no_commit_guard", status.Healthy, func(s *fixture) {
		for _, uid := range []string{"keeper0", "keeper2"} {
			s.editInfo(uid, func(k *cluster.KeeperInfo) {
				k.Checkup = &cluster.Checkup{Settings: map[string]string{"fsync": "on"}}
			})
		}
	}},
	{"empty_archive_command", status.Impaired, func(s *fixture) {
		s.Data.Cluster.Spec.PGParameters = map[string]string{"archive_mode": "on", "archive_command": ""}
	}},
	{"commit_guard_obstacle", status.Healthy, func(s *fixture) {
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
			k.Checkup = &cluster.Checkup{
				Settings:            map[string]string{"fsync": "on"},
				CommitGuardObstacle: "/data is mounted noexec; copy the commit_guard.so of this release of stolon to /opt/bin",
			}
		})
	}},
	{"synchronous_commit_off", status.Healthy, func(s *fixture) {
		s.Data.Cluster.Spec.PGParameters = map[string]string{"synchronous_commit": "off"}
	}},
	{"synchronous_commit_off_for_role", status.Healthy, func(s *fixture) {
		s.Keepers["keeper0"].Checkup.AsyncCommits = []cluster.CommitSetting{{Object: "role app"}}
	}},
	{"no_checkup_yet", status.Healthy, func(s *fixture) {
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) { k.Checkup = nil })
	}},
	{"master_damaged", status.Impaired, func(s *fixture) {
		s.failBaseBackup(cluster.SourceFault{DB: "db0", Checksum: true, File: "base/5/16384.1"})
	}},
	{"master_file_unreadable", status.Impaired, func(s *fixture) {
		s.failBaseBackup(cluster.SourceFault{DB: "db0", Error: `could not open file "./notes": Permission denied`})
	}},
	{"standbys_lag", status.Healthy, func(s *fixture) {
		primary := s.postgres("keeper0")
		primary.XLogPos += 700 << 20
		primary.FlushPositions = map[string]wal.LSN{"db1": primary.XLogPos, "db2": position + 100<<20}
		primary.ReplayPositions = map[string]wal.LSN{"db1": primary.XLogPos - 40<<20, "db2": position + 99<<20}
		primary.Delays = map[string]cluster.Delay{
			"db1": {Replay: 3200 * time.Millisecond},
			"db2": {Flush: 11 * time.Second, Replay: 12 * time.Second},
		}
	}},
	{"restore_fails", status.Down, func(s *fixture) {
		s.restoring()
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
			k.Activity = "the backup can't be restored, trying again: data restore command: exit status 3"
			k.Problems = []event.Problem{{Code: event.StepFails, Text: k.Activity}}
		})
	}},
	{"restore_hangs", status.Interrupted, func(s *fixture) {
		s.restoring()
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
			k.Activity, k.ActivitySince = "a backup is being restored", now.Add(-47*time.Minute)
		})
	}},
	{"old_master_waits", status.Healthy, func(s *fixture) {
		db := s.Data.DBs["db2"]
		db.Spec.Role = cluster.RoleMaster
		db.Spec.FollowConfig = nil
		db.Status.RestartDue = true
		s.postgres("keeper2").ReceiverUp = false
	}},
	{"disks_degraded", status.Impaired, func(s *fixture) {
		for uid, disks := range map[string][]cluster.DegradedDisk{
			"keeper0": {{Path: "/var/lib/stolon/postgres", State: cluster.DiskFull}, {Path: "/wal", State: cluster.DiskHanging}},
			"keeper1": {{Path: "/wal", State: cluster.DiskFailing}},
			"keeper2": {{Path: "/wal", State: cluster.DiskFull}, {Path: "/wal", State: "of a later version"}},
		} {
			info := s.Keepers[uid]
			info.DegradedDisks = disks
			s.Keepers[uid] = info
		}
	}},
	{"keeper_refuses", status.Impaired, func(s *fixture) {
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState = &cluster.PostgresState{UID: "db2"}
			refusal := event.NewProblem(event.KeeperRefuses, "the data directory of db db2 is missing or incomplete",
				event.Action{Do: "mount its disk"},
				event.Action{
					Do:      "replace its data with a new base backup, once another keeper has the master",
					Command: "stolonctl reinit keeper2", LastResort: true,
				})
			k.Refusal = &refusal
		})
	}},
	// One of two proxies is frozen.
	{"proxies_have_missed_a_failover", status.Impaired, func(s *fixture) { s.Data.Proxy.Generation += 2 }},
	{"proxy_silent", status.Impaired, func(s *fixture) { s.silenceProxy("db2-d81b6a33", 12*time.Second) }},
	// etcd has no space: it answers reads, and keeps the leader's session.
	{"store_full", status.Down, func(s *fixture) { s.rejectWritesFor(32 * time.Second) }},
	{"store_just_full", status.Unknown, func(s *fixture) { s.rejectWritesFor(8 * time.Second) }},
	// Only stolonctl reaches the store at its new address.
	{"store_moved", status.Unknown, func(s *fixture) {
		clear(s.Keepers)
		s.Proxies, s.Sentinels, s.Leader = nil, nil, ""
	}},
	{"only_sentinels_report", status.Unknown, func(s *fixture) { clear(s.Keepers); s.Proxies = nil }},
	// The store has kept the infos from before the reboot, and the leader doesn't know their age.
	{"site_rebooted", status.Down, func(s *fixture) {
		s.SinceHeartbeat = map[status.Process]time.Duration{}
		for uid, p := range s.Proxies {
			p.Published = now.Add(-49 * time.Second)
			s.Proxies[uid] = p
			s.SinceHeartbeat[status.Process{Kind: status.KindProxy, UID: uid}] = 7 * time.Second
		}
	}},
	// The store was down; the proxies are the first to write again.
	{"store_returned", status.Impaired, func(s *fixture) { clear(s.Keepers); s.Sentinels, s.Leader = nil, "" }},
	// The master was started after the end of a pause, which the proxies haven't noticed yet.
	{"resumed", status.Interrupted, func(s *fixture) {
		for uid, p := range s.Proxies {
			p.Refused = "db0"
			p.Clients = 0
			p.Waiting = 12
			s.Proxies[uid] = p
		}
		s.History = cluster.History{
			{Time: now.Add(-time.Hour), What: event.ProxiesRouted},
			{Time: now.Add(-8 * time.Second), What: event.Resumed, By: "ann@db1"},
		}
	}},
	// It may be able to keep its data, or need a base backup.
	{"keeper_joins", status.Healthy, func(s *fixture) {
		db := s.Data.DBs["db2"]
		reprovision(db, cluster.InitResync)
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState = nil
			k.Activity = "PostgreSQL is being stopped"
			k.ActivitySince = now
		})
	}},
	{"no_sentinel", status.Impaired, func(s *fixture) { s.Sentinels, s.Leader = nil, "" }},
	// The same, and the master's keeper has died since.
	{"no_sentinel_master_late", status.Impaired, func(s *fixture) {
		s.Sentinels, s.Leader = nil, ""
		s.shiftClock("keeper0", -10*time.Second)
	}},
	{"leader_runs_0.17", status.Healthy, func(s *fixture) {
		s.Sentinels[s.Leader] = cluster.SentinelInfo{UID: s.Leader}
	}},
	// The leader's candidates are those of the previous master.
	{"verdicts_pending", status.Healthy, func(s *fixture) { s.verdicts.Master = "db1" }},
	{"no_proxy", status.Down, func(s *fixture) { s.Proxies, s.verdicts.NeedsOperator = nil, true }},
	{"postgresql_hangs", status.Interrupted, func(s *fixture) {
		*s.postgres("keeper0") = cluster.PostgresState{UID: "db0", Generation: 2}
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) { k.Activity = "it does not answer new connections" })
	}},
	// It was elected a moment ago, and its standbys are connecting to it.
	{"master_elected", status.Interrupted, func(s *fixture) {
		s.Data.Proxy.Spec.MasterDBUID = ""
		s.disconnect("db1", "db2")
		for _, standby := range []string{"keeper1", "keeper2"} {
			s.postgres(standby).ReceiverUp = false
		}
		s.publishLeaderProblem(
			event.WritesBlocked,
			"writes wait for a synchronous standby: nothing is sent to the standby of keeper1",
		)
	}},
	// The leading sentinel doesn't know yet that the standby is back.
	{"standby_back", status.Healthy, func(s *fixture) {
		s.publishLeaderProblem(
			event.WritesBlocked,
			"writes wait for a synchronous standby: nothing is sent to the standby of keeper1",
		)
	}},
	{"switchover", status.Interrupted, func(s *fixture) {
		s.Switchover = &cluster.Switchover{
			ID:         "s",
			Attempt:    "a",
			ClusterUID: "c1",
			Master:     "db0",
			Target:     "db1",
			Phase:      cluster.Stopping,
		}
		s.Data.Proxy.Spec.MasterDBUID = ""
	}},
	{"paused", status.Impaired, func(s *fixture) {
		s.pause()
		// A keeper of 0.17 was started since.
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) { k.Protocol = cluster.LegacyProtocol })
	}},
	// The keeper is being upgraded, and its PostgreSQL keeps running.
	{"paused_keeper_stopped", status.Impaired, func(s *fixture) {
		s.pause()
		s.silenceKeeper("keeper0", 8*time.Second)
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) { k.Stopping = true })
	}},
	{"paused_master_down", status.Down, func(s *fixture) {
		s.verdicts.NeedsOperator = true
		s.pause()
		*s.postgres("keeper0") = cluster.PostgresState{UID: "db0", Generation: 2}
		s.editInfo("keeper0", func(k *cluster.KeeperInfo) {
			k.Activity = "the cluster is paused; PostgreSQL is down, and would be started otherwise"
			k.ActivitySince = now.Add(-2 * time.Minute)
		})
	}},
	{"keeper_stopped", status.Impaired, func(s *fixture) {
		s.silenceKeeper("keeper2", 15*time.Second)
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) { k.Stopping = true })
	}},
	{"postgresql_does_not_start", status.Impaired, func(s *fixture) {
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState = &cluster.PostgresState{UID: "db2", Generation: 2, StartFailures: 4}
			k.Problems = []event.Problem{{Code: event.StepFails, Text: "PostgreSQL does not start, retrying: exit status 1"}}
		})
	}},
	{"postgresql_does_not_start_with_tls", status.Impaired, func(s *fixture) {
		const cause = `private key file "/etc/tls/server.key" has group or world access`
		s.editInfo("keeper2", func(k *cluster.KeeperInfo) {
			k.PostgresState = &cluster.PostgresState{UID: "db2", Generation: 2, StartFailures: 4, StartError: cause}
			k.HostFault = cluster.HostLacksTLS
			k.Problems = []event.Problem{{Code: event.StepFails, Text: "PostgreSQL does not start, retrying: " + cause}}
		})
	}},
}
