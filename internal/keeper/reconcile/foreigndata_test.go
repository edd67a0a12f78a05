package reconcile

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
)

func TestHasForeignData(t *testing.T) {
	initializing := func(in *Input) {
		in.Data.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db9"}
	}
	for _, tt := range []struct {
		name string
		edit func(*Input)
		want bool
	}{
		{"a db of the cluster", func(*Input) {}, false},
		{"no cluster data", func(in *Input) { in.Data = nil }, false},
		{"a db of another cluster", func(in *Input) { in.Stored.DB.UID, in.Stored.Origin.ClusterUID = "db7", "old" }, true},
		{"a db of the cluster without a recorded origin", func(in *Input) { in.Stored.Origin.ClusterUID = "" }, false},
		{"a db that the cluster has removed", func(in *Input) { in.Stored.DB.UID = "db7" }, false},
		{"no data", func(in *Input) {
			in.Stored.DB.UID = "db7"
			in.Stored.Origin.ClusterUID = "old"
			in.Observed.Initialized = false
		}, false},
		{"damaged data", func(in *Input) {
			in.Stored.DB.UID = "db7"
			in.Stored.Origin.ClusterUID = "old"
			in.Observed.Initialized = false
			in.Observed.Damaged = "unreadable"
		}, true},
		{"used data while the cluster is initializing", initializing, true},
		{
			"data of the first master while initializing",
			func(in *Input) { initializing(in); in.Data.Cluster.Status.Master = "db1" },
			false,
		},
		{"unused data while initializing", func(in *Input) { initializing(in); in.Stored.DB.Generation = 0 }, false},
		{"data created for this initialization", func(in *Input) { initializing(in); in.Stored.Origin.New = true }, false},
	} {
		in := masterInput()
		tt.edit(&in)
		if got := in.HasForeignData(); got != tt.want {
			t.Errorf("%s: %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestSwappedDirectoryIsDistinguishedFromSwappedStore(t *testing.T) {
	for origin, want := range map[string]string{
		"old": "was the store swapped?", "": "it was lost or swapped", "c": "it was lost or swapped",
	} {
		in := masterInput()
		down(&in)
		in.Stored.DB.UID, in.Stored.Origin.ClusterUID = "db7", origin
		if got := Next(in); !is[Refuse]().matches(got) || !strings.Contains(got.Why().String(), want) {
			t.Errorf("data of cluster %q: got %T: %s, want Refuse with %q", origin, got, got.Why(), want)
		}
	}
}
