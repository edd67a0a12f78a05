package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// hang makes the next request of that kind hang at that stage until the keeper cancels it.
func (h *harness) hang(kind memory.Kind, stage memory.Stage) (armed chan struct{}) {
	armed = make(chan struct{}, 1)
	h.setHook(func(ctx context.Context, r memory.Request) error {
		if r.Kind != kind || r.Stage != stage {
			return nil
		}
		select {
		case <-armed:
			<-ctx.Done()
			return ctx.Err()
		default:
			return nil
		}
	})
	return armed
}

// heartbeats returns the times at which a new info of the keeper was seen within d.
func (h *harness) heartbeats(d time.Duration) []time.Time {
	ctx, cancel := context.WithTimeout(h.t.Context(), d)
	defer cancel()
	var at []time.Time
	for ch := range h.client.Raw().Watch(ctx, h.client.Raw().KeeperKey("keeper1")) {
		if !ch.Reset && len(ch.Puts) > 0 {
			at = append(at, time.Now())
		}
	}
	return at
}

// A single store call that hangs never makes a keeper miss a heartbeat, whether or not the call takes effect.
func TestHangingStoreCallDelaysNoHeartbeat(t *testing.T) {
	for _, interval := range []time.Duration{time.Second, 5 * time.Second} {
		for _, kind := range []memory.Kind{memory.Commit, memory.Renew, memory.Get} {
			for stage, name := range map[memory.Stage]string{memory.Before: "not applied", memory.After: "done"} {
				t.Run(fmt.Sprintf("%s, %s, %s", interval, kind, name), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { checkHeartbeatsDuringHang(t, interval, kind, stage) })
				})
			}
		}
	}
}

func checkHeartbeatsDuringHang(t *testing.T, interval time.Duration, kind memory.Kind, stage memory.Stage) {
	h := newHarness(t)
	armed := h.hang(kind, stage)
	h.create(master(), func(cd *cluster.ClusterData) {
		cd.Cluster.Spec.SleepInterval = &cluster.Duration{Duration: interval}
	})
	h.start()
	defer h.stop()
	synctest.Sleep(3 * interval)
	armed <- struct{}{}
	// This causes a step, and so a read.
	h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Generation++ })
	last := time.Now()
	for _, at := range h.heartbeats(10 * interval) {
		if silent, most := at.Sub(last), 3*interval/2+10*time.Millisecond; silent > most {
			t.Errorf("no heartbeat for %s, want at most %s", silent, most)
		}
		last = at
	}
	if time.Since(last) > 3*interval/2 {
		t.Errorf("no heartbeat in the last %s", time.Since(last))
	}
	if len(armed) > 0 {
		t.Errorf("no %s hung", kind)
	}
}

func TestHeartbeatsContinueIfEachOverlapsWithAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		key := h.client.Raw().KeeperKey("keeper1")
		var changes atomic.Int64
		h.setHook(func(ctx context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.Before && r.Key == key {
				changes.Add(1)
				h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Status.XLogPos++ })
				mono.Sleep(ctx, 2*time.Second)
			}
			return ctx.Err()
		})

		if got := len(h.heartbeats(time.Minute)); got < 6 || changes.Load() < int64(got) {
			t.Errorf("got %d heartbeats and %d changes in a minute, want at least 6 of each", got, changes.Load())
		}
	})
}

// The watch is slower than the heartbeat, so the view is still stale when the store answers again.
func TestFirstHeartbeatAfterFailureNeedsNoCurrentData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		key := h.client.Raw().KeeperKey("keeper1")
		recoversAt := time.Now().Add(12 * time.Second)
		results := make(chan error, 100)
		var timedOut atomic.Bool
		h.setHook(func(ctx context.Context, r memory.Request) error {
			switch {
			case r.Kind == memory.Event:
				mono.Sleep(ctx, time.Minute)
			case time.Now().Before(recoversAt):
				<-ctx.Done()
				timedOut.Store(true)
			case r.Kind == memory.Commit && r.Stage == memory.After && r.Key == key:
				results <- r.Err
			}
			return ctx.Err()
		})
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Status.XLogPos++ })

		if err := <-results; err != nil || !timedOut.Load() {
			t.Errorf("first heartbeat: got %v, want success after a timeout (seen: %t)", err, timedOut.Load())
		}
		start := time.Now()
		if err := <-results; !errors.Is(err, kv.ErrConflict) || time.Since(start) > time.Second {
			t.Errorf("second heartbeat: got %v after %s, want a conflict at once", err, time.Since(start))
		}
	})
}

// An abandoned write that arrives late doesn't replace a later one (C7).
func TestLateHeartbeatIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		armed := make(chan struct{}, 1)
		var late atomic.Pointer[[]byte]
		h.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.Before && r.Key == h.client.Raw().KeeperKey("keeper1") {
				select {
				case <-armed:
					late.Store(&r.Ops[0].Value)
					return fmt.Errorf("%w: %w", context.DeadlineExceeded, memory.Late{After: 3 * time.Second})
				default:
				}
			}
			return nil
		})
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		armed <- struct{}{}
		for range 200 {
			synctest.Sleep(100 * time.Millisecond)
			var given cluster.KeeperInfo
			if v := late.Load(); v != nil && json.Unmarshal(*v, &given) == nil && h.info().InfoUID == given.InfoUID {
				t.Fatal("the late write replaced a later one")
			}
		}
		if late.Load() == nil {
			t.Fatal("no write was late")
		}
	})
}

func TestIdleKeeperLogsNothingAndOnlyWritesHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		requests := map[memory.Kind]int{}
		h := newHarness(t)
		h.setHook(func(_ context.Context, r memory.Request) error {
			mu.Lock()
			defer mu.Unlock()
			if r.Stage == memory.After {
				requests[r.Kind]++
			}
			return nil
		})
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(4 * time.Second)
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Spec.InitMode = cluster.InitNone })
		synctest.Sleep(10 * time.Second)
		h.pg.takeCalls()
		logged := h.logs.FilterLevelExact(zap.InfoLevel).Len()
		mu.Lock()
		clear(requests)
		mu.Unlock()
		first := h.info().InfoUID
		synctest.Sleep(50 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if n := h.logs.FilterLevelExact(zap.InfoLevel).Len() - logged; n != 0 {
			t.Errorf("%d lines logged: %v", n, h.logs.All()[logged:])
		}
		others := requests[memory.Get] + requests[memory.List] + requests[memory.Grant]
		if requests[memory.Commit] != 10 || requests[memory.Renew] != 5 || others != 0 {
			t.Errorf("in 50 s: %v, want 10 commits, half as many renewals and no reads", requests)
		}
		if h.info().InfoUID == first {
			t.Error("the heartbeat has the old infoUID")
		}
		h.wantCalls("quiet")
	})
}

func TestShorterSleepIntervalAppliesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long, short := cluster.Duration{Duration: time.Minute}, cluster.Duration{Duration: time.Second}
		h := running(t, func(cd *cluster.ClusterData) { cd.Cluster.Spec.SleepInterval = &long })
		defer h.stop()
		synctest.Sleep(5 * time.Second)
		h.edit(func(cd *cluster.ClusterData) { cd.Cluster.Spec.SleepInterval = &short })
		synctest.Sleep(100 * time.Millisecond)
		for range 3 {
			before := h.info().InfoUID
			synctest.Sleep(time.Second)
			if h.info().InfoUID == before {
				t.Error("no heartbeat for a second")
			}
		}
	})
}
