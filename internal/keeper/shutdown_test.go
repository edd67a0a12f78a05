package keeper

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/execute"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// listedStandby starts a synchronous standby of db2, the master. db3 could replace it.
func listedStandby(t *testing.T, spare bool) *harness {
	h := runningStandby(t, true)
	h.edit(func(cd *cluster.ClusterData) {
		m := cd.DBs["db2"]
		m.Spec.SynchronousReplication = true
		m.Spec.SynchronousStandbys = []string{"db1"}
		m.Status.CurrentGeneration = m.Generation
		cd.Keepers["keeper3"] = &cluster.Keeper{UID: "keeper3"}
		cd.DBs["db3"] = &cluster.DB{
			UID:        "db3",
			Generation: 1,
			Spec:       &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleStandby},
			Status:     cluster.DBStatus{Healthy: spare, CurrentGeneration: 1},
		}
	})
	synctest.Sleep(time.Second)
	h.pg.takeCalls()
	return h
}

func TestLastInfoReportsStopping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		h.stop()
		if !h.info().Stopping || h.pg.dataDir.Running {
			t.Errorf("published %+v, running %t", h.info(), h.pg.dataDir.Running)
		}
	})
}

func TestStoppingIsPublishedIfStoreReturnsDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		h.setHook(func(context.Context, memory.Request) error { return errors.New("no answer") })

		var announced bool
		h.pg.onStop = func() {
			if h.info().Stopping {
				t.Error("the first announcement has not failed")
			}
			h.setHook(func(context.Context, memory.Request) error { return nil })
			time.Sleep(time.Second)
			announced = h.info().Stopping
		}
		h.stop()
		if !announced {
			t.Error("a second after the store has returned, the info doesn't say that the keeper is stopping")
		}
	})
}

func TestSyncStandbyIsDrainedBeforeStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := listedStandby(t, true)
		stopped := make(chan struct{})
		go func() { h.stop(); close(stopped) }()
		synctest.Sleep(time.Second)
		if info := h.info(); !info.Draining || !info.ShuttingDown {
			t.Errorf("it reports draining: %t, shutting down: %t; want both", info.Draining, info.ShuttingDown)
		}
		h.wantCalls("still listed")
		h.pg.kill()
		synctest.Sleep(time.Second)
		h.wantCalls("its instance has exited", "start")
		if !h.info().Draining {
			t.Error("it no longer requests to be drained after its instance was started")
		}
		h.edit(func(cd *cluster.ClusterData) {
			m := cd.DBs["db2"]
			m.Generation++
			m.Spec.SynchronousStandbys = []string{"db3"}
		})
		synctest.Sleep(100 * time.Millisecond)
		h.wantCalls("the master has not applied it yet")
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.CurrentGeneration = cd.DBs["db2"].Generation })
		synctest.Sleep(100 * time.Millisecond)
		h.wantCalls("no longer listed", "stop fast")
		<-stopped
	})
}

func TestSyncStandbyIsDrainedBeforeRestart(t *testing.T) {
	for name, tt := range map[string]struct {
		meanwhile func(*harness)
		restarts  bool
	}{
		"another one is listed": {func(h *harness) {
			h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Spec.SynchronousStandbys = []string{"db3"} })
		}, true},
		"it is elected": {(*harness).elect, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := listedStandby(t, true)
				defer h.stop()
				withdraw := h.submit(operationOn(cluster.OpRestart, "r", "db1"))
				synctest.Sleep(time.Second)
				if !h.info().Draining {
					t.Error("it does not request to be drained")
				}
				h.wantCalls("still listed")
				_ = withdraw()
				tt.meanwhile(h)
				synctest.Sleep(time.Second)
				if calls := h.pg.takeCalls(); slices.Contains(calls, "stop fast") != tt.restarts {
					t.Errorf("calls = %q", calls)
				}
				if h.info().Draining {
					t.Error("it still requests to be drained")
				}
			})
		})
	}
}

// stopForRestart drains a listedStandby and stops it for a restart. It stays down while "inspect" fails.
func (h *harness) stopForRestart() {
	h.t.Helper()
	withdraw := h.submit(operationOn(cluster.OpRestart, "r", "db1"))
	synctest.Sleep(time.Second)
	_ = withdraw()
	h.pg.set(func() { h.pg.fails["inspect"] = errors.New("busy") })
	h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Spec.SynchronousStandbys = []string{"db3"} })
	synctest.Sleep(time.Second)
	h.wantCalls("replaced in the list", "stop fast")
}

