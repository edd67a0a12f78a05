package sentinel

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

// "stolonctl status" shows no DB UIDs, so an operator can't look one up.
func TestHistoryNamesKeeperOfDB(t *testing.T) {
	cd := &cluster.ClusterData{DBs: map[string]*cluster.DB{"db1": {Spec: &cluster.DBSpec{KeeperUID: "keeper0"}}}}
	if got := withKeeper(event.Event{Code: event.SyncStandbysChanged, DB: "db1"}, cd).Keeper; got != "keeper0" {
		t.Errorf("the keeper is %q, want keeper0", got)
	}
}

func TestStoreOutageIsRecordedOnceForAllProxies(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	timedOut := func(after time.Duration) cluster.History {
		return cluster.History{{Time: at.Add(after), What: event.ProxyTimedOut}}
	}
	proxies := map[string]cluster.ProxyInfo{
		"a": {Events: timedOut(0)},
		"b": {Events: timedOut(3 * time.Second)},
		"c": {Events: timedOut(time.Hour)},
	}

	if got := proxyEvents(proxies, nil); len(got) != 2 || !got[0].Time.Equal(at) {
		t.Errorf("proxyEvents() = %+v, want those of a and c", got)
	}
	if got := proxyEvents(proxies, timedOut(time.Second)); len(got) != 1 || !got[0].Time.Equal(at.Add(time.Hour)) {
		t.Errorf("proxyEvents() = %+v with the first outage in the history, want that of c", got)
	}
}

// The entries are in the transaction of the decision, so only the leader's can be there.
func TestDecisionIsRecordedInHistory(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		s := f.newLeader("s1")
		check := func(when string) {
			t.Helper()
			var got []string
			for _, e := range f.state().History() {
				got = append(got, e.By+": "+string(e.What)+" "+e.Keeper)
			}
			if want := []string{"sentinel s1: cluster-initializing k"}; !slices.Equal(got, want) {
				t.Errorf("%s: history = %q, want %q", when, got, want)
			}
		}

		f.publishKeeper("1")
		f.step(s)
		check("after the decision")

		f.depose("s1")
		time.Sleep(time.Minute)
		_ = s.readDecideWrite(t.Context()) // it would record that the keeper is silent
		check("after a deposed leader's attempt")
	})
}

// Without a decision, the cluster data is not written with the history: every process would read it again.
func TestKeeperEventsAreRecordedInHistory(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		settle := func() {
			for range 5 {
				f.step(s)
			}
		}

		f.publishKeeper("1", keeperEvent("first"))
		f.step(s)
		if got := f.historyReasons(); !slices.Contains(got, "first") || f.dataWrites("s1") != 1 {
			t.Fatalf("history = %q after %d decisions, want the event with the first", got, f.dataWrites("s1"))
		}

		settle()
		time.Sleep(time.Second)
		f.publishKeeper("2", keeperEvent("second"))
		dataWrites := f.dataWrites("s1")
		f.step(s)
		if got := f.historyReasons(); !slices.Contains(got, "second") {
			t.Errorf("history = %q without a decision, want the second event", got)
		}
		if got := f.dataWrites("s1") - dataWrites; got != 0 {
			t.Errorf("%d writes of the cluster data, want 0", got)
		}

		key := f.raw.ExtKey(store.ExtHistory)
		historyWrites := f.writeCount("s1", key)
		settle()
		if got := f.writeCount("s1", key) - historyWrites; got != 0 {
			t.Errorf("%d writes of an unchanged history, want 0", got)
		}

		// stolonctl had read the history before, and overwrites the event.
		f.put(key, cluster.History{{Why: "paused"}})
		f.step(s)
		if got, want := f.historyReasons(), []string{"paused", "second"}; !slices.Equal(got, want) {
			t.Errorf("history = %q after it was overwritten, want %q", got, want)
		}
	})
}

// The write must neither delay a failover nor overwrite the entries of a later decision.
func TestKeeperEventsAreNotWrittenWhileFencedOrOutdated(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.createRoutedCluster()
		s := f.newLeader("s1")
		f.publishKeeper("1", keeperEvent("first"))
		outdated := f.state()
		f.update(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" })

		for name, st := range map[string]*store.State{"outdated": outdated, "fenced": f.state()} {
			s.saveReportedEvents(t.Context(), st)
			if got := f.historyReasons(); got != nil {
				t.Errorf("%s: history = %q, want none", name, got)
			}
		}
	})
}

func keeperEvent(why string) cluster.HistoryEntry {
	now := cluster.Published(time.Now())
	return cluster.HistoryEntry{Time: now, What: event.PostgresStarted, Keeper: "k", Why: why, By: "keeper k"}
}

func (f *fixture) historyReasons() (reasons []string) {
	f.t.Helper()
	for _, e := range f.state().History() {
		reasons = append(reasons, e.Why)
	}
	return reasons
}

// createRoutedCluster creates a cluster whose clients are forwarded to the master "db".
func (f *fixture) createRoutedCluster() {
	f.t.Helper()
	f.createCluster("db")
	f.update(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "db" })
}
