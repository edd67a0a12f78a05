package keeper

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/execute"
	"stolon/internal/postgresql"
)

// fakeUpgrader reports each task that begins. Its Analyze runs until it is canceled.
type fakeUpgrader struct {
	execute.Upgrader // the steps are not called
	pg               *fake
}

func (u fakeUpgrader) RemovePrepared(context.Context) error { return nil }
func (u fakeUpgrader) RemoveOld(context.Context) error      { return u.pg.do("remove old", func() {}) }

func (u fakeUpgrader) Analyze(ctx context.Context, _ postgresql.UpgradeOptions) []error {
	_ = u.pg.do("analyze", func() {})
	<-ctx.Done()
	return []error{ctx.Err()}
}

func (h *harness) setUpgradePhase(phase cluster.UpgradePhase) {
	h.t.Helper()
	h.edit(func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Upgrade = &cluster.Upgrade{ID: "u", Phase: phase, From: 15}
		cd.Cluster.Status.Upgrade.To = 17
	})
	synctest.Sleep(time.Second)
}

func (h *harness) wantOldVersionRemoved() {
	h.t.Helper()
	if calls := h.pg.takeCalls(); !slices.Contains(calls, "remove old") {
		h.t.Errorf("calls = %q, want the removal of the old version", calls)
	}
	if got := h.info().UpgradeProgress; got == nil || got.Phase != cluster.UpgradeFinishing || len(got.Errors) > 0 {
		h.t.Errorf("progress = %+v, want success in the phase %s", got, cluster.UpgradeFinishing)
	}
}

func TestStepsDoNotWaitForAnalyze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.setUpgradePhase(cluster.UpgradeServed)
		if calls := h.pg.takeCalls(); !slices.Contains(calls, "analyze") {
			t.Fatalf("served: calls = %q, want ANALYZE to begin", calls)
		}

		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.Followers = []string{"db2"} })
		synctest.Sleep(time.Minute)
		h.wantCalls("a standby is added while ANALYZE runs", "slot stolon_db2")

		h.setUpgradePhase(cluster.UpgradeFinishing)
		h.wantOldVersionRemoved()
	})
}

func TestOldVersionIsRemovedDuringBaseBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.pg.block = true
		h.createResync()
		h.start()
		defer h.stop()
		synctest.Sleep(time.Minute)
		if !h.saved().DB.Initializing || h.saved().Rejoin.BackupID == "" {
			t.Fatalf("state = %+v, want a base backup in progress", h.saved())
		}

		h.setUpgradePhase(cluster.UpgradeFinishing)
		h.wantOldVersionRemoved()
	})
}

// Nothing is started, so only the inspection can select the programs.
func TestProgramsFollowTheVersionOfTheData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		for _, major := range []int{17, 15} {
			h.pg.set(func() { h.pg.dataDir.MajorVersion = major })
			synctest.Sleep(time.Minute)
			if got := h.info().PostgresBinaryVersion.Maj; got != major {
				t.Errorf("the keeper reports the programs of version %d, want %d", got, major)
			}
		}
	})
}
