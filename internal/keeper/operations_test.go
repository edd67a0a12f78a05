package keeper

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// operationOn returns an operation on a DB of the test's cluster.
func operationOn(kind cluster.OperationKind, id, db string) cluster.Operation {
	return cluster.Operation{ID: id, Kind: kind, Target: cluster.OperationTarget{ClusterUID: "cluster1", DBUID: db}}
}

// submit submits the operation as stolonctl would.
func (h *harness) submit(op cluster.Operation) (withdraw func() error) {
	h.t.Helper()
	withdraw, err := h.client.Submit(h.t.Context(), op)
	if err != nil {
		h.t.Fatal(err)
	}
	return withdraw
}

func TestRestartOperationIsExecutedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		request := func(db string) (withdraw func() error) {
			withdraw = h.submit(operationOn(cluster.OpRestart, "r-"+db, db))
			synctest.Sleep(time.Second)
			return withdraw
		}
		withdraw := request("db9")
		h.wantCalls("requested for another db")
		second := operationOn(cluster.OpRestart, "second", "db1")
		if _, err := h.client.Submit(t.Context(), second); !errors.Is(err, store.ErrInProgress) {
			t.Errorf("a second request: %v", err)
		}
		_ = withdraw()
		withdraw = request("db1")
		h.wantCalls("requested", "checkpoint", "stop fast", "start")
		if i := h.info(); i.Results[cluster.OpRestart].ID != "r-db1" || i.Downtime != "" || !i.PostgresState.Healthy {
			t.Errorf("reported %+v", i)
		}
		synctest.Sleep(time.Minute)
		h.wantCalls("the operation still exists")
		_ = withdraw()
	})
}

func TestReloadOperationIsExecutedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		synctest.Sleep(time.Second)
		h.pg.takeCalls()
		for _, tt := range []struct {
			db   string
			want []string
		}{{"db9", nil}, {"db1", []string{"reload"}}} {
			withdraw := h.submit(operationOn(cluster.OpReload, "r-"+tt.db, tt.db))
			synctest.Sleep(time.Minute)
			h.wantCalls(tt.db+" is targeted", tt.want...)
			if i := h.info(); (i.Results[cluster.OpReload].ID == "r-db1") != (tt.db == "db1") {
				t.Errorf("reported %+v", i)
			}
			_ = withdraw()
		}
	})
}

// If the downtime can't be published, nothing is restarted and the operation stays pending. Otherwise the keeper would
// report it as done.
func TestUnannouncedRestartIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var away atomic.Bool
		away.Store(true)
		h := newHarness(t)
		h.setHook(func(_ context.Context, r memory.Request) error {
			publishes := r.Kind == memory.Commit && r.Stage == memory.Before && strings.Contains(r.Key, "keepers/info")
			if publishes && strings.Contains(string(r.Ops[0].Value), `"downtime"`) && away.Load() {
				return errors.New("away")
			}
			return nil
		})
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(3 * time.Second)
		h.pg.takeCalls()
		withdraw := h.submit(operationOn(cluster.OpRestart, "r", "db1"))
		defer func() { _ = withdraw() }()
		synctest.Sleep(time.Second)
		if i := h.info(); i.Results[cluster.OpRestart].ID != "" {
			t.Errorf("it is reported as restarted after %v", h.pg.takeCalls())
		}
		away.Store(false)
		synctest.Sleep(3 * time.Second) // the operation expires, because no sentinel runs
		if calls := h.pg.takeCalls(); !slices.Contains(calls, "stop fast") || h.info().Results[cluster.OpRestart].ID != "r" {
			t.Errorf("after the store has recovered: %v, reported %+v", calls, h.info())
		}
	})
}
