package keeper

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store/kv"
)

// returnedMaster starts the keeper of an old master after db2 was elected, with a new DB to resynchronize. Its instance
// was shut down cleanly.
func returnedMaster(t *testing.T, parked bool, edit func(*harness, *cluster.ClusterData), creators string) *harness {
	h := running(t, nil)
	h.crash()
	h.pg.kill()
	h.pg.set(func() { h.pg.dataDir.State = postgresql.ShutDown })
	h.pg.takeCalls()
	h.edit(func(cd *cluster.ClusterData) {
		cd.Cluster.Status.Master = "db2"
		cd.Keepers["keeper1"].Status.BootUUID = "boot2"
		cd.DBs["db2"] = &cluster.DB{
			UID:        "db2",
			Generation: 1,
			Spec:       &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster},
			Status:     cluster.DBStatus{ListenAddress: "host2", Port: "5432", SystemID: "7", TimelineID: 2, XLogPos: 100},
		}
		cd.DBs["db2"].Status.CurrentGeneration = 1
	})
	if _, err := h.client.Raw().Commit(context.Background(), nil,
		[]kv.Op{{Key: h.client.Raw().ExtKey("timelines/cluster1/2"), Value: []byte(creators)}}); err != nil {
		t.Fatal(err)
	}
	if parked {
		h.start()
		synctest.Sleep(time.Second)
		h.wantCalls("replaced", "start")
		if s := h.info().PostgresState; !s.Healthy || s.Primary || s.XLogPos != 20 {
			t.Errorf("parked, it reported %+v", s)
		}
	}
	h.edit(func(cd *cluster.ClusterData) {
		defer edit(h, cd)
		delete(cd.DBs, "db1")
		cd.DBs["db4"] = &cluster.DB{
			UID:        "db4",
			Generation: 1,
			Spec: &cluster.DBSpec{KeeperUID: "keeper1", InitMode: cluster.InitResync, Role: cluster.RoleStandby,
				FollowConfig: &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db2"}},
		}
	})
	if !parked {
		h.start()
	}
	return h
}

// Sentinels assume that a primary on a later timeline than the master's was elected after the cluster data was written,
// and would disconnect all clients.
func TestManuallyPromotedStandbyIsNotReportedAsPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		h.pg.takeCalls()
		h.pg.set(func() {
			h.pg.fails["stop fast"], h.pg.fails["stop immediate"] = errors.New("busy"), errors.New("busy")
			h.pg.dataDir.StandbySignal, h.pg.dataDir.State = false, postgresql.InProduction
			h.pg.sample.Primary = true
			h.pg.sample.ReceiverUp = false
			h.pg.sample.TimelineID = 3
		})
		for range 1000 {
			synctest.Sleep(10 * time.Millisecond)
			if s := h.info().PostgresState; s.Healthy && s.Primary {
				t.Fatalf("it reported %+v", s)
			}
		}
		h.pg.set(func() { clear(h.pg.fails) })
		synctest.Sleep(10 * time.Second)
		h.wantCalls("promoted manually", "stop fast")
		if s := h.info().PostgresState; !s.NeedsResync {
			t.Errorf("no resync requested: %+v", s)
		}
		h.edit(func(cd *cluster.ClusterData) {
			db := cd.DBs["db1"]
			delete(cd.DBs, "db1")
			db.UID, db.Spec.InitMode = "db5", cluster.InitResync
			cd.DBs["db5"] = db
		})
		synctest.Sleep(3 * time.Second)
		h.wantCalls("assigned another DB", "basebackup host2", "start")
		asides, err := (fakeDataDir{h.pg}).Asides(t.Context())
		if err != nil || len(asides) != 1 || !strings.Contains(asides[0].Note, `"exact":false`) {
			t.Errorf("old data directories = %+v, %v; want the promoted data to be kept", asides, err)
		}
	})
}

