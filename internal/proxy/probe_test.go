package proxy

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
)

// asReserveProber makes the proxy the first of two reserve probers.
func asReserveProber(cd *cluster.ClusterData) {
	cd.Proxy.Spec.EnabledProxies = append(append([]string{"1", "2", "3"}, cd.Proxy.Spec.EnabledProxies...), "z")
}

func inDoubt(cd *cluster.ClusterData) { cd.Proxy.Status.MasterInDoubt = true }

// runAsReserveProber passes f a function that advances the time, and checks the number of probes in that time.
func runAsReserveProber(t *testing.T, f func(w *world, wantProbes func(int64, time.Duration))) {
	t.Helper()
	run(t, func(w *world) {
		var connections atomic.Int64
		w.replaceServers(func(startup string) string {
			connections.Add(1)
			return serverOf("db1")(startup)
		})
		wantProbes := func(want int64, during time.Duration) {
			w.t.Helper()
			w.advance(during)
			if got := connections.Swap(0); got != 2*want {
				w.t.Errorf("at %s: %d connections in the last %s, want %d", w.now(), got, during, 2*want)
			}
		}
		w.put(data(1, withPeers, asReserveProber))
		wantProbes(0, time.Minute)
		f(w, wantProbes)
	})
}

func TestReserveProberProbesOnlyInDoubt(t *testing.T) {
	runAsReserveProber(t, func(w *world, wantProbes func(int64, time.Duration)) {
		w.put(data(1, withPeers, asReserveProber, inDoubt))
		wantProbes(0, 2*time.Second)
		wantProbes(1, time.Second)
		if got := w.info().Probe; got.Result != cluster.ProbeAdmitted {
			w.t.Errorf("probe = %+v, want an admitted one", got)
		}
		wantProbes(2, 10*time.Second)

		w.put(data(1, withPeers, asReserveProber))
		wantProbes(0, time.Minute)
		if got := w.info().Probe; got.DB != "" {
			w.t.Errorf("probe = %+v, want none", got)
		}
	})
}

func TestReserveProberProbesWithoutTheStore(t *testing.T) {
	runAsReserveProber(t, func(w *world, _ func(int64, time.Duration)) {
		if !w.keepers.lastRequest().Serving {
			w.t.Error("the proxy doesn't claim to serve, although no probe has failed")
		}
		w.setHook(down)
		w.refuse(true)
		w.advance(15 * time.Second)
		if w.keepers.lastRequest().Serving {
			w.t.Error("the proxy claims to serve, although the master refuses connections")
		}
	})
}

func TestReserveProberRefutesInItsTurn(t *testing.T) {
	runAsReserveProber(t, func(w *world, wantProbes func(int64, time.Duration)) {
		w.suspect()
		if err := w.admin.RefuteSuspicions(context.Background(), "keeper_of_db2"); err != nil {
			w.t.Fatal(err)
		}
		wantProbes(0, time.Minute)

		w.suspect()
		wantProbes(1, 3*time.Second)
		w.wantSuspected(false)
	})
}

func TestIdleReserveProberEnablesARouteLateOrForItsFirstClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { o.HoldTimeout = time.Minute })
		w.startProxy()
		defer w.stopProxy()
		fenceAndRoute := func(generation int64) {
			w.put(data(generation, asReserveProber, routedTo("")))
			w.wantPublished(generation)
			w.put(data(generation+1, asReserveProber))
			w.wantPublished(generation)
		}

		fenceAndRoute(1)
		w.advance(idleRouteDelay + idleRouteSpread)
		w.wantPublished(2)

		fenceAndRoute(3)
		arrival := w.now()
		w.wantForwardedTo(m1)
		if waited := w.now() - arrival; waited >= idleRouteDelay {
			t.Errorf("the client has waited %s for the deferred check", waited)
		}
	})
}

// A probe costs the master a fork, even if another process refutes the suspicion before the answer.
func TestFrequentSuspicionsDoNotFloodASlowMaster(t *testing.T) {
	runWithGrants(t, func(w *world, _ *client) {
		const slow = 10 * time.Second
		var probes atomic.Int64
		w.replaceServers(func(startup string) string {
			probes.Add(1)
			time.Sleep(slow)
			return serverOf("db1")(startup)
		})

		for range 60 {
			w.suspectFor(cluster.CauseSilent)
			w.advance(50 * time.Millisecond)
			if err := w.admin.RefuteSuspicions(context.Background(), "keeper_of_db2"); err != nil {
				w.t.Fatal(err)
			}
			w.advance(50 * time.Millisecond)
		}
		if n := probes.Load(); n < 6 || n > 10 {
			w.t.Errorf("%d connections in 6 s, want 6 to 10", n)
		}

		w.replaceServers(serverOf("db1"))
		w.advance(slow) // until no server sleeps
	})
}
