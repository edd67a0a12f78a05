package reconcile

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// See protocol.md K9.
func TestNextResyncs(t *testing.T) {
	checkNext(t, []nextCase{
		{
			"the end of WAL is not sought without data",
			master(func(in *Input) { assignResync(in); in.Observed.Initialized = false }),
			is[Resync](),
		},
		{
			"a missing data directory is never ahead",
			master(func(in *Input) { assignResync(in); in.Observed.Initialized = false; setTimeline(in, 3) }),
			is[Resync](),
		},
		{
			"the search for the end of WAL waits until the last postmaster is reaped",
			master(func(in *Input) { assignResync(in); in.State.Zombie = Zombie{PID: 7, Since: in.Now} }),
			is[Wait](),
		},
		{"the end of an old master's WAL is sought", master(assignResync), is(func(s FindWALEnd) bool {
			return isParked(s.Run) && !admitsUsers(s.Config) && s.Config.KeepsHints &&
				s.Config.Parameters["wal_keep_size"] == keepAllWAL
		})},
		{
			"an old master that ends past the fork is rewound",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 101) }),
			is(func(s Resync) bool { return tries(s, Rewind) && !tries(s, Follow) && s.FollowedDB == "db2" }),
		},
		{
			"an old master is not rewound without usePgrewind",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 101); in.Data.DBs["db4"].Spec.UsePgrewind = false }),
			is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) }),
		},
		{"data is not rewound in a standby cluster", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 101)
			standby := cluster.RoleStandby
			in.Data.Cluster.Spec.Role = &standby
		}), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{
			"an old master that ends at the fork follows",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 100) }),
			is(func(s Resync) bool { return tries(s, Follow) }),
		},
		{
			"manually promoted data is replaced and kept, regardless of its timeline",
			master(func(in *Input) { assignResync(in); in.Stored.Followed.Standby = true; setTimeline(in, 7) }),
			is(func(s Resync) bool {
				return s.Found.Role.MustBeKept() && tries(s, BaseBackup)
			}),
		},
		{"manually promoted data is kept after the rejoin has begun", master(func(in *Input) {
			assignResync(in)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.IntactFor = in.Stored.DB.UID
			in.Stored.Followed.Standby = true
		}), is(func(s Resync) bool { return s.Found.Role.MustBeKept() && tries(s, BaseBackup) })},
		{"an empty disk has nothing to keep", master(func(in *Input) {
			assignResync(in)
			in.Observed.Initialized = false
			in.Stored.Followed.Standby = true
			in.Stored.Followed.DB = "db1"
		}), is(func(s Resync) bool { return !s.Found.Role.MustBeKept() && tries(s, BaseBackup) })},
		{"the data of an interrupted rewind is not kept", master(func(in *Input) {
			assignResync(in)
			in.Stored.DB, in.Stored.Followed.Standby = state.DB{UID: "db4", Initializing: true}, true
		}), is(func(s Resync) bool { return !s.Found.Role.MustBeKept() && tries(s, BaseBackup) })},
		{
			"an old master that ends before the fork has a rolled-back disk",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 99) }),
			is(func(s Resync) bool { return s.Found.Role == RolledBack && tries(s, BaseBackup) }),
		},
		{"a former standby that ends before the fork follows", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 99)
			in.Stored.Followed.DB = "db1"
			in.Stored.Followed.Standby = true
			in.Observed.StandbySignal = true
		}), is(func(s Resync) bool { return tries(s, Follow) && !s.Found.Role.MustBeKept() })},
		{
			"a restored backup that ends before the fork follows",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 99); in.Stored.DB = state.DB{} }),
			is(func(s Resync) bool { return tries(s, Follow) && !s.Found.Role.MustBeKept() }),
		},
		{"data that ends before the fork follows after the rejoin has begun", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 99)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.IntactFor = in.Stored.DB.UID
		}), is(func(s Resync) bool { return tries(s, Follow) && !s.Found.Role.MustBeKept() })},
		{"a rolled-back disk is remembered for each attempt", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.IntactFor = in.Stored.DB.UID
			in.Stored.Rejoin.KeepOldData = true
		}), is(func(s Resync) bool { return s.Found.Role == RolledBack && tries(s, BaseBackup) })},
		{"a rolled-back disk is remembered when the timeline becomes ambiguous", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.IntactFor = in.Stored.DB.UID
			in.Stored.Rejoin.KeepOldData = true
			in.Records.AmbiguousTimeline = true
		}), is(func(s Resync) bool { return s.Found.Role == RolledBack && tries(s, BaseBackup) })},
		{
			"a rolled-back disk is detected on an ambiguous timeline",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 99); in.Records.AmbiguousTimeline = true }),
			is(func(s Resync) bool { return s.Found.Role.MustBeKept() }),
		},
		{
			"the end is sought although the timeline may be ambiguous",
			master(func(in *Input) { assignResync(in); in.Records.AmbiguousTimeline = true }),
			is[FindWALEnd](),
		},
		{"a rolled-back disk is assumed if the end on an ambiguous timeline is not found", master(func(in *Input) {
			assignResync(in)
			in.Records.AmbiguousTimeline = true
			in.State.Attempts = ResyncAttempts{DB: "db4", EndNotFound: true}
		}), is(func(s Resync) bool { return s.Found.Role.MustBeKept() })},
		{"the former master of a standby cluster follows from before the fork", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 99)
			role := cluster.RoleStandby
			in.Data.Cluster.Spec.Role = &role
		}), is(func(s Resync) bool { return tries(s, Follow) && !s.Found.Role.MustBeKept() })},
		{"data that ends at the fork follows after the rejoin has begun", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin.IntactFor = in.Stored.DB.UID
		}), is(func(s Resync) bool { return tries(s, Follow) })},
		{"data on a timeline that is missing from the reported history tries to follow", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 101)
			in.Data.DBs["db2"].Status.TimelinesHistory[0].TimelineID = 2
		}), is(func(s Resync) bool { return tries(s, Follow) })},
		{"data doesn't follow if the source has removed the next WAL", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 100)
			in.Data.DBs["db2"].Status.OlderWalFile = "000000010000000000000001"
		}), is(func(s Resync) bool { return !tries(s, Follow) })},
		{"data on the source's timeline is not rewound", master(func(in *Input) {
			assignResync(in)
			in.Observed.WALEnd = postgresql.WALEnd{Timeline: 2, Position: 100, SegmentSize: 16 << 20, Exact: true}
			in.Data.DBs["db2"].Status.OlderWalFile = "000000020000000000000001"
		}), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{
			"following is not tried twice, and data that ends at the fork is not rewound",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 100); failFollow(in) }),
			is(func(s Resync) bool { return tries(s, BaseBackup) }),
		},
		{
			"data on an ambiguous timeline is not reused",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 100); in.Records.AmbiguousTimeline = true }),
			is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) }),
		},
		{
			"data of another system is not reused",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 100); in.Observed.SystemID = "8" }),
			is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) }),
		},
		{"data is not reused if neither system ID is known", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 100)
			in.Observed.SystemID, in.Data.DBs["db2"].Status.SystemID = "", ""
		}), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{"data is not reused after an interrupted rewrite", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
		}), is(func(s Resync) bool { return !tries(s, Rewind) && !tries(s, Follow) })},
		{
			"an end of WAL that was not found is not sought again, and the data is not reused",
			master(func(in *Input) { assignResync(in); failRecovery(in) }),
			is(func(s Resync) bool { return tries(s, BaseBackup) && !s.DiscardsDiverged }),
		},
		{"data that ends past the same timeline is kept", master(func(in *Input) {
			assignResync(in)
			setTimeline(in, 2)
			in.Observed.WALEnd = postgresql.WALEnd{Timeline: 2, Position: 101, Exact: true}
		}), is[Refuse]()},
		{
			"data is not reused in a forced resync",
			master(func(in *Input) { assignResync(in); setWALEnd(in, 100); in.Records.ResyncForced = true }),
			is(func(s Resync) bool { return s.Forced && !tries(s, Rewind) && !tries(s, Follow) }),
		},
		{"data is not reused if a resync was forced for the previous db", master(func(in *Input) {
			assignResync(in)
			setWALEnd(in, 100)
			in.Stored.DB = state.DB{UID: "db4", Initializing: true}
			in.Stored.Rejoin = state.Rejoin{IntactFor: "db4", Forced: true}
		}), is(func(s Resync) bool { return s.Forced && !tries(s, Rewind) && !tries(s, Follow) })},
		{
			"a complete base backup is not repeated",
			master(func(in *Input) { assignResync(in); completeBackup(in) }),
			is(func(s Resync) bool { return tries(s, BaseBackup) }),
		},
		{
			"a running instance is stopped before a resync",
			master(func(in *Input) { assignResync(in); in.Observed.Running = true }),
			is[Stop](),
		},
		{
			"data that is ahead on a later timeline is kept",
			master(func(in *Input) { assignResync(in); setTimeline(in, 3) }),
			is[Refuse](),
		},
		{
			"data that is ahead on the same timeline is kept",
			master(func(in *Input) { assignResync(in); setTimeline(in, 2); in.Observed.Checkpoint = 101 }),
			is[Refuse](),
		},
		{"a later report of the source shows that the data is not ahead", master(func(in *Input) {
			assignResync(in)
			setTimeline(in, 2)
			in.Observed.Checkpoint = 101
			in.Records.Followed = &cluster.PostgresState{UID: "db2", Healthy: true, TimelineID: 2, XLogPos: 200}
		}), is[FindWALEnd]()},
		{"the source itself shows that the data is not ahead", aheadOfReport("7", 2, 101), is[FindWALEnd]()},
		{"the source itself is behind the data", aheadOfReport("7", 2, 100), is[Refuse]()},
		{"an answer of another system is ignored", aheadOfReport("8", 2, 200), is[Refuse]()},
		{"an answer about another timeline is ignored", aheadOfReport("7", 3, 200), is[Refuse]()},
		{"a report of another db is ignored", master(func(in *Input) {
			assignResync(in)
			setTimeline(in, 2)
			in.Observed.Checkpoint = 101
			in.Records.Followed = &cluster.PostgresState{UID: "db1", Healthy: true, TimelineID: 2, XLogPos: 200}
		}), is[Refuse]()},
		{"an unhealthy report is ignored", master(func(in *Input) {
			assignResync(in)
			setTimeline(in, 2)
			in.Observed.Checkpoint = 101
			in.Records.Followed = &cluster.PostgresState{UID: "db2", TimelineID: 2, XLogPos: 200}
		}), is[Refuse]()},
		{"data with an unknown system ID is never ahead", master(func(in *Input) {
			assignResync(in)
			setTimeline(in, 3)
			in.Observed.SystemID = ""
			in.Data.DBs["db2"].Status.SystemID = ""
		}), is[Resync]()},
		{
			"data at the source's position is not ahead",
			master(func(in *Input) { assignResync(in); setTimeline(in, 2); in.Observed.Checkpoint = 100 }),
			is[FindWALEnd](),
		},
		{
			"data of another system is never ahead",
			master(func(in *Input) { assignResync(in); setTimeline(in, 3); in.Observed.SystemID = "8" }),
			is[Resync](),
		},
		{"data on an ambiguous timeline is never ahead", master(func(in *Input) {
			assignResync(in)
			setTimeline(in, 2)
			in.Observed.WALEnd = postgresql.WALEnd{Timeline: 2, Position: 101, Exact: true}
			in.Records.AmbiguousTimeline = true
		}), is[Resync]()},
		{"an external source is not used for a resync", master(func(in *Input) {
			assignResync(in)
			in.Data.DBs["db4"].Spec.FollowConfig.Type = cluster.FollowExternal
		}), is[Refuse]()},
		{
			"a removed source is not used for a resync",
			master(func(in *Input) { assignResync(in); delete(in.Data.DBs, "db2"); in.Data.Cluster.Status.Master = "" }),
			is[Refuse](),
		},
		{
			"a resync without a followConfig is refused",
			master(func(in *Input) { assignResync(in); in.Data.DBs["db4"].Spec.FollowConfig = nil }),
			is[Refuse](),
		},
		{
			"a source without an address is not used for a resync",
			master(func(in *Input) { assignResync(in); in.Data.DBs["db2"].Status.ListenAddress = "" }),
			is[Refuse](),
		},
	})
}

