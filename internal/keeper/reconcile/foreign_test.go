package reconcile

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
)

func TestWhichDataIsForeign(t *testing.T) {
	initializing := func(in *Input) {
		in.Data.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db9"}
	}
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want bool
	}{
		{"a db of the cluster", func(*Input) {}, false},
		{"without cluster data nobody can tell", func(in *Input) { in.Data = nil }, false},
		{"a db that the cluster does not know", func(in *Input) { in.Stored.DB.UID, in.Stored.Origin.ClusterUID = "db7", "old" }, true},
		{"a db of the cluster whose keeper noted no cluster", func(in *Input) { in.Stored.Origin.ClusterUID = "" }, false},
		{"one that it has removed", func(in *Input) { in.Stored.DB.UID = "db7" }, false},
		{"no data", func(in *Input) {
			in.Stored.DB.UID = "db7"
			in.Stored.Origin.ClusterUID = "old"
			in.Observed.Initialized = false
		}, false},
		{"damaged data", func(in *Input) {
			in.Stored.DB.UID = "db7"
			in.Stored.Origin.ClusterUID = "old"
			in.Observed.Initialized = false
			in.Observed.Damaged = true
		}, true},
		{"data in use when the cluster is to be made", initializing, true},
		{"unless it is that of the first master", func(in *Input) { initializing(in); in.Data.Cluster.Status.Master = "db1" }, false},
		{"or was never in use", func(in *Input) { initializing(in); in.Stored.DB.Generation = 0 }, false},
		{"or was made for this cluster", func(in *Input) { initializing(in); in.Stored.Origin.New = true }, false},
	} {
		in := world()
		tt.edit(&in)
		if got := in.HasForeignData(); got != tt.want {
			t.Errorf("%s: %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestASwappedDirectoryIsToldFromASwappedStore(t *testing.T) {
	for origin, want := range map[string]string{"old": "was the store swapped?", "": "it was lost or swapped", "c": "it was lost or swapped"} {
		in := world()
		down(&in)
		in.Stored.DB.UID, in.Stored.Origin.ClusterUID = "db7", origin
		if got := Next(in); !is[Refuse]().holds(got) || !strings.Contains(got.Why().String(), want) {
			t.Errorf("data of cluster %q: %T: %s, want it refused as %q", origin, got, got.Why(), want)
		}
	}
}
