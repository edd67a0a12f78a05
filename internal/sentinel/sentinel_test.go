package sentinel

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

func TestClusterIsCreatedOnce(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinel("s1")()
		defer f.startSentinel("s2")()
		time.Sleep(10 * time.Second)

		if cd := f.data(); cd == nil || cd.Cluster.Status.Phase != cluster.Initializing {
			t.Fatalf("cluster data = %+v, want a cluster that is initializing", cd)
		}
		if got := f.logs.FilterMessage("cluster data created from the initial cluster spec").Len(); got != 1 {
			t.Errorf("the cluster was created %d times, want 1", got)
		}
		// The second write records syncLogicalSlots, which a new cluster gets, and which a write by 0.17 would drop.
		if got := f.dataWrites("s1") + f.dataWrites("s2"); got != 2 {
			t.Errorf("the cluster data was written %d times, want 2", got)
		}
	})
}

func TestIdleClusterWritesOnlyHeartbeats(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinel("s1")()
		time.Sleep(time.Second)
		defer f.startSentinel("s2")()
		time.Sleep(22 * time.Second) // between two heartbeats

		logged := f.logs.Len()
		dataWrites := f.dataWrites("s1")
		ofLeader, ofFollower := f.heartbeats("s1"), f.heartbeats("s2")
		time.Sleep(10 * time.Minute)

		if got := f.dataWrites("s1") - dataWrites; got != 0 {
			t.Errorf("%d writes of the cluster data in ten minutes, want 0", got)
		}
		if got := f.heartbeats("s1") - ofLeader; got != 0 {
			t.Errorf("%d heartbeats of the leader in ten minutes, want 0", got)
		}
		if got := f.heartbeats("s2") - ofFollower; got != 120 {
			t.Errorf("%d heartbeats of the follower in ten minutes, want 120", got)
		}
		if _, ok := f.state().Sentinels["s1"]; !ok {
			t.Error("the leader's info has expired")
		}
		for _, e := range f.logs.All()[logged:] {
			if e.Message != noKeepersMessage {
				t.Errorf("an idle sentinel logged %q", e.Message)
			}
		}
	})
}

func TestSpecFieldsDroppedBy017AreRestored(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinel("s1")()
		time.Sleep(time.Second)
		f.update(func(cd *cluster.ClusterData) { cd.Cluster.Spec.FastFailover = new(false) })

		cd := f.data()
		cd.Cluster.Spec.FastFailover = nil
		f.put(f.raw.ClusterDataKey(), cd)
		time.Sleep(time.Second)

		if got := f.data().Cluster.Spec.FastFailover; got == nil || *got {
			t.Errorf("fastFailover = %v, want false", got)
		}
	})
}

func TestShorterSleepIntervalAppliesAtOnce(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinel("s1")()
		time.Sleep(time.Second)
		defer f.startSentinel("s2")()
		time.Sleep(100 * time.Millisecond) // its next heartbeat is due after the default of 5 s

		f.update(func(cd *cluster.ClusterData) {
			cd.Cluster.Spec.SleepInterval = &cluster.Duration{Duration: time.Second}
		})
		time.Sleep(4 * time.Second)

		if got := f.heartbeats("s2"); got < 4 {
			t.Errorf("%d heartbeats in 4 s, want at least 4", got)
		}
	})
}

// The leader skips its heartbeats, but not if its info is gone.
func TestLeaderRepublishesMissingInfo(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startSentinel("s1")()
		for name, remove := range map[string]func(){
			"deleted":       func() { f.commit(kv.Op{Key: f.raw.SentinelKey("s1"), Delete: true}) },
			"lease expired": f.server.ExpireAll,
		} {
			time.Sleep(20 * time.Second)
			remove()
			time.Sleep(16 * time.Second)

			if _, ok := f.state().Sentinels["s1"]; !ok {
				t.Errorf("%s: the info is still missing", name)
			}
		}
	})
}