// db2 left timeline 1 at 100, and is at 100 on timeline 2.
func TestCanFollow(t *testing.T) {
	const segment = wal.LSN(16 << 20)
	end := func(timeline uint64, position wal.LSN) func(*Input) {
		return func(in *Input) {
			in.Observed.WALEnd = postgresql.WALEnd{Timeline: timeline, Position: position, Exact: true}
			in.Observed.WALEnd.SegmentSize = uint64(segment)
		}
	}
	gone := func(uid string, healthy bool) func(*Input) {
		return func(in *Input) {
			in.Records.Followed = followedReport(uid, healthy)
			in.Records.Followed.OlderWalFile = wal.SegmentName(1, segment, uint64(segment))
		}
	}
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want bool
	}{
		{"it ends at the fork", end(1, 100), true},
		{"it ends past the fork", end(1, 101), false},
		{"it is on the same timeline", end(2, 100), true},
		{"it is ahead on the same timeline", end(2, 101), false},
		{
			"a later report shows that it is not ahead",
			func(in *Input) { end(2, 101)(in); in.Records.Followed = followedReport("db2", true) },
			true,
		},
		{
			"a later report is of another db",
			func(in *Input) { end(2, 101)(in); in.Records.Followed = followedReport("db3", true) },
			false,
		},
		{
			"a later report is unhealthy",
			func(in *Input) { end(2, 101)(in); in.Records.Followed = followedReport("db2", false) },
			false,
		},
		{"its end is unknown", func(in *Input) { forgetWALEnd(in) }, false},
		{
			"the source has removed the next WAL",
			func(in *Input) { in.Data.DBs["db2"].Status.OlderWalFile = wal.SegmentName(1, segment, uint64(segment)) },
			false,
		},
		{"a later report shows that the WAL is removed", gone("db2", true), false},
		{"a report of another db shows that the WAL is removed", gone("db3", true), true},
		{"an unhealthy report shows that the WAL is removed", gone("db2", false), true},
		{"segments are small, and the source is restarting", func(in *Input) {
			const size = 1 << 20
			in.Observed.WALEnd = postgresql.WALEnd{Timeline: 1, Position: 3 * size, SegmentSize: size, Exact: true}
			in.Records.Followed = followedReport("db2", false)
			in.Data.DBs["db2"].Status.TimelinesHistory[0].SwitchPoint = 3 * size
			in.Data.DBs["db2"].Status.OlderWalFile = wal.SegmentName(1, 2*size, size)
		}, true},
		{"the source's oldest WAL begins at its end", func(in *Input) {
			end(1, segment)(in)
			in.Data.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{
				{TimelineID: 1, SwitchPoint: wal.LSN(segment)},
			}
			in.Data.DBs["db2"].Status.OlderWalFile = wal.SegmentName(1, segment, uint64(segment))
		}, true},
	} {
		in := masterInput()
		assignResync(&in)
		setWALEnd(&in, 100)
		tt.edit(&in)
		step, _ := Next(in).(Resync)
		if got := step.Method == Follow; got != tt.want {
			t.Errorf("%s: follows = %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestResyncTriesEachMethodInTurn(t *testing.T) {
	in := master(func(in *Input) { assignResync(in); setWALEnd(in, 100) })
	in.Data.Cluster.Spec.ResyncConfig = &cluster.ResyncConfig{DataRestoreCommand: "restore"}
	fail := func(methods ...ResyncMethod) {
		t.Helper()
		for _, want := range methods {
			step, _ := Next(in).(Resync)
			if step.Method != want {
				t.Fatalf("got method %q, want %q of %q", step.Method, want, methods)
			}
			in.State = Apply(in.State, ResyncFailed(step, ""))
		}
	}

	fail(Follow, FromBackup, BaseBackup)
	setWALEnd(&in, 101)
	fail(Rewind, BaseBackup)
	in.Data.Cluster.Spec.ResyncConfig = &cluster.ResyncConfig{DataRestoreCommand: "corrected"}
	fail(Rewind, FromBackup)

	in.DB().UID = "db5" // another DB
	fail(Rewind)
}

// aheadOfReport returns data that ends at 101 on timeline 2, whose source has reported 100, and answers as given.
func aheadOfReport(systemID string, timeline uint64, position wal.LSN) Input {
	return master(func(in *Input) {
		assignResync(in)
		setTimeline(in, 2)
		in.Observed.Checkpoint = 101
		in.Records.FollowedNow = postgresql.Identity{SystemID: systemID, Timeline: timeline, Position: position}
	})
}
