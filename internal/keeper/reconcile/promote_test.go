package reconcile

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

func promotedSync(in *Input) {
	setApplied(in, conf.Standby, false)
	elect(in)
	in.Observed.Primary = true
	in.Observed.StandbySignal = false
	in.Observed.ReceiverUp = false
	setTimeline(in, 2)
	setTargetTimeline(in, "latest")
	in.Stored.Promotion.DB, in.State.RegisteredTimeline = "db2", 2
}

func promotedAsync(in *Input) {
	async(in)
	promotedSync(in)
	async(in)
}

// See protocol.md K5.
func TestNextPromotes(t *testing.T) {
	checkNext(t, []nextCase{
		{"an elected standby is promoted", standby(elect), is[Promote]()},
		{
			"an elected standby that is down is started as a standby first",
			standby(func(in *Input) { elect(in); down(in) }),
			is(func(s Start) bool {
				return s.Mode == conf.Parked && s.Config.Recovery != nil &&
					s.Config.Parameters[conf.SyncStandbyNames] == conf.FakeStandby
			}),
		},
		{
			"the list becomes the placeholder before a promotion",
			standby(func(in *Input) { elect(in); in.State.Applied.Parameters[conf.SyncStandbyNames] = "" }),
			is(func(s Reload) bool {
				return s.Config.Parameters[conf.SyncStandbyNames] == conf.FakeStandby && s.NeedsProof
			}),
		},
		{
			"an adopted standby gets the placeholder before a promotion",
			standby(func(in *Input) { elect(in); in.State.Applied = nil }),
			is(func(s Reload) bool {
				return s.Config.Parameters[conf.SyncStandbyNames] == conf.FakeStandby && s.NeedsProof
			}),
		},
		{"an unconfirmed empty list is reloaded before a promotion", standby(func(in *Input) {
			async(in)
			setApplied(in, conf.Standby, false)
			elect(in)
			async(in)
			in.State.Applied.ListState = conf.ListUnknown
		}), is(func(s Reload) bool { return !s.NeedsProof })},
		{
			"before an asynchronous promotion the list is emptied",
			standby(func(in *Input) { elect(in); async(in) }),
			is(func(s Reload) bool { return s.Config.Parameters[conf.SyncStandbyNames] == "" }),
		},
		{
			"an asynchronous master records its generation before it removes the recovery settings",
			standby(promotedAsync),
			is[RecordGeneration](),
		},
		{
			"a promoted master ends a lockout before it records its generation",
			standby(func(in *Input) { promotedAsync(in); in.State.UsersLockedOut = true }),
			is[Reload](),
		},
		{"a synchronous master records its generation with the placeholder", standby(promotedSync), is[RecordGeneration]()},
		{
			"a synchronous master keeps the recovery settings until its list changes",
			standby(func(in *Input) { promotedSync(in); in.Stored.DB.Generation = 4 }),
			is[Done](),
		},
		{"the list changes when a standby has joined", standby(func(in *Input) {
			promotedSync(in)
			in.Stored.DB.Generation = 4
			in.Observed.Joined = []string{"db3"}
		}), is(func(s Reload) bool {
			return s.Config.Parameters[conf.SyncStandbyNames] == "stolon_db3" && s.Config.Recovery == nil
		})},
		{"a requested reload removes the recovery settings at once", standby(func(in *Input) {
			promotedSync(in)
			in.Stored.DB.Generation = 4
			request(in, cluster.OpReload)
		}), is(func(s Reload) bool { return s.Config.Recovery == nil })},
		{"the recovery settings are removed at once without internal synchronous standbys", standby(func(in *Input) {
			promotedSync(in)
			db := in.Data.DBs["db2"]
			db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys = nil, []string{conf.FakeStandby}
			in.Stored.DB.Generation = 4
		}), is(func(s Reload) bool { return s.Config.Recovery == nil })},
		{
			"a master that was not just promoted removes the recovery settings at once",
			standby(func(in *Input) { promotedAsync(in); in.Stored.Promotion.DB = "" }),
			is[Reload](),
		},
		{
			"an asynchronous master removes the recovery settings after recording its generation",
			standby(func(in *Input) { promotedAsync(in); in.Stored.DB.Generation = 4 }),
			is(func(s Reload) bool { return s.Config.Recovery == nil }),
		},
		{"other changes are applied before a promoted master records its generation", standby(func(in *Input) {
			promotedAsync(in)
			in.Data.DBs["db2"].Spec.PGParameters = map[string]string{"work_mem": "8MB"}
		}), is(func(s Reload) bool { return s.Config.Parameters["work_mem"] == "8MB" })},
		{
			"the followers' slots are created with the promotion",
			standby(func(in *Input) { elect(in); in.Data.DBs["db2"].Spec.Followers = []string{"db3"} }),
			is(func(s Promote) bool {
				return slices.Equal(s.Slots.Create, []string{"stolon_db3"})
			}),
		},
		{
			"the desired list is set after the promotion",
			standby(func(in *Input) { elect(in); in.Observed.Primary = true; in.Observed.StandbySignal = false }),
			is(func(s Reload) bool {
				isPrimary := s.Mode == conf.Primary && s.Config.Recovery == nil
				return isPrimary && s.Config.Parameters[conf.SyncStandbyNames] == "stolon_db3" && !s.NeedsProof
			}),
		},
		{
			"a list after an empty one needs a checkpoint",
			master(func(in *Input) { in.State.Applied.Parameters[conf.SyncStandbyNames] = "" }),
			is(func(s Reload) bool { return s.NeedsProof }),
		},
		{
			"a list after a non-empty one needs no checkpoint",
			master(func(in *Input) { in.State.Applied.Parameters[conf.SyncStandbyNames] = "stolon_db9" }),
			is(func(s Reload) bool { return !s.NeedsProof }),
		},
		{
			"an unconfirmed list is reloaded again",
			master(func(in *Input) { in.State.Applied = in.State.Applied.WhileChangingSyncList("stolon_db9") }),
			is(func(s Reload) bool { return !s.NeedsProof }),
		},
		{
			"an unconfirmed change to an empty list needs a checkpoint",
			master(func(in *Input) { in.State.Applied = in.State.Applied.WhileChangingSyncList("") }),
			is(func(s Reload) bool { return s.NeedsProof }),
		},
		{"an unconfirmed change from an empty list needs a checkpoint", master(func(in *Input) {
			in.State.Applied.Parameters[conf.SyncStandbyNames] = ""
			in.State.Applied = in.State.Applied.WhileChangingSyncList(db2Name)
		}), is(func(s Reload) bool { return s.NeedsProof })},
		{
			"an empty list needs no checkpoint",
			master(func(in *Input) { in.Data.DBs["db1"].Spec.SynchronousStandbys = nil }),
			is(func(s Reload) bool { return !s.NeedsProof && s.Config.Parameters[conf.SyncStandbyNames] == "" }),
		},
		{"the timeline target of the running instance stays", standby(func(in *Input) {
			elect(in)
			in.Observed.Primary = true
			in.Observed.StandbySignal = false
			setTargetTimeline(in, "latest")
		}), is(func(s Reload) bool { return s.Config.Parameters["recovery_target_timeline"] == "latest" })},
		{
			"a generation is recorded last",
			master(func(in *Input) { in.Data.DBs["db1"].Generation = 6 }),
			is(func(s RecordGeneration) bool { return s.Generation == 6 }),
		},
		{"a generation is not recorded before its list is in effect", master(func(in *Input) {
			in.Data.DBs["db1"].Generation = 6
			in.Data.DBs["db1"].Spec.SynchronousStandbys = []string{"db3"}
		}), is[Reload]()},
	})
}

