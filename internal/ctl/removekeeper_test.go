package ctl

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// goes has the keeper say that it stops.
func (b *bench) goes(keeper string) {
	b.t.Helper()
	b.says(keeper, func(info *cluster.KeeperInfo) { info.Stopping = true })
}

// streams has the keeper say that its standby streams.
func (b *bench) streams(keeper string) {
	b.t.Helper()
	b.says(keeper, func(info *cluster.KeeperInfo) { info.PostgresState.ReceiverUp = true })
}

// says changes what the keeper has published.
func (b *bench) says(keeper string, change func(*cluster.KeeperInfo)) {
	b.t.Helper()
	st, err := b.store.State(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	info := st.Keepers[keeper]
	change(&info)
	b.put(b.store.KeeperKey(keeper), string(store.Encode(info)))
}

// A keeper that runs registers again within seconds, so it is stopped before it is removed.
func TestAKeeperThatRunsIsStoppedBeforeItIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.fails("not stopped: keeper keeper2 runs a version that doesn't support this. End its process", "", "removekeeper", "--stop", "keeper2")
		b.modern()
		if r := b.run("", "removekeeper", "--stop", "keeper2"); r.code != 1 || !strings.Contains(r.errout, "not stopped: its keeper has not answered within 30s") || b.data().Keepers["keeper2"] == nil {
			t.Errorf("removekeeper --stop without an answer: %+v", r)
		}
		interrupted, interrupt := context.WithCancel(t.Context())
		b.signals = func() (context.Context, func()) {
			time.AfterFunc(time.Second, interrupt)
			return interrupted, func() {}
		}
		for _, when := range []string{"while it waits", "before it has asked"} {
			if r := b.run("", "removekeeper", "--stop", "keeper2"); r.code != 1 || !strings.HasPrefix(r.errout, "not stopped: interrupted; it may be carried out all the same") {
				t.Errorf("removekeeper --stop, interrupted %s: %+v", when, r)
			}
		}
		b.signals = func() (context.Context, func()) { return t.Context(), func() {} }
		b.columns = 80
		if r := b.run("no\n", "removekeeper", "--stop", "keeper2"); r.code != 0 || !strings.Contains(r.errout, "Keeper keeper2 and its PostgreSQL are stopped") || b.data().Keepers["keeper2"] == nil {
			t.Errorf("removekeeper --stop, answered by no: %+v", r)
		}
		b.columns = 0
		go b.answerQuit("keeper2")
		if r := b.run("", "removekeeper", "--stop", "keeper2"); r.code != 0 || !strings.HasPrefix(r.errout, "keeper keeper2 has stopped and is removed. ") || b.data().Keepers["keeper2"] != nil {
			t.Errorf("removekeeper --stop: %+v", r)
		}
	})
}

func (b *bench) answerQuit(keeper string) {
	for ch := range b.store.Watch(b.t.Context(), b.store.OperationKey(cluster.OpQuit)) {
		for _, kv := range ch.Puts {
			var req cluster.Operation
			st, err := b.store.State(b.t.Context())
			if err != nil || json.Unmarshal(kv.Value, &req) != nil || req.Target.BootUUID != st.Keepers[keeper].BootUUID {
				b.t.Errorf("asked for %s, %v", kv.Value, err)
			}
			b.goes(keeper)
			return
		}
	}
}

// Without its standby nobody could write any more.
func TestTheLastSynchronousStandbyIsNotToldToStop(t *testing.T) {
	b := newBench(t)
	b.load("sync")
	b.modern()
	cd := b.data()
	master := cd.Master()
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		if db := cd.DBOf(uid); db != nil && db != master && db.UID != master.Spec.SynchronousStandbys[0] {
			b.goes(uid)
			b.ok("", "removekeeper", uid)
		}
	}
	last := cd.DBs[master.Spec.SynchronousStandbys[0]].Spec.KeeperUID
	b.fails("not stopped: commits wait for the standby of keeper "+last+", and no other standby can take its place", "", "removekeeper", "--stop", last)
}

// elect has the keeper's db become the master.
func (b *bench) elect(keeper string) {
	b.t.Helper()
	cd := b.data()
	db := cd.DBOf(keeper)
	db.Spec.Role, db.Spec.FollowConfig = cluster.RoleMaster, nil
	cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = db.UID, db.UID
	b.put(b.store.ClusterDataKey(), string(store.Encode(cd)))
}

// slowly answers yes, after do.
func slowly(do func()) io.Reader {
	return io.MultiReader(readerFunc(func([]byte) (int, error) { do(); return 0, io.EOF }), strings.NewReader("yes\n"))
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// An operator may take a minute to say yes, in which a failover moves the master.
func TestAKeeperThatBecomesMasterDuringTheQuestionIsLeftAlone(t *testing.T) {
	for command, message := range map[string]string{
		"removekeeper --stop": "not stopped: keeper keeper2 has the master",
		"restart":             "keeper2: not restarted: the master has moved in the meantime",
	} {
		b := newBench(t)
		b.load("async")
		b.modern()
		b.streams("keeper2")
		b.columns, b.stdin = 80, slowly(func() { b.elect("keeper2") })
		if r := b.run("", append(strings.Fields(command), "keeper2")...); r.code != 1 || !strings.Contains(r.errout, message) {
			t.Errorf("%s: %+v", command, r)
		}
	}
}
