package proxy

import (
	"context"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

func TestProxyReportsThatItsDrainHasTimedOut(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		w.wantForwardedTo(m1)
		w.beginDrain()

		want := cluster.ProxyProgress{Attempt: "a", Phase: cluster.Draining}
		w.advance(cluster.DrainTimeout)
		if got := w.info().SwitchoverProgress; got != want {
			w.t.Errorf("after the drain: progress = %+v, want %+v", got, want)
		}

		want.Resumed = true
		w.advance(cluster.LeaderStepDelay + time.Millisecond)
		if got := w.info().SwitchoverProgress; got != want {
			w.t.Errorf("without a fence: progress = %+v, want %+v", got, want)
		}
		w.wantForwardedTo(m1)
	})
}

func (w *world) beginDrain() {
	sw := cluster.Switchover{
		ID: "r", Attempt: "a", ClusterUID: "cluster1", Master: "db1", Target: "db2",
		Phase: cluster.Draining, Timeout: cluster.DrainTimeout,
	}
	put := kv.Op{Key: w.admin.Raw().ExtKey(store.ExtSwitchover), Value: store.Encode(sw)}
	if _, err := w.admin.Raw().Commit(w.t.Context(), nil, []kv.Op{put}); err != nil {
		w.t.Fatal(err)
	}
}

func TestSlowResumeHookDoesNotDelayADrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) {
			o.Hooks.Resume = func(context.Context, ...string) error {
				time.Sleep(10 * time.Second)
				return nil
			}
		})
		w.startProxy()
		defer w.stopProxy()
		w.put(data(1))

		w.beginDrain()
		w.advance(cluster.DrainTimeout)
		if got := w.info().SwitchoverProgress; got.Phase != cluster.Draining {
			t.Errorf("progress = %+v, want the end of the drain", got)
		}
	})
}

func TestProxyThatStopsInADrainForwardsNothingAndResumesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w *world
		var published []bool // at each run of the hook
		w = newWorld(t, func(o *Options) {
			o.Hooks.Resume = func(context.Context, ...string) error {
				published = append(published, w.info() != nil)
				return nil
			}
		})
		w.startProxy()
		w.put(data(1))
		c, far := net.Pipe()
		w.listener.conns <- far
		if _, err := c.Read(make([]byte, len(m1))); err != nil {
			t.Fatal(err)
		}
		w.beginDrain()
		w.advance(45 * time.Millisecond) // requests are held, but idle sessions are not reset yet
		if _, err := c.Write([]byte("commit")); err != nil {
			t.Fatal(err)
		}

		response := make(chan []byte)
		go func() {
			data, _ := io.ReadAll(c)
			response <- data
		}()
		w.stopProxy()
		if got := <-response; len(got) > 0 {
			t.Errorf("the held request was forwarded, and has the response %q", got)
		}
		if want := []bool{true, false}; !slices.Equal(published, want) {
			t.Errorf("the proxy's info existed at the runs of the hook: %v, want %v", published, want)
		}
	})
}
