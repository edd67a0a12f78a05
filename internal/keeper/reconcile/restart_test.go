package reconcile

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

func TestNextRestartsUnreachableInstance(t *testing.T) {
	checkNext(t, []nextCase{
		{
			"an instance on another port is restarted",
			master(func(in *Input) { in.Observed.Address = "host1"; in.Observed.Port = "5431"; in.Observed.Queried = false }),
			is[Restart](),
		},
		{
			"an instance on another address is restarted regardless of its standbys",
			standby(func(in *Input) { in.Observed.Address, in.Observed.Port = "host0", "5432" }),
			is[Restart](),
		},
		{
			"an instance that only has sockets is restarted",
			master(func(in *Input) { in.Observed.Port, in.Process.Setup.AdvertiseAddress = "5432", "host1" }),
			is[Restart](),
		},
		{
			"an instance on the configured address is not restarted",
			master(func(in *Input) { in.Observed.Address, in.Observed.Port = "host1", "5432" }),
			is[Done](),
		},
		{"an instance on one of several configured addresses is not restarted", master(func(in *Input) {
			in.Observed.Address = "host1"
			in.Observed.Port = "5432"
			in.Process.Setup.ListenAddress = "host0, Host1"
			in.State.Applied.Config = in.Renderer(in.Data.DBs["db1"]).Render(conf.Primary, conf.AllUsers)
		}), is[Done]()},
		{"an instance on another port is restarted only once", master(func(in *Input) {
			in.Observed.Address = "host1"
			in.Observed.Port = "5431"
			in.State.Restart = RestartComplete
		}), is[Done]()},
		{"an instance on the advertised address is not restarted", master(func(in *Input) {
			in.Observed.Address = "host1"
			in.Observed.Port = "5432"
			in.Process.Setup.ListenAddress = "*"
			in.Process.Setup.AdvertiseAddress = "host1"
			in.State.Applied.Config = in.Renderer(in.Data.DBs["db1"]).Render(conf.Primary, conf.AllUsers)
		}), is[Done]()},
		{
			"an instance on a wildcard address is not restarted",
			master(func(in *Input) { in.Observed.Address, in.Observed.Port = "*", "5432" }),
			is[Done](),
		},
		{"an instance on another address is only reloaded during a pause", master(func(in *Input) {
			in.Observed.Address = "host0"
			in.Observed.Port = "5432"
			in.PauseID = "pause1"
			in.Data.DBs["db1"].Spec.SynchronousStandbys = nil
		}), is[Reload]()},
	})
}

func TestMasterRestartsInItsTurn(t *testing.T) {
	waiting := func(in *Input) { raiseLimit(in); in.Records.RestartNeedsTurn = true }
	checkNext(t, []nextCase{
		{"without the turn", master(waiting), is[Done]()},
		{"with it", master(func(in *Input) { waiting(in); in.Data.Cluster.Status.Restart.Turn = "db1" }), is[Restart]()},
	})
}

