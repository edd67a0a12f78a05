package cluster_test

import (
	"testing"
	"time"

	"stolon/internal/cluster"
)

// suspectedMaster returns a view in which keeper kb has confirmed a suspicion against the master a of keeper ka.
func suspectedMaster() cluster.View {
	cd := cluster.New("c", &cluster.Spec{}, time.Time{})
	cd.Cluster.Status.Master = "a"
	for _, uid := range []string{"a", "b", "c"} {
		cd.DBs[uid] = &cluster.DB{
			UID: uid, Generation: 4, Spec: &cluster.DBSpec{KeeperUID: "k" + uid},
			Status: cluster.DBStatus{Healthy: true, CurrentGeneration: 4},
		}
		cd.Keepers["k"+uid] = &cluster.Keeper{UID: "k" + uid}
	}
	return cluster.View{
		Data: cd,
		Keepers: map[string]cluster.KeeperInfo{
			"ka": {BootUUID: "a1", Protocol: cluster.CurrentProtocol},
			"kb": {BootUUID: "b1"},
		},
		Suspicions: map[string]cluster.Suspicion{"kb": {
			ClusterUID: "c", DB: "a", Generation: 4, BootUUID: "b1", MasterBootUUID: "a1",
			Count: cluster.ConfirmedCount,
		}},
	}
}

func TestConfirmedSuspicion(t *testing.T) {
	for name, tt := range map[string]struct {
		edit func(*cluster.View)
		want bool
	}{
		"current":                   {func(*cluster.View) {}, true},
		"master's info has expired": {func(v *cluster.View) { delete(v.Keepers, "ka") }, true},
		"second count": {func(v *cluster.View) {
			s := v.Suspicions["kb"]
			s.Count--
			v.Suspicions["kb"] = s
		}, false},
		"no cluster data":      {func(v *cluster.View) { v.Data = nil }, false},
		"another cluster":      {func(v *cluster.View) { v.Data.Cluster.UID = "d" }, false},
		"another master":       {func(v *cluster.View) { v.Data.Cluster.Status.Master = "c" }, false},
		"master elected again": {func(v *cluster.View) { v.Data.Master().Generation++ }, false},
		"writer has died":      {func(v *cluster.View) { delete(v.Keepers, "kb") }, false},
		"writer restarted":     {func(v *cluster.View) { v.Keepers["kb"] = cluster.KeeperInfo{BootUUID: "b2"} }, false},
		"master's keeper restarted": {func(v *cluster.View) {
			v.Keepers["ka"] = cluster.KeeperInfo{BootUUID: "a2", Protocol: cluster.CurrentProtocol}
		}, false},
		"master's keeper of 0.17": {func(v *cluster.View) { v.Keepers["ka"] = cluster.KeeperInfo{BootUUID: "a1"} }, false},
		"fastFailover is off":     {func(v *cluster.View) { v.Data.Cluster.Spec.FastFailover = new(false) }, false},
	} {
		v := suspectedMaster()
		tt.edit(&v)
		if _, _, got := v.ConfirmedSuspicion(); got != tt.want {
			t.Errorf("%s: confirmed = %v, want %v", name, got, tt.want)
		}
	}
}

func TestEffectiveSilenceTimeout(t *testing.T) {
	for spec, want := range map[string]time.Duration{
		`{}`:                              8 * time.Second,
		`{"synchronousReplication":true}`: 3 * time.Second,
		`{"synchronousReplication":true,"failInterval":"1m"}`: time.Minute,
		`{"silenceTimeout":"2s","failInterval":"1m"}`:         2 * time.Second,
	} {
		if got := parse(t, spec).Settings().EffectiveSilenceTimeout(); got != want {
			t.Errorf("%s: got %v, want %v", spec, got, want)
		}
	}
}