// Another DB may have created a timeline with the same number as the old master's. But a master receives no WAL, so its
// data is on its own timeline.
func TestOldMasterIsOnItsOwnTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := returnedMaster(t, false, func(h *harness, cd *cluster.ClusterData) {
			fork := []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 20}}
			h.pg.set(func() { h.pg.history = fork })
			cd.DBs["db2"].Status.TimelinesHistory = fork
			h.editSaved(func(s *state.State) {
				s.Promotion = state.Promotion{DB: "db1", Created: 1}
			})
		}, `{"db2":"db1","db0":""}`)
		defer h.stop()
		synctest.Sleep(time.Minute)
		h.wantCalls("it follows", "start", "stop fast", "start")
	})
}

type rejoinCase struct {
	name         string
	parked       bool
	fork         wal.LSN
	creators     string
	cannotStream bool
	fails        string
	rewind       bool
	want         string
}

func TestOldMasterRejoins(t *testing.T) {
	const (
		running = "stop fast"
		end     = "start,stop fast"
		follow  = "start"
		backup  = "basebackup host2"
		drop    = "dropaside"
	)
	for _, tt := range []rejoinCase{
		{"known end before the fork: follows", true, 20, `{"db2":""}`, false, "", false, running + "," + follow},
		{"end is found before the fork: follows", false, 20, `{"db2":""}`, false, "", false, end + "," + follow},
		{
			"ends before an ambiguous timeline: follows", true, 20, `{"db2":"","db1":""}`, false, "", false,
			running + "," + follow,
		},
		{
			"end is found before an ambiguous timeline: follows", false, 20, `{"db2":"","db1":""}`, false, "", false,
			end + "," + follow,
		},
		{
			"does not stream: base backup, old data is removed", true, 20, `{"db2":""}`, true, "", false,
			running + ",start," + running + "," + backup + ",start," + drop,
		},
		{
			"ends past the fork: base backup, old data is kept", true, 19, `{"db2":""}`, false, "", false,
			running + "," + backup + ",start",
		},
		{"ends past the fork: rewind", true, 19, `{"db2":""}`, false, "", true, running + ",prepare,rewind,start"},
		{"end is found past the fork: rewind", false, 19, `{"db2":""}`, false, "", true, end + ",prepare,rewind,start"},
		{
			"failed rewind: base backup", true, 19, `{"db2":""}`, false, "rewind", true,
			running + ",prepare," + backup + ",start",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkRejoin(t, tt) })
		})
	}
}

func checkRejoin(t *testing.T, tt rejoinCase) {
	h := returnedMaster(t, tt.parked, func(h *harness, cd *cluster.ClusterData) {
		h.pg.set(func() {
			h.pg.history, h.pg.cannotStream = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: tt.fork}}, tt.cannotStream
			if tt.fails != "" {
				h.pg.fails[tt.fails] = errors.New("broken")
			}
		})
		cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: tt.fork}}
		if db := cd.DBs["db4"]; db != nil {
			db.Spec.UsePgrewind = tt.rewind
		}
	}, tt.creators)
	defer h.stop()
	synctest.Sleep(2 * time.Minute)
	calls := h.pg.takeCalls()
	if got := strings.Join(calls, ","); got != tt.want {
		t.Errorf("calls %s, want %s", got, tt.want)
	}
	copied, dropped := slices.Contains(calls, "basebackup host2"), slices.Contains(calls, "dropaside")
	want := string(event.StandbyKeptData) + ": it follows keeper2"
	if copied {
		cause := "its data has diverged, and usePgrewind is off"
		if tt.cannotStream {
			cause = "its data did not stream: no WAL was received for 20s"
		} else if tt.fails != "" {
			cause = "it could not be rewound: broken"
		}
		want = string(event.StandbyFromBaseBackup) + ": of keeper2, 0.0 MB in 0s, because " + cause
	} else if slices.Contains(calls, "rewind") {
		want = string(event.StandbyRewound) + ": it follows keeper2. That took 0s"
	}
	if !slices.Contains(h.events(), want) {
		t.Errorf("history entries = %q, want %q", h.events(), want)
	}
	var kept int
	h.pg.set(func() { kept = len(h.pg.asides) })
	if (kept == 1) != (copied && !dropped) {
		t.Errorf("%d data directories are set aside", kept)
	}
	var st state.DB
	if err := json.Unmarshal(h.files.m["dbstate"], &st); err != nil || st.UID != "db4" || st.Initializing {
		t.Errorf("dbstate %+v, %v", st, err)
	}
}

