package ctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"stolon/internal/cluster"
)

// loadRunningCluster fills the store with a cluster of this version whose master, keeper1, has a result for any
// preview, unless that is nil.
func (f *fixture) loadRunningCluster(preview *cluster.Result) {
	f.t.Helper()
	f.loadUpgraded(true)
	err := f.store.Update(f.t.Context(), func(cd *cluster.ClusterData) error {
		cd.Cluster.Status.Upgrade = nil
		return nil
	})
	if err != nil {
		f.t.Fatal(err)
	}
	f.updateKeeperInfo("keeper1", func(info *cluster.KeeperInfo) {
		info.PostgresState.Primary = true
		if preview != nil {
			info.Results = info.Results.With(cluster.Operation{ID: "0badcafe", Kind: cluster.OpPreview}, *preview)
		}
	})
	f.publishCandidates("keeper0", "keeper2")
}

func TestDryRunsAskTheMastersKeeper(t *testing.T) {
	file := filepath.Join(t.TempDir(), "other.yaml")
	spec := "standbyConfig: {standbySettings: {primaryConninfo: host=other}}"
	if err := os.WriteFile(file, []byte(spec), 0o600); err != nil {
		t.Fatal(err)
	}
	demote := "demote --file " + file
	listed := &cluster.Result{State: cluster.OperationSucceeded, Inventory: &cluster.Inventory{Slots: []string{"etl"}}}
	refused := &cluster.Result{State: cluster.OperationFailed, Reason: "no such host"}

	for _, tt := range []struct {
		args    string
		preview *cluster.Result
		code    int
		want    string
	}{
		{"switchover", listed, 0, "replication slots: etl"},
		{"failkeeper --force keeper1", listed, 0, "replication slots: etl"},
		{"restart keeper1", listed, 0, "replication slots: etl"},
		{demote, listed, 0, "replication slots: etl"},
		{"switchover", nil, 0, "has not listed them"},
		{demote, nil, 1, "can't tell whether the other site could take over"},
		{demote, refused, 1, "would not be demoted: no such host"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.loadRunningCluster(tt.preview)
			r := f.run("", strings.Fields(tt.args+" --dry-run")...)
			if r.code != tt.code || !strings.Contains(r.stdout+r.stderr, tt.want) {
				t.Errorf("stolonctl %s --dry-run: %+v, want exit code %d and %q", tt.args, r, tt.code, tt.want)
			}
		})
	}
}

func TestDryRunsFailDuringAnotherSwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.loadRunningCluster(nil)
		withdraw, err := f.store.Submit(t.Context(), cluster.Operation{ID: "other", Kind: cluster.OpSwitchover})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = withdraw() }()

		for _, args := range []string{"switchover --dry-run", "restart --dry-run keeper1"} {
			if r := f.run("", strings.Fields(args)...); r.code != 1 || !strings.Contains(r.stderr, "in progress") {
				t.Errorf("stolonctl %s: %+v, want a refusal", args, r)
			}
		}
	})
}
