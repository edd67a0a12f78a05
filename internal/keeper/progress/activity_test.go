package progress

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
)

func TestReadyStandbyStaysReadyWithoutMaster(t *testing.T) {
	master := &cluster.DB{UID: "db2", Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster}}
	standby := &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{KeeperUID: "keeper1", Role: cluster.RoleStandby}}
	standby.Status.Healthy = true
	var s snapshot.Snapshot
	s.Cluster.KeeperUID = "keeper1"
	s.Cluster.Data = &cluster.ClusterData{
		Cluster: &cluster.Cluster{Status: cluster.ClusterStatus{Master: master.UID}},
		DBs:     map[string]*cluster.DB{master.UID: master, standby.UID: standby},
		Proxy:   &cluster.Proxy{Spec: cluster.ProxySpec{MasterDBUID: master.UID}},
	}
	s.Stored.DB.UID = standby.UID
	s.Instance.Queried = true

	const noWAL = "no WAL"
	var r readiness
	var now mono.Time
	for _, step := range []struct {
		name           string
		after          time.Duration
		masterHealthy  bool
		activity, want string
	}{
		{"it has never streamed", 0, false, noWAL, noWAL},
		{"it streams", 0, true, "", ""},
		{"the master's failure is not detected yet", 25 * time.Second, true, noWAL, ""},
		{"there is no master", time.Hour, false, noWAL, ""},
		{"there is a new master", 5 * time.Second, true, noWAL, ""},
		{"it can't follow that master", time.Minute, true, noWAL, noWAL},
		{"that master fails too", 0, false, noWAL, noWAL},
		{"it streams again", 0, true, "", ""},
	} {
		now = now.Add(step.after)
		master.Status.Healthy = step.masterHealthy
		if got := r.update(s, step.activity, now); got != step.want {
			t.Errorf("%s: waiting for %q, want %q", step.name, got, step.want)
		}
	}

	s.Cluster.DB().UID = "another"
	if r.update(s, "resync", now) == "" {
		t.Error("the keeper is ready while its DB is replaced")
	}
}
