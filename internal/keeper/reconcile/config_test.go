package reconcile

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// A cluster that has only ever used SCRAM doesn't offer md5. One with MD5 hashes would lock its users out.
func TestSCRAMClusterHasNoMD5Lines(t *testing.T) {
	for _, tt := range []struct {
		name       string
		scram      bool
		major      int
		encryption string
		want       string
	}{
		{"initialized with scram-sha-256", true, 15, "", "scram-sha-256"},
		{"initialized with md5", false, 15, "", "md5"},
		{"password_encryption is md5", true, 15, "md5", "md5"},
		{"PostgreSQL 13 stores md5 by default", true, 13, "", "md5"},
		{"PostgreSQL 14 stores SCRAM by default", true, 14, "", "scram-sha-256"},
		{"PostgreSQL 13 with password_encryption", true, 13, "scram-sha-256", "scram-sha-256"},
	} {
		in := masterInput()
		in.Observed.Scram, in.Observed.MajorVersion = tt.scram, tt.major
		db := in.Data.DBs["db1"]
		if tt.encryption != "" {
			db.Spec.PGParameters = map[string]string{"password_encryption": tt.encryption}
		}
		if got := in.Renderer(db).Render(conf.Primary, conf.AllUsers).HBA; !slices.Contains(got,
			"host all all 0.0.0.0/0 "+tt.want) {
			t.Errorf("%s: pg_hba.conf = %q, want the method %s for users", tt.name, got, tt.want)
		}
	}
}

// If PostgreSQL supports it, the shutdown for a switchover waits for standbys no longer than the leader does. Any other
// shutdown waits until they have all WAL.
func TestSwitchoverLimitsShutdownOfWALSenders(t *testing.T) {
	for _, tt := range []struct {
		major int
		phase cluster.SwitchoverPhase // "": none
		mode  conf.Mode
		want  string
	}{
		{19, cluster.Preparing, conf.Primary, "5s"}, {19, cluster.Stopping, conf.Primary, "5s"},
		{19, cluster.RollingBack, conf.Primary, ""},
		{19, "", conf.Primary, ""}, {18, cluster.Preparing, conf.Primary, ""},
		{19, cluster.Stopping, conf.Parked, ""},
	} {
		in := masterInput()
		in.Observed.MajorVersion = tt.major
		if tt.phase != "" {
			in.Switchover = &cluster.Switchover{ClusterUID: "c", Master: "db1", Target: "db2", Phase: tt.phase}
		}
		if got := in.Renderer(in.Data.DBs["db1"]).Render(tt.mode,
			conf.AllUsers).Parameters["wal_sender_shutdown_timeout"]; got != tt.want {
			t.Errorf("PostgreSQL %d, switchover %q, %s: wal_sender_shutdown_timeout = %q, want %q", tt.major, tt.phase, tt.mode,
				got, tt.want)
		}
	}
}

// A limit that only the standby's configuration has would be removed by its promotion, which leaves a restart pending.
func TestStandbyConfiguresNoLimitThatIsItsVersionsDefault(t *testing.T) {
	const name = "max_locks_per_transaction"
	for _, tt := range []struct {
		major, minimum int
		want           string
	}{{18, 64, ""}, {18, 128, "128"}, {19, 64, ""}, {19, 128, ""}, {19, 256, "256"}} {
		in := standby(func(in *Input) {
			in.Observed.MajorVersion, in.Observed.StandbyMinimums = tt.major, map[string]int{name: tt.minimum}
		})
		if got := in.Renderer(in.DB()).Render(conf.Standby, conf.AllUsers).Parameters[name]; got != tt.want {
			t.Errorf("PostgreSQL %d, data that requires %d: %s = %q, want %q", tt.major, tt.minimum, name, got, tt.want)
		}
	}
}

