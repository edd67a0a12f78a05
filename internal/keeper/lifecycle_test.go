package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/store/kv/memory"
)

func TestExitedInstanceIsStartedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		h.pg.kill()
		synctest.Sleep(10 * time.Millisecond)
		h.wantCalls("after its exit", "start")
		if s := h.info().PostgresState; !s.Healthy {
			t.Errorf("reported %+v", s)
		}
	})
}

func TestReloadDoesNotWaitForExitedInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		h.pg.set(func() { h.pg.staleShows = 1 << 30 })
		h.goSynchronous()
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		h.pg.kill()
		synctest.Sleep(50 * time.Millisecond)
		if calls := h.pg.takeCalls(); !slices.Contains(calls, "start") {
			t.Errorf("50 ms after its exit: %q, want a start", calls)
		}
	})
}

func TestFailedStartIsReportedAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(time.Second)
		tries := 0
		h.pg.set(func() { h.pg.fails["start"] = errors.New("broken") })
		h.pg.kill()
		synctest.Sleep(20 * time.Second)
		tries = h.info().PostgresState.StartFailures
		if tries < 5 || tries > 12 || h.info().PostgresState.Healthy {
			t.Errorf("%d failed starts reported after 20 s, healthy %t", tries, h.info().PostgresState.Healthy)
		}
		if h.logs.FilterMessage("failed to start postgres").Len() == 0 {
			t.Error("nothing logged")
		}
		h.pg.set(func() { clear(h.pg.fails) })
		synctest.Sleep(6 * time.Second)
		if s := h.info().PostgresState; s.StartFailures != 0 || !s.Healthy {
			t.Errorf("reported %+v", s)
		}
	})
}

func TestRunningInstanceIsAdoptedNotRestarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		h.crash()
		h.pg.takeCalls()
		h.start()
		defer h.stop()
		synctest.Sleep(5 * time.Second)
		h.wantCalls("before it is recorded")
		if s := h.info().PostgresState; !s.Healthy || h.info().BootUUID != "boot2" {
			t.Errorf("reported %+v", s)
		}
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		synctest.Sleep(time.Second)
		h.wantCalls("once it is recorded", "reload")
	})
}

func TestNothingIsStartedBeforeProcessIsRegistered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		h.stop()
		h.pg.takeCalls()
		h.start()
		defer func() { h.stop() }()
		synctest.Sleep(10 * time.Second)
		h.wantCalls("not recorded")
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		synctest.Sleep(100 * time.Millisecond)
		h.wantCalls("recorded", "start")
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot3" })
		synctest.Sleep(100 * time.Millisecond)
		h.wantCalls("another process", "stop fast")
	})
}

func TestInstanceIsLeftAloneWhileStoreIsUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var away atomic.Bool
		h := newHarness(t)
		h.setHook(func(context.Context, memory.Request) error {
			if away.Load() {
				return errors.New("away")
			}
			return nil
		})
		h.create(master(), nil)
		h.start()
		synctest.Sleep(3 * time.Second)
		h.pg.takeCalls()
		away.Store(true)
		h.edit(func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "db2" })
		synctest.Sleep(2 * time.Minute)
		h.wantCalls("store unreachable")
		// The cached cluster data must not start a primary now (K2).
		h.pg.kill()
		synctest.Sleep(time.Minute)
		h.wantCalls("store unreachable, instance down")
		away.Store(false)
		synctest.Sleep(10 * time.Second)
		h.wantCalls("store reachable", "recover crash", "start")
		if h.pg.config.Recovery == nil || h.pg.config.Recovery.PrimaryConninfo != "" {
			t.Errorf("started with %+v, want a standby without a source", h.pg.config.Recovery)
		}
		h.stop()
	})
}

// A start would fail while the last postmaster has not been reaped. So the keeper waits for a limited time, and counts
// no failed start.
func TestStartWaitsUntilPostmasterIsReaped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		linger := func(pid int) {
			h.pg.set(func() { h.pg.dataDir.ZombiePID = pid })
			h.pg.kill()
		}
		linger(17)
		synctest.Sleep(reconcile.ZombieTimeout - time.Second)
		h.wantCalls("not reaped")
		if s := h.info().PostgresState; s.Healthy || s.StartFailures != 0 {
			t.Errorf("reported %+v", s)
		}
		h.pg.set(func() { h.pg.dataDir.ZombiePID = 0 })
		synctest.Sleep(time.Second)
		h.wantCalls("reaped", "start")

		linger(18)
		synctest.Sleep(reconcile.ZombieTimeout - time.Second)
		h.wantCalls("another is not reaped")
		synctest.Sleep(2 * time.Second)
		h.wantCalls("its parent never reaps it", "start")
	})
}

func TestRestartIsAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var downtime, unannounced atomic.Bool
		h := newHarness(t)
		h.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.After && strings.Contains(r.Key, "keepers/info") {
				var i cluster.KeeperInfo
				err := json.Unmarshal(r.Ops[0].Value, &i)
				if err == nil && i.Downtime != "" {
					downtime.Store(true)
				}
				h.pg.set(func() {
					isDown := downtime.Load() && !h.pg.dataDir.Running
					if err == nil && isDown && i.Downtime == "" {
						unannounced.Store(true)
					}
				})
			}
			return nil
		})
		on := true
		h.create(master(), func(cd *cluster.ClusterData) {
			cd.Cluster.Spec.AutomaticPgRestart = &on
			cd.Cluster.Status.Restart.Turn = "db1"
		})
		h.start()
		defer h.stop()
		synctest.Sleep(3 * time.Second)
		h.pg.takeCalls()
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.InitMode = cluster.InitNone })
		h.pg.set(func() { h.pg.sample.PendingRestart = true })
		h.pg.set(func() { h.pg.restartStaysPending = true })
		synctest.Sleep(20 * time.Second)
		if !downtime.Load() {
			t.Error("no downtime published")
		}
		if unannounced.Load() {
			t.Error("an info published while postgres is down announces no downtime")
		}
		if i := h.info(); i.Downtime != "" {
			t.Errorf("downtime after the start = %q, want none", i.Downtime)
		}
		h.wantCalls("pending restart", "checkpoint", "stop fast", "start")
	})
}
