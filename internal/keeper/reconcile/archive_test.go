package reconcile

import (
	"testing"

	"stolon/internal/cluster"
)

func TestOnlyAnElectedMasterAwaitsTheRoute(t *testing.T) {
	data := func(master, routed string) *cluster.ClusterData {
		return &cluster.ClusterData{
			Cluster: &cluster.Cluster{Status: cluster.ClusterStatus{Master: master}},
			Proxy:   &cluster.Proxy{Spec: cluster.ProxySpec{MasterDBUID: routed}},
			DBs: map[string]*cluster.DB{
				"own":   {UID: "own", Spec: &cluster.DBSpec{KeeperUID: "keeper0"}},
				"other": {UID: "other", Spec: &cluster.DBSpec{KeeperUID: "keeper1"}},
			},
		}
	}
	for _, c := range []struct {
		name string
		data *cluster.ClusterData
		want bool
	}{
		{"elected", data("own", ""), true},
		{"routed", data("own", "own"), false},
		{"replaced", data("other", ""), false},
		{"no master", data("", ""), false},
		{"no cluster data", nil, false},
	} {
		if got := awaitsRoute(c.data, "keeper0"); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