func TestInstanceWithoutWALSourceRetriesSlowly(t *testing.T) {
	deserted := func(in *Input) {
		in.State.NoReceiverSince = in.Now.Add(-2 * noReceiverTimeout)
		in.Data.DBs["db1"].Status.Healthy = false
	}
	for _, tt := range []struct {
		name string
		mode conf.Mode
		edit func(in *Input, db *cluster.DB)
		want string
	}{
		{"standby that has long been disconnected", conf.Standby, func(*Input, *cluster.DB) {}, conf.SlowRetry},
		{
			"standby that was just disconnected",
			conf.Standby,
			func(in *Input, _ *cluster.DB) { in.State.NoReceiverSince = in.Now },
			"2s",
		},
		{
			"standby of a healthy master",
			conf.Standby,
			func(in *Input, _ *cluster.DB) { in.Data.DBs["db1"].Status.Healthy = true },
			"2s",
		},
		{
			"standby without a followed db",
			conf.Standby,
			func(_ *Input, db *cluster.DB) { db.Spec.FollowConfig = nil },
			"2s",
		},
		{"standby of a removed db", conf.Standby, func(in *Input, _ *cluster.DB) { delete(in.Data.DBs, "db1") }, "2s"},
		{"master", conf.Primary, func(in *Input, db *cluster.DB) {
			in.Data.Cluster.Status.Master, db.Spec.Role = "db2", cluster.RoleMaster
		}, "2s"},
		{"elected standby before its promotion", conf.Parked, func(in *Input, db *cluster.DB) {
			in.Data.Cluster.Status.Master, db.Spec.Role = "db2", cluster.RoleMaster
		}, "2s"},
		{
			"interval set by the user",
			conf.Standby,
			func(_ *Input, db *cluster.DB) { db.Spec.PGParameters = map[string]string{conf.RetryInterval: "3s"} },
			"3s",
		},
	} {
		in := standbyInput()
		deserted(&in)
		db := in.Data.DBs["db2"]
		tt.edit(&in, db)
		if got := in.Renderer(db).Render(tt.mode, conf.AllUsers).Parameters[conf.RetryInterval]; got != tt.want {
			t.Errorf("%s: retry interval = %q, want %q", tt.name, got, tt.want)
		}
	}
}

