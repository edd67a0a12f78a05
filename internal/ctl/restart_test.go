package ctl

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
)

func TestRestartPreconditions(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustFail("name a keeper, or use --all", "", "restart")
	f.mustFail("name a keeper, or use --all", "", "restart", "--all", "keeper0")
	f.mustFail("--timeout must be positive", "", "restart", "--all", "--timeout=0s")
	f.mustFail("not restarted: this keeper doesn't exist", "", "restart", "keeper9")
	f.mustFail("not restarted: keeper keeper0 runs a version that doesn't support this", "", "restart", "keeper0")
	r := f.run("", "restart", "--pending")
	if r.code != 0 || !strings.Contains(r.stderr, "no PostgreSQL needs a restart") {
		t.Errorf("restart --pending: %+v", r)
	}
}

// A failover may move the master while the prompt waits for an answer.
func TestKeeperElectedDuringPromptIsNotRestarted(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.upgradeProcesses()
	f.markStreaming("keeper2")
	f.columns, f.stdin = 80, yesAfter(func() { f.elect("keeper2") })

	r := f.run("", "restart", "keeper2")
	if r.code != 1 || !strings.Contains(r.stderr, "keeper2: not restarted: the master has moved in the meantime") {
		t.Errorf("restart: %+v", r)
	}
}

// keeper0 falls behind after the restarts have been planned, and never catches up.
func TestRestartWaitsOnlyOnceForALaggingStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		f.markStreaming("keeper0")
		f.markStreaming("keeper2")
		f.daemons.Go(f.executeRestarts)
		var confirmed time.Time
		f.columns, f.stdin = 80, yesAfter(func() {
			confirmed = time.Now()
			f.updateKeeperInfo("keeper0", func(info *cluster.KeeperInfo) { info.PostgresState.XLogPos = 1 << 20 })
		})

		r := f.run("", "restart", "--all", "--in-place")
		if r.code != 0 || strings.Count(r.stdout, "restarted in") != 3 {
			t.Fatalf("restart: %+v", r)
		}
		if waits := int(time.Since(confirmed) / plan.RestartWaitTimeout); waits != 1 {
			t.Errorf("the command has waited %d times, want once", waits)
		}
	})
}

// executeRestarts answers each request for a restart until the test ends.
func (f *fixture) executeRestarts() {
	for requests := range f.store.WatchRequests(f.t.Context()) {
		if op, ok := requests.Operations[cluster.OpRestart]; ok {
			f.updateKeeperInfo(op.Target.KeeperUID, func(info *cluster.KeeperInfo) {
				info.Results = info.Results.With(op, cluster.Result{State: cluster.OperationSucceeded})
			})
		}
	}
}
