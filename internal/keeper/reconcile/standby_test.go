package reconcile

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// See protocol.md K4.
func TestNextParksReplacedMaster(t *testing.T) {
	checkNext(t, []nextCase{
		{"a running master that was replaced is stopped", master(elect), is[Stop]()},
		{"a replaced master is parked", master(func(in *Input) { elect(in); down(in) }), is(func(s Start) bool {
			return isParked(s.Run) && s.Config.Recovery.Parameters()["restore_command"] == ""
		})},
		{
			"a parked master retries WAL retrieval slowly",
			master(func(in *Input) { elect(in); down(in) }),
			is(func(s Start) bool { return s.Config.Parameters[conf.RetryInterval] == conf.SlowRetry }),
		},
		{"a long-disconnected standby retries WAL retrieval slowly", standby(func(in *Input) {
			in.Data.DBs["db1"].Status.Healthy = false
			in.State.NoReceiverSince = in.Now.Add(-2 * noReceiverTimeout)
		}), is(func(s Reload) bool {
			return s.Config.Parameters[conf.RetryInterval] == conf.SlowRetry
		})},
		{"a long-disconnected standby of a healthy master retries normally", standby(func(in *Input) {
			in.Data.DBs["db1"].Status.Healthy = true
			in.State.NoReceiverSince = in.Now.Add(-2 * noReceiverTimeout)
		}), is[Done]()},
		{"a parked master that is elected again is promoted", master(func(in *Input) {
			in.Observed.Primary = false
			in.Observed.StandbySignal = true
			setApplied(in, conf.Parked, false)
		}), is[Promote]()},
	})
}

// See protocol.md K7.
func TestNextKeepsTimelinesApart(t *testing.T) {
	checkNext(t, []nextCase{
		{"a created timeline is registered before the generation is recorded", master(func(in *Input) {
			in.Data.DBs["db1"].Generation = 6
			in.Stored.Promotion.DB = "db1"
			setTimeline(in, 2)
		}), is[RegisterTimeline]()},
		{
			"a timeline that a keeper of 0.17 created is registered",
			master(func(in *Input) { setTimeline(in, 2) }),
			is[RegisterTimeline](),
		},
		{"a timeline is registered once", master(func(in *Input) {
			in.Stored.Promotion.DB = "db1"
			in.State.RegisteredTimeline = 2
			setTimeline(in, 2)
		}), is[Done]()},
		{
			"a standby without a previous source ignores an ambiguous timeline",
			standby(func(in *Input) { in.Stored.Followed.DB = ""; in.Records.AmbiguousTimeline = true }),
			is[Done](),
		},
		{"a replaced master is parked regardless of its followConfig", master(func(in *Input) {
			elect(in)
			down(in)
			in.Data.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}
			in.Stored.Followed.DB, in.Records.AmbiguousTimeline = "db0", true
		}), is(func(s Start) bool { return s.Mode == conf.Parked })},
		{
			"a standby that may still receive another history is stopped first",
			standby(func(in *Input) { in.Stored.Followed.DB = "db0"; in.Records.AmbiguousTimeline = true }),
			is[Stop](),
		},
		{"a standby with an unknown configuration is stopped before an ambiguous timeline", standby(func(in *Input) {
			in.Stored.Followed.DB = "db0"
			in.Records.AmbiguousTimeline = true
			in.State.Applied = nil
		}), is[Stop]()},
		{"a standby without recovery settings is stopped before an ambiguous timeline", standby(func(in *Input) {
			in.Stored.Followed.DB = "db0"
			in.Records.AmbiguousTimeline = true
			in.State.Applied.Recovery = nil
		}), is[Stop]()},
		{
			"a stopped standby is started without a source before an ambiguous timeline",
			standby(func(in *Input) { in.Stored.Followed.DB = "db0"; in.Records.AmbiguousTimeline = true; down(in) }),
			is(func(s Start) bool {
				return s.Mode == conf.Standby && s.Config.Recovery.PrimaryConninfo == "" &&
					s.Config.Recovery.TargetTimeline == "latest"
			}),
		},
		{
			"an isolated standby waits until its timeline is known",
			standby(func(in *Input) { runIsolated(in); forgetWALEnd(in) }),
			is[Wait](),
		},
		{
			"an isolated standby on an ambiguous timeline needs a resync",
			standby(runIsolated),
			is(func(s Refuse) bool { return s.NeedsResync }),
		},
		{
			"an isolated standby whose end is not found needs a resync",
			standby(func(in *Input) { runIsolated(in); failRecovery(in) }),
			is(func(s Refuse) bool { return s.NeedsResync }),
		},
		{
			"an isolated standby on an unambiguous timeline follows the new db",
			standby(func(in *Input) { runIsolated(in); in.Records.AmbiguousTimeline = false }),
			is(func(s Reload) bool { return s.Config.Recovery.PrimaryConninfo != "" }),
		},
		{
			"an ambiguous timeline doesn't matter while the same db is followed",
			standby(func(in *Input) { in.Records.AmbiguousTimeline = true }),
			is[Done](),
		},
	})
}

