package reconcile

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

func TestNextRestartsUnreachableInstance(t *testing.T) {
	checkNext(t, []nextCase{
		{
			"an instance on another port is restarted",
			master(func(in *Input) { in.Observed.Address = "host1"; in.Observed.Port = "5431"; in.Observed.Sampled = false }),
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

func TestNextRestartsMasterLast(t *testing.T) {
	checkNext(t, []nextCase{
		{"a higher limit needs the standbys to restart first", master(raiseLimit), is[Done]()},
		{"the master restarts after its standbys", master(func(in *Input) {
			raiseLimit(in)
			in.Data.DBs["db2"].Status.CurrentGeneration = in.Data.DBs["db2"].Generation
		}), is[Restart]()},
		{
			"a removed standby is not waited for",
			master(func(in *Input) { raiseLimit(in); delete(in.Data.DBs, "db2") }),
			is[Restart](),
		},
		{
			"a standby without a keeper is not waited for",
			master(func(in *Input) { raiseLimit(in); delete(in.Data.Keepers, "keeper2") }),
			is[Restart](),
		},
		{
			"a standby without a master waits for nobody",
			standby(func(in *Input) { raiseLimit(in); in.Data.Cluster.Status.Master = "" }),
			is[Restart](),
		},
		{
			"a dead standby is not waited for",
			master(func(in *Input) { raiseLimit(in); in.Data.DBs["db2"].Status.Healthy = false }),
			is[Restart](),
		},
		{
			"a standby without data is not waited for",
			master(func(in *Input) { raiseLimit(in); in.Data.DBs["db2"].Status.CurrentGeneration = 0 }),
			is[Restart](),
		},
		{
			"the master restarts first for a lower limit, once the standbys have applied their generation",
			master(func(in *Input) {
				raiseLimit(in)
				in.Data.DBs["db2"].Status.CurrentGeneration = in.Data.DBs["db2"].Generation
			}),
			is[Restart](),
		},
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

func TestOnlyPendingAutomaticRestartIsQueued(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want bool
	}{
		{"due", func(*Input) {}, true},
		{"not pending", func(in *Input) { in.Observed.PendingRestart = false }, false},
		{"already restarted", func(in *Input) { in.State.Restart = RestartComplete }, false},
		{"automaticPgRestart is off", func(in *Input) { in.Data.Cluster.Spec.AutomaticPgRestart = nil }, false},
		{"the first standby is back", func(in *Input) { in.Data.DBs["db15"].Status.CurrentGeneration = 4 }, false},
	} {
		in := standbyInput()
		raiseLimit(&in)
		first := *in.Data.DBs["db2"]
		first.UID, first.Generation = "db15", 4
		in.Data.DBs["db15"], in.Data.DBs["db1"].Spec.Followers = &first, []string{"db2", "db15"}
		tt.edit(&in)
		if got := restartNeed(in, in.Data.DBs["db2"]) == restartQueued; got != tt.want {
			t.Errorf("%s: queued = %t, want %t", tt.name, got, tt.want)
		}
	}
}

// A value with which PostgreSQL can't start takes down one standby, not all instances. The others restart once it is
// back, and the master last.
func TestRollingRestartOrder(t *testing.T) {
	type db struct {
		applied, healthy bool
		due              bool // applied while automaticPgRestart was off
		reverted         bool // it failed to start with the change, and runs without it
	}
	tests := []struct {
		name       string
		of         string // the DB for which the step is decided
		db2, db3   db
		keeperGone bool // of db2
		want       matcher
	}{
		{"one standby first", "db2", db{false, true, false, false}, db{false, true, false, false}, false, is[Restart]()},
		{"the others wait", "db3", db{false, true, false, false}, db{false, true, false, false}, false, is[Wait]()},
		{
			"the others restart once it is back", "db3", db{true, true, false, false}, db{false, true, false, false}, false,
			is[Restart](),
		},
		{
			"the others don't restart if it doesn't start", "db3", db{false, false, false, false}, db{false, true, false, false},
			false, is[RecordGeneration](),
		},
		{
			"one without a keeper is not waited for", "db3", db{false, false, false, false}, db{false, true, false, false}, true,
			is[Restart](),
		},
		{
			"the master is last", "db1", db{true, true, false, false}, db{false, true, false, false}, false,
			is[RecordGeneration](),
		},
		{
			"the master restarts once all are back", "db1", db{true, true, false, false}, db{true, true, false, false}, false,
			is[Restart](),
		},
		{
			"the master doesn't restart if one doesn't start", "db1", db{false, false, false, false},
			db{true, true, false, false}, false, is[RecordGeneration](),
		},
		{
			"switched on later: one standby first", "db2", db{true, true, true, false}, db{true, true, true, false}, false,
			is[Restart](),
		},
		{
			"switched on later: the others wait", "db3", db{true, true, true, false}, db{true, true, true, false}, false,
			is[Wait](),
		},
		{
			"switched on later: they don't follow one that does not start", "db3", db{true, false, true, false},
			db{true, true, true, false}, false, is[RecordGeneration](),
		},
		{
			"switched on later: the master is last", "db1", db{true, true, false, false}, db{true, true, true, false}, false,
			is[RecordGeneration](),
		},
		{
			"the others don't follow one that has reverted the change", "db3", db{applied: true, healthy: true, reverted: true},
			db{false, true, false, false}, false, is[RecordGeneration](),
		},
		{
			"the master doesn't follow one that has reverted the change", "db1",
			db{applied: true, healthy: true, reverted: true}, db{applied: true, healthy: true}, false, is[RecordGeneration](),
		},
		{
			"the master doesn't restart without a healthy standby", "db1", db{true, false, false, false},
			db{true, false, false, false}, false, is[RecordGeneration](),
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := masterInput()
			if tt.of != "db1" {
				in = standbyInput()
			}
			on := true
			in.Data.Cluster.Spec.AutomaticPgRestart = &on
			in.Data.Keepers["keeper3"] = &cluster.Keeper{UID: "keeper3", Status: cluster.KeeperStatus{BootUUID: "boot2"}}
			third := *in.Data.DBs["db2"]
			spec := *third.Spec
			spec.KeeperUID = "keeper3"
			third.UID, third.Spec = "db3", &spec
			in.Data.DBs["db3"] = &third
			in.Data.DBs["db1"].Spec.Followers = []string{"db3", "db2"}
			for uid, d := range map[string]db{"db2": tt.db2, "db3": tt.db3} {
				s := in.Data.DBs[uid]
				s.Generation = 4
				s.Status.Healthy = d.healthy
				s.Status.CurrentGeneration = 3
				s.Status.RestartDue, s.Status.Reverted = d.due, d.reverted
				if d.applied {
					s.Status.CurrentGeneration = 4
				}
				in.Data.Keepers[s.Spec.KeeperUID].Status.Healthy = true
			}
			in.Data.Keepers["keeper2"].Status.Healthy = !tt.keeperGone
			if tt.of == "db3" {
				in.Process.KeeperUID, in.Stored.DB.UID = "keeper3", "db3"
			}
			me := in.Data.DBs[tt.of]
			in.Observed.PendingRestart, in.Stored.DB.Generation = true, me.Generation-1
			if step := restartOrRecord(in, me); !tt.want.matches(step) {
				t.Errorf("%T, want %s", step, tt.want.kind)
			}
		})
	}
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

// restartOrRecord returns the step for an instance whose configuration files and slots are as required.
func restartOrRecord(in Input, db *cluster.DB) Step {
	if step := restartIfNeeded(in, db); step != nil || in.Stored.DB.Generation == db.Generation {
		return step
	}
	return recordGeneration(in, db)
}
