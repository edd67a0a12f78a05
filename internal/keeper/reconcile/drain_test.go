package reconcile

import (
	"testing"

	"stolon/internal/cluster"
)

func TestBlocksCommits(t *testing.T) {
	for _, tt := range []struct {
		name, db string
		edit     func(*cluster.ClusterData)
		want     bool
	}{
		{"listed", "db2", func(*cluster.ClusterData) {}, true},
		{
			"the master itself",
			"db1",
			func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.SynchronousStandbys = []string{"db1"} },
			false,
		},
		{"without a master", "db2", func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "" }, false},
		{"asynchronous", "db2", func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.SynchronousReplication = false }, false},
		{"not listed", "db2", func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.SynchronousStandbys = nil }, false},
		{"removal not yet applied by the master", "db2", func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Spec.SynchronousStandbys = nil
			cd.DBs["db1"].Generation++
		}, true},
	} {
		cd := masterInput().Data
		cd.DBs["db1"].Status.CurrentGeneration = cd.DBs["db1"].Generation
		tt.edit(cd)
		if got := BlocksCommits(cd, tt.db); got != tt.want {
			t.Errorf("%s: BlocksCommits = %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestDrainedStandbyCanBeReplaced(t *testing.T) {
	no := false
	yes := true
	two := uint16(2)
	none := uint16(0)
	for _, tt := range []struct {
		name string
		edit func(cd *cluster.ClusterData, third *cluster.DB)
		want bool
	}{
		{"by another standby", func(*cluster.ClusterData, *cluster.DB) {}, true},
		{"by one that may be synchronous", func(cd *cluster.ClusterData, _ *cluster.DB) {
			cd.Keepers["keeper3"].Status.CanBeSynchronousReplica = &yes
		}, true},
		{"not by one that may not", func(cd *cluster.ClusterData, _ *cluster.DB) {
			cd.Keepers["keeper3"].Status.CanBeSynchronousReplica = &no
		}, false},
		{"not by an unhealthy one", func(_ *cluster.ClusterData, third *cluster.DB) { third.Status.Healthy = false }, false},
		{
			"not by an old master",
			func(_ *cluster.ClusterData, third *cluster.DB) { third.Spec.Role = cluster.RoleMaster },
			false,
		},
		{
			"not by one without a keeper",
			func(cd *cluster.ClusterData, _ *cluster.DB) { delete(cd.Keepers, "keeper3") },
			false,
		},
		{
			"not by the master of a standby cluster",
			func(cd *cluster.ClusterData, _ *cluster.DB) { cd.Cluster.Status.Master = "db3" },
			false,
		},
		{
			"not by one if two are required",
			func(cd *cluster.ClusterData, _ *cluster.DB) { cd.Cluster.Spec.MinSynchronousStandbys = &two },
			false,
		},
		{"not without any, even if the minimum is 0", func(cd *cluster.ClusterData, _ *cluster.DB) {
			cd.Cluster.Spec.MinSynchronousStandbys = &none
			delete(cd.DBs, "db3")
		}, false},
	} {
		cd := masterInput().Data
		third := &cluster.DB{
			UID:    "db3",
			Spec:   &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleStandby},
			Status: cluster.DBStatus{Healthy: true, CurrentGeneration: 1},
		}
		cd.DBs["db3"], cd.Keepers["keeper3"] = third, &cluster.Keeper{UID: "keeper3"}
		tt.edit(cd, third)
		if got := cd.EnoughSyncStandbysWithout("db2", cd.Cluster.Spec.Settings(), nil); got != tt.want {
			t.Errorf("%s: got %t, want %t", tt.name, got, tt.want)
		}
	}
}
