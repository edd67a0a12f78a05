package reconcile

import (
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

func applyAll(s State, results ...Result) State {
	for _, result := range results {
		s = Apply(s, result)
	}
	return s
}

// inspected returns an inspection of db1's data.
func running(sampled bool) postgresql.Observation {
	return postgresql.Observation{Running: true, Queried: sampled}
}

func inspected(observed postgresql.Observation) Inspected {
	observed.Initialized = true
	return Inspected{Now: 100, Observed: observed, Stored: state.State{DB: state.DB{UID: "db1"}}}
}

// runWith returns a Run of a primary with the given parameters.
func runWith(params map[string]string) Run {
	db := &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{PGParameters: params}}
	return Run{DB: db, Mode: conf.Primary, Config: conf.Config{Parameters: params}}
}

func TestLifecycle(t *testing.T) {
	isDown, silent := inspected(postgresql.Observation{}).Record, inspected(running(false)).Record
	answers := inspected(running(true)).Record
	started := Started(runWith(nil), 0)
	down := inspected(postgresql.Observation{})
	initializing, unassigned, empty := down, down, down
	initializing.Stored.DB.Initializing = true
	unassigned.Stored.DB.UID = ""
	empty.Observed.Initialized = false
	shutDown := down
	shutDown.Observed.State = postgresql.ShutDown
	exiting := []Result{answers, StopBegun(StopForSwitchover{}, time.Time{}), Stopped, silent}

	tests := []struct {
		name         string
		results      []Result
		want         Lifecycle
		wantFailures int
		wantOutage   event.Code
	}{
		{"found down", []Result{isDown}, Down, 0, event.PostgresStarted},
		{"found down during an initialization", []Result{initializing.Record}, Down, 0, ""},
		{"found down without a db", []Result{unassigned.Record}, Down, 0, ""},
		{"found without data", []Result{empty.Record}, Down, 0, ""},
		{"found running", []Result{silent}, Running, 0, ""},
		{"started", []Result{started}, Launched, 0, ""},
		{"starting", []Result{started, silent, silent}, Starting, 0, ""},
		{"answers", []Result{started, silent, answers}, Running, 0, ""},
		{"exits before an inspection", []Result{started, isDown}, Down, 1, ""},
		{"exits while starting", []Result{started, silent, isDown, isDown}, Down, 1, event.PostgresStartedAgain},
		{"exits after it has answered", []Result{started, answers, isDown}, Down, 0, event.PostgresStartedAgain},
		{"stopped by the keeper", []Result{answers, StopBegun(Stop{}, time.Time{}), Stopped, isDown}, Down, 0, ""},
		{"exits late in a switchover", append(exiting, shutDown.Record), Down, 0, ""},
		{"crashes in a switchover", append(exiting, isDown), Down, 0, event.PostgresStartedAgain},
		{"restarted", []Result{answers, StopBegun(Restart{}, time.Time{}), isDown}, Down, 0, event.PostgresRestarted},
		{"an answer resets the failures", []Result{StartFailed("", nil), started, answers}, Running, 0, ""},
		{"failures add up", []Result{StartFailed("", nil), DataUnreadable}, Uninspected, 2, ""},
		{"a pause resets the failures", []Result{StartFailed("", nil), DataUnreadableInPause}, Uninspected, 0, ""},
	}
	for _, tt := range tests {
		got := applyAll(State{}, tt.results...)
		if got.Lifecycle != tt.want || got.StartFailures.Count != tt.wantFailures || got.Outage.Code != tt.wantOutage {
			t.Errorf("%s: got lifecycle %d, %d failures, outage %q; want %d, %d, %q", tt.name,
				got.Lifecycle, got.StartFailures.Count, got.Outage.Code, tt.want, tt.wantFailures, tt.wantOutage)
		}
		if got.Lifecycle == Down && got.Applied != nil {
			t.Errorf("%s: an instance that is down has an applied configuration", tt.name)
		}
	}
}