// A standby that is replaced while it is down for a restart may follow again without a base backup, and may then be
// listedStandby again.
func TestDrainEndsIfStandbyIsReplacedDuringRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := listedStandby(t, true)
		defer h.stop()
		h.stopForRestart()
		h.edit(func(cd *cluster.ClusterData) {
			db := cd.DBs["db1"]
			delete(cd.DBs, "db1")
			db.UID, db.Spec.InitMode = "db4", cluster.InitResync
			cd.DBs["db4"] = db
		})
		h.pg.set(func() { delete(h.pg.fails, "inspect") })
		synctest.Sleep(time.Minute)
		h.wantCalls("replaced by another db", "start", "stop fast", "start")
		if i := h.info(); i.Draining || i.Downtime != "" {
			t.Errorf("it streams, and reports draining: %t, downtime: %q", i.Draining, i.Downtime)
		}
	})
}

func TestStandbyThatCannotBeDrainedStopsAnyway(t *testing.T) {
	for name, tt := range map[string]struct {
		spare bool
		want  time.Duration
	}{"no sentinel responds": {true, execute.DrainTimeout}, "no replacement exists": {false, 0}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := listedStandby(t, tt.spare)
				began := time.Now()
				h.stop()
				if got := time.Since(began); got.Round(time.Second) != tt.want {
					t.Errorf("stopped after %s, want %s", got, tt.want)
				}
			})
		})
	}
}

// The sentinel assigns no DB to a keeper that is draining.
func TestDrainEndsIfStandbyIsRemovedDuringRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := listedStandby(t, true)
		defer h.stop()
		h.stopForRestart()

		h.edit(func(cd *cluster.ClusterData) { delete(cd.DBs, "db1") })
		h.pg.set(func() { delete(h.pg.fails, "inspect") })
		synctest.Sleep(time.Minute)
		if i := h.info(); i.Draining || i.Downtime != "" {
			t.Errorf("it has no DB, and reports draining: %t, downtime: %q", i.Draining, i.Downtime)
		}
	})
}

type impossibleSwitchoverCase struct {
	leader string // its info
	other  string // the info of a sentinel that doesn't lead
	away   bool   // the store, from a second later
	want   time.Duration
}

// --switchover-on-stop waits only while a sentinel can respond, and leaves no operation behind.
func TestMasterStopsIfSwitchoverIsImpossible(t *testing.T) {
	for name, tt := range map[string]impossibleSwitchoverCase{
		"no sentinel runs":         {want: 0},
		"a sentinel never leads":   {other: `{"UID":"other"}`, want: switchoverOnStopTimeout},
		"a sentinel of 0.17 leads": {leader: `{"UID":"s"}`, want: 0},
		"the store is shut down":   {other: `{"UID":"other"}`, away: true, want: 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkMasterStops(t, tt) })
		})
	}
}

