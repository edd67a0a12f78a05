package sentinel

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

// "stolonctl status" shows no DB UIDs, so an operator can't look one up.
func TestHistoryNamesTheKeeperOfADB(t *testing.T) {
	cd := &cluster.ClusterData{DBs: map[string]*cluster.DB{"db1": {Spec: &cluster.DBSpec{KeeperUID: "keeper0"}}}}
	if got := keeperOf(cd, event.Event{Code: event.SyncStandbysChanged, DB: "db1"}); got != "keeper0" {
		t.Errorf("keeperOf = %q, want keeper0", got)
	}
}

// When the store was away, every proxy reports the same.
func TestAnOutageOfTheStoreIsInTheHistoryOnce(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	event := func(at time.Time) []cluster.HistoryEntry {
		return []cluster.HistoryEntry{{Time: at, What: event.ProxyTimedOut}}
	}
	st := &store.State{View: cluster.View{Proxies: map[string]cluster.ProxyInfo{"a": {Events: event(at)}, "b": {Events: event(at.Add(3 * time.Second))}, "c": {Events: event(at.Add(time.Hour))}}}}
	if got := proxyEvents(st, nil); len(got) != 2 || got[0].Time != at {
		t.Errorf("two outages give %+v", got)
	}
	if got := proxyEvents(st, event(at.Add(time.Second))); len(got) != 1 || got[0].Time != at.Add(time.Hour) {
		t.Errorf("with the first one in the history already: %+v", got)
	}
}

// report has the keeper k publish an event.
func (r *room) report(infoUID, why string) {
	r.t.Helper()
	info := cluster.KeeperInfo{UID: "k", ClusterUID: "c", InfoUID: infoUID, Features: []cluster.Feature{cluster.FailClosedPromotion},
		Events: []cluster.HistoryEntry{{Time: cluster.Published(time.Now()), What: event.PostgresStarted, Keeper: "k", Why: why, By: "keeper k"}}}
	if _, err := r.client().Commit(r.t.Context(), nil, []store.Op{{Key: r.client().KeeperKey("k"), Value: store.Encode(info)}}); err != nil {
		r.t.Fatal(err)
	}
}

// reasons are those in the history, and its revision.
func (r *room) reasons() (why []string, revision int64) {
	r.t.Helper()
	kv, err := r.client().Get(r.t.Context(), r.client().ExtKey(cluster.ExtHistory))
	if err != nil {
		r.t.Fatal(err)
	}
	if kv == nil {
		return nil, 0
	}
	for _, e := range cluster.ParseHistory(kv.Value) {
		why = append(why, e.Why)
	}
	return why, kv.Revision
}

// led writes cluster data of a cluster whose clients are forwarded to the db.
func (r *room) led() {
	r.t.Helper()
	r.made("db")
	r.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "db" })
}

func (r *room) edit(edit func(*cluster.ClusterData)) {
	r.t.Helper()
	if err := r.client().Update(context.Background(), func(cd *cluster.ClusterData) error { edit(cd); return nil }); err != nil {
		r.t.Fatal(err)
	}
}

// What keepers report gets into the history with the next decision, or without one. The cluster
// data stays the same then: every process would read it again.
func TestWhatKeepersReportIsInTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.led()
		s := r.stepping("s1")
		r.report("1", "first")
		s.mustAct(t)
		if why, _ := r.reasons(); !slices.Contains(why, "first") || r.written("s1") != 1 {
			t.Fatalf("after %d decisions the history has %q", r.written("s1"), why)
		}
		for range 5 {
			s.mustAct(t)
		}
		time.Sleep(time.Second)
		r.report("2", "second")
		written := r.written("s1")
		s.mustAct(t)
		why, revision := r.reasons()
		if !slices.Contains(why, "second") || r.written("s1") != written {
			t.Errorf("without a decision the history has %q, and the cluster data was written %d times", why, r.written("s1")-written)
		}
		for range 5 {
			s.mustAct(t)
		}
		if _, again := r.reasons(); again != revision {
			t.Error("it is written again without news")
		}
		// stolonctl had read the history before, and has not noticed the change.
		if _, err := r.client().Commit(t.Context(), nil, []store.Op{{Key: r.client().ExtKey(cluster.ExtHistory), Value: store.Encode(cluster.History{{Why: "paused"}})}}); err != nil {
			t.Fatal(err)
		}
		s.mustAct(t)
		if why, _ := r.reasons(); !slices.Equal(why, []string{"paused", "second"}) {
			t.Errorf("after another writer has written over it, the history has %q", why)
		}
	})
}

// While clients have no master, decisions wait for nothing. And what was decided by others in the
// meantime stays in the history.
func TestWhatKeepersReportDelaysAndReplacesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.led()
		s := r.stepping("s1")
		r.report("1", "first")
		before, err := s.opts.Store.State(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		r.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" })
		cut, err := s.opts.Store.State(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for what, st := range map[string]*store.State{"the cluster data has changed": before, "clients have no master": cut} {
			s.saveKeeperEvents(t.Context(), st)
			if why, _ := r.reasons(); why != nil {
				t.Errorf("%s, and the history gets %q", what, why)
			}
		}
	})
}
