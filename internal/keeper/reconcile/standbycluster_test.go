package reconcile

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// standbyClusterInput returns the input of keeper2, whose db2 is the master of a standby cluster.
func standbyClusterInput(s *cluster.StandbySettings, restore string) Input {
	in := standbyInput()
	role := cluster.RoleStandby
	in.Data.Cluster.Spec.Role = &role
	in.Data.Cluster.Spec.StandbyConfig = &cluster.StandbyConfig{}
	in.Data.Cluster.Status.Master = "db2"
	f := &cluster.FollowConfig{Type: cluster.FollowExternal, StandbySettings: s}
	if restore != "" {
		f.ArchiveRecoverySettings = &cluster.ArchiveRecoverySettings{RestoreCommand: restore}
	}
	in.Data.DBs["db2"].Spec.FollowConfig = f
	in.Stored.Followed.DB = ""
	setApplied(&in, conf.Standby, false)
	return in
}

func TestExternalPrimaryIsFollowed(t *testing.T) {
	stream := &cluster.StandbySettings{
		PrimaryConninfo: "host=outside", PrimarySlotName: "slot", RecoveryMinApplyDelay: "5s",
	}
	in := standbyClusterInput(stream, "fetch %f %p")
	if got := Next(in); !is[Done]().matches(got) {
		t.Errorf("streaming: %T (%s), want Done", got, got.Why())
	}
	if got := Next(standbyClusterInput(nil, "fetch %f %p")); !is[Done]().matches(got) {
		t.Errorf("from the archive only: %T (%s), want Done", got, got.Why())
	}
	in.Stored.Followed.DB, in.Records.AmbiguousTimeline = "db0", true
	if got := Next(in); !is[Done]().matches(got) {
		t.Errorf("after following another db: %T (%s), want Done", got, got.Why())
	}
	down(&in)
	start, ok := Next(in).(Start)
	if !ok || start.Mode != conf.Standby {
		t.Fatalf("%T as %s, want a start as a standby", Next(in), start.Mode)
	}
	got := start.Config.Recovery.Parameters()
	for name, want := range map[string]string{"primary_conninfo": "host=outside", "primary_slot_name": "slot",
		"recovery_min_apply_delay": "5s", "recovery_target_timeline": "latest",
		"restore_command": conf.FetchedWALCommand} {
		if got[name] != want {
			t.Errorf("%s = %q at the first start, want %q", name, got[name], want)
		}
	}
}

func TestStandbyClusterPromotionIsFailClosed(t *testing.T) {
	in := standbyClusterInput(&cluster.StandbySettings{PrimaryConninfo: "host=outside"}, "")
	in.Data.Cluster.Spec.Role = nil
	db := in.Data.DBs["db2"]
	db.Spec.Role = cluster.RoleMaster
	db.Spec.FollowConfig = nil
	db.Generation = 4
	step, ok := Next(in).(Reload)
	if !ok || step.Config.Parameters[conf.SyncStandbyNames] != "stolonfakestandby" ||
		step.Config.Recovery.PrimaryConninfo != "" {
		t.Fatalf("%T with %q, want a reload with the placeholder first", Next(in),
			step.Config.Parameters[conf.SyncStandbyNames])
	}
	in.State.Applied = &conf.Applied{Config: step.Config, ListState: conf.ListActive}
	if got := Next(in); !is[Promote]().matches(got) {
		t.Errorf("then %T (%s), want a promotion", got, got.Why())
	}
}

// The data of a standby cluster has the archive settings of the external primary.
func TestDataOfExternalPrimaryIsAdoptedOrRestored(t *testing.T) {
	external := func(restore string) func(*Input, *cluster.DBSpec) {
		return func(in *Input, s *cluster.DBSpec) {
			in.Observed.StandbySignal = true
			s.Role = cluster.RoleStandby
			s.FollowConfig = &cluster.FollowConfig{
				Type: cluster.FollowExternal, StandbySettings: &cluster.StandbySettings{PrimaryConninfo: "host=outside"},
			}
			s.PITRConfig.ArchiveRecoverySettings = &cluster.ArchiveRecoverySettings{RestoreCommand: "from the backup's"}
			if restore != "" {
				s.FollowConfig.ArchiveRecoverySettings = &cluster.ArchiveRecoverySettings{RestoreCommand: restore}
			}
		}
	}
	bare := func(in *Input, s *cluster.DBSpec) { external("")(in, s); s.PITRConfig.ArchiveRecoverySettings = nil }
	for _, tt := range []struct {
		name    string
		in      Input
		kind    matcher
		restore string
	}{
		{"adopted", initInput(cluster.InitExisting, external("")), is[Adopt](), ""},
		{
			"restored, and follows the backup's archive",
			initInput(cluster.InitPITR, external("")),
			is[InitPITR](),
			"from the backup's",
		},
		{
			"restored, and follows its own archive",
			initInput(cluster.InitPITR, external("from its own")),
			is[InitPITR](),
			"from its own",
		},
		{"restored without an archive", initInput(cluster.InitPITR, bare), is[InitPITR](), ""},
	} {
		got := runOf(Next(tt.in))
		archiveDisabled := got.ForeignArchive && got.Config.Parameters["archive_mode"] == "off"
		if !tt.kind.matches(Next(tt.in)) || got.Mode != conf.Standby || !archiveDisabled {
			t.Errorf("%s: %T as %s with archive_mode %q, want %s as a standby that archives nothing", tt.name, Next(tt.in),
				got.Mode, got.Config.Parameters["archive_mode"], tt.kind.kind)
		} else if r := got.Config.Recovery.Parameters(); r["restore_command"] != tt.restore ||
			r["primary_conninfo"] != "host=outside" {
			t.Errorf("%s: recovers by %q and %q, want %q", tt.name, r["restore_command"], r["primary_conninfo"], tt.restore)
		}
	}
}

