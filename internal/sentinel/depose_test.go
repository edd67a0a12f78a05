package sentinel

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// startThree starts the leader s1 and two followers for an initialized cluster.
func (f *fixture) startThree() (stop func()) {
	f.createCluster("db")
	f.update(func(cd *cluster.ClusterData) { cd.Cluster.Status.Phase = cluster.Normal })

	var stops []func()
	for i := range 3 {
		stops = append(stops, f.startSentinel("s"+strconv.Itoa(i+1)))
		time.Sleep(100 * time.Millisecond)
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// makeRouteDue reports the master as ready, so that the leader must route clients to it.
func (f *fixture) makeRouteDue() {
	f.put(f.raw.KeeperKey("k"), cluster.KeeperInfo{
		UID: "k", ClusterUID: "c", InfoUID: "ready", Protocol: cluster.CurrentProtocol,
		PostgresState: &cluster.PostgresState{
			UID: "db", Generation: f.data().DBs["db"].Generation, Healthy: true, Primary: true,
			ListenAddress: "host", Port: "5432",
		},
	})
}

func (f *fixture) depositions() int { return f.logs.FilterMessageSnippet("deposing").Len() }

func TestSilentLeaderIsDeposed(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startThree()()
		f.partition("s1", true)
		time.Sleep(time.Second)
		if got := f.leader(); got != "s1" {
			t.Fatalf("leader = %q while nothing is due, want s1", got)
		}

		f.makeRouteDue()
		time.Sleep(400 * time.Millisecond)
		if leader, route := f.leader(), f.data().RoutedDB(); leader != "s2" || route != "db" {
			t.Errorf("leader = %q, route = %q; want s2 and db", leader, route)
		}
	})
}

func TestLeaderOf017IsNotDeposed(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startThree()()
		f.partition("s1", true)
		f.put(f.raw.SentinelKey("s1"), cluster.SentinelInfo{UID: "s1"})

		f.makeRouteDue()
		time.Sleep(3 * time.Second)
		if got := f.leader(); got != "s1" {
			t.Errorf("leader = %q, want s1 until its session expires", got)
		}

		time.Sleep(cluster.LeaderSessionTTL)
		if got := f.data().RoutedDB(); got != "db" {
			t.Errorf("route = %q under the next leader, want db", got)
		}
	})
}

func TestSlowStoreDeposesNoLeader(t *testing.T) {
	for name, slow := range map[string]func(memory.Request) bool{
		"all calls": func(memory.Request) bool { return true },
		"writes":    func(r memory.Request) bool { return r.Kind == memory.Commit },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, f *fixture) {
				f.storeTimeout = 5 * time.Second
				defer f.startThree()()
				f.hangIf(func(r memory.Request) bool {
					if r.Stage == memory.Before && slow(r) {
						time.Sleep(700 * time.Millisecond)
					}
					return false
				})
				defer f.hangIf(nil)

				f.makeRouteDue()
				time.Sleep(10 * time.Second)
				if n, route := f.depositions(), f.data().RoutedDB(); n != 0 || route != "db" {
					t.Errorf("%d leaders were deposed, route = %q; want none and db", n, route)
				}
			})
		})
	}
}

func TestLeadersThatCannotWriteAreDeposedEverMoreRarely(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startThree()()
		f.hangIf(func(r memory.Request) bool {
			return slices.ContainsFunc(r.Ops, func(op kv.Op) bool { return op.Key == f.raw.ClusterDataKey() })
		})
		f.makeRouteDue()

		time.Sleep(5 * time.Minute)
		if n := f.depositions(); n == 0 || n > 30 {
			t.Errorf("%d leaders were deposed in 5 minutes, want 1 to 30", n)
		}
	})
}