func TestOnlyElectedMasterAwaitsRoute(t *testing.T) {
	data := func(master, routed string) *cluster.ClusterData {
		return &cluster.ClusterData{
			Cluster: &cluster.Cluster{Status: cluster.ClusterStatus{Master: master}},
			Proxy:   &cluster.Proxy{Spec: cluster.ProxySpec{MasterDBUID: routed}},
			DBs: map[string]*cluster.DB{
				"own":   {UID: "own", Spec: &cluster.DBSpec{KeeperUID: "keeper0"}},
				"other": {UID: "other", Spec: &cluster.DBSpec{KeeperUID: "keeper1"}},
			},
		}
	}
	for _, c := range []struct {
		name string
		data *cluster.ClusterData
		want bool
	}{
		{"elected", data("own", ""), true},
		{"routed", data("own", "own"), false},
		{"replaced", data("other", ""), false},
		{"no master", data("", ""), false},
		{"no cluster data", nil, false},
	} {
		if got := awaitsRoute(c.data, "keeper0"); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

func TestPhasesOfPromotion(t *testing.T) {
	in := standby(elect)
	in.Records.LeaderRuns017 = true
	in.DB().Spec.Followers = []string{"db3"}
	in.State.Applied.Parameters[conf.ArchiveCommand] = "cp"
	completed := func(phase PromotionPhase) func() {
		return func() { in.State = Apply(in.State, PromotionAdvanced(in.DB(), phase)) }
	}

	for i, tt := range []struct {
		before func()
		want   PromotionPhase
	}{
		{func() {}, AwaitLastWAL},
		{func() { in.Records.LeaderRuns017 = false }, CreateSlots},
		{func() { in.Records.LeaderRuns017, in.Observed.ReceiverUp = true, false }, CreateSlots},
		{func() { in.Observed.ReceiverUp = true }, AwaitLastWAL},
		{completed(AwaitLastWAL), CreateSlots},
		{completed(CreateSlots), CatchUp},
		{completed(CatchUp), SuspendArchiving},
		{func() { in.State = Apply(in.State, ArchivingSuspended) }, Replay},
		{func() { ReplayTargetFound(in.DB(), ReplayTarget{Timeline: 2, Position: 200})(&in.State) }, Replay},
		{func() { in.Observed.TimelineID, in.Observed.Replayed = 1, 200 }, Replay},
		{func() { in.Observed.TimelineID, in.Observed.Replayed = 2, 199 }, Replay},
		{func() { in.Observed.Replayed = 200 }, CreateTimeline},
		{func() { in.DB().Generation++ }, AwaitLastWAL},
	} {
		tt.before()
		if got, _ := Next(in).(Promote); got.Phase != tt.want {
			t.Fatalf("row %d: got phase %d, want %d", i, got.Phase, tt.want)
		}
	}
}

// The standby has replayed timeline 2, and has a history file from its upstream (protocol.md K22).
func TestStandbyIsRestartedIfItHasNotReachedItsTargetTimeline(t *testing.T) {
	replayed := func(historyFile uint64, edit func(*Input)) Input {
		in := standby(elect)
		in.Observed.TimelineID, in.Observed.Replayed, in.Observed.LaterHistoryFile = 2, 200, historyFile
		edit(&in)
		PromotionAdvanced(in.DB(), CatchUp)(&in.State)
		ReplayTargetFound(in.DB(), ReplayTarget{Timeline: 2, Position: 200})(&in.State)
		return in
	}
	running := func(*Input) {}
	paused := func(in *Input) { in.PauseID = "pause1" }
	restarted := func(in *Input) {
		run, _ := RunOf(startMaster(*in, in.DB()))
		Started(run, in.Now)(&in.State)
	}
	isPromoted := is(func(s Promote) bool { return s.Phase == CreateTimeline })

	checkNext(t, []nextCase{
		{"the file is that of its own timeline", replayed(2, running), isPromoted},
		{"the file is that of a later timeline", replayed(3, running), is[Stop]()},
		{"a pause prevents the restart, but not the promotion", replayed(3, paused), isPromoted},
		{"one restart is enough", replayed(3, restarted), isPromoted},
	})
}

// A standby that crashes for lack of a segment must ask its peers again, but the fetch may also cause the crash.
func TestCatchUpIsRepeatedAfterTheFirstCrash(t *testing.T) {
	in := standby(elect)
	for i, want := range []PromotionPhase{CatchUp, Replay} {
		caughtUp := Apply(in.State, PromotionAdvanced(in.DB(), CatchUp))
		in.State.Promotion = Apply(caughtUp, Inspected{}.Record).Promotion // the instance is down
		if got, _ := Next(in).(Promote); got.Phase != want {
			t.Errorf("after crash %d: got phase %d, want %d", i+1, got.Phase, want)
		}
	}
}

// protocol.md K21.
func TestStuckReplayIsEndedOnlyIfItIsNeeded(t *testing.T) {
	stuck := func(edits ...func(*Input)) Input {
		return standby(func(in *Input) {
			in.Observed.Queried, in.Observed.ReplayStuck = false, true
			for _, edit := range edits {
				edit(in)
			}
		})
	}
	healthy := func(in *Input) { in.Data.Master().Status.Healthy = true }
	unlisted := func(in *Input) { in.Data.Master().Spec.SynchronousStandbys, in.Data.Master().Spec.Followers = nil, nil }
	failed := func(in *Input) { in.Data.Master().Status.Healthy = false }

	checkNext(t, []nextCase{
		{"nothing waits", stuck(healthy, unlisted), is[Wait]()},
		{"commits wait", stuck(healthy), is[Stop]()},
		{"the master has failed", stuck(healthy, unlisted, failed), is[Stop]()},
		{"it is elected", stuck(elect), is[Stop]()},
		{"the cluster is paused", stuck(elect, func(in *Input) { in.PauseID = "1" }), is[Wait]()},
	})
}

func TestStandbyThatAwaitsASnapshot(t *testing.T) {
	awaiting := func(edit func(*Input)) Input {
		return standby(func(in *Input) {
			in.Observed.Queried, in.Observed.LoginsBlocked = false, true
			in.Observed.Slots = nil
			edit(in)
		})
	}

	checkNext(t, []nextCase{
		{"it waits", awaiting(func(*Input) {}), is[Wait]()},
		{"it records its generation", awaiting(func(in *Input) { in.DB().Generation++ }), is[RecordGeneration]()},
		{"it is promoted without a query", awaiting(elect), is(func(s Promote) bool {
			return len(s.Peers) == 0 && s.Slots.IsEmpty()
		})},
		{
			"it is not promoted before recovery has reached its last segment",
			awaiting(func(in *Input) { elect(in); in.Observed.Recovering = true }),
			is[Wait](),
		},
		{
			"it is restarted if its list is unknown",
			awaiting(func(in *Input) { elect(in); in.State.Applied = nil }),
			is[Stop](),
		},
	})
}
