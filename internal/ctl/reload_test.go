package ctl

import (
	"strings"
	"testing"
	"testing/synctest"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestReloadWaitsForResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.mustFail("name a keeper, or use --all", "", "reload")
		f.mustFail("name a keeper, or use --all", "", "reload", "--all", "keeper0")
		f.mustFail("not reloaded: keeper keeper9 has no PostgreSQL", "", "reload", "keeper9")
		f.mustFail("not reloaded: keeper keeper0 is not running, or its version doesn't support this", "", "reload",
			"keeper0")
		f.upgradeProcesses()
		r := f.run("", "reload", "keeper0")
		if r.code != exitUnknown || !strings.Contains(r.stderr, "keeper keeper0 has not answered within 30s") {
			t.Errorf("reload without an answer: %+v", r)
		}
		f.daemons.Go(func() { f.executeReload("keeper0") })
		r = f.run("", "reload", "keeper0")
		if r.code != 0 || !strings.HasSuffix(r.stdout, "keeper0: reloaded\n") ||
			r.stderr != "keeper0: work_mem is refused\n" {
			t.Errorf("reload says %+v", r)
		}
	})
}

func (f *fixture) executeReload(keeper string) {
	op, ok := f.awaitOperation(cluster.OpReload)
	if !ok {
		return
	}
	if f.data().DBs[op.Target.DBUID].Spec.KeeperUID != keeper {
		f.t.Errorf("unexpected operation %+v", op)
	}
	f.updateKeeperInfo(keeper, func(info *cluster.KeeperInfo) {
		info.Results = info.Results.With(op, cluster.Result{State: cluster.OperationSucceeded})
		info.Problems = []event.Problem{{Text: "work_mem is refused"}}
	})
}
