package reconcile

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// initInput returns masterInput with a new DB that has the given init mode.
func initInput(mode cluster.InitMode, edit func(*Input, *cluster.DBSpec)) Input {
	in := masterInput()
	down(&in)
	db := in.Data.DBs["db1"]
	db.Spec.InitMode, db.Generation = mode, 1
	db.Spec.PITRConfig = &cluster.PITRConfig{DataRestoreCommand: "restore %d"}
	in.Stored.DB = state.DB{UID: "db0", Generation: 9}
	if edit != nil {
		edit(&in, db.Spec)
	}
	return in
}

// See protocol.md K9 and K30.
func TestNextInitializes(t *testing.T) {
	checkNext(t, []nextCase{
		{"a new db is initialized", master(func(in *Input) {
			in.Stored.DB = state.DB{}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitNew
			down(in)
		}), is(func(s InitNew) bool { return !admitsUsers(s.Config) })},
		{"a new db doesn't archive before its first stop", master(func(in *Input) {
			in.Stored.DB, in.Data.DBs["db1"].Spec.InitMode = state.DB{}, cluster.InitNew
			in.Data.DBs["db1"].Spec.PGParameters = map[string]string{"archive_mode": "on"}
			down(in)
		}), is(func(s InitNew) bool { return s.Config.Parameters["archive_mode"] == "off" })},
		{"archive_mode is not set for a new db unless the spec has it", master(func(in *Input) {
			in.Stored.DB = state.DB{}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitNew
			down(in)
		}), is(func(s InitNew) bool {
			_, said := s.Config.Parameters["archive_mode"]
			return !said
		})},
		{
			"a failed initialization starts over",
			master(func(in *Input) { in.Stored.DB.Initializing = true; in.Data.DBs["db1"].Spec.InitMode = cluster.InitNew }),
			is[InitNew](),
		},
		{
			"a new db replaces the data of a failed attempt in the same cluster",
			master(func(in *Input) { assignInit(in); in.Stored.Origin.ClusterUID = "c" }),
			is[InitNew](),
		},
		{"a new db doesn't replace another cluster's data", master(assignInit), is(func(s Refuse) bool {
			return strings.Contains(s.String(), "cluster old") && strings.Contains(s.String(), "stolonctl init --patch '{") &&
				strings.Contains(s.String(), "move /data/postgres away")
		})},
		{
			"a new db doesn't replace data of an unknown cluster",
			master(func(in *Input) { assignInit(in); in.Stored.Origin.ClusterUID, in.Stored.DB = "", state.DB{} }),
			is[Refuse](),
		},
		{
			"a running instance with foreign data is stopped",
			master(func(in *Input) { assignInit(in); in.Observed.Running = true }),
			is[Stop](),
		},
		{"a new db doesn't replace used data after the initial cluster data was restored", master(func(in *Input) {
			assignInit(in)
			in.Stored.Origin.ClusterUID, in.Data.Cluster.Status = "c", cluster.ClusterStatus{
				Phase: cluster.Initializing, Master: "db1",
			}
		}), is(func(s Refuse) bool { return strings.Contains(s.String(), "an earlier life of this cluster") })},
		{"a backup is not restored over used data after the initial cluster data was restored", master(func(in *Input) {
			assignInit(in)
			in.Stored.Origin.ClusterUID, in.Data.Cluster.Status = "c", cluster.ClusterStatus{
				Phase: cluster.Initializing, Master: "db1",
			}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitPITR
		}), is[Refuse]()},
		{"used data is not adopted after the initial cluster data was restored", master(func(in *Input) {
			assignInit(in)
			in.Stored.Origin.ClusterUID, in.Data.Cluster.Status = "c", cluster.ClusterStatus{
				Phase: cluster.Initializing, Master: "db1",
			}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitExisting
		}), is[Refuse]()},
		{"used data is protected even if the initial cluster data has its db", master(func(in *Input) {
			assignInit(in)
			in.Stored.Origin.ClusterUID, in.Data.Cluster.Status = "c", cluster.ClusterStatus{
				Phase: cluster.Initializing, Master: "db1",
			}
			in.Data.DBs["db9"] = &cluster.DB{UID: "db9", Spec: &cluster.DBSpec{KeeperUID: "keeper9"}}
		}), is[Refuse]()},
		{"a new db replaces the data of a first master that was too slow", master(func(in *Input) {
			assignInit(in)
			in.Stored.Origin.ClusterUID = "c"
			in.Stored.Origin.New = true
			in.Data.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db1"}
		}), is[InitNew]()},
		{
			"another cluster's data can be adopted",
			master(func(in *Input) { assignInit(in); in.Data.DBs["db1"].Spec.InitMode = cluster.InitExisting }),
			is[Adopt](),
		},
		{"another cluster's data is not replaced by a restore in a pod", master(func(in *Input) {
			assignInit(in)
			in.Process.InPod = true
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitPITR
			in.Data.DBs["db1"].Spec.PITRConfig = &cluster.PITRConfig{DataRestoreCommand: "restore"}
		}), is[Refuse]()},
		{
			"another cluster's data is replaced with an operator's permission",
			master(func(in *Input) { assignInit(in); in.Records.DiscardAllowed = true }),
			is[InitNew](),
		},
		{
			"another cluster's data is not replaced by a base backup of another system",
			master(func(in *Input) { assignResync(in); in.Stored.Origin.ClusterUID, in.Observed.SystemID = "old", "8" }),
			is[Refuse](),
		},
		{"another cluster's data is not replaced if the followed db is gone", master(func(in *Input) {
			assignResync(in)
			in.Stored.Origin.ClusterUID = "old"
			in.Observed.SystemID = "8"
			in.Data.Cluster.Status.Master = ""
			delete(in.Data.DBs, "db2")
		}), is[Refuse]()},
		{"another cluster's data is not replaced without a followConfig", master(func(in *Input) {
			assignResync(in)
			in.Stored.Origin.ClusterUID = "old"
			in.Observed.SystemID = "8"
			in.Data.DBs["db4"].Spec.FollowConfig = nil
		}), is[Refuse]()},
		{
			"data of an unknown cluster is not replaced by a base backup of another system",
			master(func(in *Input) { assignResync(in); in.Stored.Origin.ClusterUID, in.Observed.SystemID = "", "8" }),
			is[Refuse](),
		},
		{
			"another cluster's data is resynchronized if it is of the same system",
			master(func(in *Input) { assignResync(in); in.Stored.Origin.ClusterUID = "old" }),
			is[FindWALEnd](),
		},
		{"a restore without a pitrConfig is refused", master(func(in *Input) {
			in.Stored.DB = state.DB{}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitPITR
			down(in)
		}), is[Refuse]()},
		{
			"a start waits until the last postmaster is reaped",
			master(func(in *Input) { down(in); in.State.Zombie = Zombie{PID: 7, Since: in.Now} }),
			is[Wait](),
		},
	})
}

