package reconcile

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// See protocol.md K10, K14.
func TestNextStartsInstance(t *testing.T) {
	checkNext(t, []nextCase{
		{"a master is started with users locked out", master(down), is(func(s Start) bool {
			isPrimary := s.Mode == conf.Primary && s.Config.Recovery == nil
			lockedOut := s.UsersLockedOut && !admitsUsers(s.Config)
			return isPrimary && lockedOut && s.Config.Parameters[conf.SyncStandbyNames] == db2Name
		})},
		{
			"a master that waits for no standby admits users from its start",
			master(func(in *Input) { down(in); in.DB().Spec.SynchronousStandbys = nil }),
			is(func(s Start) bool { return !s.UsersLockedOut && admitsUsers(s.Config) }),
		},
		{
			"users are locked out until their pgHBA is checked",
			master(func(in *Input) { down(in); async(in); in.DB().Spec.PGHBA = []string{"host all all all md5"} }),
			is(func(s Start) bool { return s.UsersLockedOut }),
		},
		{"a standby is started", standby(down), is(func(s Start) bool {
			r := s.Config.Recovery
			follows := strings.Contains(r.PrimaryConninfo, "host1") && r.PrimarySlotName == "stolon_db2"
			return s.Mode == conf.Standby && follows && s.Config.Parameters[conf.SyncStandbyNames] == conf.FakeStandby
		})},
		{
			"a lost data directory starts nothing",
			master(func(in *Input) { down(in); in.Observed.Initialized = false }),
			is[Refuse](),
		},
		{
			"a replaced master with incomplete data is stopped",
			master(func(in *Input) { in.Observed.Initialized, in.Data.Cluster.Status.Master = false, "db9" }),
			is[Stop](),
		},
		{"another db's data starts nothing", master(func(in *Input) { down(in); in.Stored.DB.UID = "db9" }), is[Refuse]()},
		{"another db's running instance is stopped", master(func(in *Input) { in.Stored.DB.UID = "db9" }), is[Stop]()},
		{"connections are waited for", master(func(in *Input) { in.Observed.Queried = false }), is[Wait]()},
		{
			"a master whose data ends before what it had reported is not started",
			master(func(in *Input) { down(in); in.State.LostWALDB = "db1" }),
			is[Refuse](),
		},
		{
			"users stay locked out while a synchronous standby is behind",
			master(func(in *Input) { setApplied(in, conf.Primary, true); in.Observed.InSync = nil }),
			is[Wait](),
		},
		{
			"users are admitted once all standbys are in sync",
			master(func(in *Input) { setApplied(in, conf.Primary, true) }),
			is(func(s Reload) bool { return admitsUsers(s.Config) && !s.UsersLockedOut && !s.NeedsProof }),
		},
		{
			"users are admitted at once with asynchronous replication",
			master(func(in *Input) { async(in); setApplied(in, conf.Primary, true); in.Observed.InSync = nil }),
			is(func(s Reload) bool { return admitsUsers(s.Config) }),
		},
		{"a leftover list of synchronous standbys locks nobody out", master(func(in *Input) {
			setApplied(in, conf.Primary, true)
			in.Data.DBs["db1"].Spec.SynchronousReplication, in.Observed.InSync = false, nil
		}), is(func(s Reload) bool {
			return admitsUsers(s.Config) && s.Config.Parameters[conf.SyncStandbyNames] == ""
		})},
		{
			"a lockout lasts until a reload ends it",
			master(func(in *Input) { in.State.UsersLockedOut = true }),
			is(func(s Reload) bool { return !s.UsersLockedOut }),
		},
		{"a generation is recorded while users are locked out", master(func(in *Input) {
			in.Data.DBs["db1"].Generation = 6
			setApplied(in, conf.Primary, true)
			in.Observed.InSync = nil
		}), is[RecordGeneration]()},
	})
}

func TestMasterStepsInSwitchover(t *testing.T) {
	done := func(h cluster.SwitchoverProgress) func(*Input) {
		return func(in *Input) { in.State.SwitchoverProgress = h }
	}
	for _, tt := range []struct {
		name  string
		phase cluster.SwitchoverPhase
		edit  func(*Input)
		want  matcher
	}{
		{"it prepares", cluster.Preparing, nil, is[PrepareSwitchover]()},
		{"once", cluster.Preparing, done(cluster.SwitchoverProgress{Attempt: "a1"}), is[Done]()},
		{"for each attempt", cluster.Preparing, done(cluster.SwitchoverProgress{Attempt: "a0"}), is[PrepareSwitchover]()},
		{"it is shut down", cluster.Stopping, nil, is[StopForSwitchover]()},
		{"once", cluster.Stopping, done(cluster.SwitchoverProgress{Attempt: "a1", Stopped: true}), is[Idle]()},
		{
			"not again after a failure",
			cluster.Stopping,
			done(cluster.SwitchoverProgress{Attempt: "a1", Failed: "it hangs"}),
			is[Idle](),
		},
		{
			"after the preparation",
			cluster.Stopping,
			done(cluster.SwitchoverProgress{Attempt: "a1", Prepared: true}),
			is[StopForSwitchover](),
		},
		{"for each attempt", cluster.Stopping, done(cluster.SwitchoverProgress{Attempt: "a0", Stopped: true}),
			is[StopForSwitchover]()},
		{"a crash before the shutdown is reported as its failure", cluster.Stopping, down, is[StopForSwitchover]()},
		{"it stays down while WAL is shipped", cluster.Replaying, down, is[Idle]()},
		{"it is not shut down while WAL is shipped", cluster.Replaying, nil, is[Idle]()},
		{"it starts again after a rollback", cluster.RollingBack, down, is[Start]()},
		{"it starts again when the record expires", "", down, is[Start]()},
		{
			"an unfinished shutdown is completed after a rollback",
			cluster.RollingBack,
			func(in *Input) { in.State.StopCause = StoppedForSwitchover },
			is[Stop](),
		},
		{
			"it starts after that shutdown",
			cluster.RollingBack,
			func(in *Input) { down(in); in.State.StopCause = StoppedForSwitchover },
			is[Start](),
		},
		{
			"a switchover of another cluster is ignored",
			cluster.Stopping,
			func(in *Input) { in.Switchover.ClusterUID = "old" },
			is[Done](),
		},
		{
			"a switchover of another master is ignored",
			cluster.Stopping,
			func(in *Input) { in.Switchover.Master = "db7" },
			is[Done](),
		},
	} {
		in := masterInput()
		if tt.phase != "" {
			in.Switchover = handingOver(in.Data.DBs["db1"], tt.phase)
			setApplied(&in, conf.Primary, false)
		}
		if tt.edit != nil {
			tt.edit(&in)
		}
		if got := Next(in); !tt.want.matches(got) {
			t.Errorf("%s: %T (%s), want %s", tt.name, got, got.Why(), tt.want.kind)
		}
	}
}
