package cluster

import "testing"

func TestRoutePredicates(t *testing.T) {
	tests := map[string]struct {
		proxy          *Proxy
		master         string
		fenced, routed bool
	}{
		"no proxy object":     {master: "db1", fenced: true},
		"empty route":         {proxy: &Proxy{}, master: "db1", fenced: true},
		"no master, no route": {proxy: &Proxy{}, fenced: true},
		"route to the master": {proxy: &Proxy{Spec: ProxySpec{MasterDBUID: "db1"}}, master: "db1", routed: true},
		"route to another db": {proxy: &Proxy{Spec: ProxySpec{MasterDBUID: "db2"}}, master: "db1"},
	}
	for name, tt := range tests {
		cd := &ClusterData{
			Cluster: &Cluster{Status: ClusterStatus{Master: tt.master}},
			DBs:     map[string]*DB{"db1": {UID: "db1"}, "db2": {UID: "db2"}},
			Proxy:   tt.proxy,
		}
		if cd.IsFenced() != tt.fenced || cd.IsMasterRouted() != tt.routed {
			t.Errorf("%s: fenced %t and routed %t, want %t and %t",
				name, cd.IsFenced(), cd.IsMasterRouted(), tt.fenced, tt.routed)
		}
	}
}
