package reconcile

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const sync = "stolon_db2"

// world is a cluster of keeper1 with db1, the master, and keeper2 with db2,
// seen by keeper1, where everything is as it should be.
func world() Input {
	initNew := cluster.InitNew
	on := true
	status := func(host string) cluster.DBStatus {
		return cluster.DBStatus{Healthy: true, ListenAddress: host, Port: "5432", SystemID: "7", TimelineID: 1, XLogPos: 100}
	}
	cd := &cluster.ClusterData{
		FormatVersion: 1,
		Cluster: &cluster.Cluster{UID: "c", Spec: &cluster.Spec{InitMode: &initNew, SynchronousReplication: &on},
			Status: cluster.ClusterStatus{Phase: cluster.Normal, Master: "db1"}},
		Keepers: map[string]*cluster.Keeper{
			"keeper1": {UID: "keeper1", Status: cluster.KeeperStatus{BootUUID: "boot1"}},
			"keeper2": {UID: "keeper2", Status: cluster.KeeperStatus{BootUUID: "boot2"}},
		},
		DBs: map[string]*cluster.DB{
			"db1": {UID: "db1", Generation: 5, Status: status("host1"), Spec: &cluster.DBSpec{KeeperUID: "keeper1", InitMode: cluster.InitNone,
				Role: cluster.RoleMaster, Followers: []string{"db2"}, SynchronousReplication: true, SynchronousStandbys: []string{"db2"}}},
			"db2": {UID: "db2", Generation: 3, Status: status("host2"), Spec: &cluster.DBSpec{KeeperUID: "keeper2", InitMode: cluster.InitNone,
				Role: cluster.RoleStandby, FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db1"}}},
		},
		Proxy: &cluster.Proxy{},
	}
	in := Input{
		Now:  mono.Time(time.Hour),
		Data: cd,
		Process: Process{
			KeeperUID: "keeper1", BootUUID: "boot1", Registered: true,
			Setup: pgconfig.Setup{
				DataDir: "/data", ListenAddress: "host1", Port: "5432",
				Superuser:   conf.HBALogin{User: "postgres", Method: "md5"},
				Replication: conf.HBALogin{User: "repl", Method: "md5"},
			},
		},
		Observed: Observed{
			Initialized: true, SystemID: "7", Checkpoint: 90, Timeline: 1,
			Running: true, Sampled: true, Primary: true, Position: 100,
			InSync: []string{"db2"}, Joined: []string{"db2"}, Slots: []Slot{{Name: "stolon_db2", Active: true}},
		},
		Stored: state.State{DB: state.DB{UID: "db1", Generation: 5}, Origin: state.Origin{ClusterUID: "c"}},
	}
	in.State.StartedAt = in.Now
	apply(&in, pgconfig.Primary, false)
	return in
}

// standbyWorld is the same, seen by keeper2.
func standbyWorld() Input {
	in := world()
	in.Process.KeeperUID = "keeper2"
	in.Process.BootUUID = "boot2"
	in.Stored.DB = state.DB{UID: "db2", Generation: 3}
	in.Observed.Primary = false
	in.Observed.StandbySignal = true
	in.Observed.ReceiverUp = true
	in.Observed.InSync = nil
	in.Observed.Joined = nil
	in.Observed.Slots = []Slot{}
	in.Stored.Followed.DB = "db1"
	apply(&in, pgconfig.Standby, false)
	return in
}

// apply makes the configuration for mode the one in force.
func apply(in *Input, mode pgconfig.Mode, lockOutUsers bool) {
	access := pgconfig.AllUsers
	if lockOutUsers {
		access = pgconfig.InternalOnly
	}
	in.State.Applied = &pgconfig.Applied{Config: in.Renderer(in.DB()).Render(mode, access), ListState: pgconfig.ListActive}
	in.State.UsersLockedOut = lockOutUsers
}

// request submits an operation for the keeper's instance.
func request(in *Input, kind cluster.OperationKind) cluster.Operation {
	target := cluster.OperationTarget{ClusterUID: "c", BootUUID: in.Process.BootUUID, DBUID: in.Stored.DB.UID}
	op := cluster.Operation{ID: "op1", Kind: kind, Target: target}
	in.Operations = cluster.Operations{kind: op}
	return op
}

// killForDrill records that the instance was killed for a drill. It leaves a pending drill pending.
func killForDrill(in *Input) {
	if op, pending := in.PendingOperation(cluster.OpCrash); pending {
		in.State.Drill = Drill{OperationID: op.ID, KilledAt: in.Now}
		return
	}
	in.State = Apply(in.State, Killed{Operation: request(in, cluster.OpCrash), Now: in.Now})
}

// starve confirms that the standby needs a base backup because it receives no WAL.
func starve(in *Input) { in.State.Starvation = Starvation{DB: in.Stored.DB.UID, Confirmed: true} }

func forgetWALEnd(in *Input) { in.Observed.End = nil }

// failRejoin records a failed attempt to reuse the data. Data without a known end is never tried as a standby.
func failRejoin(in *Input, phase RejoinPhase) {
	if in.DB() == nil || in.State.Rejoin.Phase == RejoinEndNotFound {
		return
	}
	if phase == RejoinEndNotFound {
		forgetWALEnd(in)
	}
	in.State = Apply(in.State, RejoinFailed{DB: in.DB().UID, Phase: phase})
}

func down(in *Input) {
	in.Observed.Running = false
	in.Observed.Sampled = false
	in.Observed.Primary = false
	in.Observed.InSync = nil
	in.Observed.Joined = nil
	in.Observed.Slots = nil
	in.Observed.Position = 0
	in.State.Applied, in.State.UsersLockedOut = nil, false
}

func elect(in *Input) { // db2
	in.Data.Cluster.Status.Master = "db2"
	db := in.Data.DBs["db2"]
	db.Spec.Role = cluster.RoleMaster
	db.Spec.FollowConfig = nil
	db.Generation = 4
	db.Spec.SynchronousReplication, db.Spec.SynchronousStandbys = true, []string{"db3"}
	if old := in.Data.DBs["db1"]; old != nil {
		old.Spec.Followers = []string{}
	}
}

// assignResync gives keeper1 a new db that is to be copied from db2.
func assignResync(in *Input) {
	down(in)
	elect(in)
	delete(in.Data.DBs, "db1")
	in.Data.DBs["db2"].Status.TimelineID = 2
	in.Data.DBs["db4"] = &cluster.DB{UID: "db4", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper1", InitMode: cluster.InitResync, Role: cluster.RoleStandby,
		UsePgrewind: true, FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}}}
}

// ends makes it known that the data ends at the position on timeline 1, which
// db2 left at 100.
func ends(in *Input, position wal.LSN) {
	in.Observed.End = &WALEnd{Timeline: 1, Position: position}
	in.Data.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 100}}
}

// parted has a standby run by itself before it follows another db than before.
func parted(in *Input) {
	in.Stored.Followed.DB, in.Records.AmbiguousTimeline = "db0", true
	alone := *in.State.Applied.Recovery
	alone.PrimaryConninfo = ""
	in.State.Applied.Recovery = &alone
	ends(in, 100)
}

// made gives keeper1 a new db that is to be made, over data of another cluster.
func made(in *Input) {
	down(in)
	in.Stored.Origin.ClusterUID, in.Stored.DB = "old", state.DB{UID: "db9", Generation: 3}
	in.Data.DBs["db1"].Spec.InitMode = cluster.InitNew
}