// With strict access, stolon's roles may connect only from the cluster's other instances, and only to the one that
// these follow.
func TestStrictAccessAdmitsOnlyFollowers(t *testing.T) {
	strict := cluster.AccessStrict
	const from2, from3 = "host replication repl 10.0.0.2/32 md5", "host replication repl 10.0.0.3/32 md5"
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want []string
	}{
		{"a master", func(*Input) {}, []string{from2, from3}},
		{"a follower has no address yet", func(in *Input) { in.Data.DBs["db3"].Status.ListenAddress = "" }, []string{from2}},
		{"a standby", func(in *Input) { in.Data.DBs["db1"].Spec.Role = cluster.RoleStandby }, nil},
		{"a standby while the proxies are fenced", func(in *Input) {
			in.Data.DBs["db1"].Spec.Role = cluster.RoleStandby
			in.Data.Proxy.Spec.MasterDBUID = ""
		}, []string{from2, from3}},
		{"the master of a standby cluster", func(in *Input) {
			in.Data.DBs["db1"].Spec.Role = cluster.RoleStandby
			in.Data.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{
				Type: cluster.FollowExternal, StandbySettings: &cluster.StandbySettings{PrimaryConninfo: "host=outside"},
			}
		}, []string{from2, from3}},
		{
			"access is not strict",
			func(in *Input) { in.Data.Cluster.Spec.DefaultSUReplAccessMode = nil },
			[]string{"host replication repl 0.0.0.0/0 md5", "host replication repl ::0/0 md5"},
		},
	} {
		in := masterInput()
		in.Data.Cluster.Spec.DefaultSUReplAccessMode = &strict
		in.Data.Proxy.Spec.MasterDBUID = "db1"
		in.Data.DBs["db3"] = &cluster.DB{UID: "db3", Spec: &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleStandby}}
		for uid, address := range map[string]string{"db1": "10.0.0.1", "db2": "10.0.0.2", "db3": "10.0.0.3"} {
			in.Data.DBs[uid].Status.ListenAddress = address
		}
		tt.edit(&in)
		var got []string
		for _, line := range in.Renderer(in.Data.DBs["db1"]).Render(conf.Primary, conf.AllUsers).HBA {
			if strings.HasPrefix(line, "host replication ") {
				got = append(got, line)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestSynchronizedStandbySlots(t *testing.T) {
	async := func(in *Input) {
		in.Data.DBs["db1"].Spec.SynchronousReplication = false
		in.Data.DBs["db2"].Status = cluster.DBStatus{Healthy: true, CurrentGeneration: 3}
	}
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want string
	}{
		{"synchronous standby", func(*Input) {}, "stolon_db2"},
		{"standby is not listed", func(in *Input) { in.Data.DBs["db1"].Spec.SynchronousStandbys = nil }, ""},
		{"standby was removed", func(in *Input) { delete(in.Data.DBs, "db2") }, ""},
		{"no slots", func(in *Input) { in.Observed.Slots = []postgresql.Slot{} }, ""},
		{"only other slots", func(in *Input) { in.Observed.Slots = []postgresql.Slot{{Name: "mine"}} }, ""},
		{"syncLogicalSlots is off", func(in *Input) { in.Data.Cluster.Spec.SyncLogicalSlots = nil }, ""},
		{"healthy asynchronous standby", async, "stolon_db2"},
		{"unhealthy asynchronous standby", func(in *Input) { async(in); in.Data.DBs["db2"].Status.Healthy = false }, ""},
		{
			"asynchronous standby without data",
			func(in *Input) { async(in); in.Data.DBs["db2"].Status.CurrentGeneration = 0 },
			"",
		},
		{"unknown slots keep the applied value", func(in *Input) {
			in.Observed.Slots, in.State.Applied.Parameters[conf.SyncStandbySlots] = nil, "stolon_db9"
		}, "stolon_db9"},
		{"unknown slots and unknown configuration", func(in *Input) { in.Observed.Slots, in.State.Applied = nil, nil }, ""},
	} {
		in := masterInput()
		syncLogicalSlots(&in)
		tt.edit(&in)
		if got := in.Renderer(in.Data.DBs["db1"]).Render(conf.Primary,
			conf.AllUsers).Parameters[conf.SyncStandbySlots]; got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestInitParametersAreInheritedOnRequest(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*Input, *cluster.DB)
		want string
	}{
		{"included", func(*Input, *cluster.DB) {}, "9MB"},
		{"not included", func(_ *Input, db *cluster.DB) { db.Spec.IncludePreviousConfig = false }, ""},
		{"of another db", func(in *Input, _ *cluster.DB) { in.Stored.DB.UID = "db7" }, ""},
	} {
		in := masterInput()
		db := in.Data.DBs["db1"]
		db.Spec.IncludePreviousConfig, in.Stored.DB.InitPGParameters = true, map[string]string{"work_mem": "9MB"}
		tt.edit(&in, db)
		if got := in.Renderer(db).Render(conf.Primary, conf.AllUsers).Parameters["work_mem"]; got != tt.want {
			t.Errorf("%s: work_mem = %q, want %q", tt.name, got, tt.want)
		}
	}
}

// A change of recovery_target_timeline would need a restart, which it isn't worth.
func TestReloadKeepsTargetTimeline(t *testing.T) {
	in := standbyInput()
	setTargetTimeline(&in, "current")
	got := in.Renderer(in.Data.DBs["db2"]).RenderForReload(conf.Standby, conf.AllUsers)
	if got.Recovery.TargetTimeline != "current" || got.Parameters["recovery_target_timeline"] != "" {
		t.Errorf("recovery_target_timeline = %q, want current", got.Recovery.TargetTimeline)
	}
}

// A standby streams only after it has replayed its local WAL.
func TestReplayThatBlocksCommitsIsNotDelayed(t *testing.T) {
	const applyDelay = "recovery_min_apply_delay"
	tests := []struct {
		name string
		edit func(*Input)
		want string
	}{
		{"synchronous standby in local recovery", func(*Input) {}, "0"},
		{"local recovery has finished", func(in *Input) { in.Observed.Recovering = false }, "1h"},
		{"it has to reconnect", func(in *Input) { in.Observed.Recovering, in.Observed.ReceiverUp = false, false }, "0"},
		{"no other can be synchronous", func(in *Input) { in.Data.DBs["db1"].Spec.SynchronousStandbys = nil }, "0"},
		{"asynchronous standby", func(in *Input) {
			master := in.Data.DBs["db1"].Spec
			master.SynchronousReplication, master.SynchronousStandbys = false, nil
		}, "1h"},
		{"cluster without a master", func(in *Input) { in.Data.Cluster.Status.Master = "" }, "1h"},
		{"no delay is set", func(in *Input) { in.Data.DBs["db2"].Spec.PGParameters = nil }, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := standbyInput()
			in.Observed.Recovering, in.Data.DBs["db2"].Spec.PGParameters = true, map[string]string{applyDelay: "1h"}
			tt.edit(&in)
			if got := in.Renderer(in.Data.DBs["db2"]).Render(conf.Standby,
				conf.AllUsers).Parameters[applyDelay]; got != tt.want {
				t.Errorf("%s is %q, want %q", applyDelay, got, tt.want)
			}
		})
	}
}

