package keeper

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/execute"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// beginPreparation stores a switchover from db1 to db2.
func (h *harness) beginPreparation() {
	h.put(h.client.Raw().ExtKey(store.ExtSwitchover), string(store.Encode(cluster.Switchover{
		ID: "s", Attempt: "1", ClusterUID: "cluster1", Master: "db1", Target: "db2", Phase: cluster.Preparing,
	})))
}

// Otherwise a target that froze before the checkpoint would appear to have replayed it.
func TestPreparationReportsPositionAfterCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(3 * time.Second)
		// While clients write, the last record that is known to be flushed is an old one.
		h.pg.set(func() { h.pg.sample.Position, h.pg.sample.Replayed = 160, 100 })
		h.beginPreparation()
		synctest.Sleep(execute.CheckpointPositionTimeout / 2)
		if got := h.info().SwitchoverProgress; got != nil {
			t.Errorf("before a later record is known, it reports %+v", got)
		}
		h.pg.set(func() { h.pg.sample.Replayed = 170 })
		synctest.Sleep(execute.CheckpointPositionTimeout / 4)
		if got := h.info().SwitchoverProgress; got == nil || !got.Prepared || got.Position != 170 {
			t.Errorf("with a record at 170 it reports %+v", got)
		}
	})
}

func TestBusyMasterIsPreparedAndStaysHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(3 * time.Second)
		h.pg.set(func() {
			h.pg.sample.Position, h.pg.sample.Replayed = 160, 100
			h.pg.sampleTime = 2 * execute.CheckpointPositionTimeout
		})

		h.beginPreparation()
		for range 200 {
			synctest.Sleep(100 * time.Millisecond)
			if !h.info().PostgresState.Healthy {
				t.Fatal("the master is reported as unhealthy")
			}
		}
		if got := h.info().SwitchoverProgress; got == nil || !got.Prepared || got.Position != 100 {
			t.Errorf("it reports %+v, want a preparation at 100", got)
		}
	})
}

// Queries on a standby are canceled only when it is to take over.
func TestRecoveryConflictsAreCanceledOnlyForSwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		h.pg.takeCalls()
		h.pg.set(func() { h.pg.sample.Replayed = h.pg.sample.Position - 10 })
		synctest.Sleep(30 * time.Second)
		h.wantCalls("no switchover")
		st := cluster.Switchover{
			ID: "s", Purpose: cluster.ForSwitchover, ClusterUID: "cluster1", Master: "db2", Target: "db1",
			Phase: cluster.Replaying,
		}
		if _, err := h.client.Raw().Commit(context.Background(), nil,
			[]kv.Op{{Key: h.client.Raw().ExtKey(store.ExtSwitchover), Value: store.Encode(st)}}); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(100 * time.Millisecond)
		h.wantCalls("it takes over", "cancel conflicts")
	})
}

// Without the store, the keeper can't know whether the switchover has ended.
func TestQueriesAreNotCanceledForSwitchoverThatCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		st := cluster.Switchover{
			ID: "s", Purpose: cluster.ForSwitchover, ClusterUID: "cluster1", Master: "db2", Target: "db1",
			Phase: cluster.Replaying,
		}
		h.put(h.client.Raw().ExtKey(store.ExtSwitchover), string(store.Encode(st)))
		synctest.Sleep(time.Second)

		h.setHook(func(context.Context, memory.Request) error { return errors.New("no route to the store") })
		h.pg.set(func() { h.pg.sample.Replayed = h.pg.sample.Position - 10 })
		synctest.Sleep(30 * time.Second)
		h.wantCalls("without the store")
		h.setHook(nil)
		synctest.Sleep(10 * time.Second)
		h.wantCalls("with the store", "cancel conflicts")
	})
}
