package routing

import (
	"errors"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestDecide(t *testing.T) {
	data := func(edit func(*cluster.ClusterData)) *cluster.ClusterData {
		cd := cluster.New("cluster1", &cluster.Spec{}, time.Time{})
		cd.DBs["db1"] = &cluster.DB{UID: "db1", Status: cluster.DBStatus{ListenAddress: "10.0.0.1", Port: "5432"}}
		cd.Proxy.Generation = 7
		cd.Proxy.Spec = cluster.ProxySpec{MasterDBUID: "db1", EnabledProxies: []string{"p0", "p1"}}
		edit(cd)
		return cd
	}
	db1 := Route{DB: "db1", Address: "10.0.0.1:5432"}
	enabled := db1
	enabled.Enabled = true
	tests := []struct {
		name string
		cd   *cluster.ClusterData
		bad  error
		want Decision // without the timing
	}{
		{"an enabled proxy forwards to the master", data(func(*cluster.ClusterData) {}), nil,
			Decision{Route: enabled, Data: DataValid, Generation: 7}},
		{"a proxy that is not enabled only publishes", data(func(cd *cluster.ClusterData) {
			cd.Proxy.Spec.EnabledProxies = []string{"p0", "p11"}
		}), nil,
			Decision{Route: db1, Data: DataValid, Generation: 7, Reason: notListed}},
		{"no master", data(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" }), nil,
			Decision{Data: DataValid, Generation: 7, Reason: noDB}},
		{"no master, and a db without uid", data(func(cd *cluster.ClusterData) {
			cd.Proxy.Spec.MasterDBUID = ""
			cd.DBs[""] = &cluster.DB{}
		}), nil,
			Decision{Data: DataValid, Generation: 7, Reason: noDB}},
		{"the master is none of the dbs", data(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "db2" }), nil,
			Decision{Route: Route{DB: "db2"}, Data: DataValid, Generation: 7, Reason: noDB}},
		{"an IPv6 master", data(func(cd *cluster.ClusterData) { cd.DBs["db1"].Status.ListenAddress = "::1" }), nil,
			Decision{Route: Route{DB: "db1", Address: "[::1]:5432", Enabled: true}, Data: DataValid, Generation: 7}},
		{"no proxy object is generation 0", data(func(cd *cluster.ClusterData) { cd.Proxy = nil }), nil,
			Decision{Data: DataValid, Reason: noProxy}},
		{"no cluster data publishes nothing", nil, nil,
			Decision{Data: DataAbsent, Reason: noData}},
		{"unusable cluster data is a failed check", nil, errors.New("odd"),
			Decision{Data: DataUnusable, Reason: badData}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := Decide(tt.cd, tt.bad, "p1")
			if got.CheckInterval != 5*time.Second || got.Timeout != 15*time.Second {
				t.Errorf("Decide() = interval %s, timeout %s, want 0.17's defaults 5s and 15s", got.CheckInterval, got.Timeout)
			}
			got.CheckInterval, got.Timeout = 0, 0
			if got != tt.want {
				t.Errorf("Decide() = %+v, want %+v", got, tt.want)
			}
		})
	}
}

func TestPublishedTimeoutIsTheLongerOne(t *testing.T) {
	for _, tt := range []struct{ current, spec, want time.Duration }{{15, 60, 60}, {60, 15, 60}, {15, 15, 15}} {
		if got := (Decision{Timeout: tt.spec}).PublishedTimeout(tt.current); got != tt.want {
			t.Errorf("PublishedTimeout(%d) with %d in the spec = %d, want %d", tt.current, tt.spec, got, tt.want)
		}
	}
}
