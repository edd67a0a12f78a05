package proxy

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// Any single store call may hang, before or after it takes effect. The check retries it in time, although
// proxyTimeout is shorter than the store timeout.
func TestOneHangingStoreCallKeepsConnections(t *testing.T) {
	for _, kind := range []memory.Kind{memory.Renew, memory.Commit, memory.Get} {
		for stage, name := range map[memory.Stage]string{memory.Before: "not done", memory.After: "done"} {
			t.Run(fmt.Sprintf("%s, %s", kind, name), func(t *testing.T) {
				run(t, func(w *world) {
					w.put(data(1, timeouts(time.Second, 3*time.Second)))
					c := w.wantForwardedTo(m1)
					w.advanceTo(10 * time.Second)
					var hung atomic.Bool // attempts of one request are concurrent
					w.setHook(func(ctx context.Context, r memory.Request) error {
						if r.Kind == kind && r.Stage == stage && hung.CompareAndSwap(false, true) {
							<-ctx.Done()
							return ctx.Err()
						}
						return nil
					})
					if kind == memory.Get {
						// The watch no longer has the key, so the proxy must read it.
						w.backend.injected <- kv.Change{Reset: true, Revision: w.server.Revision()}
					}
					before := w.info().InfoUID
					w.advance(2 * time.Second)
					if w.info().InfoUID == before {
						t.Error("no new ProxyInfo within 2s")
					}
					w.advance(5 * time.Second)
					w.wantAlive(c, true)
					w.wantPublished(1)
					if !hung.Load() {
						t.Errorf("no %s hung", kind)
					}
					if slices.Contains(w.logged(), "check function error") {
						t.Error("the call that hung was logged as an error")
					}
				})
			})
		}
	}
}

// The sentinel counts from when it first sees an InfoUID, which may be the first attempt (protocol.md P1).
func TestDeadlineCountsFromFirstAttempt(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		var first atomic.Value // attempts of one request are concurrent
		w.setHook(func(ctx context.Context, r memory.Request) error {
			if r.Kind != memory.Commit || r.Stage != memory.After {
				return nil
			}
			if first.CompareAndSwap(nil, w.info().InfoUID) { // sent at 5s, and done
				<-ctx.Done()
				return ctx.Err()
			}
			w.setHook(down) // sent at 5.2s
			return nil
		})
		w.advanceTo(20*time.Second - 1)
		w.wantAlive(c, true)
		w.advanceTo(20 * time.Second)
		w.wantAlive(c, false)
	})
}

func TestSlowCheckIsRepeatedAtOnce(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		c := w.wantForwardedTo(m1)
		const firstOutageEnd = 9 * time.Second // it delays the check that is sent at 5s
		w.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.Before {
				time.Sleep(firstOutageEnd - w.now())
			}
			return nil
		})
		w.advanceTo(firstOutageEnd + time.Millisecond)

		w.setHook(down)
		w.advanceTo(firstOutageEnd + 15*time.Second - 1)
		w.wantAlive(c, true)
		w.advance(1)
		w.wantAlive(c, false)
	})
}
