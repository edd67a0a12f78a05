package ctl

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

func TestReinitPreconditions(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustFail(`keeper uid required; "stolonctl status" lists the keepers`, "", "reinit")
	f.mustFail("not copied: this keeper doesn't exist", "", "reinit", "keeper9")
	f.mustFail("not copied: keeper keeper1 has the master; run", "", "reinit", "keeper1")
	f.mustFail("not copied: keeper keeper0 is not running, or its version doesn't support this", "", "reinit", "keeper0")
	f.upgradeProcesses()
	f.setDiskUsage(30e9, 10e9)
	f.mustFail("not copied: the copy needs 30 GB beside the old data, but keeper keeper0 has only 10 GB "+
		"free; free space", "", "reinit", "keeper0")
}

// setDiskUsage makes all keepers report the size of their data and their free space.
func (f *fixture) setDiskUsage(size int64, free uint64) {
	f.t.Helper()
	st, err := f.store.State(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	for uid, info := range st.Keepers {
		info.Checkup = &cluster.Checkup{
			DataSize: size, Volumes: []cluster.Volume{{Free: free, Total: 100e9}},
		}
		f.put(f.store.Raw().KeeperKey(uid), string(store.Encode(info)))
	}
}

// executeReinit acts as the leading sentinel, which rejects the operation if why is set, and as the keeper, whose base
// backup takes a minute.
func (f *fixture) executeReinit(why string) {
	op, ok := f.awaitOperation(cluster.OpReinit)
	if !ok {
		return
	}
	db := f.data().DBs[op.Target.DBUID]
	if db == nil || op.Target != f.data().TargetOf(db) {
		f.t.Errorf("unexpected operation %+v", op)
	}

	result := cluster.Result{ID: op.ID, State: cluster.OperationFailed, Reason: why}
	if why == "" {
		f.replaceDB(db)
		result = cluster.Result{ID: op.ID, State: cluster.OperationSucceeded, DBUID: "new-db"}
	}
	f.putResult(op.Kind, result)
}

func (f *fixture) replaceDB(db *cluster.DB) {
	f.t.Helper()
	keeper := db.Spec.KeeperUID
	err := f.store.Update(f.t.Context(), func(cd *cluster.ClusterData) error {
		next := *cd.DBs[db.UID]
		delete(cd.DBs, db.UID)
		next.UID = "new-db"
		next.Generation = 1
		next.Status = cluster.DBStatus{}
		cd.DBs["new-db"] = &next
		return nil
	}, func() cluster.HistoryEntry { return cluster.HistoryEntry{What: "replaced"} })
	if err != nil {
		f.t.Error(err)
	}
	st, err := f.store.State(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	info := st.Keepers[keeper]
	info.BaseBackup = &cluster.BaseBackupProgress{Done: 35, Total: 100}
	f.put(f.store.Raw().KeeperKey(keeper), string(store.Encode(info)))
	f.daemons.Go(func() {
		time.Sleep(time.Minute)
		info.BaseBackup = nil
		info.PostgresState.UID, info.PostgresState.ReceiverUp = "new-db", true
		f.put(f.store.Raw().KeeperKey(keeper), string(store.Encode(info)))
	})
}

func TestReinitFollowsBaseBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		f.setDiskUsage(30e9, 70e9)
		f.daemons.Go(func() { f.executeReinit("") })
		r := f.run("", "reinit", "keeper0")
		showsProgress := strings.Contains(r.stderr, "keeper0: copying 35 %\n") && !strings.Contains(r.stderr, " \n")
		showsResult := containsAll(r.stdout, "a new copy of the data of keeper1 (30 GB)", "keeper0: copied in")
		if r.code != 0 || !showsProgress || !showsResult {
			t.Errorf("reinit: %+v", r)
		}
		if out := f.mustRun("", "history", "--last", "2"); !strings.Contains(out, "keeper0: reinit requested, by ann@db1") {
			t.Errorf("the history says %q", out)
		}
	})
}

func TestForcedReinitSaysThatTheOldDataMayBeDeletedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		f.setDiskUsage(30e9, 10e9)
		f.daemons.Go(func() { f.executeReinit("") })
		if r := f.run("", "reinit", "--force", "keeper0"); r.code != 0 || !strings.Contains(r.stdout, "DELETES IT FIRST") {
			t.Errorf("reinit --force: %+v, want success and a warning", r)
		}
	})
}

func TestReinitReportsRejectionAndTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		r := f.run("", "reinit", "keeper0")
		if r.code != 1 || !strings.Contains(r.stderr, "not copied: no other standby has taken its place within 30s") {
			t.Errorf("reinit without an answer: %+v", r)
		}
		f.daemons.Go(func() { f.executeReinit("it is the last one") })
		if r := f.run("", "reinit", "keeper0"); r.code != 1 || !strings.Contains(r.stderr, "not copied: it is the last one") {
			t.Errorf("reinit that a sentinel refuses: %+v", r)
		}
	})
}

func TestReinitWarnsAboutLastStandby(t *testing.T) {
	for _, tt := range []struct{ load, want string }{
		{"async", "Until the copy is complete, no keeper can take over from keeper1.\n"},
		{"sync", "Until the copy is complete, no keeper can take over from keeper"},
		{"sync", "ALL WRITES WAIT FOR THE COPY, because minSynchronousStandbys is 1.\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.load(tt.load)
			f.upgradeProcesses()
			cd := f.data()
			copied := ""
			for _, uid := range cluster.SortedKeys(cd.Keepers) {
				if db := cd.DBOf(uid); db.UID != cd.Cluster.Status.Master {
					if copied == "" {
						copied = uid
						continue
					}
					f.markStopping(uid)
				}
			}
			f.daemons.Go(func() { f.executeReinit("") })
			if r := f.run("", "reinit", "--last-standby", copied); r.code != 0 || !strings.Contains(r.stdout, tt.want) {
				t.Errorf("reinit --last-standby %s: %+v, want %q", copied, r, tt.want)
			}
		})
	}
}
