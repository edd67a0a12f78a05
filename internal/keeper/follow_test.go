package keeper

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

func TestFollowedDBIsChangedByReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		follow := func(cd *cluster.ClusterData) {
			cd.Cluster.Status.Master = "db3"
			cd.DBs["db3"] = &cluster.DB{
				UID:        "db3",
				Generation: 1,
				Spec:       &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleMaster},
				Status:     cluster.DBStatus{ListenAddress: "host3", Port: "5432", SystemID: "7", TimelineID: 3, XLogPos: 100},
			}
			cd.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db3"}
			cd.DBs["db1"].Generation = 2
		}
		h.edit(follow)
		synctest.Sleep(50 * time.Millisecond)
		h.wantCalls("another master", "reload")
		if got := h.pg.config.Recovery.PrimaryConninfo; !strings.Contains(got, "host=host3") {
			t.Errorf("follows %q", got)
		}
		if s := h.info().PostgresState; s.Generation != 2 || s.NeedsResync {
			t.Errorf("reported %+v", s)
		}
	})
}

// A standby on timeline 2 is to follow db3 instead of db2.
func TestAmbiguousTimelineIsNotFollowed(t *testing.T) {
	tests := []struct {
		name          string
		second, third string // creators of timelines 2 and 3, and the DBs that they had followed
		want          []string
		forked        bool
		route         string // db3 is a primary once clients are routed to it
	}{
		{"the histories may differ", `{"db2":"","db3":"db0"}`, `{}`, []string{"stop fast", "start"}, true, ""},
		{
			"a keeper of 0.17 has promoted db3 without registering the timeline", `{"db2":""}`, `{}`,
			[]string{"stop fast", "start"}, true, "db3",
		},
		{"db3 has never followed db2", `{"db2":"","db0":""}`, `{"db3":"db0"}`, []string{"stop fast", "start"}, true, ""},
		{"both have followed db2", `{"db2":"","db0":""}`, `{"db3":"db2"}`, []string{"reload"}, false, ""},
		{
			"it may still have received a later timeline", `{"db2":""}`, `{"db2":""}`, []string{"stop fast", "start", "reload"},
			false, "",
		},
		{"only db3 creates the next one", `{"db2":""}`, `{"db3":""}`, []string{"reload"}, false, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, false)
				defer h.stop()
				if _, err := h.client.Raw().Commit(context.Background(), nil, []kv.Op{
					{Key: h.client.Raw().ExtKey("timelines/cluster1/2"), Value: []byte(tt.second)},
					{Key: h.client.Raw().ExtKey("timelines/cluster1/3"), Value: []byte(tt.third)},
				}); err != nil {
					t.Fatal(err)
				}
				h.edit(func(cd *cluster.ClusterData) {
					cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = "db3", tt.route
					cd.DBs["db3"] = &cluster.DB{
						UID:        "db3",
						Generation: 1,
						Spec:       &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleMaster},
						Status:     cluster.DBStatus{ListenAddress: "host3", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100},
					}
					cd.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db3"}
				})
				synctest.Sleep(3 * time.Second)
				h.wantCalls("to follow db3", tt.want...)
				if s := h.info().PostgresState; s.NeedsResync != tt.forked {
					t.Errorf("reported %+v, want forked %t", s, tt.forked)
				}
			})
		})
	}
}

// A standby may receive WAL as soon as it is configured to follow, even if it is too busy to answer and then dies.
func TestFollowingInvalidatesEndOfWAL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		h.put(h.client.Raw().ExtKey("timelines/cluster1/2"), `{"db2":""}`)
		h.put(h.client.Raw().ExtKey("timelines/cluster1/3"), `{"db2":""}`)
		h.pg.set(func() { h.pg.silentAfterReload = true })
		h.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = "db3", ""
			cd.DBs["db3"] = &cluster.DB{
				UID:        "db3",
				Generation: 1,
				Spec:       &cluster.DBSpec{KeeperUID: "keeper3", Role: cluster.RoleMaster},
				Status:     cluster.DBStatus{ListenAddress: "host3", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100},
			}
			cd.DBs["db1"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db3"}
		})
		synctest.Sleep(3 * time.Second)
		h.wantCalls("to follow db3", "stop fast", "start", "reload")
		h.pg.set(func() { // the keeper must see both changes at once
			h.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				delete(cd.DBs, "db1")
				db.UID, db.Spec.InitMode = "db4", cluster.InitResync
				cd.DBs["db4"] = db
			})
			h.pg.down()
			h.pg.silent = false
		})
		synctest.Sleep(time.Minute)
		h.wantCalls("replaced by another db", "start", "stop fast", "start")
	})
}

// PostgreSQL retries a lost connection to its master every 2 s. Commits that wait for the standby should not wait for
// that.
func TestStandbyReconnectsAsSoonAsMasterReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		wakeups := func(d time.Duration) int {
			h.pg.takeCalls()
			synctest.Sleep(d)
			return len(slices.DeleteFunc(h.pg.takeCalls(), func(call string) bool { return call != "wake recovery" }))
		}
		h.pg.set(func() { h.dials, h.pg.sample.ReceiverUp = syscall.ECONNREFUSED, false })
		if n := wakeups(5 * time.Second); n != 0 {
			t.Errorf("while the master refuses connections: recovery woken %d times", n)
		}
		h.pg.set(func() { h.dials = nil })
		if n := wakeups(200 * time.Millisecond); n < 1 || n > 2 {
			t.Errorf("when the master accepts connections again: recovery woken %d times, want once or twice", n)
		}
		h.pg.set(func() { h.dialed = 0 })
		if n := wakeups(time.Second); n < 2 || n > 5 {
			t.Errorf("in the next second: recovery woken %d times, want 2 to 5", n)
		}
		h.pg.set(func() {
			if h.dialed > 4 { // each starts a backend, perhaps during the master's promotion
				t.Errorf("in that second: %d connections to the master, want at most 4", h.dialed)
			}
		})
		h.pg.set(func() { h.pg.sample.ReceiverUp = true })
		synctest.Sleep(200 * time.Millisecond)
		if n := wakeups(5 * time.Second); n != 0 {
			t.Errorf("while it streams: recovery woken %d times", n)
		}
	})
}

// A standby that can't stream, for example because its master has removed the WAL, queries the archive at each attempt.
// In the long run, wal_retrieve_retry_interval decides how often.
func TestStandbyThatCannotStreamIsNotWokenForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		reported := func(d time.Duration) bool {
			h.pg.takeCalls()
			synctest.Sleep(d)
			return slices.Contains(h.pg.takeCalls(), "wake recovery")
		}
		h.pg.set(func() { h.dials, h.pg.sample.ReceiverUp = nil, false })
		if !reported(time.Second) {
			t.Error("recovery was not woken")
		}
		synctest.Sleep(35 * time.Second)
		if reported(10 * time.Second) {
			t.Error("recovery is still woken after half a minute without success")
		}
		h.pg.set(func() { h.dials = syscall.ECONNREFUSED })
		synctest.Sleep(5 * time.Second)
		h.pg.set(func() { h.dials = nil })
		if !reported(5 * time.Second) {
			t.Error("recovery was not woken after a restart of the master")
		}
	})
}
