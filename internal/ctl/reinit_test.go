package ctl

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

func TestAReinitThatCannotBeIsRefused(t *testing.T) {
	b := newBench(t)
	b.load("async")
	b.fails(`keeper uid required; "stolonctl status" lists the keepers`, "", "reinit")
	b.fails("not copied: this keeper doesn't exist", "", "reinit", "keeper9")
	b.fails("not copied: keeper keeper1 has the master; run", "", "reinit", "keeper1")
	b.fails("not copied: keeper keeper0 is not running, or its version doesn't support this", "", "reinit", "keeper0")
	b.modern()
	b.sizes(30e9, 10e9)
	b.fails("not copied: the copy needs 30 GB beside the old data, but keeper keeper0 has only 10 GB free; free space", "", "reinit", "keeper0")
}

// sizes has the master report how much a copy takes, and keeper0 what it has free.
func (b *bench) sizes(size int64, free uint64) {
	b.t.Helper()
	st, err := b.store.State(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	for uid, info := range st.Keepers {
		info.Checkup = &cluster.Checkup{DataSize: size, Volumes: []cluster.Volume{{Free: free, Total: 100e9}}}
		b.put(b.store.KeeperKey(uid), string(store.Encode(info)))
	}
}

// answerReinit is the leading sentinel, which answers the request, and the keeper, which has
// its copy a minute later.
func (b *bench) answerReinit(why string) {
	for ch := range b.store.Watch(b.t.Context(), b.store.OperationKey(cluster.OpReinit)) {
		for _, kv := range ch.Puts {
			var req cluster.Operation
			if err := json.Unmarshal(kv.Value, &req); err != nil {
				b.t.Error(err)
			}
			db := b.data().DBs[req.Target.DBUID]
			if db == nil || db.Spec.KeeperUID != req.Target.KeeperUID || db.Generation != req.Target.Generation {
				b.t.Errorf("asked for %+v", req)
			}
			if why != "" {
				b.put(b.store.ResultKey(cluster.OpReinit), string(store.Encode(cluster.Result{ID: req.ID, State: cluster.OperationFailed, Reason: why})))
				return
			}
			b.replace(db)
			b.put(b.store.ResultKey(cluster.OpReinit), string(store.Encode(cluster.Result{ID: req.ID, State: cluster.OperationSucceeded, DBUID: "anew"})))
			return
		}
	}
}

func (b *bench) replace(db *cluster.DB) {
	b.t.Helper()
	keeper := db.Spec.KeeperUID
	err := b.store.Update(b.t.Context(), func(cd *cluster.ClusterData) error {
		next := *cd.DBs[db.UID]
		delete(cd.DBs, db.UID)
		next.UID, next.Generation, next.Status = "anew", 1, cluster.DBStatus{}
		cd.DBs["anew"] = &next
		return nil
	}, func() cluster.HistoryEntry { return cluster.HistoryEntry{What: "replaced"} })
	if err != nil {
		b.t.Error(err)
	}
	st, err := b.store.State(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	info := st.Keepers[keeper]
	info.BaseBackup = &cluster.BaseBackupProgress{Done: 35, Total: 100}
	b.put(b.store.KeeperKey(keeper), string(store.Encode(info)))
	go func() {
		time.Sleep(time.Minute)
		info.BaseBackup = nil
		info.PostgresState.UID, info.PostgresState.ReceiverUp = "anew", true
		b.put(b.store.KeeperKey(keeper), string(store.Encode(info)))
	}()
}

func TestAStandbyIsCopiedAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.modern()
		b.sizes(30e9, 70e9)
		go b.answerReinit("")
		r := b.run("", "reinit", "keeper0")
		if r.code != 0 || !strings.Contains(r.out, "a new copy of the data of keeper1 (30 GB)") || !strings.Contains(r.out, "keeper0: copied in") || !strings.Contains(r.errout, "keeper0: copying 35 %\n") || strings.Contains(r.errout, " \n") {
			t.Errorf("reinit: %+v", r)
		}
		if out := b.ok("", "history", "--last", "2"); !strings.Contains(out, "keeper0: reinit requested, by ann@db1") {
			t.Errorf("the history says %q", out)
		}
	})
}

func TestASentinelMayRefuseAReinit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.modern()
		if r := b.run("", "reinit", "keeper0"); r.code != 1 || !strings.Contains(r.errout, "not copied: no other standby has taken its place within 30s") {
			t.Errorf("reinit without an answer: %+v", r)
		}
		go b.answerReinit("it is the last one")
		if r := b.run("", "reinit", "keeper0"); r.code != 1 || !strings.Contains(r.errout, "not copied: it is the last one") {
			t.Errorf("reinit that a sentinel refuses: %+v", r)
		}
	})
}

// A cluster of two can have its only standby copied, and the operator hears what that means.
func TestTheLastStandbyIsCopiedWhereThatIsAskedFor(t *testing.T) {
	for _, tt := range []struct{ load, want string }{
		{"async", "Until the copy is complete, no keeper can take over from keeper1.\n"},
		{"sync", "Until the copy is complete, no keeper can take over from keeper"},
		{"sync", "ALL WRITES WAIT FOR THE COPY, because minSynchronousStandbys is 1.\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t)
			b.load(tt.load)
			b.modern()
			cd := b.data()
			copied := ""
			for _, uid := range cluster.SortedKeys(cd.Keepers) {
				if db := cd.DBOf(uid); db.UID != cd.Cluster.Status.Master {
					if copied == "" {
						copied = uid
						continue
					}
					b.goes(uid)
				}
			}
			go b.answerReinit("")
			if r := b.run("", "reinit", "--last-standby", copied); r.code != 0 || !strings.Contains(r.out, tt.want) {
				t.Errorf("reinit --last-standby %s: %+v, want %q", copied, r, tt.want)
			}
		})
	}
}
