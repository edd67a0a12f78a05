package sentinel

import (
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// startSentinels starts n sentinels for an initialized cluster. The first, s1, leads.
func (f *fixture) startSentinels(n int) (stop func()) {
	f.createCluster("db")
	f.update(func(cd *cluster.ClusterData) { cd.Cluster.Status.Phase = cluster.Normal })

	var stops []func()
	for i := range n {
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
		defer f.startSentinels(3)()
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

// restartMasterKeeper reports a new process of the master's keeper.
func (f *fixture) restartMasterKeeper(instanceRuns bool) {
	f.put(f.raw.KeeperKey("k"), cluster.KeeperInfo{
		UID: "k", ClusterUID: "c", InfoUID: "restarted", BootUUID: "new", Protocol: cluster.CurrentProtocol,
		PostgresState: &cluster.PostgresState{
			UID: "db", Generation: f.data().DBs["db"].Generation, Healthy: instanceRuns, Primary: instanceRuns,
			ListenAddress: "host", Port: "5432",
		},
	})
}

// After a power cut the store still has the sessions of all former sentinels, and they are first in the election.
func TestLeaderIsDeposedOnlyIfTheMasterWaitsForItsKeeperToBeRecorded(t *testing.T) {
	tests := map[string]struct {
		silent       []string
		instanceRuns bool
		wantLeader   string
	}{
		"power cut":         {silent: []string{"s1", "s2", "s3"}, wantLeader: "s4"},
		"leader works":      {wantLeader: "s1"},
		"master still runs": {silent: []string{"s1"}, instanceRuns: true, wantLeader: "s1"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, f *fixture) {
				defer f.startSentinels(6)()
				f.makeRouteDue()
				time.Sleep(time.Second)
				for _, uid := range tt.silent {
					f.partition(uid, true)
				}

				f.restartMasterKeeper(tt.instanceRuns)
				time.Sleep(cluster.LeaderSessionTTL / 2) // no session has expired yet
				if got := f.leader(); got != tt.wantLeader {
					t.Errorf("leader = %q, want %s", got, tt.wantLeader)
				}
				if got := f.data().Keepers["k"].Status.BootUUID; !tt.instanceRuns && got != "new" {
					t.Errorf("the recorded process is %q, want the new one", got)
				}
				if got := f.data().RoutedDB(); got != "db" {
					t.Errorf("route = %q, want db", got)
				}
			})
		})
	}
}

func TestLeaderOf017IsNotDeposed(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinels(3)()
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
				defer f.startSentinels(3)()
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
		defer f.startSentinels(3)()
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

// Each of two sentinels sees only one other leader, so its own term must count as a change of leader.
func TestTwoSlowSentinelsStopDeposingEachOther(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.storeTimeout = 5 * time.Second
		defer f.startSentinels(2)()
		var mu sync.Mutex
		arrival := map[string]time.Time{} // of all attempts of a sentinel's current write
		// s2 is slower, so that s1 is a follower again in time to depose it.
		delays := map[string]time.Duration{"s1": 1010 * time.Millisecond, "s2": 1230 * time.Millisecond}
		f.hangIf(func(r memory.Request) bool {
			if r.Kind == memory.Commit && r.Stage == memory.Before && r.Key == f.raw.ClusterDataKey() {
				mu.Lock()
				if time.Now().After(arrival[r.Client]) {
					arrival[r.Client] = time.Now().Add(delays[r.Client])
				}
				delay := time.Until(arrival[r.Client])
				mu.Unlock()
				time.Sleep(delay)
			}
			return false
		})
		defer f.hangIf(nil)

		f.makeRouteDue()
		time.Sleep(time.Minute)
		if n, route := f.depositions(), f.data().RoutedDB(); n == 0 || n > 6 || route != "db" {
			t.Errorf("%d leaders were deposed, route = %q; want 1 to 6 and db", n, route)
		}
	})
}
