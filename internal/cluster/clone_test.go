package cluster

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
)

func TestCloneSharesNothing(t *testing.T) {
	sleep := &Duration{Duration: time.Second}
	cd := New("c", &Spec{SleepInterval: sleep, PGParameters: map[string]string{"a": "b"}, PGHBA: []string{}}, time.Now())
	cd.Keepers["k"] = &Keeper{UID: "k", Spec: &KeeperSpec{}}
	cd.DBs["db"] = &DB{
		UID:    "db",
		Spec:   &DBSpec{KeeperUID: "k", Followers: []string{"x"}},
		Status: DBStatus{TimelinesHistory: []TimelineHistory{{TimelineID: 1}}},
	}
	before, err := json.Marshal(cd)
	if err != nil {
		t.Fatal(err)
	}
	clone := cd.Clone()
	if !reflect.DeepEqual(clone, cd) {
		t.Errorf("Clone() = %+v, want %+v", clone, cd)
	}
	clone.Cluster.Spec.SleepInterval.Duration, clone.Cluster.Spec.PGParameters["a"] = 0, "c"
	clone.DBs["db"].Spec.Followers[0], clone.DBs["db"].Status.TimelinesHistory[0].TimelineID = "y", 2
	clone.Keepers["k"].UID, clone.Proxy.Generation = "l", 7
	delete(clone.DBs, "db")
	after, err := json.Marshal(cd)
	if err != nil {
		t.Fatal(err)
	}
	if string(after) != string(before) {
		t.Errorf("changing the clone made the original %s, want %s", after, before)
	}
	if (*ClusterData)(nil).Clone() != nil {
		t.Error("a clone of nothing is not nil")
	}
}
