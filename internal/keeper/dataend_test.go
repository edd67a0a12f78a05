package keeper

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// "stolonctl status" offers no last resort until it knows where each keeper's data ends.
func TestEndOfTheDataIsReadAgainAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		h.stop()

		var reads atomic.Int32
		h.lastRecord = func(context.Context, wal.LSN) (uint64, wal.LSN, error) {
			if reads.Add(1) == 1 {
				return 0, 0, errors.New("input/output error")
			}
			return 2, 100, nil
		}
		h.start() // the cluster data names another process, so the instance stays down
		defer h.stop()
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.Healthy = false })
		synctest.Sleep(time.Minute)

		if got := h.info().DataEnd; got == nil || got.Position != 100 || reads.Load() != 2 {
			t.Errorf("got %+v after %d reads, want position 100 after 2", got, reads.Load())
		}
	})
}