// Replay may lock a catalog and then wait for max_standby_streaming_delay. Meanwhile the keeper can't log in, which
// doesn't show that the data fails to stream.
func TestDataIsKeptWhileReplayBlocksLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := returnedMaster(t, true, func(h *harness, cd *cluster.ClusterData) {
			fork := []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 20}}
			h.pg.set(func() { h.pg.history, h.pg.cannotStream = fork, true })
			cd.DBs["db2"].Status.TimelinesHistory = fork
		}, `{"db2":""}`)
		defer h.stop()
		synctest.Sleep(5 * time.Second)
		h.wantCalls("it connects", "stop fast", "start")

		h.pg.set(func() { h.pg.silent, h.pg.sample.ReceiverUp = true, true })
		synctest.Sleep(time.Minute)
		h.pg.set(func() { h.pg.silent = false })
		synctest.Sleep(time.Minute)
		h.wantCalls("it has streamed meanwhile")
		if want := string(event.StandbyKeptData) + ": it follows keeper2"; !slices.Contains(h.events(), want) {
			t.Errorf("history entries = %q, want %q", h.events(), want)
		}
	})
}

// If the source is unavailable when the old master returns, the keeper doesn't resort to a base backup.
func TestRewindWaitsForItsSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := returnedMaster(t, false, func(h *harness, cd *cluster.ClusterData) {
			h.pg.set(func() { h.pg.fails["prepare"] = errors.New("connection refused") })
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			if db := cd.DBs["db4"]; db != nil {
				db.Spec.UsePgrewind = true
			}
		}, `{"db2":""}`)
		synctest.Sleep(10 * time.Second)
		h.wantCalls("source unavailable", "start", "stop fast")
		h.crash()
		h.pg.set(func() { delete(h.pg.fails, "prepare") })
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot3" })
		h.start()
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		h.wantCalls("source available, keeper restarted", "start", "stop fast", "prepare", "rewind", "start")
	})
}

// protocol.md K9. The new data fits only in place of the old.
func TestRewoundDataIsRemovedFirstOnlyIfRedundant(t *testing.T) {
	for _, tt := range []struct {
		name         string
		otherStandby bool
		lastRecord   wal.LSN
		rewindErr    error
		wantRemoved  bool
	}{
		{name: "another standby is healthy", otherStandby: true, lastRecord: 100, wantRemoved: true},
		{name: "the master is the only other copy", lastRecord: 100},
		{name: "it has WAL that the master lacks", otherStandby: true, lastRecord: 101},
		{name: "pg_rewind has failed", otherStandby: true, lastRecord: 20, rewindErr: errors.New("broken")},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := returnedMaster(t, true, func(h *harness, cd *cluster.ClusterData) {
					h.pg.set(func() {
						h.pg.cannotStream = true
						h.pg.free = 5
						h.pg.lastRecord = tt.lastRecord
						h.pg.fails["rewind"] = tt.rewindErr
					})
					cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
					cd.DBs["db4"].Spec.UsePgrewind = true
					if tt.otherStandby {
						addHealthyStandby(cd)
					}
				}, `{"db2":""}`)
				defer h.stop()
				synctest.Sleep(2 * time.Minute)

				calls := strings.Join(h.pg.takeCalls(), ",")
				if tt.wantRemoved && !strings.HasSuffix(calls, "rewind,start,stop fast,aside,dropaside,basebackup host2,start") {
					t.Errorf("calls %s, want the rewound data to be removed before a base backup", calls)
				}
				refuses := strings.Contains(problemTexts(h.info().Problems), "no space for a base backup")
				if !tt.wantRemoved && (strings.Contains(calls, "aside") || !refuses) {
					t.Errorf("calls %s, problems %v, want the data to be kept and a refusal", calls, h.info().Problems)
				}
			})
		})
	}
}
