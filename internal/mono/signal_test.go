package mono_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/mono"
)

func TestSignalEndsOneWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		signal, event := mono.NewSignal(), make(chan struct{})
		wait := func(name string, wantElapsed time.Duration, want bool) {
			t.Helper()
			start := time.Now()
			got := signal.Wait(ctx, time.Minute, event)
			if elapsed := time.Since(start); got != want || elapsed != wantElapsed {
				t.Errorf("%s: Wait = %t after %s, want %t after %s", name, got, elapsed, want, wantElapsed)
			}
		}

		wait("no notification", time.Minute, true)

		signal.Notify()
		signal.Notify()
		wait("two pending notifications", 0, true)
		wait("notifications are coalesced", time.Minute, true)

		time.AfterFunc(time.Second, signal.Notify)
		wait("notification while waiting", time.Second, true)

		close(event)
		wait("event", 0, true)

		event = nil
		cancel()
		wait("canceled context", 0, false)
	})
}
