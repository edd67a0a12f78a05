package ctl

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
)

// A running keeper would register again within seconds, so it is stopped before it is removed.
func TestRemovekeeperStopsRunningKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.mustFail("not stopped: keeper keeper2 runs a version that doesn't support this; stop it", "",
			"removekeeper", "--stop", "keeper2")
		f.upgradeProcesses()
		r := f.run("", "removekeeper", "--stop", "keeper2")
		if r.code != 1 || !strings.Contains(r.stderr, "not stopped: its keeper has not answered within 30s") ||
			f.data().Keepers["keeper2"] == nil {
			t.Errorf("removekeeper --stop without an answer: %+v", r)
		}
		interrupted, interrupt := context.WithCancel(t.Context())
		f.signals = func() (context.Context, func()) {
			time.AfterFunc(time.Second, interrupt)
			return interrupted, func() {}
		}
		for _, when := range []string{"while it waits", "before it has asked"} {
			r := f.run("", "removekeeper", "--stop", "keeper2")
			if r.code != 1 || !strings.HasPrefix(r.stderr, "not stopped: interrupted; the operation may still be executed") {
				t.Errorf("removekeeper --stop, interrupted %s: %+v", when, r)
			}
		}
		f.signals = func() (context.Context, func()) { return t.Context(), func() {} }
		f.columns = 80
		r = f.run("no\n", "removekeeper", "--stop", "keeper2")
		if r.code != 0 || !strings.Contains(r.stderr, "Keeper keeper2 and its PostgreSQL are stopped") ||
			f.data().Keepers["keeper2"] == nil {
			t.Errorf("removekeeper --stop, declined: %+v", r)
		}
		f.columns = 0
		f.daemons.Go(func() { f.executeQuit("keeper2") })
		r = f.run("", "removekeeper", "--stop", "keeper2")
		if r.code != 0 || !strings.HasPrefix(r.stderr, "keeper keeper2 has stopped and is removed. ") ||
			f.data().Keepers["keeper2"] != nil {
			t.Errorf("removekeeper --stop: %+v", r)
		}
	})
}

func (f *fixture) executeQuit(keeper string) {
	op, ok := f.awaitOperation(cluster.OpQuit)
	if !ok {
		return
	}
	f.updateKeeperInfo(keeper, func(info *cluster.KeeperInfo) {
		if op.Target.BootUUID != info.BootUUID {
			f.t.Errorf("unexpected operation %+v", op)
		}
		info.Stopping = true
	})
}

// Without that standby all commits would wait.
func TestRemovekeeperDoesNotStopLastSynchronousStandby(t *testing.T) {
	f := newFixture(t)
	f.load("sync")
	f.upgradeProcesses()
	cd := f.data()
	master := cd.Master()
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		if db := cd.DBOf(uid); db != nil && db != master && db.UID != master.Spec.SynchronousStandbys[0] {
			f.markStopping(uid)
			f.mustRun("", "removekeeper", uid)
		}
	}
	last := cd.DBs[master.Spec.SynchronousStandbys[0]].Spec.KeeperUID
	f.mustFail("not stopped: commits wait for the standby of keeper "+last+", and no other standby can take its place",
		"", "removekeeper", "--stop", last)
}

// A failover may move the master while the prompt waits for an answer.
func TestKeeperElectedDuringPromptIsNotStopped(t *testing.T) {
	for command, message := range map[string]string{
		"removekeeper --stop": "not stopped: keeper keeper2 has the master",
		"restart":             "keeper2: not restarted: the master has moved in the meantime",
	} {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		f.markStreaming("keeper2")
		f.columns, f.stdin = 80, yesAfter(func() { f.elect("keeper2") })
		r := f.run("", append(strings.Fields(command), "keeper2")...)
		if r.code != 1 || !strings.Contains(r.stderr, message) {
			t.Errorf("%s: %+v", command, r)
		}
	}
}