func TestNextConfiguresStandby(t *testing.T) {
	checkNext(t, []nextCase{
		{
			"a changed address causes a reload",
			standby(func(in *Input) { in.Data.DBs["db1"].Status.ListenAddress = "host9" }),
			is(func(s Reload) bool {
				return strings.Contains(s.Config.Recovery.PrimaryConninfo, "host9") && s.String() == "primary_conninfo"
			}),
		},
		{
			"changed pgHBA lines cause a reload",
			standby(func(in *Input) { in.Data.DBs["db2"].Spec.PGHBA = []string{"host a"} }),
			is(func(s Reload) bool { return s.String() == "pg_hba" }),
		},
		{
			"a requested reload is executed without a change",
			standby(func(in *Input) { request(in, cluster.OpReload) }),
			is(func(s Reload) bool { return s.Requested }),
		},
		{
			"a requested reload waits until the instance answers",
			standby(func(in *Input) { request(in, cluster.OpReload); in.Observed.Queried = false }),
			is[Wait](),
		},
		{"a standby that doesn't answer is waited for", standby(func(in *Input) { in.Observed.Queried = false }), is[Wait]()},
		{"a formerly promoted standby is reloaded for a changed address", standby(func(in *Input) {
			async(in)
			setApplied(in, conf.Standby, false)
			in.Stored.Promotion.DB = "db2"
			in.Data.DBs["db2"].Generation = 4
			in.Data.DBs["db1"].Status.ListenAddress = "host9"
		}), is[Reload]()},
		{
			"a standby names no database unless it synchronizes slots",
			standby(down),
			is(func(s Start) bool { return !strings.Contains(s.Config.Recovery.PrimaryConninfo, "dbname") }),
		},
		{
			"a standby that doesn't answer is reloaded for a new master",
			standby(func(in *Input) { in.Data.DBs["db1"].Status.ListenAddress = "host9"; in.Observed.Queried = false }),
			is[Reload](),
		},
		{
			"an unconfirmed reload is not repeated while the standby doesn't answer",
			standby(func(in *Input) { in.State.Applied.ListState, in.Observed.Queried = conf.ListUnknown, false }),
			is[Wait](),
		},
		{
			"an unconfirmed reload is repeated when the standby answers",
			standby(func(in *Input) { in.State.Applied.ListState = conf.ListUnknown }),
			is[Reload](),
		},
		{"an unconfirmed reload is repeated for a further change", standby(func(in *Input) {
			in.State.Applied.ListState = conf.ListUnknown
			in.Observed.Queried = false
			in.Data.DBs["db1"].Status.ListenAddress = "host9"
		}), is[Reload]()},
		{
			"a standby whose followed db is gone is left alone",
			standby(func(in *Input) { delete(in.Data.DBs, "db1") }),
			is[Refuse](),
		},
		{
			"a standby whose master has no address is left alone",
			standby(func(in *Input) { in.Data.DBs["db1"].Status.ListenAddress = "" }),
			is[Refuse](),
		},
		{
			"a stopped standby is started although its followed db is gone",
			standby(func(in *Input) { delete(in.Data.DBs, "db1"); down(in) }),
			is[Start](),
		},
		{"a stopped standby is started without a followConfig", standby(func(in *Input) {
			in.Data.DBs["db2"].Spec.FollowConfig = nil
			in.Stored.Followed.DB = "db0"
			in.Records.AmbiguousTimeline = true
			down(in)
		}), is[Start]()},
		{"a manually promoted standby is stopped", standby(func(in *Input) {
			in.Observed.Primary = true
			in.Observed.StandbySignal = false
			setTimeline(in, 2)
		}), is[Stop]()},
		{"a standby that was promoted manually at its first start needs a resync", standby(func(in *Input) {
			down(in)
			in.Observed.StandbySignal = false
			in.Stored.Followed.Standby = true
			in.Stored.DB.Generation = 0
		}), is(func(s Refuse) bool { return s.NeedsResync })},
		{"a manually promoted standby whose db was removed is stopped", standby(func(in *Input) {
			in.Observed.Primary = true
			in.Observed.StandbySignal = false
			setTimeline(in, 2)
			in.Stored.Followed.Standby = true
			delete(in.Data.DBs, "db2")
		}), is[Stop]()},
		{
			"a stopped, manually promoted standby needs a resync",
			standby(func(in *Input) { down(in); in.Observed.StandbySignal, in.Stored.Followed.Standby = false, true }),
			is(func(s Refuse) bool { return s.NeedsResync }),
		},
		{"a manually promoted parked master needs a resync", master(func(in *Input) {
			elect(in)
			down(in)
			in.Stored.Followed.Standby = true
		}), is(func(s Refuse) bool { return s.NeedsResync })},
		{
			"a base backup that was never started is started as a standby",
			standby(func(in *Input) { down(in); in.Observed.StandbySignal, in.Stored.DB.Generation = false, 0 }),
			is[Start](),
		},
		{
			"a master's data is not started as a standby",
			standby(func(in *Input) { down(in); in.Observed.StandbySignal = false }),
			is[Refuse](),
		},
	})
}