func TestUserLockoutIsRestoredForItsDB(t *testing.T) {
	tests := []struct {
		closedFor, db string
		want          bool
	}{{"db1", "db1", true}, {"db0", "db1", false}, {"", "", false}}
	for _, tt := range tests {
		s := NewState(state.State{DB: state.DB{UID: tt.db}, LockedOutDB: tt.closedFor}, true)
		if got := Apply(s, inspected(postgresql.Observation{}).Record).UsersLockedOut; got != tt.want {
			t.Errorf("closed for %q with db %q: UsersLockedOut = %t, want %t", tt.closedFor, tt.db, got, tt.want)
		}
	}
}

func TestRevertedParametersAreRetriedOnlyIfKeeperFindsInstanceDown(t *testing.T) {
	run := runWith(map[string]string{"shared_buffers": "9TB"})
	s := applyAll(State{},
		PendingRestartListed(run.DB, map[string]string{"shared_buffers": "1GB"}), StartFailed("", &run))

	for _, running := range []bool{true, false} {
		reverted := NewState(state.State{LastGood: s.LastGood}, running).LastGood.Reverted(run.DB)
		if (len(reverted) > 0) != running {
			t.Errorf("running %t: reverted parameters = %v", running, reverted)
		}
	}
}

func TestStopCause(t *testing.T) {
	stopping, handingOver := StopBegun(Stop{}, time.Time{}), StopBegun(StopForSwitchover{}, time.Time{})
	tests := []struct {
		name    string
		results []Result
		want    StopCause
	}{
		{"stop", []Result{stopping, Stopped}, StoppedByStep},
		{"switchover", []Result{stopping, handingOver}, StoppedForSwitchover},
		{"stop after a switchover", []Result{handingOver, stopping}, StoppedForSwitchover},
		{"failed start", []Result{stopping, StartFailed("", nil)}, StoppedByStep},
		{"start", []Result{handingOver, Started(runWith(nil), 0)}, NotStopped},
	}
	for _, tt := range tests {
		if got := applyAll(State{}, tt.results...).StopCause; got != tt.want {
			t.Errorf("%s: StopCause = %d, want %d", tt.name, got, tt.want)
		}
	}
}

func TestRestartPhase(t *testing.T) {
	run, changed := runWith(map[string]string{"a": "1"}), runWith(map[string]string{"a": "2"})
	restarting, started := StopBegun(Restart{}, time.Time{}), Started(run, 0)
	tests := []struct {
		name    string
		results []Result
		want    RestartPhase
	}{
		{"start", []Result{started}, NotRestarted},
		{"stopped for a restart", []Result{restarting}, RestartInProgress},
		{"restarted", []Result{restarting, started}, RestartComplete},
		{"restarted again", []Result{restarting, started, restarting}, RestartComplete},
		{"reload without a change", []Result{restarting, started, ReloadBegun(run)}, RestartComplete},
		{"changed parameter", []Result{restarting, started, ReloadBegun(changed)}, NotRestarted},
		{"unknown configuration", []Result{restarting, ReloadBegun(run)}, NotRestarted},
		{"unconfirmed list", []Result{restarting, started, ReloadSignaled(run), ReloadBegun(run)}, NotRestarted},
	}
	for _, tt := range tests {
		if got := applyAll(State{}, tt.results...).Restart; got != tt.want {
			t.Errorf("%s: Restart = %d, want %d", tt.name, got, tt.want)
		}
	}
}

func TestCanceledRestartLeavesOperationPending(t *testing.T) {
	op := cluster.Operation{ID: "op1", Kind: cluster.OpRestart}
	s := applyAll(State{}, DrainBegun, RestartAnnounced(Because("requested"), op))
	if !s.Results.Has(op) || s.Downtime.Reason == "" || !s.Downtime.Draining {
		t.Errorf("after the announcement: results %v, downtime %+v; want both", s.Results, s.Downtime)
	}
	if s = Apply(s, RestartCanceled(op)); s.Results.Has(op) || s.Downtime != (Downtime{}) {
		t.Errorf("after the cancellation: results %v, downtime %+v; want neither", s.Results, s.Downtime)
	}
	if s = Apply(State{}, RestartAnnounced(Reason{}, cluster.Operation{})); len(s.Results) != 0 {
		t.Errorf("results of an automatic restart = %v, want none", s.Results)
	}
}