func TestNext(t *testing.T) {
	m := func(edit func(*Input)) Input { in := world(); edit(&in); return in }
	s := func(edit func(*Input)) Input { in := standbyWorld(); edit(&in); return in }
	async := func(in *Input) {
		off := false
		in.Data.Cluster.Spec.SynchronousReplication = &off
		for _, db := range in.Data.DBs {
			db.Spec.SynchronousReplication, db.Spec.SynchronousStandbys = false, nil
		}
	}
	promotedSync := func(in *Input) {
		apply(in, pgconfig.Standby, false)
		elect(in)
		in.Observed.Primary = true
		in.Observed.StandbySignal = false
		in.Observed.ReceiverUp = false
		in.Observed.Timeline, in.Observed.TargetTimeline = 2, "latest"
		in.Stored.Promotion.DB, in.State.RegisteredTimeline = "db2", 2
	}
	promotedAsync := func(in *Input) {
		async(in)
		promotedSync(in)
		async(in)
	}
	tests := []struct {
		name string
		in   Input
		want wanted
	}{
		{"a master in order needs nothing", world(), is[Done]()},
		{"a standby in order needs nothing", standbyWorld(), is[Done]()},
		{"without cluster data nothing is touched", m(func(in *Input) { in.Data = nil }), is[Idle]()},
		{"an unregistered keeper touches nothing", m(func(in *Input) { delete(in.Data.Keepers, "keeper1") }), is[Idle]()},
		{"without a db the instance is stopped", m(func(in *Input) { delete(in.Data.DBs, "db1") }), is[Stop]()},
		{"without a db a stopped instance stays so", m(func(in *Input) { delete(in.Data.DBs, "db1"); down(in) }), is[Idle]()},

		// K1
		{"an older generation is not applied", m(func(in *Input) { in.Stored.DB.Generation = 6; in.State.Applied = nil }), is(func(s Refuse) bool {
			return strings.HasPrefix(s.String(), "the store holds generation 5")
		})},
		{"an older generation starts nothing", m(func(in *Input) { in.Stored.DB.Generation = 6; down(in) }), is[Refuse]()},

		{"a primary that was elected after the store's state is left running", m(func(in *Input) {
			in.Stored.DB = state.DB{UID: "db7", Generation: 4}
			in.Process.BootUUID = "new"
			delete(in.Data.DBs, "db1")
			elect(in)
			in.Observed.Timeline = 2
		}), is(func(s Refuse) bool { return strings.Contains(s.String(), "stolonctl init --patch '{") })},
		{"also when the store knows its db as something else", m(func(in *Input) { in.Process.BootUUID = "new"; elect(in); in.Stored.DB.Generation = 6 }), is[Refuse]()},
		{"a primary of the cluster before this one is not", m(func(in *Input) {
			in.Stored.DB, in.Stored.Origin.ClusterUID = state.DB{UID: "db7", Generation: 4}, "old"
			delete(in.Data.DBs, "db1")
			elect(in)
			in.Observed.Timeline = 2
		}), is[Stop]()},
		{"nor is one of another system", m(func(in *Input) {
			in.Stored.DB = state.DB{UID: "db7", Generation: 4}
			delete(in.Data.DBs, "db1")
			elect(in)
			in.Observed.Timeline, in.Observed.SystemID = 2, "8"
		}), is[Stop]()},
		{"a primary that was replaced is not", m(func(in *Input) {
			in.Stored.DB = state.DB{UID: "db7", Generation: 4}
			delete(in.Data.DBs, "db1")
			elect(in)
		}), is[Stop]()},

		// K3
		{"nothing is started before the process is recorded", m(func(in *Input) { down(in); in.Process.BootUUID = "new"; in.Process.Registered = false }), is[Idle]()},
		{"an adopted primary is left alone until the process is recorded", m(func(in *Input) { in.Process.BootUUID = "new"; in.Process.Registered = false; in.State.Applied = nil }), is[Idle]()},
		{"an adopted primary that was replaced is stopped at once", m(func(in *Input) { in.Process.BootUUID = "new"; in.Process.Registered = false; elect(in) }), is[Stop]()},
		{"a replaced primary that does not answer is stopped too", m(func(in *Input) {
			in.Process.BootUUID = "new"
			in.Process.Registered = false
			elect(in)
			in.Observed.Sampled, in.Observed.Primary = false, false
		}), is[Stop]()},
		{"an adopted standby is left alone until the process is recorded", s(func(in *Input) { in.Process.BootUUID = "new"; in.Process.Registered = false }), is[Idle]()},
		{"as is an old master that is down", m(func(in *Input) { in.Process.BootUUID = "new"; in.Process.Registered = false; elect(in); down(in) }), is[Idle]()},
		{"what it answers counts, not its files", m(func(in *Input) {
			in.Process.BootUUID, in.Process.Registered = "new", false
			elect(in)
			in.Observed.Primary = false
		}), is[Idle]()},
		{"another process with our uid makes it stop", m(func(in *Input) { in.Process.BootUUID = "new" }), is[Stop]()},
		{"another process with our uid keeps it stopped", m(func(in *Input) { in.Process.BootUUID = "new"; down(in) }), is[Refuse]()},
		{"an adopted instance is told its configuration, not restarted", m(func(in *Input) { in.State.Applied = nil }), is(func(s Reload) bool { return s.Checkpoint && s.Mode == pgconfig.Primary })},

		// Start
		{"a master is started with users kept out", m(down), is(func(s Start) bool {
			return s.Mode == pgconfig.Primary && s.UsersLockedOut && s.Config.Recovery == nil && s.Config.Parameters[pgconfig.SyncStandbyNames] == sync && !lets(s.Config)
		})},
		{"a standby is started", s(down), is(func(s Start) bool {
			return s.Mode == pgconfig.Standby && strings.Contains(s.Config.Recovery.PrimaryConninfo, "host1") && s.Config.Parameters[pgconfig.SyncStandbyNames] == conf.FakeStandby && s.Config.Recovery.PrimarySlotName == "stolon_db2"
		})},
		{"a lost data directory starts nothing", m(func(in *Input) { down(in); in.Observed.Initialized = false }), is[Refuse]()},
		{"another db's data starts nothing", m(func(in *Input) { down(in); in.Stored.DB.UID = "db9" }), is[Refuse]()},
		{"another db's running instance is stopped", m(func(in *Input) { in.Stored.DB.UID = "db9" }), is[Stop]()},
		{"connections are waited for", m(func(in *Input) { in.Observed.Sampled = false }), is[Wait]()},

		// K14, K10
		{"a master whose data ends before what it had reported is not started", m(func(in *Input) { down(in); in.State.LostWALDB = "db1" }), is[Refuse]()},
		{"users stay out while a synchronous standby is behind", m(func(in *Input) { apply(in, pgconfig.Primary, true); in.Observed.InSync = nil }), is[Wait]()},
		{"users come in once all are in sync", m(func(in *Input) { apply(in, pgconfig.Primary, true) }), is(func(s Reload) bool { return lets(s.Config) && !s.UsersLockedOut && !s.Checkpoint })},
		{"users come in at once without synchronous replication", m(func(in *Input) { async(in); apply(in, pgconfig.Primary, true); in.Observed.InSync = nil }), is(func(s Reload) bool { return lets(s.Config) })},
		{"also where a list is left from when it was on", m(func(in *Input) {
			apply(in, pgconfig.Primary, true)
			in.Data.DBs["db1"].Spec.SynchronousReplication, in.Observed.InSync = false, nil
		}), is(func(s Reload) bool { return lets(s.Config) && s.Config.Parameters[pgconfig.SyncStandbyNames] == "" })},
		{"a master counts as closed until it was told that it is open", m(func(in *Input) { in.State.UsersLockedOut = true }), is(func(s Reload) bool { return !s.UsersLockedOut })},
		{"a generation is recorded while users are kept out", m(func(in *Input) {
			in.Data.DBs["db1"].Generation = 6
			apply(in, pgconfig.Primary, true)
			in.Observed.InSync = nil
		}), is[RecordGeneration]()},

		// K4
		{"a running master that was replaced is stopped", m(elect), is[Stop]()},
		{"a replaced master runs as a standby of nobody", m(func(in *Input) { elect(in); down(in) }), is(func(s Start) bool {
			r := s.Config.Recovery
			return s.Mode == pgconfig.Parked && r.Standby && r.PrimaryConninfo == "" && r.TargetTimeline == "current" && r.Parameters()["restore_command"] == ""
		})},
		{"it seldom looks for WAL, which there is none of", m(func(in *Input) { elect(in); down(in) }), is(func(s Start) bool { return s.Config.Parameters[pgconfig.RetryInterval] == pgconfig.SlowRetry })},
		{"as does a standby that its master has left for long", s(func(in *Input) {
			in.Data.DBs["db1"].Status.Healthy = false
			in.State.NoReceiverSince = in.Now.Add(-2 * disconnectedTimeout)
		}), is(func(s Reload) bool {
			return s.Config.Parameters[pgconfig.RetryInterval] == pgconfig.SlowRetry
		})},
		{"until the master is back", s(func(in *Input) {
			in.Data.DBs["db1"].Status.Healthy = true
			in.State.NoReceiverSince = in.Now.Add(-2 * disconnectedTimeout)
		}), is[Done]()},
		{"a parked master that is elected again is promoted", m(func(in *Input) {
			in.Observed.Primary = false
			in.Observed.StandbySignal = true
			apply(in, pgconfig.Parked, false)
		}), is[Promote]()},

		// K5, K6
		{"an elected standby is promoted", s(elect), is[Promote]()},
		{"an elected standby that is down is started as a standby first", s(func(in *Input) { elect(in); down(in) }), is(func(s Start) bool {
			return s.Mode == pgconfig.Parked && s.Config.Recovery != nil && s.Config.Parameters[pgconfig.SyncStandbyNames] == conf.FakeStandby
		})},
		{"before promotion the list is made one that nobody confirms", s(func(in *Input) { elect(in); in.State.Applied.Parameters[pgconfig.SyncStandbyNames] = "" }), is(func(s Reload) bool {
			return s.Config.Parameters[pgconfig.SyncStandbyNames] == conf.FakeStandby && s.Checkpoint
		})},
		{"an adopted standby is told the list before promotion", s(func(in *Input) { elect(in); in.State.Applied = nil }), is(func(s Reload) bool {
			return s.Config.Parameters[pgconfig.SyncStandbyNames] == conf.FakeStandby && s.Checkpoint
		})},
		{"also when nobody has seen that it is empty", s(func(in *Input) {
			async(in)
			apply(in, pgconfig.Standby, false)
			elect(in)
			async(in)
			in.State.Applied.ListState = pgconfig.ListUnknown
		}), is(func(s Reload) bool { return !s.Checkpoint })},
		{"before an asynchronous promotion the list is emptied", s(func(in *Input) { elect(in); async(in) }), is(func(s Reload) bool { return s.Config.Parameters[pgconfig.SyncStandbyNames] == "" })},
		{"an asynchronous master serves before it forgets whom it followed", s(promotedAsync), is[RecordGeneration]()},
		{"but not before it counts as open", s(func(in *Input) { promotedAsync(in); in.State.UsersLockedOut = true }), is[Reload]()},
		{"a synchronous one does so, too, with a list that nobody can confirm", s(promotedSync), is[RecordGeneration]()},
		{"and forgets it together with the change of its list", s(func(in *Input) { promotedSync(in); in.Stored.DB.Generation = 4 }), is[Done]()},
		{"which comes once a standby is there", s(func(in *Input) {
			promotedSync(in)
			in.Stored.DB.Generation = 4
			in.Observed.Joined = []string{"db3"}
		}), is(func(s Reload) bool {
			return s.Config.Parameters[pgconfig.SyncStandbyNames] == "stolon_db3" && s.Config.Recovery == nil
		})},
		{"or at once when an operator asks for a reload", s(func(in *Input) {
			promotedSync(in)
			in.Stored.DB.Generation = 4
			request(in, cluster.OpReload)
		}), is(func(s Reload) bool { return s.Config.Recovery == nil })},
		{"or when no standby is listed that could come", s(func(in *Input) {
			promotedSync(in)
			db := in.Data.DBs["db2"]
			db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys = nil, []string{conf.FakeStandby}
			in.Stored.DB.Generation = 4
		}), is(func(s Reload) bool { return s.Config.Recovery == nil })},
		{"nor a master that was not promoted just now", s(func(in *Input) { promotedAsync(in); in.Stored.Promotion.DB = "" }), is[Reload]()},
		{"and forgets it then", s(func(in *Input) { promotedAsync(in); in.Stored.DB.Generation = 4 }), is(func(s Reload) bool { return s.Config.Recovery == nil })},
		{"what else has changed comes before it serves", s(func(in *Input) {
			promotedAsync(in)
			in.Data.DBs["db2"].Spec.PGParameters = map[string]string{"work_mem": "8MB"}
		}), is(func(s Reload) bool { return s.Config.Parameters["work_mem"] == "8MB" })},
		{"slots for the others are made with the promotion", s(func(in *Input) { elect(in); in.Data.DBs["db2"].Spec.Followers = []string{"db3"} }), is(func(s Promote) bool {
			return slices.Equal(s.Slots.Create, []string{"stolon_db3"})
		})},
		{"after promotion the wanted list is set", s(func(in *Input) { elect(in); in.Observed.Primary = true; in.Observed.StandbySignal = false }), is(func(s Reload) bool {
			return s.Mode == pgconfig.Primary && s.Config.Parameters[pgconfig.SyncStandbyNames] == "stolon_db3" && !s.Checkpoint && s.Config.Recovery == nil
		})},
		{"a list after an empty one needs a checkpoint", m(func(in *Input) { in.State.Applied.Parameters[pgconfig.SyncStandbyNames] = "" }), is(func(s Reload) bool { return s.Checkpoint })},
		{"a list after another needs none", m(func(in *Input) { in.State.Applied.Parameters[pgconfig.SyncStandbyNames] = "stolon_db9" }), is(func(s Reload) bool { return !s.Checkpoint })},
		{"a list that was asked for and not seen is asked for again", m(func(in *Input) { in.State.Applied = in.State.Applied.WhileChangingSyncList("stolon_db9") }), is(func(s Reload) bool { return !s.Checkpoint })},
		{"after one that may have been empty with a checkpoint", m(func(in *Input) { in.State.Applied = in.State.Applied.WhileChangingSyncList("") }), is(func(s Reload) bool { return s.Checkpoint })},
		{"or that was", m(func(in *Input) {
			in.State.Applied.Parameters[pgconfig.SyncStandbyNames] = ""
			in.State.Applied = in.State.Applied.WhileChangingSyncList(sync)
		}), is(func(s Reload) bool { return s.Checkpoint })},
		{"an emptied list needs none", m(func(in *Input) { in.Data.DBs["db1"].Spec.SynchronousStandbys = nil }), is(func(s Reload) bool { return !s.Checkpoint && s.Config.Parameters[pgconfig.SyncStandbyNames] == "" })},
		{"the timeline target of the running instance stays", s(func(in *Input) {
			elect(in)
			in.Observed.Primary = true
			in.Observed.StandbySignal = false
			in.Observed.TargetTimeline = "latest"
		}), is(func(s Reload) bool { return s.Config.Parameters["recovery_target_timeline"] == "latest" })},
		{"a generation is recorded last", m(func(in *Input) { in.Data.DBs["db1"].Generation = 6 }), is(func(s RecordGeneration) bool { return s.Generation == 6 })},
		{"a generation is not recorded before its list is in force", m(func(in *Input) {
			in.Data.DBs["db1"].Generation = 6
			in.Data.DBs["db1"].Spec.SynchronousStandbys = []string{"db3"}
		}), is[Reload]()},

		// K7
		{"a created timeline is told before the generation is recorded", m(func(in *Input) {
			in.Data.DBs["db1"].Generation = 6
			in.Stored.Promotion.DB = "db1"
			in.Observed.Timeline = 2
		}), is[RegisterTimeline]()},
		{"a timeline that a keeper of 0.17 created is told", m(func(in *Input) { in.Observed.Timeline = 2 }), is[RegisterTimeline]()},
		{"a told timeline is not told again", m(func(in *Input) {
			in.Stored.Promotion.DB = "db1"
			in.State.RegisteredTimeline = 2
			in.Observed.Timeline = 2
		}), is[Done]()},
		{"a standby that has followed nobody yet just follows", s(func(in *Input) { in.Stored.Followed.DB = ""; in.Records.AmbiguousTimeline = true }), is[Done]()},
		{"a replaced master follows nobody, whatever its db once followed", m(func(in *Input) {
			elect(in)
			down(in)
			in.Data.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}
			in.Stored.Followed.DB, in.Records.AmbiguousTimeline = "db0", true
		}), is(func(s Start) bool { return s.Mode == pgconfig.Parked })},
		{"a standby that may still receive another history is stopped first", s(func(in *Input) { in.Stored.Followed.DB = "db0"; in.Records.AmbiguousTimeline = true }), is[Stop]()},
		{"also where nobody knows how it is configured", s(func(in *Input) {
			in.Stored.Followed.DB = "db0"
			in.Records.AmbiguousTimeline = true
			in.State.Applied = nil
		}), is[Stop]()},
		{"or that it follows anybody", s(func(in *Input) {
			in.Stored.Followed.DB = "db0"
			in.Records.AmbiguousTimeline = true
			in.State.Applied.Recovery = nil
		}), is[Stop]()},
		{"then it runs by itself", s(func(in *Input) { in.Stored.Followed.DB = "db0"; in.Records.AmbiguousTimeline = true; down(in) }), is(func(s Start) bool {
			return s.Mode == pgconfig.Standby && s.Config.Recovery.PrimaryConninfo == "" && s.Config.Recovery.TargetTimeline == "latest"
		})},
		{"until it is known which timeline it is on", s(func(in *Input) { parted(in); forgetWALEnd(in) }), is[Wait]()},
		{"if that is ambiguous a copy is needed", s(parted), is(func(s Refuse) bool { return s.Forked })},
		{"if it can't be told likewise", s(func(in *Input) { parted(in); failRejoin(in, RejoinEndNotFound) }), is(func(s Refuse) bool { return s.Forked })},
		{"else the other db is followed", s(func(in *Input) { parted(in); in.Records.AmbiguousTimeline = false }), is(func(s Reload) bool { return s.Config.Recovery.PrimaryConninfo != "" })},
		{"the same db goes on being followed", s(func(in *Input) { in.Records.AmbiguousTimeline = true }), is[Done]()},

		// Follow
		{"a changed address is a reload", s(func(in *Input) { in.Data.DBs["db1"].Status.ListenAddress = "host9" }), is(func(s Reload) bool {
			return strings.Contains(s.Config.Recovery.PrimaryConninfo, "host9") && s.String() == "primary_conninfo"
		})},
		{"new lines of pg_hba.conf are one", s(func(in *Input) { in.Data.DBs["db2"].Spec.PGHBA = []string{"host a"} }), is(func(s Reload) bool { return s.String() == "pg_hba" })},
		{"an operator's reload is done though nothing has changed", s(func(in *Input) { request(in, cluster.OpReload) }), is(func(s Reload) bool { return s.Code == event.OperatorReload })},
		{"but not before the instance can show that it has the settings", s(func(in *Input) { request(in, cluster.OpReload); in.Observed.Sampled = false }), is[Wait]()},
		{"a standby that can't answer for a moment is waited for", s(func(in *Input) { in.Observed.Sampled = false }), is[Wait]()},
		{"also of one that was a master before", s(func(in *Input) {
			async(in)
			apply(in, pgconfig.Standby, false)
			in.Stored.Promotion.DB = "db2"
			in.Data.DBs["db2"].Generation = 4
			in.Data.DBs["db1"].Status.ListenAddress = "host9"
		}), is[Reload]()},
		{"it connects to no database unless it copies slots", s(down), is(func(s Start) bool { return !strings.Contains(s.Config.Recovery.PrimaryConninfo, "dbname") })},
		{"a standby that can't answer is told of a new master", s(func(in *Input) { in.Data.DBs["db1"].Status.ListenAddress = "host9"; in.Observed.Sampled = false }), is[Reload]()},
		{"and then waited for", s(func(in *Input) { in.State.Applied.ListState, in.Observed.Sampled = pgconfig.ListUnknown, false }), is[Wait]()},
		{"and told again when it answers", s(func(in *Input) { in.State.Applied.ListState = pgconfig.ListUnknown }), is[Reload]()},
		{"and told at once of what else changes", s(func(in *Input) {
			in.State.Applied.ListState = pgconfig.ListUnknown
			in.Observed.Sampled = false
			in.Data.DBs["db1"].Status.ListenAddress = "host9"
		}), is[Reload]()},
		{"a standby that gets no WAL from a master in health asks for a new copy", s(func(in *Input) { starve(in) }), is(func(s Refuse) bool { return s.Forked })},
		{"but not from a sick one", s(func(in *Input) { starve(in); in.Data.DBs["db1"].Status.Healthy = false }), is[Done]()},
		{"nor does a replaced master, which gets none from anybody", m(func(in *Input) {
			elect(in)
			in.Observed.Primary = false
			in.Observed.StandbySignal = true
			starve(in)
			in.Data.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}
			apply(in, pgconfig.Parked, false)
		}), is[Done]()},
		{"a standby without anybody to follow is left alone", s(func(in *Input) { delete(in.Data.DBs, "db1") }), is[Refuse]()},
		{"as is one whose master has no address yet", s(func(in *Input) { in.Data.DBs["db1"].Status.ListenAddress = "" }), is[Refuse]()},
		{"one that is down is started all the same", s(func(in *Input) { delete(in.Data.DBs, "db1"); down(in) }), is[Start]()},
		{"also where it follows nobody any more", s(func(in *Input) {
			in.Data.DBs["db2"].Spec.FollowConfig = nil
			in.Stored.Followed.DB = "db0"
			in.Records.AmbiguousTimeline = true
			down(in)
		}), is[Start]()},
		{"a standby that was promoted by hand is stopped", s(func(in *Input) {
			in.Observed.Primary = true
			in.Observed.StandbySignal = false
			in.Observed.Timeline = 2
		}), is[Stop]()},
		{"and then copied, also if that happened at its first start", s(func(in *Input) {
			down(in)
			in.Observed.StandbySignal = false
			in.Stored.Followed.Standby = true
			in.Stored.DB.Generation = 0
		}), is(func(s Refuse) bool { return s.Forked })},
		{"also when its db was removed meanwhile", s(func(in *Input) {
			in.Observed.Primary = true
			in.Observed.StandbySignal = false
			in.Observed.Timeline = 2
			in.Stored.Followed.Standby = true
			delete(in.Data.DBs, "db2")
		}), is[Stop]()},
		{"and copied anew", s(func(in *Input) { down(in); in.Observed.StandbySignal, in.Stored.Followed.Standby = false, true }), is(func(s Refuse) bool { return s.Forked })},
		{"a replaced master too, that somebody promotes while it waits", m(func(in *Input) {
			elect(in)
			down(in)
			in.Stored.Followed.Standby = true
		}), is(func(s Refuse) bool { return s.Forked })},
		{"a copy that was never started is a standby's", s(func(in *Input) { down(in); in.Observed.StandbySignal, in.Stored.DB.Generation = false, 0 }), is[Start]()},
		{"a master's data is not made a standby's", s(func(in *Input) { down(in); in.Observed.StandbySignal = false }), is[Refuse]()},

		// Slots, restart
		{"one that outlived a keeper with another port restarts", m(func(in *Input) { in.Observed.Address = "host1"; in.Observed.Port = "5431"; in.Observed.Sampled = false }), is[Restart]()},
		{"so does one with another address, whatever its standbys are", s(func(in *Input) { in.Observed.Address, in.Observed.Port = "host0", "5432" }), is[Restart]()},
		{"so does one that only has sockets", m(func(in *Input) { in.Observed.Port, in.Process.Setup.AdvertiseAddress = "5432", "host1" }), is[Restart]()},
		{"not where it listens as it is to", m(func(in *Input) { in.Observed.Address, in.Observed.Port = "host1", "5432" }), is[Done]()},
		{"nor where that is one of several addresses", m(func(in *Input) {
			in.Observed.Address = "host1"
			in.Observed.Port = "5432"
			in.Process.Setup.ListenAddress = "host0, Host1"
			in.State.Applied.Config = in.Renderer(in.Data.DBs["db1"]).Render(pgconfig.Primary, pgconfig.AllUsers)
		}), is[Done]()},
		{"nor a second time", m(func(in *Input) {
			in.Observed.Address = "host1"
			in.Observed.Port = "5431"
			in.State.Restart = RestartComplete
		}), is[Done]()},
		{"nor where clients reach it all the same", m(func(in *Input) {
			in.Observed.Address = "host1"
			in.Observed.Port = "5432"
			in.Process.Setup.ListenAddress = "*"
			in.Process.Setup.AdvertiseAddress = "host1"
			in.State.Applied.Config = in.Renderer(in.Data.DBs["db1"]).Render(pgconfig.Primary, pgconfig.AllUsers)
		}), is[Done]()},
		{"nor where it listens everywhere", m(func(in *Input) { in.Observed.Address, in.Observed.Port = "*", "5432" }), is[Done]()},
		{"nor during a pause, in which its configuration follows the cluster data", m(func(in *Input) {
			in.Observed.Address = "host0"
			in.Observed.Port = "5432"
			in.PauseID = "pause1"
			in.Data.DBs["db1"].Spec.SynchronousStandbys = nil
		}), is[Reload]()},
		{"a slot that PostgreSQL has given up is made anew", m(func(in *Input) { in.Observed.Slots = []Slot{{Name: "stolon_db2", Lost: true}} }),
			is(func(s ChangeSlots) bool {
				return slices.Equal(s.Drop, []string{"stolon_db2"}) && slices.Equal(s.Create, []string{"stolon_db2"})
			})},
		{"missing slots are made", m(func(in *Input) { in.Observed.Slots = []Slot{} }), is(func(s ChangeSlots) bool { return slices.Equal(s.Create, []string{"stolon_db2"}) && s.Drop == nil })},
		{"idle slots of gone dbs are dropped", m(func(in *Input) {
			in.Observed.Slots = append(in.Observed.Slots, Slot{Name: "stolon_db8"}, Slot{Name: "stolon_db7", Active: true}, Slot{Name: "mine"})
		}), is(func(s ChangeSlots) bool { return slices.Equal(s.Drop, []string{"stolon_db8"}) && s.Create == nil })},
		{"an idle slot of a standby stays", m(func(in *Input) { in.Observed.Slots[0].Active = false }), is[Done]()},
		{"none is made for the master itself", m(func(in *Input) { in.Data.DBs["db1"].Spec.Followers = []string{"db1", "db2"} }), is[Done]()},
		{"a higher limit needs the standbys to restart first", m(raised), is[Done]()},
		{"then the master", m(func(in *Input) {
			raised(in)
			in.Data.DBs["db2"].Status.CurrentGeneration = in.Data.DBs["db2"].Generation
		}), is[Restart]()},
		{"a standby that has gone is not waited for", m(func(in *Input) { raised(in); delete(in.Data.DBs, "db2") }), is[Restart]()},
		{"nor one whose keeper has", m(func(in *Input) { raised(in); delete(in.Data.Keepers, "keeper2") }), is[Restart]()},
		{"a standby without a master waits for nobody", s(func(in *Input) { raised(in); in.Data.Cluster.Status.Master = "" }), is[Restart]()},
		{"a dead standby is not waited for", m(func(in *Input) { raised(in); in.Data.DBs["db2"].Status.Healthy = false }), is[Restart]()},
		{"a standby that is still copied is not waited for", m(func(in *Input) { raised(in); in.Data.DBs["db2"].Status.CurrentGeneration = 0 }), is[Restart]()},
		{"a lower limit needs the master to restart first, once the standbys have what else there is", m(func(in *Input) {
			raised(in)
			in.Data.DBs["db2"].Status.CurrentGeneration = in.Data.DBs["db2"].Generation
		}), is[Restart]()},
		{"consumers of logical slots wait for the synchronous standby", m(logical), is(func(s Reload) bool { return s.Config.Parameters[pgconfig.SyncStandbySlots] == "stolon_db2" })},
		{"without synchronous replication not for a dead one", m(func(in *Input) { logical(in); in.Data.DBs["db1"].Spec.SynchronousReplication = false }), is(func(s Reload) bool {
			return s.Config.Parameters[pgconfig.SyncStandbySlots] == ""
		})},
		{"a standby copies logical slots", s(logical), is(func(s Reload) bool {
			return s.Config.Parameters["sync_replication_slots"] == "on" && strings.Contains(s.Config.Recovery.PrimaryConninfo, "dbname=postgres")
		})},
		{"PostgreSQL 16 can't", s(func(in *Input) { logical(in); in.Observed.MajorVersion = 16 }), is[Done]()},
		{"slots that users created on a standby stay", s(func(in *Input) {
			in.Observed.Slots = []Slot{{Name: "backup"}, {Name: "stolon_app", Logical: true}}
		}), is[Done]()},
		{"a standby cluster's former master is stopped to drop its slots", s(func(in *Input) {
			in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
			in.Observed.Slots = []Slot{{Name: "backup", Active: true}}
		}), is[Stop]()},
		{"but not for synchronised slots or stolon's", s(func(in *Input) {
			in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
			in.Observed.Slots = []Slot{{Name: "app", Logical: true, Synced: true}, {Name: "stolon_db7"}}
		}), is[DropMasterSlots]()},
		{"nor while they can't be listed", s(func(in *Input) {
			in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
			in.Observed.Slots = nil
		}), is[Done]()},
		{"a master that has returned keeps its slots", m(func(in *Input) {
			in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
			in.Observed.Slots = append(in.Observed.Slots, Slot{Name: "app", Logical: true})
		}), is[Done]()},
		{"slots that can't be listed hold nothing up", m(func(in *Input) { in.Observed.Slots = nil }), is[Done]()},
		{"a replaced master restarts whoever is in sync", m(func(in *Input) {
			elect(in)
			in.Observed.Primary = false
			in.Observed.StandbySignal = true
			in.Observed.InSync = nil
			in.Observed.PendingRestart = true
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
			apply(in, pgconfig.Parked, false)
		}), is[Restart]()},
		{"a pending restart waits for an operator", m(func(in *Input) { in.Observed.PendingRestart = true }), is[Done]()},
		{"a pending restart waits for the synchronous standbys", m(func(in *Input) {
			in.Observed.PendingRestart, in.Observed.InSync = true, nil
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is[Refuse]()},
		{"and tells which", m(func(in *Input) {
			in.Observed.PendingRestart, in.Observed.InSync = true, nil
			in.Data.DBs["db1"].Spec.SynchronousStandbys = []string{"db2", "gone"}
			apply(in, pgconfig.Primary, false)
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is(func(s Refuse) bool { return strings.HasSuffix(s.String(), ": db2 of keeper2, gone") })},
		{"which holds up nothing else", m(func(in *Input) {
			in.Observed.PendingRestart = true
			in.Observed.InSync = nil
			in.Stored.DB.Generation = 4
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is[RecordGeneration]()},
		{"a pending restart is done when asked for", m(func(in *Input) {
			in.Observed.PendingRestart = true
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is[Restart]()},

		{"a standby restarts at once for a higher limit", s(raised), is[Restart]()},
		{"a lower limit doesn't reach a standby before its master has it", s(func(in *Input) { raised(in); lowered(in, 200) }), is[RecordGeneration]()},
		{"its master takes it at once", m(func(in *Input) { raised(in); lowered(in, 200) }), is(func(s Reload) bool { return s.Config.Parameters["max_connections"] == "120" })},
		{"nor before that is known", s(func(in *Input) { raised(in); lowered(in, 200); in.Observed.StandbyMinimums = nil }), is[RecordGeneration]()},
		{"but then", s(func(in *Input) { raised(in); lowered(in, 150) }), is(func(s Reload) bool { return s.Config.Parameters["max_connections"] == "150" })},
		{"what is no number is PostgreSQL's to refuse", s(func(in *Input) {
			raised(in)
			lowered(in, 200)
			in.Data.DBs["db2"].Spec.PGParameters = map[string]string{"max_connections": "few"}
		}), is(func(s Reload) bool { return s.Config.Parameters["max_connections"] == "few" })},
		{"a standby starts with what it needs", s(func(in *Input) { raised(in); lowered(in, 200); down(in) }), is(func(s Start) bool { return s.Config.Parameters["max_connections"] == "200" })},
		{"a restart that didn't help is not done again", m(func(in *Input) {
			in.Observed.PendingRestart = true
			in.State.Restart = RestartComplete
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is[Done]()},

		// Initialisation, K9
		{"a new db is made", m(func(in *Input) {
			in.Stored.DB = state.DB{}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitNew
			down(in)
		}), is(func(s InitNew) bool { return !lets(s.Config) })},
		{"it does not archive before its first stop", m(func(in *Input) {
			in.Stored.DB, in.Data.DBs["db1"].Spec.InitMode = state.DB{}, cluster.InitNew
			in.Data.DBs["db1"].Spec.PGParameters = map[string]string{"archive_mode": "on"}
			down(in)
		}), is(func(s InitNew) bool { return s.Config.Parameters["archive_mode"] == "off" })},
		{"nor is that said where nobody asks for an archive", m(func(in *Input) {
			in.Stored.DB = state.DB{}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitNew
			down(in)
		}), is(func(s InitNew) bool {
			_, said := s.Config.Parameters["archive_mode"]
			return !said
		})},
		{"a failed initialisation starts over", m(func(in *Input) { in.Stored.DB.Initializing = true; in.Data.DBs["db1"].Spec.InitMode = cluster.InitNew }), is[InitNew]()},
		{"a new db is made over what a failed attempt of the same cluster left", m(func(in *Input) { made(in); in.Stored.Origin.ClusterUID = "c" }), is[InitNew]()},
		{"a new db is not made over another cluster's data", m(made), is(func(s Refuse) bool {
			return strings.Contains(s.String(), "cluster old") && strings.Contains(s.String(), "stolonctl init --patch '{") && strings.Contains(s.String(), "move /data/postgres away")
		})},
		{"nor over data of nobody knows which cluster", m(func(in *Input) { made(in); in.Stored.Origin.ClusterUID, in.Stored.DB = "", state.DB{} }), is[Refuse]()},
		{"which is stopped if it runs", m(func(in *Input) { made(in); in.Observed.Running = true }), is[Stop]()},
		{"nor over its own, when the cluster data of its first moments is restored", m(func(in *Input) {
			made(in)
			in.Stored.Origin.ClusterUID, in.Data.Cluster.Status = "c", cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db1"}
		}), is(func(s Refuse) bool { return strings.Contains(s.String(), "an earlier life of this cluster") })},
		{"nor is a backup restored over it then", m(func(in *Input) {
			made(in)
			in.Stored.Origin.ClusterUID, in.Data.Cluster.Status = "c", cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db1"}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitPITR
		}), is[Refuse]()},
		{"nor is it adopted as what it was at the beginning", m(func(in *Input) {
			made(in)
			in.Stored.Origin.ClusterUID, in.Data.Cluster.Status = "c", cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db1"}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitExisting
		}), is[Refuse]()},
		{"also when that still holds its db", m(func(in *Input) {
			made(in)
			in.Stored.Origin.ClusterUID, in.Data.Cluster.Status = "c", cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db1"}
			in.Data.DBs["db9"] = &cluster.DB{UID: "db9", Spec: &cluster.DBSpec{KeeperUID: "keeper9"}}
		}), is[Refuse]()},
		{"but over what it made for a first master that came too late", m(func(in *Input) {
			made(in)
			in.Stored.Origin.ClusterUID = "c"
			in.Stored.Origin.New = true
			in.Data.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db1"}
		}), is[InitNew]()},
		{"another cluster's data is adopted, as that is asked for by name", m(func(in *Input) { made(in); in.Data.DBs["db1"].Spec.InitMode = cluster.InitExisting }), is[Adopt]()},
		{"unless an operator gave it up", m(func(in *Input) { made(in); in.Records.DiscardAllowed = true }), is[InitNew]()},
		{"another cluster's data is not replaced by a copy of another system", m(func(in *Input) { assignResync(in); in.Stored.Origin.ClusterUID, in.Observed.SystemID = "old", "8" }), is[Refuse]()},
		{"nor by one of a db that has gone", m(func(in *Input) {
			assignResync(in)
			in.Stored.Origin.ClusterUID = "old"
			in.Observed.SystemID = "8"
			in.Data.Cluster.Status.Master = ""
			delete(in.Data.DBs, "db2")
		}), is[Refuse]()},
		{"nor by one of nobody", m(func(in *Input) {
			assignResync(in)
			in.Stored.Origin.ClusterUID = "old"
			in.Observed.SystemID = "8"
			in.Data.DBs["db4"].Spec.FollowConfig = nil
		}), is[Refuse]()},
		{"nor is data of an unknown cluster", m(func(in *Input) { assignResync(in); in.Stored.Origin.ClusterUID, in.Observed.SystemID = "", "8" }), is[Refuse]()},
		{"it is when it is the same system", m(func(in *Input) { assignResync(in); in.Stored.Origin.ClusterUID = "old" }), is[FindWALEnd]()},
		{"modes of later versions are refused", m(func(in *Input) {
			in.Stored.DB = state.DB{}
			in.Data.DBs["db1"].Spec.InitMode = cluster.InitPITR
			down(in)
		}), is[Refuse]()},
		{"a start waits until the last postmaster is gone", m(func(in *Input) { down(in); in.State.Zombie = Zombie{PID: 7, Since: in.Now} }), is[Wait]()},
		{"where there is no data no end is looked for", m(func(in *Input) { assignResync(in); in.Observed.Initialized = false }), is[Resync]()},
		{"nor is it ahead of anything", m(func(in *Input) { assignResync(in); in.Observed.Initialized, in.Observed.Timeline = false, 3 }), is[Resync]()},
		{"so does a look for the end of the data", m(func(in *Input) { assignResync(in); in.State.Zombie = Zombie{PID: 7, Since: in.Now} }), is[Wait]()},
		{"where the data of an old master ends is found out", m(assignResync), is(func(s FindWALEnd) bool {
			return s.Mode == pgconfig.Parked && s.Config.Recovery.PrimaryConninfo == "" && s.Config.Recovery.TargetTimeline == "current" && !lets(s.Config) && s.Config.Parameters["wal_keep_size"] == keepAllWAL
		})},
		{"an old master that ends past the fork is rewound", m(func(in *Input) { assignResync(in); ends(in, 101) }), is(func(s Resync) bool { return tries(s, Rewind) && !tries(s, Follow) && s.FollowedDB == "db2" })},
		{"unless that is off", m(func(in *Input) { assignResync(in); ends(in, 101); in.Data.DBs["db4"].Spec.UsePgrewind = false }), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{"or the data may hold what its master has lost", m(func(in *Input) { assignResync(in); ends(in, 101); in.Stored.Rejoin.WALStarved = true }), is(func(s Resync) bool { return !tries(s, Rewind) && tries(s, BaseBackup) })},
		{"and in a standby cluster, whose master is in recovery", m(func(in *Input) {
			assignResync(in)
			ends(in, 101)
			standby := cluster.RoleStandby
			in.Data.Cluster.Spec.Role = &standby
		}), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{"one that ends at the fork follows", m(func(in *Input) { assignResync(in); ends(in, 100) }), is(func(s Resync) bool { return tries(s, Follow) })},
		{"one that was promoted by hand is copied and kept, whatever its timeline", m(func(in *Input) { assignResync(in); in.Stored.Followed.Standby, in.Observed.Timeline = true, 7 }), is(func(s Resync) bool {
			return s.KeepOldData && slices.Equal(s.Methods, []ResyncMethod{BaseBackup})
		})},
		{"also when its keeper had only noted that it is to rejoin", m(func(in *Input) {
			assignResync(in)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.DB = in.Stored.DB.UID
			in.Stored.Followed.Standby = true
		}), is(func(s Resync) bool { return s.KeepOldData && slices.Equal(s.Methods, []ResyncMethod{BaseBackup}) })},
		{"of an empty disk there is nothing to keep", m(func(in *Input) {
			assignResync(in)
			in.Observed.Initialized = false
			in.Stored.Followed.Standby = true
			in.Stored.Followed.DB = "db1"
		}), is(func(s Resync) bool { return !s.KeepOldData && slices.Equal(s.Methods, []ResyncMethod{BaseBackup}) })},
		{"one that a rewind was interrupted of, which removes standby.signal, needs not be kept", m(func(in *Input) {
			assignResync(in)
			in.Stored.DB, in.Stored.Followed.Standby = state.DB{UID: "db4", Initializing: true}, true
		}), is(func(s Resync) bool { return !s.KeepOldData && slices.Equal(s.Methods, []ResyncMethod{BaseBackup}) })},
		{"one that ends before the fork is copied, as its disk went back", m(func(in *Input) { assignResync(in); ends(in, 99) }), is(func(s Resync) bool { return s.KeepOldData && !tries(s, Follow) && !tries(s, Rewind) })},
		{"a former standby that ends before the fork follows", m(func(in *Input) {
			assignResync(in)
			ends(in, 99)
			in.Stored.Followed.DB = "db1"
			in.Stored.Followed.Standby = true
			in.Observed.StandbySignal = true
		}), is(func(s Resync) bool { return tries(s, Follow) && !s.KeepOldData })},
		{"so does a backup that was put there", m(func(in *Input) { assignResync(in); ends(in, 99); in.Stored.DB = state.DB{} }), is(func(s Resync) bool { return tries(s, Follow) && !s.KeepOldData })},
		{"also where it has been begun to rejoin", m(func(in *Input) {
			assignResync(in)
			ends(in, 99)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.DB = in.Stored.DB.UID
		}), is(func(s Resync) bool { return tries(s, Follow) && !s.KeepOldData })},
		{"a disk that went back has done so for each attempt", m(func(in *Input) {
			assignResync(in)
			ends(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.DB = in.Stored.DB.UID
			in.Stored.Rejoin.DiskRolledBack = true
		}), is(func(s Resync) bool { return s.KeepOldData && !tries(s, Follow) && !tries(s, Rewind) })},
		{"also where a timeline has become ambiguous meanwhile", m(func(in *Input) {
			assignResync(in)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.DB = in.Stored.DB.UID
			in.Stored.Rejoin.DiskRolledBack = true
			in.Records.AmbiguousTimeline = true
		}), is(func(s Resync) bool { return s.KeepOldData && !tries(s, Follow) && !tries(s, Rewind) })},
		{"as it has over an ambiguous timeline", m(func(in *Input) { assignResync(in); ends(in, 99); in.Records.AmbiguousTimeline = true }), is(func(s Resync) bool { return s.KeepOldData })},
		{"and may have where its end is not looked for", m(func(in *Input) { assignResync(in); in.Records.AmbiguousTimeline = true }), is(func(s Resync) bool { return s.KeepOldData })},
		{"so does the former head of a standby cluster", m(func(in *Input) {
			assignResync(in)
			ends(in, 99)
			role := cluster.RoleStandby
			in.Data.Cluster.Spec.Role = &role
		}), is(func(s Resync) bool { return tries(s, Follow) && !s.KeepOldData })},
		{"also where it has been begun", m(func(in *Input) {
			assignResync(in)
			ends(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.DB = in.Stored.DB.UID
		}), is(func(s Resync) bool { return tries(s, Follow) })},
		{"one on a timeline that is too old for the report tries", m(func(in *Input) {
			assignResync(in)
			ends(in, 101)
			in.Data.DBs["db2"].Status.TimelinesHistory[0].TimelineID = 2
		}), is(func(s Resync) bool { return tries(s, Follow) })},
		{"not where the WAL behind its end is gone", m(func(in *Input) {
			assignResync(in)
			ends(in, 100)
			in.Data.DBs["db2"].Status.OlderWalFile = "000000010000000000000001"
		}), is(func(s Resync) bool { return !tries(s, Follow) })},
		{"nor is it rewound where it is on the same timeline", m(func(in *Input) {
			assignResync(in)
			in.Observed.End = &WALEnd{Timeline: 2, Position: 100}
			in.Data.DBs["db2"].Status.OlderWalFile = "000000020000000000000001"
		}), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{"not when it was tried", m(func(in *Input) { assignResync(in); ends(in, 100); failRejoin(in, RejoinFollowFailed) }), is(func(s Resync) bool { return !tries(s, Follow) })},
		{"not over an ambiguous timeline", m(func(in *Input) { assignResync(in); ends(in, 100); in.Records.AmbiguousTimeline = true }), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{"not from another system", m(func(in *Input) { assignResync(in); ends(in, 100); in.Observed.SystemID = "8" }), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{"nor where neither system is known", m(func(in *Input) {
			assignResync(in)
			ends(in, 100)
			in.Observed.SystemID, in.Data.DBs["db2"].Status.SystemID = "", ""
		}), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{"not after a failed attempt", m(func(in *Input) {
			assignResync(in)
			ends(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
		}), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{"an end that can't be found is not looked for again", m(func(in *Input) { assignResync(in); failRejoin(in, RejoinEndNotFound) }), is(func(s Resync) bool { return tries(s, Rewind) && !tries(s, Follow) })},
		{"data that ends past the same timeline is kept", m(func(in *Input) {
			assignResync(in)
			in.Observed.Timeline = 2
			in.Observed.End = &WALEnd{Timeline: 2, Position: 101}
		}), is[Refuse]()},
		{"nor when an operator asks for a copy", m(func(in *Input) { assignResync(in); ends(in, 100); in.Records.ResyncForced = true }), is(func(s Resync) bool { return s.Forced && !tries(s, Rewind) && !tries(s, Follow) })},
		{"or asked for one for the db before", m(func(in *Input) {
			assignResync(in)
			ends(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin = state.Rejoin{DB: "db4", Forced: true}
		}), is(func(s Resync) bool { return s.Forced && !tries(s, Rewind) && !tries(s, Follow) })},
		{"a complete copy is not made again", m(func(in *Input) { assignResync(in); in.Observed.BackupComplete = true }), is(func(s Resync) bool { return len(s.Methods) == 0 })},
		{"a running instance is stopped before a copy", m(func(in *Input) { assignResync(in); in.Observed.Running = true }), is[Stop]()},
		{"data that is ahead on a later timeline is kept", m(func(in *Input) { assignResync(in); in.Observed.Timeline = 3 }), is[Refuse]()},
		{"data that is ahead on the same timeline is kept", m(func(in *Input) { assignResync(in); in.Observed.Timeline, in.Observed.Checkpoint = 2, 101 }), is[Refuse]()},
		{"a later report shows it is not ahead", m(func(in *Input) {
			assignResync(in)
			in.Observed.Timeline, in.Observed.Checkpoint = 2, 101
			in.Records.Followed = &cluster.PostgresState{UID: "db2", Healthy: true, TimelineID: 2, XLogPos: 200}
		}), is[FindWALEnd]()},
		{"a report of another db does not", m(func(in *Input) {
			assignResync(in)
			in.Observed.Timeline, in.Observed.Checkpoint = 2, 101
			in.Records.Followed = &cluster.PostgresState{UID: "db1", Healthy: true, TimelineID: 2, XLogPos: 200}
		}), is[Refuse]()},
		{"nor does one in bad health", m(func(in *Input) {
			assignResync(in)
			in.Observed.Timeline, in.Observed.Checkpoint = 2, 101
			in.Records.Followed = &cluster.PostgresState{UID: "db2", TimelineID: 2, XLogPos: 200}
		}), is[Refuse]()},
		{"nor is data of which nobody knows the system", m(func(in *Input) {
			assignResync(in)
			in.Observed.Timeline = 3
			in.Observed.SystemID = ""
			in.Data.DBs["db2"].Status.SystemID = ""
		}), is[Resync]()},
		{"nor is data that is as far", m(func(in *Input) { assignResync(in); in.Observed.Timeline, in.Observed.Checkpoint = 2, 100 }), is[FindWALEnd]()},
		{"nor is another system's", m(func(in *Input) { assignResync(in); in.Observed.Timeline, in.Observed.SystemID = 3, "8" }), is[Resync]()},
		{"what was created apart is not ahead", m(func(in *Input) {
			assignResync(in)
			in.Observed.Timeline = 2
			in.Observed.Checkpoint = 101
			in.Records.AmbiguousTimeline = true
		}), is[Resync]()},
		{"a source outside of the cluster is not copied as if it were a db of it", m(func(in *Input) {
			assignResync(in)
			in.Data.DBs["db4"].Spec.FollowConfig.Type = cluster.FollowExternal
		}), is[Refuse]()},
		{"nor is one that has gone", m(func(in *Input) { assignResync(in); delete(in.Data.DBs, "db2"); in.Data.Cluster.Status.Master = "" }), is[Refuse]()},
		{"nor anything where none is named", m(func(in *Input) { assignResync(in); in.Data.DBs["db4"].Spec.FollowConfig = nil }), is[Refuse]()},
		{"a source without an address is not copied", m(func(in *Input) { assignResync(in); in.Data.DBs["db2"].Status.ListenAddress = "" }), is[Refuse]()},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := Next(tt.in)
			if !tt.want.holds(got) {
				t.Errorf("Next() = %T: %s\n%#v\nwant %s", got, got.Why(), got, tt.want.kind)
			}
		})
	}
}

// lets reports whether the configuration lets users in.
func lets(c conf.Config) bool {
	return slices.ContainsFunc(c.HBA, func(l string) bool { return strings.HasPrefix(l, "host all all ") })
}

func TestAReplacedOrUnconfirmedDBNeverRunsAsAPrimary(t *testing.T) {
	// Whatever is seen of the instance.
	for bits := range 1 << 7 {
		in := world()
		bit := func(n int) bool { return bits>>n&1 == 1 }
		in.Observed.Running = bit(0)
		in.Observed.Sampled = bit(0) && bit(1)
		in.Observed.StandbySignal = bit(2)
		in.Observed.Primary = in.Observed.Sampled && bit(3)
		if bit(4) {
			in.State.Applied = nil
		}
		if bit(5) {
			elect(&in)
		} else {
			in.Process.BootUUID = "new"
			in.Process.Registered = bit(6)
		}
		got := Next(in)
		start, starts := got.(Start)
		if is[Promote]().holds(got) || starts && start.Mode == pgconfig.Primary {
			t.Errorf("bits %07b: %T as %s", bits, got, start.Mode)
		}
	}
}

func TestWhatAMasterDoesForItsSwitchover(t *testing.T) {
	const preparing, cutting, stopping, shipping, back = cluster.Preparing, cluster.Cutting, cluster.Stopping, cluster.Shipping, cluster.RollingBack
	done := func(h cluster.Handover) func(*Input) { return func(in *Input) { in.State.Handover = h } }
	for _, tt := range []struct {
		name  string
		phase cluster.SwitchoverPhase
		edit  func(*Input)
		want  wanted
	}{
		{"it prepares", preparing, nil, is[PrepareSwitchover]()},
		{"once", preparing, done(cluster.Handover{Attempt: "a1"}), is[Done]()},
		{"for each attempt", preparing, done(cluster.Handover{Attempt: "a0"}), is[PrepareSwitchover]()},
		{"it serves until all have cut", cutting, nil, is[Done]()},
		{"it is shut down", stopping, nil, is[StopForSwitchover]()},
		{"once", stopping, done(cluster.Handover{Attempt: "a1", Stopped: true}), is[Idle]()},
		{"not again when that has failed", stopping, done(cluster.Handover{Attempt: "a1", Failed: "it hangs"}), is[Idle]()},
		{"once it was prepared", stopping, done(cluster.Handover{Attempt: "a1", Prepared: true}), is[StopForSwitchover]()},
		{"for each attempt", stopping, done(cluster.Handover{Attempt: "a0", Stopped: true}), is[StopForSwitchover]()},
		{"it stays down", stopping, down, is[Idle]()},
		{"until the rest is shipped", shipping, down, is[Idle]()},
		{"nor is it shut down then", shipping, nil, is[Idle]()},
		{"it starts again when that is taken back", back, down, is[Start]()},
		{"or when nobody leads any more", "", down, is[Start]()},
		{"by a stop, when it was still shutting down", back, func(in *Input) { in.State.StopCause = StoppedForSwitchover }, is[Stop]()},
		{"after which it starts", back, func(in *Input) { down(in); in.State.StopCause = StoppedForSwitchover }, is[Start]()},
		{"another cluster's is none of its business", stopping, func(in *Input) { in.Switchover.ClusterUID = "old" }, is[Done]()},
		{"nor another master's", stopping, func(in *Input) { in.Switchover.Master = "db7" }, is[Done]()},
	} {
		in := world()
		if tt.phase != "" {
			in.Switchover = handingOver(in.Data.DBs["db1"], tt.phase)
			apply(&in, pgconfig.Primary, false)
		}
		if tt.edit != nil {
			tt.edit(&in)
		}
		if got := Next(in); !tt.want.holds(got) {
			t.Errorf("%s: %T (%s), want %s", tt.name, got, got.Why(), tt.want.kind)
		}
	}
}

func TestNextChangesNothing(t *testing.T) {
	in := standbyWorld()
	elect(&in)
	in.Observed.TargetTimeline = "latest"
	in.State.Applied.Parameters["x"] = "y"
	before, params := in.Data.Clone(), maps.Clone(in.State.Applied.Parameters)
	Next(in)
	if !slices.Equal(cluster.SortedKeys(before.DBs), cluster.SortedKeys(in.Data.DBs)) || !maps.Equal(params, in.State.Applied.Parameters) {
		t.Error("Next changed its input")
	}
	if before.DBs["db1"].Status.XLogPos != in.Data.DBs["db1"].Status.XLogPos {
		t.Error("Next changed the cluster data")
	}
}

// raised has max_connections at 200 in the files and 100 in force, which db2 has not
// applied yet.
func raised(in *Input) {
	on := true
	in.Data.Cluster.Spec.AutomaticPgRestart = &on
	for _, db := range in.Data.DBs {
		db.Spec.PGParameters = map[string]string{"max_connections": "200"}
	}
	in.State.Applied.Parameters["max_connections"] = "200"
	in.Observed.PendingRestart = true
	standby := in.Data.DBs["db2"]
	standby.Status.Healthy = true
	standby.Generation = 3
	standby.Status.CurrentGeneration = 2
}

// lowered asks for max_connections 120, while a standby can't have less than needed.
func lowered(in *Input, needed int) {
	for _, db := range in.Data.DBs {
		db.Spec.PGParameters = map[string]string{"max_connections": "120"}
	}
	in.Data.DBs["db2"].Generation++
	in.Observed.PendingRestart, in.Observed.StandbyMinimums = false, map[string]int{"max_connections": needed}
}

// logical asks for logical slots to be kept in step, which db2 was not seen able to do.
func logical(in *Input) {
	on := true
	in.Observed.MajorVersion, in.Data.Cluster.Spec.SyncLogicalSlots = 17, &on
	in.Data.DBs["db2"].Status.Healthy = false
}

func TestAStoppingKeeperDoesNotStartAReplacedMaster(t *testing.T) {
	in := world()
	down(&in)
	in.Process.ShuttingDown = true
	if step := Next(in); reflect.TypeOf(step) != reflect.TypeFor[Start]() {
		t.Errorf("after a failed switchover the step is %T, want Start", step)
	}

	in.Data.Cluster.Status.Master = "db2"
	if step := Next(in); step.Why().Code != event.KeeperStopping {
		t.Errorf("after another master was elected the step is %T (%s), want Idle", step, step.Why())
	}
}