func TestDataIsAdoptedOrRestored(t *testing.T) {
	tests := []struct {
		name string
		in   Input
		kind matcher
		mode conf.Mode
	}{
		{"existing data is adopted", initInput(cluster.InitExisting, nil), is[Adopt](), conf.Primary},
		{
			"a standby's data is adopted as a standby, to be promoted",
			initInput(cluster.InitExisting, func(in *Input, _ *cluster.DBSpec) { in.Observed.StandbySignal = true }),
			is[Adopt](),
			conf.Parked,
		},
		{
			"a running instance is stopped before the adoption",
			initInput(cluster.InitExisting, func(in *Input, _ *cluster.DBSpec) { in.Observed.Running = true }),
			is[Stop](),
			"",
		},
		{
			"the default rules don't replace those of a foreign server, which is not even stopped",
			initInput(cluster.InitExisting, func(in *Input, _ *cluster.DBSpec) {
				in.Observed.ForeignConfig, in.Observed.Running = true, true
			}),
			is[Refuse](),
			"",
		},
		{
			"an empty pgHBA replaces them",
			initInput(cluster.InitExisting, func(in *Input, s *cluster.DBSpec) {
				in.Observed.ForeignConfig, s.PGHBA = true, []string{}
			}),
			is[Adopt](),
			conf.Primary,
		},
		{
			"nothing to adopt",
			initInput(cluster.InitExisting, func(in *Input, _ *cluster.DBSpec) { in.Observed.Initialized = false }),
			is[Refuse](),
			"",
		},
		{"a backup is restored", initInput(cluster.InitPITR, nil), is[InitPITR](), conf.Primary},
		{
			"a backup is restored without existing data",
			initInput(cluster.InitPITR, func(in *Input, _ *cluster.DBSpec) { in.Observed.Initialized = false }),
			is[InitPITR](),
			conf.Primary,
		},
		{
			"a running instance is stopped before a restore",
			initInput(cluster.InitPITR, func(in *Input, _ *cluster.DBSpec) { in.Observed.Running = true }),
			is[Stop](),
			"",
		},
		{
			"a restore without a config is refused",
			initInput(cluster.InitPITR, func(_ *Input, s *cluster.DBSpec) { s.PITRConfig = nil }),
			is[Refuse](),
			"",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := Next(tt.in); !tt.kind.matches(got) || runOf(got).Mode != tt.mode {
				t.Errorf("Next = %T as %q (%s), want %s as %q", got, runOf(got).Mode, got.Why(), tt.kind.kind, tt.mode)
			}
		})
	}
}

