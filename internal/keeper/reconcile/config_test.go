package reconcile

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/postgresql/conf"
)

// Where nothing but SCRAM was ever used md5 isn't offered. A cluster that has
// passwords stored as md5 would lose its users.
func TestANewClusterWithScramHasNoMD5Lines(t *testing.T) {
	for _, tt := range []struct {
		name       string
		scram      bool
		major      int
		encryption string
		want       string
	}{
		{"made with scram-sha-256", true, 15, "", "scram-sha-256"},
		{"made before, or with md5", false, 15, "", "md5"},
		{"passwords are stored as md5 all the same", true, 15, "md5", "md5"},
		{"PostgreSQL 13 stores md5 by default", true, 13, "", "md5"},
		{"PostgreSQL 14 is the first that does not", true, 14, "", "scram-sha-256"},
		{"unless it is told", true, 13, "scram-sha-256", "scram-sha-256"},
	} {
		in := world()
		in.Observed.SCRAM, in.Observed.MajorVersion = tt.scram, tt.major
		db := in.Data.DBs["db1"]
		if tt.encryption != "" {
			db.Spec.PGParameters = map[string]string{"password_encryption": tt.encryption}
		}
		if got := in.Renderer(db).Render(pgconfig.Primary, pgconfig.AllUsers).HBA; !slices.Contains(got, "host all all 0.0.0.0/0 "+tt.want) {
			t.Errorf("%s: pg_hba.conf is %q, want users asked by %s", tt.name, got, tt.want)
		}
	}
}

// A stop for a switchover waits for standbys no longer than the leader does, where
// PostgreSQL can be told so; any other stop waits until they have everything.
func TestASwitchoverBoundsTheEndOfWALSenders(t *testing.T) {
	for _, tt := range []struct {
		major int
		phase cluster.SwitchoverPhase // "": none
		mode  pgconfig.Mode
		want  string
	}{
		{19, cluster.Preparing, pgconfig.Primary, "5s"}, {19, cluster.Stopping, pgconfig.Primary, "5s"}, {19, cluster.RollingBack, pgconfig.Primary, ""},
		{19, "", pgconfig.Primary, ""}, {18, cluster.Preparing, pgconfig.Primary, ""}, {19, cluster.Stopping, pgconfig.Parked, ""},
	} {
		in := world()
		in.Observed.MajorVersion = tt.major
		if tt.phase != "" {
			in.Switchover = &cluster.Switchover{ClusterUID: "c", Master: "db1", Target: "db2", Phase: tt.phase}
		}
		if got := in.Renderer(in.Data.DBs["db1"]).Render(tt.mode, pgconfig.AllUsers).Parameters["wal_sender_shutdown_timeout"]; got != tt.want {
			t.Errorf("PostgreSQL %d, switchover %q, %s: wal_sender_shutdown_timeout = %q, want %q", tt.major, tt.phase, tt.mode, got, tt.want)
		}
	}
}

func TestWhoFindsNoWALSeldomLooksForIt(t *testing.T) {
	deserted := func(in *Input) {
		in.State.NoReceiverSince = in.Now.Add(-2 * disconnectedTimeout)
		in.Data.DBs["db1"].Status.Healthy = false
	}
	for _, tt := range []struct {
		name string
		mode pgconfig.Mode
		edit func(in *Input, db *cluster.DB)
		want string
	}{
		{"a standby that its master has left for long", pgconfig.Standby, func(*Input, *cluster.DB) {}, pgconfig.SlowRetry},
		{"one that it has just left", pgconfig.Standby, func(in *Input, _ *cluster.DB) { in.State.NoReceiverSince = in.Now }, "2s"},
		{"one whose master is well", pgconfig.Standby, func(in *Input, _ *cluster.DB) { in.Data.DBs["db1"].Status.Healthy = true }, "2s"},
		{"one that follows nobody", pgconfig.Standby, func(_ *Input, db *cluster.DB) { db.Spec.FollowConfig = nil }, "2s"},
		{"one that follows a db that has gone", pgconfig.Standby, func(in *Input, _ *cluster.DB) { delete(in.Data.DBs, "db1") }, "2s"},
		{"a master, which looks for none", pgconfig.Primary, func(in *Input, db *cluster.DB) {
			in.Data.Cluster.Status.Master, db.Spec.Role = "db2", cluster.RoleMaster
		}, "2s"},
		{"an elected standby that is promoted", pgconfig.Parked, func(in *Input, db *cluster.DB) {
			in.Data.Cluster.Status.Master, db.Spec.Role = "db2", cluster.RoleMaster
		}, "2s"},
		{"where the user says how often", pgconfig.Standby, func(_ *Input, db *cluster.DB) { db.Spec.PGParameters = map[string]string{pgconfig.RetryInterval: "3s"} }, "3s"},
	} {
		in := standbyWorld()
		deserted(&in)
		db := in.Data.DBs["db2"]
		tt.edit(&in, db)
		if got := in.Renderer(db).Render(tt.mode, pgconfig.AllUsers).Parameters[pgconfig.RetryInterval]; got != tt.want {
			t.Errorf("%s: looks every %q, want %q", tt.name, got, tt.want)
		}
	}
}

