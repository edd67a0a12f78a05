package proxy

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProxyIsReadyUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		want := func(when, waiting string) {
			t.Helper()
			if got := w.health.Waiting(); (waiting == "" && got != "") || !strings.Contains(got, waiting) {
				t.Errorf("%s: the proxy waits for %q, want %q", when, got, waiting)
			}
			if loops := w.health.Stalled(); loops != nil {
				t.Errorf("%s: loops %q are stalled", when, loops)
			}
		}
		w.setHook(down)
		w.startProxy()
		w.advanceTo(time.Minute)
		want("without a store", "cannot get cluster data")
		w.setHook(nil)
		w.advance(2 * time.Second)
		want("without a master", "")
		w.put(data(1))
		w.advance(2 * time.Second)
		want("with one", "")
		w.setHook(frozen)
		w.advance(8 * time.Second)
		want("in a short outage", "")
		w.advance(10 * time.Minute)
		want("in a long one", "failed to update proxyInfo")
		w.setHook(nil)
		w.advance(10 * time.Second)
		want("after it", "")
		w.stopProxy()
	})
}