func TestRefusalIsPublishedWhenRepeated(t *testing.T) {
	settled := func(step Step) Result { return Settled(masterInput(), step) }
	refused := settled(Refuse{Reason: dataMissing("db1", "keeper1")})
	other := settled(Refuse{Reason: dataMissing("db2", "keeper1")})
	forked := settled(Refuse{Reason: Because("cannot move from master role to standby role"), NeedsResync: true})
	tests := []struct {
		name          string
		results       []Result
		wantPublished bool
		wantForked    string
	}{
		{"once", []Result{refused}, false, ""},
		{"twice", []Result{refused, refused}, true, ""},
		{"with other arguments", []Result{refused, other}, false, ""},
		{"interrupted", []Result{refused, settled(Done{}), refused}, false, ""},
		{"a fork is published at once", []Result{forked}, false, "db1"},
		{"resolved", []Result{forked, forked, settled(Done{})}, false, ""},
	}
	for _, tt := range tests {
		got := applyAll(State{}, tt.results...).Refusal
		if (got.Problem != nil) != tt.wantPublished || got.NeedsResyncDB != tt.wantForked {
			t.Errorf("%s: got %+v, want published %t and forked %q", tt.name, got, tt.wantPublished, tt.wantForked)
		}
	}
}

func TestPauseIsAcknowledgedWhenNothingIsLeftToStart(t *testing.T) {
	tests := []struct {
		cause StopCause
		hasDB bool
		want  string
	}{{NotStopped, true, "pause1"}, {StoppedByStep, true, ""}, {StoppedByStep, false, "pause1"}}
	for _, tt := range tests {
		in := masterInput()
		in.PauseID = "pause1"
		if !tt.hasDB {
			delete(in.Data.DBs, "db1")
		}
		if got := Apply(State{StopCause: tt.cause}, Settled(in, Idle{})).AckedPauseID; got != tt.want {
			t.Errorf("cause %d, has a db %t: AckedPauseID = %q, want %q", tt.cause, tt.hasDB, got, tt.want)
		}
	}
}

func TestRejectedHBAIsRewritten(t *testing.T) {
	before := runWith(map[string]string{"work_mem": "8MB", conf.SyncStandbyNames: "old"})
	run := runWith(map[string]string{"work_mem": "8MBB", conf.SyncStandbyNames: "new"})
	run.DB.Spec.PGHBA = []string{"host a", "wrong"}
	run.Config.HBA = []string{"local", "host a", "wrong", "local"}
	s := Apply(State{}, Started(before, 0))

	got := Apply(s, HBAChecked(run, 3, ""))
	if !slices.Equal(got.Applied.HBA, run.Config.HBA) || got.Rejected.HBAIndex != 1 {
		t.Errorf("applied HBA = %q with %+v, want the written lines and index 1", got.Applied.HBA, got.Rejected)
	}

	if !reflect.DeepEqual(s, Apply(State{}, Started(before, 0))) || before.Config.Parameters["work_mem"] != "8MB" {
		t.Errorf("Apply modified its argument: %+v", s)
	}
}

func TestArchivingIsSuspendedUntilClientsAreRouted(t *testing.T) {
	in := masterInput()
	in.DB().Spec.PGParameters = map[string]string{"archive_mode": "on", "archive_command": "cp"}
	setApplied(&in, conf.Primary, false)
	run := Run{DB: in.DB(), Mode: conf.Primary, Config: in.State.Applied.Config}

	in.State = Apply(in.State, ArchivingSuspended)
	if step := Next(in); !is[Done]().matches(step) {
		t.Errorf("before the route: got %#v, want Done", step)
	}
	if written := PlanReload(in, Reload{Run: run}).Config.Parameters["archive_command"]; written != "" {
		t.Errorf("while suspended, a reload writes archive_command %q", written)
	}

	in.Data.Proxy.Spec.MasterDBUID = "db1"
	step, _ := Next(in).(Reload)
	if !step.ResumesArchiving {
		t.Fatalf("once routed: got %#v, want a reload that resumes archiving", Next(in))
	}
	in.State = Apply(in.State, ArchivingResumes)
	if written := PlanReload(in, step).Config.Parameters["archive_command"]; written == "" {
		t.Error("the reload that resumes archiving writes no archive_command")
	}
	if !is[Reload]().matches(Next(in)) {
		t.Errorf("after that reload has failed: got %#v, want another one", Next(in))
	}
}

