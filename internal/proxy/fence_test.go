package proxy

import (
	"context"
	"errors"
	"testing"
	"time"

	"stolon/internal/store/kv/memory"
)

// A cut that the watch has delivered waits for nothing: neither for a store call
// that hangs nor for a name server. What the call answers later leads nobody back.
func TestACutWaitsForNothing(t *testing.T) {
	for name, hang := range map[string]func(w *world){
		"a renewal":             func(w *world) { w.hooked(hanging(memory.Renew, memory.Before)) },
		"a check":               func(w *world) { w.hooked(hanging(memory.Commit, memory.Before)) },
		"the answer to a check": func(w *world) { w.hooked(hanging(memory.Commit, memory.After)) },
		"a look-up": func(w *world) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.namesHang = true
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.name("pg1", "10.0.0.1")
				w.put(data(1, named))
				c := w.wantLed(m1)
				hang(w)
				w.pass(w.now() + 5*time.Second + time.Millisecond) // the next check is under way
				at := w.now()
				w.put(data(2, leadingTo("")))
				w.wantAlive(c, false)
				if now := w.now(); now != at {
					t.Errorf("the cut took %s of waiting, want none", now-at)
				}
				w.wantLed("")
				w.hooked(nil)
				w.pass(w.now() + 6*time.Second) // the call that hangs was given up
				w.wantPublished(2)
				w.wantLed("")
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