func TestNextRestartsForParameters(t *testing.T) {
	checkNext(t, []nextCase{
		{"a parked master restarts regardless of synchronous standbys", master(func(in *Input) {
			elect(in)
			in.Observed.Primary = false
			in.Observed.StandbySignal = true
			in.Observed.InSync = nil
			in.Observed.PendingRestart = true
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
			setApplied(in, conf.Parked, false)
		}), is[Restart]()},
		{
			"a pending restart waits for an operator",
			master(func(in *Input) { in.Observed.PendingRestart = true }),
			is[Done](),
		},
		{"a pending restart waits for the synchronous standbys", master(func(in *Input) {
			in.Observed.PendingRestart, in.Observed.InSync = true, nil
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is[Refuse]()},
		{"a postponed restart names the lagging standbys", master(func(in *Input) {
			in.Observed.PendingRestart, in.Observed.InSync = true, nil
			in.Data.DBs["db1"].Spec.SynchronousStandbys = []string{"db2", "gone"}
			setApplied(in, conf.Primary, false)
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is(func(s Refuse) bool { return strings.HasSuffix(s.String(), ": keeper keeper2, db gone") })},
		{"a postponed restart doesn't block the generation", master(func(in *Input) {
			in.Observed.PendingRestart = true
			in.Observed.InSync = nil
			in.Stored.DB.Generation = 4
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is[RecordGeneration]()},
		{"a pending restart is executed with automaticPgRestart", master(func(in *Input) {
			in.Observed.PendingRestart = true
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is[Restart]()},

		{"a standby restarts at once for a higher limit", standby(raiseLimit), is[Restart]()},
		{
			"a lower limit doesn't reach a standby before its master has it",
			standby(func(in *Input) { raiseLimit(in); lowerLimit(in, 200) }),
			is[RecordGeneration](),
		},
		{
			"a master gets a lower limit at once",
			master(func(in *Input) { raiseLimit(in); lowerLimit(in, 200) }),
			is(func(s Reload) bool { return s.Config.Parameters["max_connections"] == "120" }),
		},
		{
			"a standby keeps its limit while its minimum is unknown",
			standby(func(in *Input) { raiseLimit(in); lowerLimit(in, 200); in.Observed.StandbyMinimums = nil }),
			is[RecordGeneration](),
		},
		{
			"a standby's limit is lowered to its minimum",
			standby(func(in *Input) { raiseLimit(in); lowerLimit(in, 150) }),
			is(func(s Reload) bool { return s.Config.Parameters["max_connections"] == "150" }),
		},
		{"a value that is not a number is left for PostgreSQL to reject", standby(func(in *Input) {
			raiseLimit(in)
			lowerLimit(in, 200)
			in.Data.DBs["db2"].Spec.PGParameters = map[string]string{"max_connections": "few"}
		}), is(func(s Reload) bool { return s.Config.Parameters["max_connections"] == "few" })},
		{
			"a standby starts with its minimum limits",
			standby(func(in *Input) { raiseLimit(in); lowerLimit(in, 200); down(in) }),
			is(func(s Start) bool { return s.Config.Parameters["max_connections"] == "200" }),
		},
		{"a restart that didn't help is not done again", master(func(in *Input) {
			in.Observed.PendingRestart = true
			in.State.Restart = RestartComplete
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
		}), is[Done]()},
	})
}

func TestRequestedRestart(t *testing.T) {
	for name, tt := range map[string]struct {
		in   func() Input
		edit func(*Input)
		want string
	}{
		"of a standby":                     {standbyInput, func(*Input) {}, kind(Restart{})},
		"of a master, its standby in sync": {masterInput, func(*Input) {}, kind(Restart{})},
		"of a master that would lock its users out": {
			masterInput, func(in *Input) { in.Observed.InSync = nil }, kind(Refuse{}),
		},
		"while the cluster is paused": {masterInput, func(in *Input) { in.PauseID = "pause1" }, kind(Done{})},
	} {
		in := tt.in()
		request(&in, cluster.OpRestart)
		tt.edit(&in)
		if got := kind(Next(in)); got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

func TestStandbyRestartsInItsTurn(t *testing.T) {
	waiting := func(edit func(*Input)) func(*Input) {
		return func(in *Input) {
			raiseLimit(in)
			in.Records.RestartNeedsTurn = true
			in.Stored.DB.Generation = 2
			in.Observed.DBUID, in.Observed.ReceiverUp = "db2", true
			in.Data.Master().Status.Healthy = true
			edit(in)
		}
	}
	turnOf := func(uid string) func(*Input) { return func(in *Input) { in.Data.Cluster.Status.Restart.Turn = uid } }

	checkNext(t, []nextCase{
		{"its turn", standby(waiting(turnOf("db2"))), is(func(s Restart) bool { return s.InTurn })},
		{"another's turn", standby(waiting(turnOf("db3"))), is[RecordGeneration]()},
		{"a leader of 0.17", standby(waiting(func(in *Input) { in.Records.RestartNeedsTurn = false })), is[Restart]()},
		{"paused replay", standby(waiting(func(in *Input) { in.Observed.LimitsTooLow = true })), is[RecordGeneration]()},
		{"commits wait for the paused replay", standby(waiting(func(in *Input) {
			in.Observed.LimitsTooLow, in.Observed.ReceiverUp = true, false
		})), is[Restart]()},
		{"an election may wait for the paused replay", standby(waiting(func(in *Input) {
			in.Observed.LimitsTooLow, in.Data.Master().Status.Healthy = true, false
		})), is[Restart]()},
	})
}

func TestNeedsStandbyMinimums(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want bool
	}{
		{"lower", func(*Input) {}, true},
		{"the same", func(in *Input) { in.State.Applied.Parameters["max_connections"] = "120" }, false},
		{"higher", func(in *Input) { in.State.Applied.Parameters["max_connections"] = "110" }, false},
		{"without cluster data", func(in *Input) { in.Data = nil }, false},
		{"running primary", func(in *Input) { in.Observed.StandbySignal = false }, false},
		{"stopped primary that becomes a standby", func(in *Input) {
			in.Observed.StandbySignal, in.Observed.Running = false, false
			in.State.Applied.Parameters["max_connections"] = "120" // which was waiting for a restart
		}, true},
		{
			"stopped primary that is elected",
			func(in *Input) { in.Observed.StandbySignal, in.Observed.Running = false, false; elect(in) },
			false,
		},
		{"stopped primary without a db", func(in *Input) {
			in.Observed.StandbySignal, in.Observed.Running = false, false
			delete(in.Data.DBs, "db2")
		}, false},
		{"without a db", func(in *Input) { delete(in.Data.DBs, "db2") }, false},
		{"unknown what is in force", func(in *Input) { in.State.Applied = nil }, true},
		{"desired value is not a number", func(in *Input) {
			in.Data.DBs["db2"].Spec.PGParameters = map[string]string{"max_connections": "few"}
		}, false},
		{"applied value is not a number", func(in *Input) { in.State.Applied.Parameters["max_connections"] = "many" }, false},
	} {
		in := standbyInput()
		raiseLimit(&in)
		lowerLimit(&in, 200)
		tt.edit(&in)
		if got := in.NeedsStandbyMinimums(); got != tt.want {
			t.Errorf("%s: %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestBrokenLoginsCauseOneRestart(t *testing.T) {
	restarts := func(in Input) bool {
		step, ok := Next(in).(Restart)
		return ok && step.LoginsBroken
	}
	for role, in := range map[string]Input{"master": masterInput(), "standby": standbyInput()} {
		inspect := func(broken bool) {
			in.Observed.ProbeLogin = cluster.Login{}
			if broken {
				in.Observed.ProbeLogin.Failure = cluster.LoginBroken
			}
			in.State = Apply(in.State, Inspected{Now: in.Now, Observed: in.Observed, Stored: in.Stored}.Record)
		}

		inspect(true)
		paused := in
		paused.PauseID = "p"
		if !restarts(in) || restarts(paused) {
			t.Fatalf("%s: got %T, and %T during a pause; want a restart only without it", role, Next(in), Next(paused))
		}
		in.State = Apply(in.State, StopBegun(Next(in), time.Time{}))
		if inspect(true); restarts(in) {
			t.Errorf("%s: it is restarted again although the restart didn't help", role)
		}
		inspect(false)
		if inspect(true); !restarts(in) {
			t.Errorf("%s: it isn't restarted when logins break again after they have worked", role)
		}
	}
}

func TestStandbyStartsWithTheHighestLimitsSinceItsLastShutdown(t *testing.T) {
	read := func(connections, workers int) Result {
		return StandbyMinimumsRead(map[string]int{"max_connections": connections, "max_worker_processes": workers})
	}
	otherDB := ClusterSeen(0, standbyInput().Data, standbyInput().Data.Master().Spec.KeeperUID)

	for _, tt := range []struct {
		name    string
		running bool
		results []Result
		want    string // max_connections and max_worker_processes
	}{
		{"crashed", false, []Result{read(150, 8), read(120, 16)}, "150 16"},
		{"running", true, []Result{read(150, 8), read(120, 16)}, "120 16"},
		{"shut down", false, []Result{read(150, 8), StopBegun(Stop{}, time.Time{}), read(120, 16)}, "120 16"},
		{"with another db", false, []Result{read(150, 8), otherDB, read(120, 16)}, "120 16"},
	} {
		in := standbyInput()
		lowerLimit(&in, 120)
		in.Observed.StandbyMinimums["max_worker_processes"] = 16
		in.Observed.Running = tt.running
		in.State = applyAll(in.State, tt.results...)

		params := in.Renderer(in.DB()).Render(conf.Standby, conf.AllUsers).Parameters
		if got := params["max_connections"] + " " + params["max_worker_processes"]; got != tt.want {
			t.Errorf("%s: the limits are %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestStartThatFailsForALimitRevertsNothing(t *testing.T) {
	run := runWith(map[string]string{"shared_buffers": "1TB"})
	for connections, wantReverted := range map[int]bool{100: true, 150: false} {
		s := applyAll(State{Lifecycle: Down, LastGood: conf.LastGood{InEffect: map[string]string{"shared_buffers": "1GB"}}},
			StandbyMinimumsRead(map[string]int{"max_connections": 100}),
			Started(run, 1),
			StandbyMinimumsRead(map[string]int{"max_connections": connections}), // just before the exit
			inspected(postgresql.Observation{}).Record,
			StandbyMinimumsRead(map[string]int{"max_connections": connections}))

		if reverted := s.LastGood.Reverted(run.DB); (len(reverted) > 0) != wantReverted {
			t.Errorf("with max_connections %d in pg_control, reverted are %v", connections, reverted)
		}
	}
}