func checkMasterStops(t *testing.T, tt impossibleSwitchoverCase) {
	h := newHarness(t)
	h.onStop = true
	h.create(master(), func(cd *cluster.ClusterData) {
		cd.Keepers["keeper2"] = &cluster.Keeper{UID: "keeper2"}
		cd.DBs["db2"] = &cluster.DB{
			UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleStandby},
		}
	})
	if tt.leader != "" {
		if _, err := h.client.Raw().Campaign(t.Context(), h.client.Raw().ElectionKey(), "s", time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	for uid, info := range map[string]string{"s": tt.leader, "other": tt.other} {
		if info == "" {
			continue
		}
		if _, err := h.client.Raw().Commit(t.Context(), nil,
			[]kv.Op{{Key: h.client.Raw().SentinelKey(uid), Value: []byte(info)}}); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now().Add(5 * time.Second)
	h.setHook(func(context.Context, memory.Request) error {
		if tt.away && time.Since(began) > time.Second {
			return errors.New("no answer")
		}
		return nil
	})
	h.start()
	synctest.Sleep(time.Until(began))
	h.stop()
	if got := time.Since(began); got.Round(time.Second) != tt.want {
		t.Errorf("stopped after %s, want %s", got, tt.want)
	}
	if tt.away {
		return // the operation expires with its lease
	}
	if pair, err := h.client.Raw().Get(t.Context(), h.client.Raw().OperationKey(cluster.OpSwitchover)); pair != nil ||
		err != nil {
		t.Errorf("operation left behind: %v, %v", pair, err)
	}
}

// A keeper that is stopped during another switchover waits for its end. Otherwise its master would be gone before the
// election, and the failover would take failInterval.
func TestShutdownWaitsForSwitchoverInProgress(t *testing.T) {
	for name, moves := range map[string]bool{
		"the other switchover succeeds": true, "the other switchover is aborted": false,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				h.onStop = true
				h.create(master(), func(cd *cluster.ClusterData) {
					cd.Keepers["keeper2"] = &cluster.Keeper{UID: "keeper2"}
					cd.DBs["db2"] = &cluster.DB{
						UID:        "db2",
						Generation: 1,
						Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleStandby,
							FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db1"}},
					}
				})
				if _, err := h.client.Raw().Commit(t.Context(), nil,
					[]kv.Op{{Key: h.client.Raw().SentinelKey("s"), Value: []byte(`{"UID":"s"}`)}}); err != nil {
					t.Fatal(err)
				}
				h.start()
				synctest.Sleep(5 * time.Second)
				withdraw := h.submit(cluster.Operation{ID: "other", Kind: cluster.OpSwitchover})
				h.pg.takeCalls()
				stopped := make(chan struct{})
				go func() { h.stop(); close(stopped) }()
				synctest.Sleep(3 * time.Second)
				h.wantCalls("during the other switchover")
				if moves {
					h.edit(func(cd *cluster.ClusterData) {
						cd.Cluster.Status.Master = "db2"
						cd.DBs["db2"].Spec.Role, cd.DBs["db2"].Spec.FollowConfig = cluster.RoleMaster, nil
					})
				}
				if err := withdraw(); err != nil {
					t.Fatal(err)
				}
				synctest.Sleep(time.Second)
				pair, err := h.client.Raw().Get(t.Context(), h.client.Raw().OperationKey(cluster.OpSwitchover))
				if err != nil || (pair != nil) == moves {
					t.Errorf("after that its own request is %v, %v; the master has moved: %t", pair, err, moves)
				}
				<-stopped
			})
		})
	}
}

func TestDrainOutlastsItsTimeoutInASlowStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := listedStandby(t, true)
		h.setHook(func(_ context.Context, r memory.Request) error {
			if r.Stage == memory.Before {
				time.Sleep(700 * time.Millisecond)
			}
			return nil
		})
		stopped := make(chan struct{})
		go func() { h.stop(); close(stopped) }()
		synctest.Sleep(4 * execute.DrainTimeout)
		h.wantCalls("still listed")
		h.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Spec.SynchronousStandbys = []string{"db3"} })
		<-stopped
		h.wantCalls("no longer listed", "stop fast")
	})
}

// Only the keeper's own step limits the shutdown of a switchover. A rollback would start the instance again.
func TestStoppingKeeperWaitsForItsSwitchoverUntilItIsRolledBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.onStop = true
		h.create(master(), func(cd *cluster.ClusterData) {
			cd.Keepers["keeper2"] = &cluster.Keeper{UID: "keeper2"}
			cd.DBs["db2"] = &cluster.DB{
				UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleStandby},
			}
		})
		raw := h.client.Raw()
		put := func(key string, value any) {
			if _, err := raw.Commit(t.Context(), nil, []kv.Op{{Key: key, Value: store.Encode(value)}}); err != nil {
				t.Fatal(err)
			}
		}
		request := func() cluster.Operation {
			requests, err := h.client.Requests(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return requests.Operations[cluster.OpSwitchover]
		}
		put(raw.SentinelKey("s"), cluster.SentinelInfo{UID: "s"})
		h.start()
		synctest.Sleep(5 * time.Second)
		stopped := make(chan struct{})
		go func() { h.stop(); close(stopped) }()
		synctest.Sleep(time.Second)

		id := request().ID
		put(raw.ExtKey(store.ExtSwitchover), cluster.Switchover{ID: id, Phase: cluster.Stopping})
		synctest.Sleep(time.Hour)
		if got := request().ID; got == "" {
			t.Error("the request was withdrawn during the shutdown")
		}
		put(raw.ExtKey(store.ExtSwitchover), cluster.Switchover{ID: id, Phase: cluster.RollingBack})
		synctest.Sleep(time.Second)
		if got := request().ID; got != "" {
			t.Error("the keeper waits for the rollback")
		}
		<-stopped
	})
}
