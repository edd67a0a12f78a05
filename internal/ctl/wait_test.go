package ctl

import (
	"context"
	"errors"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/status"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestWaitOutlastsAStoreOutage(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	failures := 0
	f.hook = func(context.Context, memory.Request) error {
		if failures == 2 {
			return nil
		}
		failures++
		return errors.New("store unreachable")
	}

	r := f.run("", "wait", "--timeout", "1m")
	if r.code != 0 || !strings.HasPrefix(r.stdout, "The cluster is healthy. ") || failures != 2 {
		t.Errorf("after %d failed reads: got %+v, want a healthy cluster", failures, r)
	}
}

func TestWaitSaysWhyItTimedOut(t *testing.T) {
	f := newFixture(t)
	if r := f.run("", "wait", "--timeout", "1ms"); r.code != 1 || !strings.Contains(r.stderr, "stolonctl init") {
		t.Errorf("without a cluster: got %+v, want code 1 and the advice to create one", r)
	}

	f.load("async")
	cd := f.data()
	cd.Keepers["keeper2"].Status.Ended = cluster.Died
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	if r := f.run("", "wait", "--timeout", "1ms"); r.code != 1 || !containsAll(r.stderr, " dead ", "it is impaired") {
		t.Errorf("with a dead keeper: got %+v, want code 1 and the status", r)
	}
}

func TestWaitAwaitsTheVerdictsAboutANewMaster(t *testing.T) {
	healthy := status.Status{Condition: status.Healthy, Verdicts: status.Pending}
	if err := checkSettled(healthy); err == nil {
		t.Error("the cluster is settled, although the leader's candidates are unknown")
	}
}

func TestWaitAwaitsAJoiningStandby(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	cd := f.data()
	db := cd.DBOf("keeper2")
	delete(cd.DBs, db.UID)
	db.UID, db.Spec.InitMode, db.Status.CurrentGeneration = "new", cluster.InitResync, 0
	cd.DBs[db.UID] = db
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))

	r := f.run("", "wait", "--timeout", "1ms")
	if r.code != 1 || !strings.Contains(r.stderr, "keeper2 is not streaming yet (joining)") {
		t.Errorf("got %+v, want code 1 and the joining standby", r)
	}
}

func TestWaitIgnoresTheLagOfAStandbyThatReceivesWAL(t *testing.T) {
	for state, want := range map[status.KeeperState]bool{
		status.Replaying: true, status.CatchingUp: true, status.NotStreaming: false, status.Copying: false,
	} {
		st := status.Status{Condition: status.Healthy, Keepers: []status.Keeper{{Role: status.Standby, State: state}}}
		if err := checkSettled(st); (err == nil) != want {
			t.Errorf("%s: got %v, want settled = %t", state, err, want)
		}
	}
}
