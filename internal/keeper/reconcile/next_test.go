package reconcile

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// See protocol.md K2, K3, K27.
func TestNextChecksItsAssignment(t *testing.T) {
	checkNext(t, []nextCase{
		{"a converged master needs nothing", masterInput(), is[Done]()},
		{"a converged standby needs nothing", standbyInput(), is[Done]()},
		{"without cluster data nothing is touched", master(func(in *Input) { in.Data = nil }), is[Idle]()},
		{
			"an unregistered keeper touches nothing",
			master(func(in *Input) { delete(in.Data.Keepers, "keeper1") }),
			is[Idle](),
		},
		{"without a db the instance is stopped", master(func(in *Input) { delete(in.Data.DBs, "db1") }), is[Stop]()},
		{
			"without a db a stopped instance stays so",
			master(func(in *Input) { delete(in.Data.DBs, "db1"); down(in) }),
			is[Idle](),
		},

		// K27
		{
			"an older generation is not applied",
			master(func(in *Input) { in.Stored.DB.Generation = 6; in.State.Applied = nil }),
			is(func(s Refuse) bool {
				return strings.HasPrefix(s.String(), "the store holds generation 5")
			}),
		},
		{
			"an older generation starts nothing",
			master(func(in *Input) { in.Stored.DB.Generation = 6; down(in) }),
			is[Refuse](),
		},

		{"a primary that is newer than the cluster data is left running", master(func(in *Input) {
			in.Stored.DB = state.DB{UID: "db7", Generation: 4}
			in.Process.BootUUID = "new"
			delete(in.Data.DBs, "db1")
			elect(in)
			setTimeline(in, 2)
		}), is(func(s Refuse) bool { return strings.Contains(s.String(), "stolonctl init --patch '{") })},
		{
			"a primary with a newer generation than the store's is left running",
			master(func(in *Input) { in.Process.BootUUID = "new"; elect(in); in.Stored.DB.Generation = 6 }),
			is[Refuse](),
		},
		{"a newer primary of a previous cluster is stopped", master(func(in *Input) {
			in.Stored.DB, in.Stored.Origin.ClusterUID = state.DB{UID: "db7", Generation: 4}, "old"
			delete(in.Data.DBs, "db1")
			elect(in)
			setTimeline(in, 2)
		}), is[Stop]()},
		{"a newer primary of another system is stopped", master(func(in *Input) {
			in.Stored.DB = state.DB{UID: "db7", Generation: 4}
			delete(in.Data.DBs, "db1")
			elect(in)
			setTimeline(in, 2)
			in.Observed.SystemID = "8"
		}), is[Stop]()},
		{"a replaced primary whose db was removed is stopped", master(func(in *Input) {
			in.Stored.DB = state.DB{UID: "db7", Generation: 4}
			delete(in.Data.DBs, "db1")
			elect(in)
		}), is[Stop]()},

		// K3
		{
			"nothing is started before the process is registered",
			master(func(in *Input) { down(in); in.Process.BootUUID = "new"; in.Process.Registered = false }),
			is[Idle](),
		},
		{
			"an adopted primary is left alone until the process is registered",
			master(func(in *Input) { in.Process.BootUUID = "new"; in.Process.Registered = false; in.State.Applied = nil }),
			is[Idle](),
		},
		{
			"an adopted primary that was replaced is stopped at once",
			master(func(in *Input) { in.Process.BootUUID = "new"; in.Process.Registered = false; elect(in) }),
			is[Stop](),
		},
		{"a replaced primary that does not answer is stopped too", master(func(in *Input) {
			in.Process.BootUUID = "new"
			in.Process.Registered = false
			elect(in)
			in.Observed.Queried, in.Observed.Primary = false, false
		}), is[Stop]()},
		{
			"an adopted standby is left alone until the process is registered",
			standby(func(in *Input) { in.Process.BootUUID = "new"; in.Process.Registered = false }),
			is[Idle](),
		},
		{
			"an old master stays down until the process is registered",
			master(func(in *Input) { in.Process.BootUUID = "new"; in.Process.Registered = false; elect(in); down(in) }),
			is[Idle](),
		},
		{"the sample takes precedence over standby.signal", master(func(in *Input) {
			in.Process.BootUUID, in.Process.Registered = "new", false
			elect(in)
			in.Observed.Primary = false
		}), is[Idle]()},
		{"a duplicate keeper uid stops the instance", master(func(in *Input) { in.Process.BootUUID = "new" }), is[Stop]()},
		{
			"a duplicate keeper uid keeps the instance stopped",
			master(func(in *Input) { in.Process.BootUUID = "new"; down(in) }),
			is[Refuse](),
		},
		{
			"an adopted instance is reloaded, not restarted",
			master(func(in *Input) { in.State.Applied = nil }),
			is(func(s Reload) bool { return s.NeedsProof && s.Mode == conf.Primary }),
		},
	})
}