func TestTimeouts(t *testing.T) {
	tests := []struct {
		name          string
		in            Input
		timeout       time.Duration
		before, after matcher
	}{
		{
			"zombie", master(func(in *Input) { down(in); in.State.Zombie = Zombie{PID: 7, Since: in.Now} }),
			ZombieTimeout, is[Wait](), is[Start](),
		},
		{
			"local recovery", standby(func(in *Input) { runIsolated(in); forgetWALEnd(in) }),
			LocalRecoveryTimeout + 1, is[Wait](), is[Refuse](),
		},
		{
			"disconnected standby",
			standby(func(in *Input) { in.Data.DBs["db1"].Status.Healthy, in.State.NoReceiverSince = false, in.Now }),
			noReceiverTimeout + 1, is[Done](), is[Reload](),
		},
	}
	for _, tt := range tests {
		in := tt.in
		in.Now = in.Now.Add(tt.timeout - 1)
		if got := Next(in); !tt.before.matches(got) {
			t.Errorf("%s: just before the timeout got %T, want %s", tt.name, got, tt.before.kind)
		}
		in.Now = in.Now.Add(1)
		if got := Next(in); !tt.after.matches(got) {
			t.Errorf("%s: at the timeout got %T, want %s", tt.name, got, tt.after.kind)
		}
	}
}

func TestCrashesOfAPrimaryAreCounted(t *testing.T) {
	incarnation := func(n int, answers bool) Result {
		observed := running(answers)
		observed.Primary, observed.SharedMemory = answers, strconv.Itoa(n)
		return inspected(observed).Record
	}
	primary := func(n int) Result { return incarnation(n, true) }
	recovering := func(n int) Result { return incarnation(n, false) }
	standby, killed := inspected(running(true)).Record, inspected(postgresql.Observation{}).Record
	clean := postgresql.DataDirStatus{State: postgresql.ShutDown}
	shutDown := inspected(postgresql.Observation{DataDirStatus: clean}).Record

	for name, tt := range map[string]struct {
		results    []Result
		want       int
		recovering bool
	}{
		"killed":                {[]Result{primary(1), killed, killed}, 1, true},
		"started again":         {[]Result{primary(1), killed, primary(2)}, 1, false},
		"restarted by itself":   {[]Result{primary(1), primary(1), primary(2), primary(3)}, 2, false},
		"recovers by itself":    {[]Result{primary(1), recovering(2), recovering(2)}, 1, true},
		"that recovery fails":   {[]Result{primary(1), recovering(2), killed}, 1, true},
		"does not answer":       {[]Result{primary(1), recovering(1)}, 0, false},
		"shut down":             {[]Result{primary(1), shutDown, primary(2)}, 0, false},
		"stopped by the keeper": {[]Result{primary(1), Stopped, killed}, 0, false},
		"standby":               {[]Result{standby, killed}, 0, false},
		"former primary":        {[]Result{primary(1), killed, standby}, 0, false},
	} {
		crashes := applyAll(State{}, tt.results...).Crashes
		if got := crashes.Recent(100); got != tt.want || crashes.RecoveringFromCrash != tt.recovering {
			t.Errorf("%s: %d crashes, recovering: %t; want %d, %t",
				name, got, crashes.RecoveringFromCrash, tt.want, tt.recovering)
		}
		if got := crashes.Recent(mono.Time(101 + cluster.Cooldown)); got != 0 {
			t.Errorf("%s: %d crashes after the cooldown, want 0", name, got)
		}
	}
}

func TestLostWALEndsTheStartsWithoutCountingAFailure(t *testing.T) {
	if got := Apply(State{}, MasterLostWAL("db1")).StartFailures; !got.AreFinal() || got.Count != 0 {
		t.Errorf("got %+v, want final failures with the count 0", got)
	}
}
