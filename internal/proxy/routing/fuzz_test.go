package routing

import (
	"encoding/json"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/cluster/clustertest"
)

// FuzzDecide mutates one field of the cluster data. Clients must be forwarded only to the elected master.
func FuzzDecide(f *testing.F) {
	cd := cluster.New("cluster1", &cluster.Spec{InitMode: new(cluster.InitMode)}, time.Time{})
	*cd.Cluster.Spec.InitMode = cluster.InitNew
	for _, uid := range []string{"db1", "db2"} {
		cd.DBs[uid] = &cluster.DB{UID: uid, Status: cluster.DBStatus{ListenAddress: uid, Port: "5432"}}
	}
	cd.Proxy.Spec = cluster.ProxySpec{MasterDBUID: "db1", EnabledProxies: []string{"p1"}}
	data, err := json.Marshal(clustertest.Complete(cd))
	if err != nil {
		f.Fatal(err)
	}
	for n := range 300 {
		f.Add(n/2, n, n*7)
	}
	f.Fuzz(func(t *testing.T, place, how, other int) {
		m, ok := clustertest.Mutate(data, place, how, other)
		var cd *cluster.ClusterData
		if !ok || json.Unmarshal(m.JSON, &cd) != nil {
			return
		}
		r := Decide(cd, cd.Validate(), "p1")
		if r.Route.Enabled && (r.Route.DB != cd.Cluster.Status.Master || r.Route.Address == "") {
			t.Errorf("%s: clients are forwarded to %+v, master is %q", m.Path, r.Route, cd.Cluster.Status.Master)
		}
	})
}