// A standby may have WAL past the fork on the previous timeline. PostgreSQL would take its position for a confirmation
// of what the primary writes at the same position.
func TestStandbyOnPreviousTimelineConfirmsNothing(t *testing.T) {
	tests := []struct {
		name string
		edit func(in *Input, standby *cluster.DB)
		want string
	}{
		{"it may still be on the previous timeline", func(*Input, *cluster.DB) {}, conf.FakeStandby},
		{"it streams the new timeline", func(in *Input, _ *cluster.DB) { in.Observed.Joined = []string{"db2"} }, db2Name},
		{
			"it had joined before it was disconnected",
			func(_ *Input, standby *cluster.DB) { standby.Status.TimelineID = 2 },
			db2Name,
		},
		{"one of two has joined", func(in *Input, _ *cluster.DB) {
			in.Observed.Joined, in.Data.DBs["db1"].Spec.SynchronousStandbys = []string{"db2"}, []string{"db2", "db3"}
		}, "2 (stolon_db2,stolonfakestandby)"},
		{"neither of two has joined", func(in *Input, _ *cluster.DB) {
			in.Data.DBs["db1"].Spec.SynchronousStandbys = []string{"db2", "db3"}
		}, conf.FakeStandby},
		{"there is only the first timeline", func(in *Input, _ *cluster.DB) { setTimeline(in, 1) }, db2Name},
		{"the primary has died before its first checkpoint", func(in *Input, _ *cluster.DB) {
			down(in)
			setTimeline(in, 1)
			in.Stored.Promotion = state.Promotion{DB: "db1", Created: 2}
		}, conf.FakeStandby},
		{"it has fallen behind since it was listed", func(in *Input, _ *cluster.DB) { setActiveList(in, db2Name) }, db2Name},
		{"it was removed while it was listed", func(in *Input, _ *cluster.DB) {
			delete(in.Data.DBs, "db2")
			setActiveList(in, "2 (stolon_db9,stolon_db2)")
		}, db2Name},
		{"it was removed, and the applied list is unknown", func(in *Input, _ *cluster.DB) {
			delete(in.Data.DBs, "db2")
			in.State.Applied = nil
		}, conf.FakeStandby},
		{"it was removed before it joined", func(in *Input, _ *cluster.DB) {
			delete(in.Data.DBs, "db2")
			setActiveList(in, conf.FakeStandby)
		}, conf.FakeStandby},
		{
			"asynchronous replication",
			func(in *Input, _ *cluster.DB) { in.Data.DBs["db1"].Spec.SynchronousReplication = false },
			"",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := masterInput()
			setTimeline(&in, 2)
			setActiveList(&in, conf.FakeStandby) // as after a promotion
			in.Observed.Joined = nil
			tt.edit(&in, in.Data.DBs["db2"])
			if got := in.Renderer(in.Data.DBs["db1"]).Render(conf.Primary,
				conf.AllUsers).Parameters[conf.SyncStandbyNames]; got != tt.want {
				t.Errorf("synchronous_standby_names is %q, want %q", got, tt.want)
			}
		})
	}
}

// protocol.md K28.
func TestParkedInstanceStartsOnItsLastTimeline(t *testing.T) {
	in := standbyInput()
	in.Observed.LaterTimeline = 3
	config := in.Renderer(in.DB()).Render(conf.Parked, conf.AllUsers)
	if got := config.Recovery.TargetTimeline; got != "3" {
		t.Errorf("recovery_target_timeline at the start = %q, want 3", got)
	}

	in.State.Applied = &conf.Applied{Config: config}
	in.Observed.LaterTimeline, in.Observed.FileParameters = 0, nil
	config = in.Renderer(in.DB()).RenderForReload(conf.Parked, conf.AllUsers)
	if got := config.Recovery.TargetTimeline; got != "3" {
		t.Errorf("recovery_target_timeline at a reload during the recovery = %q, want 3", got)
	}
}
