package cluster

import "testing"

func TestInitRecordAllowsDiscardingPreviousData(t *testing.T) {
	old := &ClusterData{
		Cluster: &Cluster{UID: "old", Status: ClusterStatus{Master: "db1"}},
		DBs:     map[string]*DB{"db1": {Status: DBStatus{SystemID: "7"}}},
	}
	before := NewInitRecord("old", nil, nil, map[string]KeeperInfo{"away": {ClusterUID: "oldest"}})
	r := NewInitRecord("new", old, &before, map[string]KeeperInfo{
		"k1": {ClusterUID: "old"},
		"k2": {ClusterUID: "old", Foreign: &ForeignData{ClusterUID: "foreign", SystemID: "8"}},
		"k3": {ClusterUID: "old", Foreign: &ForeignData{SystemID: "9"}},
	})
	for _, tt := range []struct {
		name       string
		clusterUID string
		data       DataIdentity
		want       bool
	}{
		{"the old cluster's", "new", DataIdentity{"k1", "old", "7"}, true},
		{"of a keeper that was away", "new", DataIdentity{"k9", "old", "7"}, true},
		{"of a keeper of 0.17 that was away", "new", DataIdentity{"k9", "", "7"}, true},
		{"of a keeper that was away in the old cluster, too", "new", DataIdentity{"away", "oldest", "6"}, true},
		{"what a keeper brought along", "new", DataIdentity{"k2", "foreign", "8"}, true},
		{"of which the cluster isn't known", "new", DataIdentity{"k3", "", "9"}, true},
		{"the same of another keeper", "new", DataIdentity{"k4", "foreign", "8"}, false},
		{"another system's that came later", "new", DataIdentity{"k2", "foreign", "9"}, false},
		{"of an unknown cluster and system", "new", DataIdentity{"k4", "", "10"}, false},
		{"the new cluster's own", "new", DataIdentity{"k1", "new", "11"}, false},
		{"another cluster's that came later", "new", DataIdentity{"k1", "other", "12"}, false},
		{"for a third cluster", "third", DataIdentity{"k1", "old", "7"}, false},
	} {
		if got := r.AllowsDiscard(tt.clusterUID, tt.data); got != tt.want {
			t.Errorf("%s: GivesUp(%q, %+v) = %t, want %t", tt.name, tt.clusterUID, tt.data, got, tt.want)
		}
	}
	if (*InitRecord)(nil).AllowsDiscard("new", DataIdentity{"k1", "old", "7"}) {
		t.Error("no record gives up something")
	}
}
