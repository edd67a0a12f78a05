package reconcile

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/state"
)

// first is world with a new db for keeper1, to be made in mode.
func first(mode cluster.InitMode, edit func(*Input, *cluster.DBSpec)) Input {
	in := world()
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

func TestDataIsAdoptedOrRestored(t *testing.T) {
	tests := []struct {
		name string
		in   Input
		kind wanted
		mode pgconfig.Mode
	}{
		{"existing data is adopted", first(cluster.InitExisting, nil), is[Adopt](), pgconfig.Primary},
		{"a standby's is adopted as a standby, to be promoted", first(cluster.InitExisting, func(in *Input, _ *cluster.DBSpec) { in.Observed.StandbySignal = true }), is[Adopt](), pgconfig.Parked},
		{"what runs is stopped before", first(cluster.InitExisting, func(in *Input, _ *cluster.DBSpec) { in.Observed.Running = true }), is[Stop](), ""},
		{"nothing to adopt", first(cluster.InitExisting, func(in *Input, _ *cluster.DBSpec) { in.Observed.Initialized = false }), is[Refuse](), ""},
		{"a backup is restored", first(cluster.InitPITR, nil), is[Restore](), pgconfig.Primary},
		{"without any data here too", first(cluster.InitPITR, func(in *Input, _ *cluster.DBSpec) { in.Observed.Initialized = false }), is[Restore](), pgconfig.Primary},
		{"what runs is stopped before a restore", first(cluster.InitPITR, func(in *Input, _ *cluster.DBSpec) { in.Observed.Running = true }), is[Stop](), ""},
		{"a restore without a config is refused", first(cluster.InitPITR, func(_ *Input, s *cluster.DBSpec) { s.PITRConfig = nil }), is[Refuse](), ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := Next(tt.in); !tt.kind.holds(got) || runOf(got).Mode != tt.mode {
				t.Errorf("Next = %T as %q (%s), want %s as %q", got, runOf(got).Mode, got.Why(), tt.kind.kind, tt.mode)
			}
		})
	}
}

func TestARestoreRecoversToItsTarget(t *testing.T) {
	in := first(cluster.InitPITR, func(_ *Input, s *cluster.DBSpec) {
		s.PITRConfig.ArchiveRecoverySettings = &cluster.ArchiveRecoverySettings{RestoreCommand: "cp a/%f %p"}
		s.PITRConfig.RecoveryTargetSettings = &cluster.RecoveryTargetSettings{RecoveryTargetTime: "then", RecoveryTargetTimeline: "3"}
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

func TestARestoreWithoutATargetGoesOnToTheEnd(t *testing.T) {
	in := first(cluster.InitPITR, func(_ *Input, s *cluster.DBSpec) {
		s.PITRConfig.RecoveryTargetSettings = &cluster.RecoveryTargetSettings{RecoveryTargetName: "here"}
	})
	if r := runOf(Next(in)).Config.Recovery; r.TargetTimeline != "latest" || len(r.Target) != 1 {
		t.Errorf("recovers to %v on timeline %q, want to the one target on the latest", r.Target, r.TargetTimeline)
	}
}

// PostgreSQL insists on a restore_command, also where the backup has its WAL with it.
func TestABackupWithoutAnArchiveIsRestored(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*Input, *cluster.DBSpec)
		want string
	}{
		{"without an archive", nil, pgconfig.NoArchive},
		{"with one of the spec's parameters", func(_ *Input, s *cluster.DBSpec) {
			s.PGParameters = map[string]string{"restore_command": "cp a/%f %p"}
		}, ""},
	} {
		if got := runOf(Next(first(cluster.InitPITR, tt.edit))).Config.Recovery.Parameters()["restore_command"]; got != tt.want {
			t.Errorf("%s: restore_command = %q of recovery, want %q", tt.name, got, tt.want)
		}
	}
}

// A restored cluster must not write into the archive that its backup is of: its
// settings come with the data. What the spec itself says counts.
func TestRestoredDataDoesNotArchive(t *testing.T) {
	came := map[string]string{"archive_mode": "on", "archive_command": "cp %p /production", "work_mem": "8MB"}
	for _, tt := range []struct {
		name          string
		spec          map[string]string
		mode, command string // of the first start
		kept          int    // of came
	}{
		{"nothing asked", nil, "off", "", 1},
		{"an archive of its own", map[string]string{"archive_mode": "on", "archive_command": "cp %p /own"}, "on", "cp %p /own", 3},
		{"archive_mode alone brings no command back", map[string]string{"archive_mode": "on"}, "on", "", 2},
	} {
		step := runOf(Next(first(cluster.InitPITR, func(_ *Input, s *cluster.DBSpec) { s.PGParameters = tt.spec })))
		if p := step.Config.Parameters; p["archive_mode"] != tt.mode || p["archive_command"] != tt.command {
			t.Errorf("%s: first start with archive_mode %q, archive_command %q", tt.name, p["archive_mode"], p["archive_command"])
		}
		if got := pgconfig.OmitForeignArchive(step.DB, came); !step.ForeignArchive || len(got) != tt.kept {
			t.Errorf("%s: of the data's parameters %v stay", tt.name, got)
		}
	}
	if adopted := runOf(Next(first(cluster.InitExisting, nil))); adopted.ForeignArchive {
		t.Error("data that is adopted as the cluster's own loses its archive")
	}
}

func TestDataWithPreparedTransactionsKeepsRoomForThem(t *testing.T) {
	for _, tt := range []struct {
		name        string
		spec, taken map[string]string
		fits        bool
	}{
		{"taken over", nil, map[string]string{"max_prepared_transactions": "2"}, true},
		{"nothing taken over", nil, nil, false},
		{"what is no number is PostgreSQL's to refuse", map[string]string{"max_prepared_transactions": "few"}, nil, true},
		{"the spec's wins", map[string]string{"max_prepared_transactions": "1"}, map[string]string{"max_prepared_transactions": "2"}, false},
	} {
		step := runOf(Next(first(cluster.InitExisting, func(_ *Input, s *cluster.DBSpec) { s.PGParameters = tt.spec })))
		if err := pgconfig.CheckPreparedTransactions(step.DB, 2, tt.taken); (err == nil) != tt.fits {
			t.Errorf("%s: CheckPreparedTransactions = %v, want it to fit: %t", tt.name, err, tt.fits)
		}
	}
}
