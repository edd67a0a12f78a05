package proxy

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

func TestProxyReportsThatItsDrainHasTimedOut(t *testing.T) {
	run(t, func(w *world) {
		w.put(data(1))
		w.wantForwardedTo(m1)
		sw := cluster.Switchover{
			ID: "r", Attempt: "a", ClusterUID: "cluster1", Master: "db1", Target: "db2",
			Phase: cluster.Draining, Timeout: cluster.DrainTimeout,
		}
		put := kv.Op{Key: w.admin.Raw().ExtKey(store.ExtSwitchover), Value: store.Encode(sw)}
		if _, err := w.admin.Raw().Commit(w.t.Context(), nil, []kv.Op{put}); err != nil {
			w.t.Fatal(err)
		}

		want := cluster.ProxyProgress{Attempt: "a", Phase: cluster.Draining}
		w.advance(cluster.DrainTimeout)
		if got := w.info().SwitchoverProgress; got != want {
			w.t.Errorf("after the drain: progress = %+v, want %+v", got, want)
		}

		want.Resumed = true
		w.advance(leaderDelay + time.Millisecond)
		if got := w.info().SwitchoverProgress; got != want {
			w.t.Errorf("without a fence: progress = %+v, want %+v", got, want)
		}
		w.wantForwardedTo(m1)
	})
}
