package keeper

import (
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// A target that has frozen before the checkpoint would pass for one that replayed it.
func TestASwitchoverIsPreparedOnceARecordBehindTheCheckpointIsKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		settle(3 * time.Second)
		// While clients write, the end of a record known to be flushed is an old one.
		b.pg.set(func() { b.pg.sample.Position, b.pg.sample.Replayed = 160, 100 })
		st := cluster.Switchover{ID: "s", Attempt: "1", ClusterUID: "cluster1", Master: "db1", Target: "db2", Phase: cluster.Preparing}
		if _, err := b.client.Commit(t.Context(), nil, []store.Op{{Key: b.client.ExtKey(cluster.ExtSwitchover), Value: store.Encode(st)}}); err != nil {
			t.Fatal(err)
		}
		settle(checkpointPositionTimeout / 2)
		if h := b.info().Handover; h != nil {
			t.Errorf("before a later one is known, it says %+v", h)
		}
		b.pg.set(func() { b.pg.sample.Replayed = 170 })
		settle(checkpointPositionTimeout / 4)
		if h := b.info().Handover; h == nil || !h.Prepared || h.Position != 170 {
			t.Errorf("with one at 170 it says %+v", h)
		}
	})
}
