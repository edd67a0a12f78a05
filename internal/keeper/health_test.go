package keeper

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/store/kv/memory"
)

// An instance that serves its existing connections but answers no new ones is unhealthy. A single failure proves
// nothing, and neither does one of an instance that has been restarted since.
func TestInstanceThatIgnoresNewConnectionsIsUnhealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(12 * time.Second)
		want := func(healthy bool, when string) {
			t.Helper()
			if st := h.info().PostgresState; st == nil || st.Healthy != healthy {
				t.Errorf("%s: reported %+v, want healthy %t", when, st, healthy)
			}
		}
		want(true, "initially")

		h.pg.set(func() { h.pg.hung = true })
		synctest.Sleep(11 * time.Second) // sleepInterval, the probe's timeout, and a margin
		want(false, "when it hangs")
		h.pg.set(func() { h.pg.hung = false })
		synctest.Sleep(7 * time.Second)
		want(true, "when it answers again")

		h.pg.set(func() { h.pg.fails["accept"] = errors.New("could not fork new process for connection") })
		synctest.Sleep(7 * time.Second)
		want(false, "when it can't fork")
		h.pg.set(func() { delete(h.pg.fails, "accept") })
		synctest.Sleep(2 * time.Second)
		want(true, "when it can fork again")
	})
}

func TestStaleSampleIsNotPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(time.Second)
		h.pg.set(func() { h.pg.silent = true })
		synctest.Sleep(6 * time.Second)
		s := h.info().PostgresState
		hasSample := s.Healthy || s.XLogPos != 0 || s.SynchronousStandbys != nil
		if hasSample || s.UID != "db1" {
			t.Errorf("reported %+v", s)
		}
		h.pg.set(func() { h.pg.silent = false })
		synctest.Sleep(time.Second)
		if s := h.info().PostgresState; !s.Healthy {
			t.Errorf("reported %+v", s)
		}
	})
}

// A keeper is ready while its instance matches the cluster data, and live while its loops make progress.
func TestKeeperIsReadyWhileInstanceMatchesClusterData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.health = health.New()
		want := func(when, waiting string) {
			t.Helper()
			if got := h.health.Waiting(); waiting == "" && got != "" || !strings.Contains(got, waiting) {
				t.Errorf("%s: the keeper waits for %q, want %q", when, got, waiting)
			}
			if loops := h.health.Stalled(); loops != nil {
				t.Errorf("%s: stalled loops: %q", when, loops)
			}
		}
		h.setHook(func(context.Context, memory.Request) error { return errors.New("down") })
		h.start()
		synctest.Sleep(time.Minute)
		want("without a store", "the store has not answered yet")
		h.stop()

		h.setHook(nil)
		h.start()
		defer h.stop()
		synctest.Sleep(time.Minute)
		want("without a cluster", "there is no cluster yet")
		h.create(master(), func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		synctest.Sleep(5 * time.Second)
		want("a serving master", "")

		h.pg.set(func() { h.pg.hung = true })
		synctest.Sleep(11 * time.Second)
		want("a master that accepts no new connections", "does not answer new connections")
		h.pg.set(func() { h.pg.hung = false })
		synctest.Sleep(7 * time.Second)
		want("a master that accepts them again", "")

		h.pg.set(func() { h.pg.fails["start"] = errors.New("broken") })
		h.pg.kill()
		synctest.Sleep(5 * time.Minute)
		want("a PostgreSQL that does not start", "PostgreSQL does not start")
		h.pg.set(func() { clear(h.pg.fails) })
		synctest.Sleep(6 * time.Second)
		want("a PostgreSQL that starts again", "")
	})
}

// A base backup may take any time.
func TestLongStepIsNotAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := resyncing(t, health.New())
		defer h.stop()
		synctest.Sleep(time.Hour)
		if loops, waiting := h.health.Stalled(), h.health.Waiting(); loops != nil ||
			!strings.Contains(waiting, "being resynchronized") {
			t.Errorf("stalled loops: %q, waiting for %q", loops, waiting)
		}
	})
}

func TestStalledLoopIsDetected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.health = health.New()
		returns := make(chan struct{})
		var hangs atomic.Bool
		h.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && hangs.Load() {
				<-returns // the call ignores its deadline
			}
			return nil
		})
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(5 * time.Second)
		hangs.Store(true)
		synctest.Sleep(5 * time.Minute)
		if got, want := h.health.Stalled(), []string{"publish"}; !slices.Equal(got, want) {
			t.Errorf("stalled loops = %q, want %q", got, want)
		}
		close(returns)
		synctest.Sleep(time.Second)
		if got := h.health.Stalled(); got != nil {
			t.Errorf("stalled loops after the call has returned = %q", got)
		}
	})
}

// Unlike an action, optional work ends within a known time.
func TestHangingMaintenanceIsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.health = health.New()
		returns := make(chan struct{})
		h.pg.onCertificates = func() { <-returns } // the volume with the certificates hangs
		db := master()
		db.PGParameters = map[string]string{"ssl": "on"}
		h.create(db, nil)
		h.start()
		defer h.stop()
		defer close(returns)

		synctest.Sleep(5 * time.Minute)
		if got, want := h.health.Stalled(), []string{"converge"}; !slices.Equal(got, want) {
			t.Errorf("stalled loops = %q, want %q", got, want)
		}
	})
}
