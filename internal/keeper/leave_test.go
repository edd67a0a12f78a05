package keeper

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// listed is a standby that the master, db2, waits for; db3 could take its place.
func listed(t *testing.T, spare bool) *bench {
	b := elected(t, true)
	b.edit(func(cd *cluster.ClusterData) {
		m := cd.DBs["db2"]
		m.Spec.SynchronousReplication, m.Spec.SynchronousStandbys, m.Status.CurrentGeneration = true, []string{"db1"}, m.Generation
		cd.Keepers["keeper3"] = &cluster.Keeper{UID: "keeper3"}
		cd.DBs["db3"] = &cluster.DB{UID: "db3", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleStandby},
			Status: cluster.DBStatus{Healthy: spare}}
	})
	settle(time.Second)
	b.pg.took()
	return b
}

func TestAStandbyThatIsWaitedForLeavesBeforeItStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := listed(t, true)
		stopped := make(chan struct{})
		go func() { b.stop(); close(stopped) }()
		settle(time.Second)
		if !b.info().Draining {
			t.Error("it does not ask to leave")
		}
		b.wantCalls("still waited for")
		b.pg.kill()
		settle(time.Second)
		b.wantCalls("its instance has died", "start")
		if !b.info().Draining {
			t.Error("once its instance was started, it does not ask to leave any more")
		}
		b.edit(func(cd *cluster.ClusterData) {
			m := cd.DBs["db2"]
			m.Generation++
			m.Spec.SynchronousStandbys = []string{"db3"}
		})
		settle(100 * time.Millisecond)
		b.wantCalls("the master has not applied it yet")
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Status.CurrentGeneration = cd.DBs["db2"].Generation })
		settle(100 * time.Millisecond)
		b.wantCalls("nothing waits for it", "stop fast")
		<-stopped
	})
}

func TestAStandbyThatIsWaitedForLeavesBeforeItRestarts(t *testing.T) {
	for name, tt := range map[string]struct {
		meanwhile func(*bench)
		restarts  bool
	}{
		"another one is listed": {func(b *bench) {
			b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Spec.SynchronousStandbys = []string{"db3"} })
		}, true},
		"it is elected": {(*bench).elect, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := listed(t, true)
				defer b.stop()
				withdraw := b.submit(operationOn(cluster.OpRestart, "r", "db1"))
				settle(time.Second)
				if !b.info().Draining {
					t.Error("it does not ask to leave")
				}
				b.wantCalls("still waited for")
				_ = withdraw()
				tt.meanwhile(b)
				settle(time.Second)
				if calls := b.pg.took(); slices.Contains(calls, "stop fast") != tt.restarts {
					t.Errorf("the instance was told %q", calls)
				}
				if b.info().Draining {
					t.Error("it asks to leave for good")
				}
			})
		})
	}
}

// A standby that is replaced while it is down for a restart may follow without a copy, and then
// commits may wait for it again.
func TestAStandbyThatIsReplacedWhileItRestartsMayBeListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := listed(t, true)
		defer b.stop()
		withdraw := b.submit(operationOn(cluster.OpRestart, "r", "db1"))
		settle(time.Second)
		_ = withdraw()
		b.pg.set(func() { b.pg.fails["look"] = errors.New("busy") })
		b.edit(func(cd *cluster.ClusterData) { cd.DBs["db2"].Spec.SynchronousStandbys = []string{"db3"} })
		settle(time.Second)
		b.wantCalls("replaced in the list", "stop fast")
		b.edit(func(cd *cluster.ClusterData) {
			db := cd.DBs["db1"]
			delete(cd.DBs, "db1")
			db.UID, db.Spec.InitMode = "db4", cluster.InitResync
			cd.DBs["db4"] = db
		})
		b.pg.set(func() { delete(b.pg.fails, "look") })
		settle(time.Minute)
		b.wantCalls("replaced by another db", "start", "stop fast", "start")
		if i := b.info(); i.Draining || i.Downtime != "" {
			t.Errorf("it streams, and reports leaving: %t, downtime: %q", i.Draining, i.Downtime)
		}
	})
}

