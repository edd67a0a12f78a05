package proxy

import (
	"context"
	"errors"
	"testing"
	"time"

	"stolon/internal/store/kv/memory"
)

// A fence from the watch waits neither for a store call nor for a DNS lookup, and the late result of that
// call doesn't restore the route.
func TestFenceWaitsForNothing(t *testing.T) {
	for name, hang := range map[string]func(w *world){
		"a renewal":               func(w *world) { w.setHook(hanging(memory.Renew, memory.Before)) },
		"a check":                 func(w *world) { w.setHook(hanging(memory.Commit, memory.Before)) },
		"the response to a check": func(w *world) { w.setHook(hanging(memory.Commit, memory.After)) },
		"a lookup": func(w *world) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.dnsHangs = true
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.setDNS("pg1", "10.0.0.1")
				w.put(data(1, named))
				c := w.wantForwardedTo(m1)
				hang(w)
				w.advance(5*time.Second + time.Millisecond) // the next check is in progress
				at := w.now()
				w.put(data(2, routedTo("")))
				w.wantAlive(c, false)
				if now := w.now(); now != at {
					t.Errorf("the fence took %s of waiting, want none", now-at)
				}
				w.wantForwardedTo("")
				w.setHook(nil)
				w.advance(6 * time.Second) // the hanging call has timed out
				w.wantPublished(2)
				w.wantForwardedTo("")
			})
		})
	}
}

// hanging makes requests of that kind hang at that stage.
func hanging(kind memory.Kind, stage memory.Stage) memory.Hook {
	return func(ctx context.Context, r memory.Request) error {
		if r.Kind != kind || r.Stage != stage {
			return nil
		}
		<-ctx.Done()
		return errors.Join(ctx.Err(), context.Cause(ctx))
	}
}