func TestReadinessFollowsTheStore(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.health = health.New()
		check := func(when, want string) {
			t.Helper()
			if got := f.health.Waiting(); got != want {
				t.Errorf("%s: not ready because of %q, want %q", when, got, want)
			}
			if loops := f.health.Stalled(); loops != nil {
				t.Errorf("%s: the loops %q are stalled", when, loops)
			}
		}

		f.partition("s1", true)
		defer f.startSentinel("s1")()
		time.Sleep(10 * time.Minute)
		check("during the partition", "the store is unreachable")

		f.partition("s1", false)
		time.Sleep(10 * time.Second)
		check("after the partition", "")
	})
}

// Any one call of the leader may hang, before or after the store has applied it. That must cost neither the leadership
// nor much time, although --store-timeout is as long as the session.
func TestLeaderSurvivesHangingStoreCall(t *testing.T) {
	for _, kind := range []memory.Kind{memory.Renew, memory.List, memory.Commit} {
		for stage, name := range map[memory.Stage]string{memory.Before: "request", memory.After: "response"} {
			t.Run(fmt.Sprintf("%s %s", kind, name), func(t *testing.T) {
				run(t, func(t *testing.T, f *fixture) { testHangingCall(t, f, kind, stage) })
			})
		}
	}
}

func testHangingCall(t *testing.T, f *fixture, kind memory.Kind, stage memory.Stage) {
	f.storeTimeout = 5 * time.Second
	defer f.startSentinel("s1")()
	time.Sleep(time.Second)
	defer f.startSentinel("s2")()
	time.Sleep(20 * time.Second)

	var hung atomic.Bool
	f.hangIf(func(r memory.Request) bool {
		matches := r.Client == "s1" && r.Kind == kind && r.Stage == stage
		return matches && !hung.Swap(true)
	})

	// A new keeper gives the leader something to write.
	info := cluster.KeeperInfo{InfoUID: "i1", UID: "keeper1", ClusterUID: f.data().Cluster.UID, CanBeMaster: new(true)}
	f.put(f.raw.KeeperKey(info.UID), info)
	time.Sleep(4 * time.Second)
	if f.data().Keepers[info.UID] == nil {
		t.Error("the keeper is not registered after 4 s")
	}

	time.Sleep(20 * time.Second)
	if !hung.Load() {
		t.Errorf("no %s has hung", kind)
	}
	if got := f.leader(); got != "s1" {
		t.Errorf("leader = %q, want s1", got)
	}
}

// A store without space serves reads. That is one outage, and its effect on failure detection is logged although the
// leader has a decision that it can't write.
func TestRejectedWritesAreOneOutage(t *testing.T) {
	const recovered = "store reachable again"
	run(t, func(t *testing.T, f *fixture) {
		f.createCluster("")
		defer f.startSentinel("s1")()
		time.Sleep(time.Minute)

		f.rejectWrites(errors.New("database space exceeded"))
		f.publishKeeper("1") // the leader wants to record that this keeper is healthy
		time.Sleep(25 * time.Second)
		if f.logs.FilterMessage(plan.StoreRejectsWrites).Len() == 0 {
			t.Error("it was not logged that the store rejects writes")
		}
		if n := f.logs.FilterMessage(recovered).Len(); n != 0 {
			t.Errorf("%d recoveries were logged during the outage, want 0", n)
		}

		f.rejectWrites(nil)
		time.Sleep(10 * time.Second)
		if n := f.logs.FilterMessage(recovered).Len(); n != 1 {
			t.Errorf("%d recoveries were logged after the outage, want 1", n)
		}
	})
}

func TestFirstRetryOfStoreCallIsImmediate(t *testing.T) {
	backoff := newStoreBackoff()
	var got []int64
	for range 8 {
		got = append(got, backoff.Next().Milliseconds())
	}
	if want := []int64{0, 50, 100, 200, 400, 800, 1000, 1000}; !slices.Equal(got, want) {
		t.Errorf("delays = %d ms, want %d", got, want)
	}

	backoff.Reset()
	if got := backoff.Next(); got != 0 {
		t.Errorf("first delay after a success = %s, want 0", got)
	}
}