func TestRestoreRecoversToItsTarget(t *testing.T) {
	in := initInput(cluster.InitPITR, func(_ *Input, s *cluster.DBSpec) {
		s.PITRConfig.ArchiveRecoverySettings = &cluster.ArchiveRecoverySettings{RestoreCommand: "cp a/%f %p"}
		s.PITRConfig.RecoveryTargetSettings = &cluster.RecoveryTargetSettings{
			RecoveryTargetTime: "then", RecoveryTargetTimeline: "3",
		}
	})

	r := runOf(Next(in)).Config.Recovery
	if r == nil || r.Standby {
		t.Fatalf("recovery settings %+v, want a recovery that isn't a standby's", r)
	}
	got := r.Parameters()
	for name, want := range map[string]string{
		"restore_command": "cp a/%f %p", "recovery_target_time": "then", "recovery_target_timeline": "3",
		"recovery_target_action": "promote", "primary_conninfo": "",
	} {
		if got[name] != want {
			t.Errorf("%s = %q, want %q", name, got[name], want)
		}
	}
}

func TestRestoreDefaultsToLatestTimeline(t *testing.T) {
	in := initInput(cluster.InitPITR, func(_ *Input, s *cluster.DBSpec) {
		s.PITRConfig.RecoveryTargetSettings = &cluster.RecoveryTargetSettings{RecoveryTargetName: "here"}
	})

	if r := runOf(Next(in)).Config.Recovery; r.TargetTimeline != "latest" || len(r.Target) != 1 {
		t.Errorf("recovers to %v on timeline %q, want one target on the latest", r.Target, r.TargetTimeline)
	}
}

// PostgreSQL requires a restore_command, even if the backup includes its WAL.
func TestBackupWithoutArchiveIsRestored(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*Input, *cluster.DBSpec)
		want string
	}{
		{"without an archive", nil, conf.NoArchive},
		{"with restore_command in pgParameters", func(_ *Input, s *cluster.DBSpec) {
			s.PGParameters = map[string]string{"restore_command": "cp a/%f %p"}
		}, "cp a/%f %p"},
	} {
		if got := runOf(Next(initInput(cluster.InitPITR,
			tt.edit))).Config.Recovery.Parameters()["restore_command"]; got != tt.want {
			t.Errorf("%s: restore_command = %q of recovery, want %q", tt.name, got, tt.want)
		}
	}
}

// A restored cluster must not write to the archive of its backup, whose settings come with the data. Only the spec's
// settings apply.
func TestRestoredDataDoesNotArchive(t *testing.T) {
	came := map[string]string{"archive_mode": "on", "archive_command": "cp %p /production", "work_mem": "8MB"}
	for _, tt := range []struct {
		name          string
		spec          map[string]string
		mode, command string // of the first start
		kept          int    // of came
	}{
		{"no settings in the spec", nil, "off", "", 1},
		{
			"an archive of its own",
			map[string]string{"archive_mode": "on", "archive_command": "cp %p /own"},
			"on",
			"cp %p /own",
			3,
		},
		{"archive_mode alone doesn't inherit the command", map[string]string{"archive_mode": "on"}, "on", "", 2},
	} {
		step := runOf(Next(initInput(cluster.InitPITR, func(_ *Input, s *cluster.DBSpec) { s.PGParameters = tt.spec })))
		if p := step.Config.Parameters; p["archive_mode"] != tt.mode || p["archive_command"] != tt.command {
			t.Errorf("%s: first start with archive_mode %q, archive_command %q", tt.name, p["archive_mode"],
				p["archive_command"])
		}
		if got := conf.OmitForeignArchive(step.DB, came); !step.ForeignArchive || len(got) != tt.kept {
			t.Errorf("%s: inherited parameters = %v", tt.name, got)
		}
	}
	if adopted := runOf(Next(initInput(cluster.InitExisting, nil))); adopted.ForeignArchive {
		t.Error("the archive of adopted data is treated as foreign")
	}
}

func TestPreparedTransactionsMustFit(t *testing.T) {
	for _, tt := range []struct {
		name        string
		spec, taken map[string]string
		fits        bool
	}{
		{"inherited", nil, map[string]string{"max_prepared_transactions": "2"}, true},
		{"not inherited", nil, nil, false},
		{
			"a value that is not a number is left for PostgreSQL to reject",
			map[string]string{"max_prepared_transactions": "few"},
			nil,
			true,
		},
		{
			"the spec takes precedence",
			map[string]string{"max_prepared_transactions": "1"},
			map[string]string{"max_prepared_transactions": "2"},
			false,
		},
	} {
		step := runOf(Next(initInput(cluster.InitExisting, func(_ *Input, s *cluster.DBSpec) { s.PGParameters = tt.spec })))
		if err := conf.CheckPreparedTransactions(step.DB, 2, tt.taken); (err == nil) != tt.fits {
			t.Errorf("%s: CheckPreparedTransactions = %v, want it to fit: %t", tt.name, err, tt.fits)
		}
	}
}