// protocol.md K22.
func TestExternalArchiveIsKeptUntilPromotion(t *testing.T) {
	const command = "fetch %f %p"
	// member returns the input of a standby that has recorded the archive, after the cluster's promotion.
	member := func() Input {
		in := standbyInput()
		master := in.Data.Master()
		master.Status.TimelineID = in.Observed.Timeline()
		master.Spec.FollowConfig = standbyClusterInput(nil, command).DB().Spec.FollowConfig
		in.Stored.ExternalArchive = in.ExternalArchive()
		master.Spec.FollowConfig = nil
		master.Generation++
		in.Stored.ExternalArchive = in.ExternalArchive()
		in.Observed.MajorVersion = 15
		return in
	}

	for name, tt := range map[string]struct {
		edit func(*Input)
		want string
	}{
		"a running successor": {func(*Input) {}, command},
		"a stopped successor": {down, command},
		"a later timeline":    {func(in *Input) { setTimeline(in, 9) }, command},
		"another cluster":     {func(in *Input) { down(in); in.Stored.ExternalArchive.ClusterUID = "old" }, ""},
	} {
		in := member()
		elect(&in)
		tt.edit(&in)
		if got := in.ExternalArchive().RestoreCommand; got != tt.want {
			t.Errorf("%s: restore_command = %q, want %q", name, got, tt.want)
		}
	}

	in := member()
	master := in.Data.Master()
	master.Status.Healthy, master.Status.CurrentGeneration = true, master.Generation
	if got := in.ExternalArchive().RestoreCommand; got != "" {
		t.Errorf("restore_command on the timeline of a promoted master = %q, want none", got)
	}

	in = member()
	elect(&in)
	in.Stored.ExternalArchive = in.ExternalArchive()
	in.Observed.StandbySignal = false
	if got := in.ExternalArchive().RestoreCommand; got != "" {
		t.Errorf("restore_command after the promotion = %q, want none", got)
	}
}

// protocol.md K33.
func TestPromotionRestartsAStalledRestore(t *testing.T) {
	for name, hasMasterRole := range map[string]bool{"requested": false, "applied by the sentinel": true} {
		t.Run(name, func(t *testing.T) {
			in := standbyClusterInput(nil, "fetch %f %p")
			in.Stored.ExternalArchive = in.ExternalArchive()
			in.Observed.Queried = false
			in.Data.Cluster.Spec.SynchronousReplication = nil // otherwise the request changes other settings too
			next := func(situation string, idle time.Duration, want matcher) Step {
				t.Helper()
				in.Observed.AdvancedAt = in.Now
				in.Now = in.Now.Add(idle)
				in.State = Apply(in.State, Inspected{Now: in.Now, Observed: in.Observed, Stored: in.Stored}.Record)
				step := Next(in)
				if !want.matches(step) {
					t.Fatalf("%s: %T (%s), want %s", situation, step, step.Why(), want.kind)
				}
				return step
			}

			next("before the request", restoreStallTimeout, is[Wait]())
			in.Data.Cluster.Spec.Role = nil
			if db := in.DB(); hasMasterRole {
				db.Spec.Role, db.Spec.FollowConfig = cluster.RoleMaster, nil
			}
			next("advancing", restoreStallTimeout-1, is[Wait]())
			next("stalled", restoreStallTimeout, is[Stop]())

			down(&in)
			config := runOf(next("stopped", 0, is[Start]())).Config
			in.Observed.Running, in.State.Applied = true, &conf.Applied{Config: config, ListState: conf.ListActive}
			if !in.State.Applied.InstallsFetchedWAL() {
				t.Errorf("started with %+v, want the keeper's restore_command", config.Recovery)
			}
			next("restarted", 0, is[Wait]())
			next("stalled again", restoreStallTimeout, is[Wait]())

			if !hasMasterRole {
				in.Observed.LacksWAL = true
				next("lacking WAL", 0, is[Stop]())
				down(&in)
				in.Observed.LacksWAL = false
				if recovery := runOf(next("stopped again", 0, is[Start]())).Config.Recovery; recovery.RestoreCommand == "" {
					t.Errorf("started with %+v, want the user's restore_command", recovery)
				}
			}
		})
	}
}
