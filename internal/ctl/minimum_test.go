package ctl

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
)

// withAutomaticMinimum returns a synchronous cluster with three keepers, whose minimum the sentinel has raised.
func withAutomaticMinimum(t *testing.T) *fixture {
	f := newFixture(t)
	f.load("sync")
	err := f.store.Update(t.Context(), func(cd *cluster.ClusterData) error {
		cd.Cluster.Status.AutomaticMinimum = true
		cd.Cluster.Spec.MinSynchronousStandbys = new(uint16(1))
		return nil
	})
	if keepers := len(f.data().Keepers); err != nil || keepers != 3 {
		t.Fatalf("got %d keepers, %v; want 3", keepers, err)
	}
	return f
}

func TestRemovalThatLowersTheMinimumSaysSo(t *testing.T) {
	f := withAutomaticMinimum(t)
	cd := f.data()
	standby := cd.KeeperOf(cd.Master().Spec.Followers[0])
	if r := f.run("", "removekeeper", standby); r.code != 0 || !strings.Contains(r.stderr, "falls to 0") {
		t.Errorf("got %+v, want a warning that the minimum falls", r)
	}
}

func TestUpdateThatOnlyFixesTheMinimumSaysSo(t *testing.T) {
	f := withAutomaticMinimum(t)
	for _, want := range []string{"no longer follows the number of keepers", "no setting of the cluster spec"} {
		r := f.run("", "update", "--no-wait", "--patch", `{"minSynchronousStandbys": 1}`)
		if r.code != 0 || !strings.Contains(r.stderr, want) {
			t.Errorf("got %+v, want %q", r, want)
		}
	}
}