func TestStoppingKeeperDoesNotStartReplacedMaster(t *testing.T) {
	in := masterInput()
	down(&in)
	in.Process.ShuttingDown = true
	if step := Next(in); reflect.TypeOf(step) != reflect.TypeFor[Start]() {
		t.Errorf("after a failed switchover the step is %T, want Start", step)
	}

	in.Data.Cluster.Status.Master = "db2"
	if step := Next(in); !step.Why().Equal(Because("the keeper is stopping, so PostgreSQL is not started")) {
		t.Errorf("after another master was elected the step is %T (%s), want Idle", step, step.Why())
	}
}

func TestMasterStaysDownForAMomentAfterASwitchover(t *testing.T) {
	for _, tt := range []struct {
		since            time.Duration
		successorHealthy bool
		wantStart        bool
	}{{time.Second, true, false}, {time.Second, false, true}, {successorTimeout, true, true}} {
		in := masterInput()
		down(&in)
		in.Data.Cluster.Status.Master = "db2"
		in.Data.Master().Status.Healthy = tt.successorHealthy
		in.State.SwitchedOverAt = 1
		in.Now = in.State.SwitchedOverAt.Add(tt.since)
		if _, starts := Next(in).(Start); starts != tt.wantStart {
			t.Errorf("%+v: the step is %T", tt, Next(in))
		}
	}
}

// See protocol.md C6.
func TestOnlyACrashedStandbyStartsWithoutTheStore(t *testing.T) {
	crash := func(in *Input) {
		down(in)
		in.State.Outage = Outage{Code: event.PostgresStartedAgain}
	}
	for name, tt := range map[string]struct {
		in   Input
		want bool
	}{
		"crashed standby":      {standby(crash), true},
		"new keeper process":   {standby(down), false},
		"unapplied generation": {standby(func(in *Input) { crash(in); in.DB().Generation++ }), false},
		"another upstream":     {standby(func(in *Input) { crash(in); in.Stored.Followed.DB = "other" }), false},
		"paused":               {standby(func(in *Input) { crash(in); in.PauseID = "p" }), false},
		"master":               {master(crash), false},
		"elected standby":      {master(func(in *Input) { crash(in); in.Observed.StandbySignal = true }), false},
	} {
		if got := WithoutStore(tt.in, Next(tt.in)); (got != nil) != tt.want {
			t.Errorf("%s: got the step %v, want one: %t", name, got, tt.want)
		}
	}
}