func TestReplacedOrUnregisteredDBNeverStartsAsPrimary(t *testing.T) {
	// Try every combination of observations.
	for bits := range 1 << 7 {
		in := masterInput()
		bit := func(n int) bool { return bits>>n&1 == 1 }
		in.Observed.Running = bit(0)
		in.Observed.Queried = bit(0) && bit(1)
		in.Observed.StandbySignal = bit(2)
		in.Observed.Primary = in.Observed.Queried && bit(3)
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
		if is[Promote]().matches(got) || starts && start.Mode == conf.Primary {
			t.Errorf("bits %07b: %T as %s", bits, got, start.Mode)
		}
	}
}

func TestNextDoesNotModifyItsInput(t *testing.T) {
	in := standbyInput()
	elect(&in)
	setTargetTimeline(&in, "latest")
	in.State.Applied.Parameters["x"] = "y"
	before, params := in.Data.Clone(), maps.Clone(in.State.Applied.Parameters)
	Next(in)
	if !slices.Equal(cluster.SortedKeys(before.DBs), cluster.SortedKeys(in.Data.DBs)) ||
		!maps.Equal(params, in.State.Applied.Parameters) {
		t.Error("Next changed its input")
	}
	if before.DBs["db1"].Status.XLogPos != in.Data.DBs["db1"].Status.XLogPos {
		t.Error("Next changed the cluster data")
	}
}

func TestPauseRestrictsSteps(t *testing.T) {
	restartDue := func(in *Input) {
		on := true
		in.Data.Cluster.Spec.AutomaticPgRestart, in.Observed.PendingRestart = &on, true
		in.Data.DBs["db2"].Status.CurrentGeneration = in.Data.DBs["db2"].Generation
	}
	for name, tt := range map[string]struct {
		in     func() Input
		edit   func(*Input)
		before string // without the pause
		want   string
	}{
		"converged":          {masterInput, func(*Input) {}, kind(Done{}), kind(Done{})},
		"the master is down": {masterInput, down, kind(Start{}), kind(Idle{})},
		"stopped by this keeper": {
			masterInput, func(in *Input) { down(in); in.State.StopCause = StoppedByStep }, kind(Start{}), kind(Start{}),
		},
		"another db is the master": {masterInput, elect, kind(Stop{}), kind(Idle{})},
		"the shutdown for a switchover hangs": {masterInput, func(in *Input) { in.State.StopCause = StoppedForSwitchover },
			kind(Stop{}), kind(Stop{})},
		"elected before the pause": {standbyInput, elect, kind(Promote{}), kind(Promote{})},
		"resync": {
			masterInput, func(in *Input) { assignResync(in); setWALEnd(in, 100) }, kind(Resync{}), kind(Idle{}),
		},
		"another list of synchronous standbys": {
			masterInput, func(in *Input) { setActiveList(in, "stolon_db9") }, kind(Reload{}), kind(Reload{}),
		},
		"a new generation": {
			masterInput,
			func(in *Input) { in.Stored.DB.Generation-- },
			kind(RecordGeneration{}),
			kind(RecordGeneration{}),
		},
		"a restart is due": {masterInput, restartDue, kind(Restart{}), kind(Done{})},
		"a switchover": {masterInput, func(in *Input) { in.Switchover = handingOver(in.Data.DBs["db1"], cluster.Stopping) },
			kind(StopForSwitchover{}), kind(Idle{})},
	} {
		in := tt.in()
		tt.edit(&in)
		if got := kind(Next(in)); got != tt.before {
			t.Errorf("%s: %s without a pause, want %s", name, got, tt.before)
		}
		in.PauseID = "pause1"
		if got := kind(Next(in)); got != tt.want {
			t.Errorf("%s: %s while paused, want %s", name, got, tt.want)
		}
	}
}

func TestStopMethod(t *testing.T) {
	stopsWith := func(method StopMethod) matcher { return is(func(s Stop) bool { return s.Method == method }) }
	checkNext(t, []nextCase{
		{"a replaced master doesn't archive", master(elect), stopsWith(StopWithoutArchiving)},
		{
			"the data of a previous cluster is archived",
			master(func(in *Input) { assignInit(in); in.Observed.Running = true }),
			stopsWith(StopAfterArchiving),
		},
		{
			"the shutdown of an aborted switchover is finished",
			master(func(in *Input) { in.State.StopCause = StoppedForSwitchover }),
			stopsWith(FinishShutdown),
		},
	})
}
