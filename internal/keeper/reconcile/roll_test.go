package reconcile

import (
	"testing"

	"stolon/internal/cluster"
)

func TestOnlyAnAutomaticRestartThatIsDueWaitsForItsTurn(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want bool
	}{
		{"due", func(*Input) {}, true},
		{"none due", func(in *Input) { in.Observed.PendingRestart = false }, false},
		{"done already", func(in *Input) { in.State.Restart = RestartComplete }, false},
		{"left to an operator", func(in *Input) { in.Data.Cluster.Spec.AutomaticPgRestart = nil }, false},
		{"at its turn", func(in *Input) { in.Data.DBs["db15"].Status.CurrentGeneration = 4 }, false},
	} {
		in := standbyWorld()
		raised(&in)
		first := *in.Data.DBs["db2"]
		first.UID, first.Generation = "db15", 4
		in.Data.DBs["db15"], in.Data.DBs["db1"].Spec.Followers = &first, []string{"db2", "db15"}
		tt.edit(&in)
		if got := restartNeed(in, in.Data.DBs["db2"]) == restartQueued; got != tt.want {
			t.Errorf("%s: waits %t, want %t", tt.name, got, tt.want)
		}
	}
}

// A value that PostgreSQL can't start with takes down one standby, not all instances:
// the others restart once it is back, the master last.
func TestRestartsRoll(t *testing.T) {
	type db struct {
		applied, healthy bool
		due              bool // applied while automaticPgRestart was off
		reverted         bool // it did not start with the change, and runs without
	}
	tests := []struct {
		name       string
		of         string // whose turn is asked for
		db2, db3   db
		keeperGone bool // of db2
		want       wanted
	}{
		{"one standby first", "db2", db{false, true, false, false}, db{false, true, false, false}, false, is[Restart]()},
		{"the others wait", "db3", db{false, true, false, false}, db{false, true, false, false}, false, is[Wait]()},
		{"until it is back", "db3", db{true, true, false, false}, db{false, true, false, false}, false, is[Restart]()},
		{"or go on as they are when it does not start", "db3", db{false, false, false, false}, db{false, true, false, false}, false, is[RecordGeneration]()},
		{"one without a keeper is not waited for", "db3", db{false, false, false, false}, db{false, true, false, false}, true, is[Restart]()},
		{"the master is last", "db1", db{true, true, false, false}, db{false, true, false, false}, false, is[RecordGeneration]()},
		{"with all of them back", "db1", db{true, true, false, false}, db{true, true, false, false}, false, is[Restart]()},
		{"not when one does not start", "db1", db{false, false, false, false}, db{true, true, false, false}, false, is[RecordGeneration]()},
		{"switched on later: one standby first", "db2", db{true, true, true, false}, db{true, true, true, false}, false, is[Restart]()},
		{"switched on later: the others wait", "db3", db{true, true, true, false}, db{true, true, true, false}, false, is[Wait]()},
		{"switched on later: they don't follow one that does not start", "db3", db{true, false, true, false}, db{true, true, true, false}, false, is[RecordGeneration]()},
		{"switched on later: the master is last", "db1", db{true, true, false, false}, db{true, true, true, false}, false, is[RecordGeneration]()},
		{"nor one that went back to what was before", "db3", db{applied: true, healthy: true, reverted: true}, db{false, true, false, false}, false, is[RecordGeneration]()},
		{"nor does the master", "db1", db{applied: true, healthy: true, reverted: true}, db{applied: true, healthy: true}, false, is[RecordGeneration]()},
		{"not without a good standby", "db1", db{true, false, false, false}, db{true, false, false, false}, false, is[RecordGeneration]()},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			in := world()
			if tt.of != "db1" {
				in = standbyWorld()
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
			if step := restartOrRecord(in, me); !tt.want.holds(step) {
				t.Errorf("%T, want %s", step, tt.want.kind)
			}
		})
	}
}