// With strict access stolon's roles come from the cluster's other instances only, and
// only to the one that these follow.
func TestStrictAccessLetsTheFollowersInOnly(t *testing.T) {
	strict := cluster.AccessStrict
	const from2, from3 = "host replication repl 10.0.0.2/32 md5", "host replication repl 10.0.0.3/32 md5"
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want []string
	}{
		{"a master", func(*Input) {}, []string{from2, from3}},
		{"one that follows from nowhere yet", func(in *Input) { in.Data.DBs["db3"].Status.ListenAddress = "" }, []string{from2}},
		{"a standby", func(in *Input) { in.Data.DBs["db1"].Spec.Role = cluster.RoleStandby }, nil},
		{"a standby while the route is cut", func(in *Input) {
			in.Data.DBs["db1"].Spec.Role = cluster.RoleStandby
			in.Data.Proxy.Spec.MasterDBUID = ""
		}, []string{from2, from3}},
		{"the master of a standby cluster", func(in *Input) {
			in.Data.DBs["db1"].Spec.Role = cluster.RoleStandby
			in.Data.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowExternal, StandbySettings: &cluster.StandbySettings{PrimaryConninfo: "host=outside"}}
		}, []string{from2, from3}},
		{"where access is not strict", func(in *Input) { in.Data.Cluster.Spec.DefaultSUReplAccessMode = nil }, []string{"host replication repl 0.0.0.0/0 md5", "host replication repl ::0/0 md5"}},
	} {
		in := world()
		in.Data.Cluster.Spec.DefaultSUReplAccessMode = &strict
		in.Data.Proxy.Spec.MasterDBUID = "db1"
		in.Data.DBs["db3"] = &cluster.DB{UID: "db3", Spec: &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleStandby}}
		for uid, address := range map[string]string{"db1": "10.0.0.1", "db2": "10.0.0.2", "db3": "10.0.0.3"} {
			in.Data.DBs[uid].Status.ListenAddress = address
		}
		tt.edit(&in)
		var got []string
		for _, line := range in.Renderer(in.Data.DBs["db1"]).Render(pgconfig.Primary, pgconfig.AllUsers).HBA {
			if strings.HasPrefix(line, "host replication ") {
				got = append(got, line)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestLogicalSlotsThatAreLostAreTold(t *testing.T) {
	for _, tt := range []struct {
		asked bool
		major int
		want  bool
	}{{true, 16, true}, {true, 17, false}, {true, 0, false}, {false, 16, false}} {
		in := world()
		in.Data.Cluster.Spec.SyncLogicalSlots, in.Observed.MajorVersion = &tt.asked, tt.major
		got := slices.ContainsFunc(in.Renderer(in.Data.DBs["db1"]).Warnings(), func(w conf.Warning) bool { return w.Parameter == "syncLogicalSlots" })
		if got != tt.want {
			t.Errorf("PostgreSQL %d, asked for %t: told %t, want %t", tt.major, tt.asked, got, tt.want)
		}
	}
}

func TestWhichStandbysConsumersOfLogicalSlotsWaitFor(t *testing.T) {
	async := func(in *Input) {
		in.Data.DBs["db1"].Spec.SynchronousReplication = false
		in.Data.DBs["db2"].Status = cluster.DBStatus{Healthy: true, CurrentGeneration: 3}
	}
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want string
	}{
		{"the synchronous one", func(*Input) {}, "stolon_db2"},
		{"none that is not listed", func(in *Input) { in.Data.DBs["db1"].Spec.SynchronousStandbys = nil }, ""},
		{"none that has gone", func(in *Input) { delete(in.Data.DBs, "db2") }, ""},
		{"none without a slot", func(in *Input) { in.Observed.Slots = []Slot{} }, ""},
		{"none whose slot is missing among others", func(in *Input) { in.Observed.Slots = []Slot{{Name: "mine"}} }, ""},
		{"none where that isn't asked for", func(in *Input) { in.Data.Cluster.Spec.SyncLogicalSlots = nil }, ""},
		{"without synchronous replication one that lives", async, "stolon_db2"},
		{"not a sick one", func(in *Input) { async(in); in.Data.DBs["db2"].Status.Healthy = false }, ""},
		{"nor one that is still copied", func(in *Input) { async(in); in.Data.DBs["db2"].Status.CurrentGeneration = 0 }, ""},
		{"those of before, while nobody can look", func(in *Input) {
			in.Observed.Slots, in.State.Applied.Parameters[pgconfig.SyncStandbySlots] = nil, "stolon_db9"
		}, "stolon_db9"},
		{"none where those are not known either", func(in *Input) { in.Observed.Slots, in.State.Applied = nil, nil }, ""},
	} {
		in := world()
		logical(&in)
		tt.edit(&in)
		if got := in.Renderer(in.Data.DBs["db1"]).Render(pgconfig.Primary, pgconfig.AllUsers).Parameters[pgconfig.SyncStandbySlots]; got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestParametersOfBeforeStayWhereThatIsAskedFor(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*Input, *cluster.DB)
		want string
	}{
		{"asked for", func(*Input, *cluster.DB) {}, "9MB"},
		{"not asked for", func(_ *Input, db *cluster.DB) { db.Spec.IncludePreviousConfig = false }, ""},
		{"another db's", func(in *Input, _ *cluster.DB) { in.Stored.DB.UID = "db7" }, ""},
	} {
		in := world()
		db := in.Data.DBs["db1"]
		db.Spec.IncludePreviousConfig, in.Stored.DB.InitPGParameters = true, map[string]string{"work_mem": "9MB"}
		tt.edit(&in, db)
		if got := in.Renderer(db).Render(pgconfig.Primary, pgconfig.AllUsers).Parameters["work_mem"]; got != tt.want {
			t.Errorf("%s: work_mem = %q, want %q", tt.name, got, tt.want)
		}
	}
}

// A running instance keeps what it would need a restart for and that is worth none.
func TestWhatARunningInstanceWasStartedWithStays(t *testing.T) {
	in := standbyWorld()
	in.Observed.TargetTimeline = "current"
	got := in.Renderer(in.Data.DBs["db2"]).RenderForReload(pgconfig.Standby, pgconfig.AllUsers)
	if got.Recovery.TargetTimeline != "current" || got.Parameters["recovery_target_timeline"] != "" {
		t.Errorf("a standby recovers to %q", got.Recovery.TargetTimeline)
	}
}

// A standby streams only once it has replayed what it had at its start.
func TestAReplayThatCommitsWaitForIsNotDelayed(t *testing.T) {
	const applyDelay = "recovery_min_apply_delay"
	tests := []struct {
		name string
		edit func(*Input)
		want string
	}{
		{"it is listed", func(*Input) {}, "0"},
		{"it has replayed that", func(in *Input) { in.Observed.Recovering = false }, "1h"},
		{"nobody waits for it", func(in *Input) { in.Data.DBs["db1"].Spec.SynchronousStandbys = nil }, "1h"},
		{"there is no master whose commits could wait", func(in *Input) { in.Data.Cluster.Status.Master = "" }, "1h"},
		{"there is no delay", func(in *Input) { in.Data.DBs["db2"].Spec.PGParameters = nil }, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := standbyWorld()
			in.Observed.Recovering, in.Data.DBs["db2"].Spec.PGParameters = true, map[string]string{applyDelay: "1h"}
			tt.edit(&in)
			if got := in.Renderer(in.Data.DBs["db2"]).Render(pgconfig.Standby, pgconfig.AllUsers).Parameters[applyDelay]; got != tt.want {
				t.Errorf("%s is %q, want %q", applyDelay, got, tt.want)
			}
		})
	}
}