func TestAStandbyThatMustStayListedStopsAllTheSame(t *testing.T) {
	for name, tt := range map[string]struct {
		spare bool
		want  time.Duration
	}{"nobody answers": {true, drainTimeout}, "there is no other": {false, 0}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := listed(t, tt.spare)
				began := time.Now()
				b.stop()
				if got := time.Since(began); got.Round(time.Second) != tt.want {
					t.Errorf("stopped after %s, want %s", got, tt.want)
				}
			})
		})
	}
}

// --switchover-on-stop waits for a sentinel only as long as one can answer, and
// leaves no request behind.
func TestAMasterThatCanNotBeHandedOverStopsAllTheSame(t *testing.T) {
	for name, tt := range map[string]struct {
		leader string // its info
		other  string // the info of one that doesn't lead
		away   bool   // the store, from a second later
		want   time.Duration
	}{
		"no sentinel runs":       {want: 0},
		"a sentinel never leads": {other: `{"UID":"other"}`, want: switchoverOnStopTimeout},
		"one of 0.17 leads":      {leader: `{"UID":"s"}`, want: 0},
		"the store is shut down": {other: `{"UID":"other"}`, away: true, want: 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.onStop = true
				b.create(master(), func(cd *cluster.ClusterData) {
					cd.Keepers["keeper2"] = &cluster.Keeper{UID: "keeper2"}
					cd.DBs["db2"] = &cluster.DB{UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleStandby}}
				})
				if tt.leader != "" {
					if _, err := b.client.Campaign(t.Context(), b.client.ElectionKey(), "s", time.Hour); err != nil {
						t.Fatal(err)
					}
				}
				for uid, info := range map[string]string{"s": tt.leader, "other": tt.other} {
					if info == "" {
						continue
					}
					if _, err := b.client.Commit(t.Context(), nil, []store.Op{{Key: b.client.SentinelKey(uid), Value: []byte(info)}}); err != nil {
						t.Fatal(err)
					}
				}
				began := time.Now().Add(5 * time.Second)
				b.hook = func(context.Context, memory.Request) error {
					if tt.away && time.Since(began) > time.Second {
						return errors.New("no answer")
					}
					return nil
				}
				b.start()
				settle(time.Until(began))
				b.stop()
				if got := time.Since(began); got.Round(time.Second) != tt.want {
					t.Errorf("stopped after %s, want %s", got, tt.want)
				}
				if tt.away {
					return // the request goes with its lease
				}
				if kv, err := b.client.Get(t.Context(), b.client.OperationKey(cluster.OpSwitchover)); kv != nil || err != nil {
					t.Errorf("it leaves a request behind: %v, %v", kv, err)
				}
			})
		})
	}
}

// A keeper that is stopped during somebody's switchover waits for its end. Its master would
// otherwise be gone before another one is elected, and missed for failInterval.
func TestAMasterThatStopsDuringASwitchoverIsHandedOver(t *testing.T) {
	for name, moves := range map[string]bool{"the other one moves the master": true, "the other one is given up": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.onStop = true
				b.create(master(), func(cd *cluster.ClusterData) {
					cd.Keepers["keeper2"] = &cluster.Keeper{UID: "keeper2"}
					cd.DBs["db2"] = &cluster.DB{UID: "db2", Generation: 1, Spec: &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleStandby,
						FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db1"}}}
				})
				if _, err := b.client.Commit(t.Context(), nil, []store.Op{{Key: b.client.SentinelKey("s"), Value: []byte(`{"UID":"s"}`)}}); err != nil {
					t.Fatal(err)
				}
				b.start()
				settle(5 * time.Second)
				withdraw := b.submit(cluster.Operation{ID: "other", Kind: cluster.OpSwitchover})
				b.pg.took()
				stopped := make(chan struct{})
				go func() { b.stop(); close(stopped) }()
				settle(3 * time.Second)
				b.wantCalls("during the other switchover")
				if moves {
					b.edit(func(cd *cluster.ClusterData) {
						cd.Cluster.Status.Master = "db2"
						cd.DBs["db2"].Spec.Role, cd.DBs["db2"].Spec.FollowConfig = cluster.RoleMaster, nil
					})
				}
				if err := withdraw(); err != nil {
					t.Fatal(err)
				}
				settle(time.Second)
				kv, err := b.client.Get(t.Context(), b.client.OperationKey(cluster.OpSwitchover))
				if err != nil || (kv != nil) == moves {
					t.Errorf("after that its own request is %v, %v; the master has moved: %t", kv, err, moves)
				}
				<-stopped
			})
		})
	}
}
