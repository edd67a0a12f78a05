package sentinel

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store/kv/memory"
)

// startServingCluster runs two sentinels, of which s1 leads, for a cluster whose only keeper has just published.
func (f *fixture) startServingCluster() (stop func()) {
	f.createCluster("db")
	f.update(func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Phase = cluster.Normal
		cd.Cluster.Spec.FailInterval = &cluster.Duration{Duration: 365 * 24 * time.Hour}
		cd.Master().Status.Healthy, cd.Master().Status.CurrentGeneration = true, 1
		cd.Proxy = &cluster.Proxy{Generation: 1, Spec: cluster.ProxySpec{MasterDBUID: "db"}}
	})
	stopLeader := f.startSentinel("s1")
	time.Sleep(time.Second)
	stopFollower := f.startSentinel("s2")
	time.Sleep(time.Second)
	f.publishKeeper("first")
	return func() { stopLeader(); stopFollower() }
}

func (f *fixture) wantSilentKeepers(want ...string) {
	f.t.Helper()
	if got := f.state().Sentinels["s1"].Verdicts; got == nil || !slices.Equal(got.SilentKeepers, want) {
		f.t.Errorf("verdicts = %+v, want the silent keepers %q", got, want)
	}
}

func TestLeaderPublishesVerdictsOnlyWhenTheyChange(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		defer f.startServingCluster()()
		publishFor := func(intervals int) {
			for i := range intervals {
				time.Sleep(5 * time.Second)
				f.publishKeeper(strconv.Itoa(i))
			}
		}

		publishFor(20)
		before := f.heartbeats("s1")
		publishFor(100)
		if got := f.heartbeats("s1") - before; got != 0 {
			t.Errorf("%d writes of the leader's info in an idle cluster, want 0", got)
		}

		time.Sleep(7400 * time.Millisecond)
		f.wantSilentKeepers()
		time.Sleep(200 * time.Millisecond)
		f.wantSilentKeepers("k")

		f.publishKeeper("back")
		time.Sleep(100 * time.Millisecond)
		f.wantSilentKeepers()
		if got := f.state().Sentinels["s2"].Verdicts; got != nil {
			t.Errorf("the follower has published %+v", got)
		}
	})
}

func TestVerdictsWaitForAChangeOfMaster(t *testing.T) {
	run(t, func(_ *testing.T, f *fixture) {
		defer f.startServingCluster()()
		time.Sleep(7 * time.Second)
		f.update(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" })

		time.Sleep(maxVerdictDelay - 100*time.Millisecond)
		f.wantSilentKeepers()
		time.Sleep(200 * time.Millisecond)
		f.wantSilentKeepers("k")
	})
}

// In a slow store the positions of a busy master are outdated as soon as they are written.
func TestLeaderThatAlwaysWritesPublishesVerdicts(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.storeTimeout = 5 * time.Second
		defer f.startServingCluster()()
		time.Sleep(10 * time.Second)
		f.wantSilentKeepers("k")

		f.hangIf(func(r memory.Request) bool {
			if r.Stage == memory.After {
				time.Sleep(1900 * time.Millisecond)
			}
			return false
		})
		for i := range 60 {
			if i == 30 {
				f.put(f.raw.KeeperKey("new"), cluster.KeeperInfo{UID: "new", ClusterUID: "c", InfoUID: "1"})
			}
			f.put(f.raw.KeeperKey("k"), cluster.KeeperInfo{
				UID: "k", ClusterUID: "c", InfoUID: strconv.Itoa(i), Protocol: cluster.CurrentProtocol,
				PostgresState: &cluster.PostgresState{
					UID: "db", Generation: 1, Healthy: true, Primary: true, XLogPos: wal.LSN(1000 + i),
				},
			})
			time.Sleep(2 * time.Second)
		}
		f.wantSilentKeepers("new")
		f.hangIf(nil)
	})
}
