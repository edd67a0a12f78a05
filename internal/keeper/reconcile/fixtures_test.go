package reconcile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const db2Name = "stolon_db2"

// masterInput returns the input of keeper1, whose db1 is the master of a converged cluster. keeper2 has db2, its
// synchronous standby.
func masterInput() Input {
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
			"db1": {
				UID:        "db1",
				Generation: 5,
				Status:     status("host1"),
				Spec: &cluster.DBSpec{KeeperUID: "keeper1", InitMode: cluster.InitNone,
					Role: cluster.RoleMaster, Followers: []string{"db2"}, SynchronousReplication: true, SynchronousStandbys: []string{
						"db2",
					}},
			},
			"db2": {
				UID:        "db2",
				Generation: 3,
				Status:     status("host2"),
				Spec: &cluster.DBSpec{KeeperUID: "keeper2", InitMode: cluster.InitNone,
					Role: cluster.RoleStandby, FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db1"}},
			},
		},
		Proxy: &cluster.Proxy{},
	}
	in := Input{
		Now:  mono.Time(time.Hour),
		Data: cd,
		Process: Process{
			KeeperUID: "keeper1", BootUUID: "boot1", Registered: true,
			Setup: conf.Setup{
				DataDir: "/data", ListenAddress: "host1", Port: "5432",
				Superuser:   postgresql.Login{User: "postgres", Method: "md5"},
				Replication: postgresql.Login{User: "repl", Method: "md5"},
			},
		},
		Observed: postgresql.Observation{
			DataDirStatus: postgresql.DataDirStatus{
				Initialized: true, SystemID: "7", Checkpoint: 90, CheckpointTimeline: 1, Running: true,
			},
			Queried:   true,
			Sample:    postgresql.Sample{Primary: true, TimelineID: 1, Position: 100},
			Followers: postgresql.Followers{InSync: []string{"db2"}, Joined: []string{"db2"}},
			Slots:     []postgresql.Slot{{Name: "stolon_db2", Active: true}},
		},
		Stored: state.State{DB: state.DB{UID: "db1", Generation: 5}, Origin: state.Origin{ClusterUID: "c"}},
	}
	in.State.StartedAt = in.Now
	in.State.SyncList.Active = true
	setApplied(&in, conf.Primary, false)
	return in
}

// standbyInput returns the input of keeper2 in the same cluster.
func standbyInput() Input {
	in := masterInput()
	in.Process.KeeperUID = "keeper2"
	in.Process.BootUUID = "boot2"
	in.Stored.DB = state.DB{UID: "db2", Generation: 3}
	in.Observed.Primary = false
	in.Observed.StandbySignal = true
	in.State.SyncList.Active = false
	in.Observed.ReceiverUp = true
	in.Observed.InSync = nil
	in.Observed.Joined = nil
	in.Observed.Slots = []postgresql.Slot{}
	in.Stored.Followed.DB = "db1"
	setApplied(&in, conf.Standby, false)
	return in
}

// setApplied makes the configuration for the mode the applied one.
func setApplied(in *Input, mode conf.Mode, lockOutUsers bool) {
	access := conf.AllUsers
	if lockOutUsers {
		access = conf.InternalOnly
	}
	in.State.Applied = &conf.Applied{Config: in.Renderer(in.DB()).Render(mode, access), ListState: conf.ListActive}
	in.State.UsersLockedOut = lockOutUsers
}

// request submits an operation for the keeper's instance.
func request(in *Input, kind cluster.OperationKind) cluster.Operation {
	target := cluster.OperationTarget{ClusterUID: "c", DBUID: in.Stored.DB.UID}
	op := cluster.Operation{ID: "op1", Kind: kind, Target: target}
	in.Operations = cluster.Operations{kind: op}
	return op
}

// setTimeline sets the timeline of the instance and of its last checkpoint.
func setTimeline(in *Input, timeline uint64) {
	in.Observed.TimelineID, in.Observed.CheckpointTimeline = timeline, timeline
}

func setTargetTimeline(in *Input, target string) {
	in.Observed.FileParameters = map[string]string{conf.TargetTimeline: target}
}

// completeBackup makes the data directory the finished base backup of the resync in progress, if one is due.
func completeBackup(in *Input) {
	if db := in.DB(); db != nil && !in.Stored.DB.Holds(db.UID) {
		in.Stored.DB.Initializing = true
		in.Stored.Rejoin.BackupID, in.Observed.BackupID = "backup1", "backup1"
	}
}

func forgetWALEnd(in *Input) { in.Observed.WALEnd = postgresql.WALEnd{} }

// failRecovery records a failed search for the end of the WAL.
func failRecovery(in *Input) {
	if db := in.DB(); db != nil {
		forgetWALEnd(in)
		in.State = Apply(in.State, WALEndNotFound(db))
	}
}

// failFollow records that the data has not streamed from db2.
func failFollow(in *Input) {
	if db := in.DB(); db != nil {
		in.State = Apply(in.State, ResyncFailed(Resync{DB: db, FollowedDB: "db2", Method: Follow}, ""))
	}
}

