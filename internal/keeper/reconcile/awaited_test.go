package reconcile

import (
	"testing"

	"stolon/internal/cluster"
)

func TestAStandbyIsAwaitedWhileCommitsMayWaitForIt(t *testing.T) {
	for _, tt := range []struct {
		name, db string
		edit     func(*cluster.ClusterData)
		want     bool
	}{
		{"listed", "db2", func(*cluster.ClusterData) {}, true},
		{"the master itself", "db1", func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.SynchronousStandbys = []string{"db1"} }, false},
		{"without a master", "db2", func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "" }, false},
		{"asynchronous", "db2", func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.SynchronousReplication = false }, false},
		{"not listed", "db2", func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.SynchronousStandbys = nil }, false},
		{"not listed, which the master has yet to apply", "db2", func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Spec.SynchronousStandbys = nil
			cd.DBs["db1"].Generation++
		}, true},
	} {
		cd := world().Data
		cd.DBs["db1"].Status.CurrentGeneration = cd.DBs["db1"].Generation
		tt.edit(cd)
		if got := BlocksCommits(cd, tt.db); got != tt.want {
			t.Errorf("%s: awaited %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestAStandbyIsReplaceableWhileEnoughAreLeft(t *testing.T) {
	no := false
	yes := true
	two := uint16(2)
	none := uint16(0)
	for _, tt := range []struct {
		name string
		edit func(cd *cluster.ClusterData, third *cluster.DB)
		want bool
	}{
		{"by another one", func(*cluster.ClusterData, *cluster.DB) {}, true},
		{"by one that may be synchronous", func(cd *cluster.ClusterData, _ *cluster.DB) {
			cd.Keepers["keeper3"].Status.CanBeSynchronousReplica = &yes
		}, true},
		{"not by one that may not", func(cd *cluster.ClusterData, _ *cluster.DB) {
			cd.Keepers["keeper3"].Status.CanBeSynchronousReplica = &no
		}, false},
		{"not by a sick one", func(_ *cluster.ClusterData, third *cluster.DB) { third.Status.Healthy = false }, false},
		{"not by an old master", func(_ *cluster.ClusterData, third *cluster.DB) { third.Spec.Role = cluster.RoleMaster }, false},
		{"not by one without a keeper", func(cd *cluster.ClusterData, _ *cluster.DB) { delete(cd.Keepers, "keeper3") }, false},
		{"not by the master of a standby cluster", func(cd *cluster.ClusterData, _ *cluster.DB) { cd.Cluster.Status.Master = "db3" }, false},
		{"not by one where two are asked for", func(cd *cluster.ClusterData, _ *cluster.DB) { cd.Cluster.Spec.MinSynchronousStandbys = &two }, false},
		{"not by none where none is", func(cd *cluster.ClusterData, _ *cluster.DB) {
			cd.Cluster.Spec.MinSynchronousStandbys = &none
			delete(cd.DBs, "db3")
		}, false},
	} {
		cd := world().Data
		third := &cluster.DB{UID: "db3", Spec: &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleStandby}, Status: cluster.DBStatus{Healthy: true}}
		cd.DBs["db3"], cd.Keepers["keeper3"] = third, &cluster.Keeper{UID: "keeper3"}
		tt.edit(cd, third)
		if got := Replaceable(cd, "db2"); got != tt.want {
			t.Errorf("%s: replaceable %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestALowerLimitIsKnownToAStandbyThatHasMore(t *testing.T) {
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want bool
	}{
		{"lower", func(*Input) {}, true},
		{"the same", func(in *Input) { in.State.Applied.Parameters["max_connections"] = "120" }, false},
		{"higher", func(in *Input) { in.State.Applied.Parameters["max_connections"] = "110" }, false},
		{"without cluster data", func(in *Input) { in.Data = nil }, false},
		{"of a running primary", func(in *Input) { in.Observed.StandbySignal = false }, false},
		{"of one that was stopped to become a standby", func(in *Input) {
			in.Observed.StandbySignal, in.Observed.Running = false, false
			in.State.Applied.Parameters["max_connections"] = "120" // which waited for a restart
		}, true},
		{"of one that was stopped and is elected", func(in *Input) { in.Observed.StandbySignal, in.Observed.Running = false, false; elect(in) }, false},
		{"of one that was stopped and has no db", func(in *Input) {
			in.Observed.StandbySignal, in.Observed.Running = false, false
			delete(in.Data.DBs, "db2")
		}, false},
		{"without a db", func(in *Input) { delete(in.Data.DBs, "db2") }, false},
		{"unknown what is in force", func(in *Input) { in.State.Applied = nil }, true},
		{"no number", func(in *Input) {
			in.Data.DBs["db2"].Spec.PGParameters = map[string]string{"max_connections": "few"}
		}, false},
		{"no number before", func(in *Input) { in.State.Applied.Parameters["max_connections"] = "many" }, false},
	} {
		in := standbyWorld()
		raised(&in)
		lowered(&in, 200)
		tt.edit(&in)
		if got := in.NeedsStandbyMinimums(); got != tt.want {
			t.Errorf("%s: %t, want %t", tt.name, got, tt.want)
		}
	}
}