func down(in *Input) {
	in.Observed.Running = false
	in.Observed.Queried = false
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

// assignResync assigns keeper1 a new DB that is to be resynchronized from db2.
func assignResync(in *Input) {
	down(in)
	elect(in)
	delete(in.Data.DBs, "db1")
	in.Data.DBs["db2"].Status.TimelineID = 2
	in.Data.DBs["db4"] = &cluster.DB{
		UID:        "db4",
		Generation: 1,
		Spec: &cluster.DBSpec{KeeperUID: "keeper1", InitMode: cluster.InitResync, Role: cluster.RoleStandby,
			UsePgrewind: true, FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}},
	}
}

// setWALEnd sets the end of the local WAL to a position on timeline 1, which db2 left at 100.
func setWALEnd(in *Input, position wal.LSN) {
	in.Observed.WALEnd = postgresql.WALEnd{Timeline: 1, Position: position, SegmentSize: 16 << 20, Exact: true}
	in.Data.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 100}}
}

// runIsolated makes the standby run without a source, before it follows another DB.
func runIsolated(in *Input) {
	in.Stored.Followed.DB, in.Records.AmbiguousTimeline = "db0", true
	alone := *in.State.Applied.Recovery
	alone.PrimaryConninfo = ""
	in.State.Applied.Recovery = &alone
	setWALEnd(in, 100)
}

// assignInit assigns keeper1 a new DB that is to be initialized over the data of another cluster.
func assignInit(in *Input) {
	down(in)
	in.Stored.Origin.ClusterUID, in.Stored.DB = "old", state.DB{UID: "db9", Generation: 3}
	in.Data.DBs["db1"].Spec.InitMode = cluster.InitNew
}

// nextCase is an input and the step that is expected for it.
type nextCase struct {
	name string
	in   Input
	want matcher
}

func checkNext(t *testing.T, cases []nextCase) {
	t.Helper()
	for _, tt := range cases {
		t.Run(tt.name, func(t *testing.T) {
			if got := Next(tt.in); !tt.want.matches(got) {
				t.Errorf("Next() = %T: %s\n%#v\nwant %s", got, got.Why(), got, tt.want.kind)
			}
		})
	}
}

// master returns masterInput after the edit.
func master(edit func(*Input)) Input {
	in := masterInput()
	edit(&in)
	return in
}

// standby returns standbyInput after the edit.
func standby(edit func(*Input)) Input {
	in := standbyInput()
	edit(&in)
	return in
}

func async(in *Input) {
	off := false
	in.Data.Cluster.Spec.SynchronousReplication = &off
	for _, db := range in.Data.DBs {
		db.Spec.SynchronousReplication, db.Spec.SynchronousStandbys = false, nil
	}
}

// admitsUsers reports whether the configuration admits users.
func admitsUsers(c conf.Config) bool {
	return slices.ContainsFunc(c.HBA, func(l string) bool { return strings.HasPrefix(l, "host all all ") })
}

// raiseLimit sets max_connections to 200 in the files, while 100 is in effect. db2 has not applied that yet.
func raiseLimit(in *Input) {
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

// lowerLimit sets max_connections to 120 in the spec, while a standby's data requires the given minimum.
func lowerLimit(in *Input, needed int) {
	for _, db := range in.Data.DBs {
		db.Spec.PGParameters = map[string]string{"max_connections": "120"}
	}
	in.Data.DBs["db2"].Generation++
	in.Observed.PendingRestart, in.Observed.StandbyMinimums = false, map[string]int{"max_connections": needed}
}

// syncLogicalSlots enables the synchronization of a logical slot, and makes db2 unhealthy.
func syncLogicalSlots(in *Input) {
	on := true
	in.Observed.MajorVersion, in.Data.Cluster.Spec.SyncLogicalSlots = 17, &on
	in.Data.Cluster.Spec.PGParameters = map[string]string{"wal_level": "logical"}
	in.Data.Cluster.Status.LogicalSlots = recordedSlots(in, cluster.SlotValid)
	in.Data.DBs["db2"].Status.Healthy = false
}

// matcher describes an expected step.
type matcher struct {
	kind    string
	matches func(Step) bool
}

// is matches a step of type S that passes the checks.
func is[S Step](checks ...func(S) bool) matcher {
	return matcher{kind(*new(S)), func(got Step) bool {
		s, ok := got.(S)
		return ok && !slices.ContainsFunc(checks, func(matches func(S) bool) bool { return !matches(s) })
	}}
}

func kind(s Step) string { return fmt.Sprintf("%T", s) }

// runOf returns the step's Run, or the zero value.
func runOf(s Step) Run {
	run, _ := RunOf(s)
	return run
}

func tries(s Resync, method ResyncMethod) bool { return s.Method == method }

// isParked reports whether the instance runs as a standby without a source.
func isParked(run Run) bool {
	r := run.Config.Recovery
	staysOnTimeline := r.PrimaryConninfo == "" && r.TargetTimeline == "current"
	return run.Mode == conf.Parked && r.Standby && staysOnTimeline
}
