package keeper

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/execute"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store/kv/memory"
)

// A sentinel of 0.17 elects while clients still write to the old master. A standby that was promoted at once would lack
// its last commits.
func TestStandbyElectedBy017WaitsForLastWAL(t *testing.T) {
	for name, old := range map[string]bool{"elected by 0.17": true, "elected by this version after fencing": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, false)
				defer h.stop()
				if _, err := h.client.Raw().Campaign(t.Context(), h.client.Raw().ElectionKey(), "s", time.Hour); err != nil {
					t.Fatal(err)
				}
				info := `{"uid":"s"}`
				if !old {
					info = `{"uid":"s","infoUID":"1"}`
				}
				h.put(h.client.Raw().SentinelKey("s"), info)
				h.elect()
				synctest.Sleep(execute.LastWALTimeout / 2)
				if promoted := slices.Contains(h.pg.takeCalls(), "promote"); promoted == old {
					t.Errorf("promoted while the old master still sends: %t", promoted)
				}
				h.pg.set(func() { h.pg.sample.ReceiverUp = false })
				synctest.Sleep(500 * time.Millisecond)
				if promoted := slices.Contains(h.pg.takeCalls(), "promote"); promoted != old {
					t.Errorf("promoted after the old master stopped: %t", promoted)
				}
			})
		})
	}
}

func TestSynchronousPromotionIsFailClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		if got := h.pg.config.Parameters[conf.SyncStandbyNames]; got != "stolonfakestandby" {
			t.Errorf("a standby runs with synchronous_standby_names %q", got)
		}
		h.elect()
		synctest.Sleep(50 * time.Millisecond)
		h.wantCalls("elected", "slot stolon_db3", "promote", "reload", "request feedback")
		s := h.info().PostgresState
		applied := s.Generation == 2 && s.SyncGeneration == 2
		if !s.Primary || !applied || len(s.SynchronousStandbys) != 0 {
			t.Errorf("reported %+v", s)
		}
		if kv, err := h.client.Raw().Get(context.Background(), h.client.Raw().ExtKey("timelines/cluster1/3")); err != nil ||
			kv == nil ||
			string(kv.Value) != `{"db1":"db2"}` {
			t.Errorf("creators of timeline 3: %v, %v", kv, err)
		}
		// The standby is in sync only when it has the WAL from before it was listed.
		h.pg.stream(99, "db3")
		synctest.Sleep(time.Second)
		if s := h.info().PostgresState; len(s.SynchronousStandbys) != 0 {
			t.Errorf("reported in sync before it has flushed: %+v", s)
		}
		h.pg.stream(100, "db3")
		synctest.Sleep(200 * time.Millisecond)
		if s := h.info().PostgresState; !slices.Equal(s.SynchronousStandbys, []string{"db3"}) {
			t.Errorf("reported %+v", s)
		}
	})
}

// WAL senders that may have confirmed WAL that the promotion discarded are terminated before any real standby is
// listed, even by the next keeper process. That happens only once, because it disconnects the standbys.
func TestStaleSendersAreTerminatedBeforeFirstRealList(t *testing.T) {
	for name, killed := range map[string]bool{
		"the termination fails for a while": false, "the keeper is killed meanwhile": true,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, true)
				defer func() { h.stop() }()
				const end = "terminate stale senders"
				h.pg.set(func() { h.pg.discardsWAL, h.pg.fails[end] = true, errors.New("no connection left") })
				h.elect()
				synctest.Sleep(50 * time.Millisecond)
				h.pg.stream(100, "db3", "db4")
				synctest.Sleep(5 * time.Second)
				h.wantCalls("promoted", "slot stolon_db3", "promote", "reload", "request feedback")
				h.pg.set(func() {
					if got := h.pg.config.Parameters[conf.SyncStandbyNames]; got != conf.FakeStandby {
						t.Errorf("list before the senders are terminated = %q", got)
					}
				})
				if killed {
					h.crash()
					h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
					h.start()
				}
				h.pg.set(func() { delete(h.pg.fails, end) })
				synctest.Sleep(10 * time.Second)
				if got := h.pg.takeCalls(); len(got) < 2 || got[0] != end || got[1] != "reload" {
					t.Errorf("once it is possible: %q", got)
				}
				h.edit(func(cd *cluster.ClusterData) {
					db := cd.DBs["db1"]
					db.Generation++
					db.Spec.SynchronousStandbys = []string{"db3", "db4"}
				})
				synctest.Sleep(5 * time.Second)
				if got := h.pg.takeCalls(); slices.Contains(got, end) || !slices.Contains(got, "reload") {
					t.Errorf("at the next list: %q", got)
				}
			})
		})
	}
}

// A WAL sender from before the promotion may have sent WAL past the fork, so its standby seems to be on the new
// timeline. After the sender is terminated, the keeper must check again which standbys are.
func TestTerminatedSenderDoesNotCountAsJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer func() { h.stop() }()
		h.pg.set(func() { h.pg.discardsWAL, h.pg.disconnectsStandbys = true, true })
		h.elect()
		synctest.Sleep(50 * time.Millisecond)
		h.pg.stream(100, "db3")
		synctest.Sleep(5 * time.Second)
		list := func() (names string) {
			h.pg.set(func() { names = h.pg.config.Parameters[conf.SyncStandbyNames] })
			return names
		}
		if got := list(); got != conf.FakeStandby {
			t.Errorf("list before the standby has reconnected = %q", got)
		}
		h.pg.stream(100, "db3")
		synctest.Sleep(5 * time.Second)
		if got := list(); got != conf.ApplicationName("db3") {
			t.Errorf("list after it has reconnected = %q", got)
		}
	})
}

// The failure of a slot is remembered only for one sleepInterval, which the next inspection may take.
func TestSlotsThatAlwaysTimeOutDelayPromotionOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		h.pg.set(func() { h.pg.block, h.pg.inspectDelay = true, 6*time.Second })
		h.elect()
		synctest.Sleep(2 * time.Minute)
		if got := h.pg.takeCalls(); !slices.Contains(got, "promote") {
			t.Errorf("calls = %q, want a promotion", got)
		}
		h.pg.set(func() { h.pg.block, h.pg.inspectDelay = false, 0 })
	})
}

// If the slots take long, the input of the promotion is stale.
func TestPromotionDelayedBySlotsIsDecidedAgain(t *testing.T) {
	for name, replaced := range map[string]bool{"still elected": false, "another was elected": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, true)
				defer h.stop()
				h.pg.set(func() { h.pg.block = true })
				h.elect()
				synctest.Sleep(300 * time.Millisecond)
				if !replaced {
					synctest.Sleep(2 * time.Second)
					h.wantCalls("elected", "promote", "reload", "request feedback")
					return
				}
				h.edit(func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "db2" })
				synctest.Sleep(3 * time.Second)
				if got := h.pg.takeCalls(); slices.Contains(got, "promote") {
					t.Errorf("calls = %q", got)
				}
				if kv, err := h.client.Raw().Get(context.Background(),
					h.client.Raw().ExtKey("timelines/cluster1/3")); err != nil || kv != nil {
					t.Errorf("creators of timeline 3: %v, %v", kv, err)
				}
				if p := h.saved().Promotion; p != (state.Promotion{}) {
					t.Errorf("recorded %+v", p)
				}
			})
		})
	}
}

// Standbys that switch to another master rely on the registered creators, so none may be added after that election.
// Here the other DB is elected just before the write arrives.
func TestReplacedMasterRegistersNoTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		replace := sync.OnceFunc(func() { h.edit(func(cd *cluster.ClusterData) { cd.Cluster.Status.Master = "db2" }) })
		h.setHook(func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.Before && strings.Contains(r.Key, "/timelines/") {
				replace()
			}
			return nil
		})
		h.elect()
		synctest.Sleep(3 * time.Second)
		if got := h.pg.takeCalls(); slices.Contains(got, "promote") {
			t.Errorf("calls = %q", got)
		}
		if kv, err := h.client.Raw().Get(context.Background(), h.client.Raw().ExtKey("timelines/cluster1/3")); err != nil ||
			kv != nil {
			t.Errorf("creators of timeline 3: %v, %v", kv, err)
		}
	})
}

// An abandoned promotion may still happen, even during a shutdown.
func TestEndOfWALIsUnknownWhilePromotionMayHappen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		o := h.keeper.monitor
		h.pg.set(func() {
			h.pg.sample.AtEnd = true
			h.pg.sample.ReceiverUp = false
			h.pg.sample.FileParameters = map[string]string{"primary_conninfo": ""}
		})
		for expected, want := range map[uint64]bool{0: true, 2: true, 3: false} { // it is on timeline 2
			o.Record(monitor.Promoting{Timeline: expected})
			if r, err := o.Refresh(t.Context()); err != nil || r.WALEnd.Exact != want {
				t.Errorf("expected timeline %d: end known = %t, %v, want %t", expected, r.WALEnd.Exact, err, want)
			}
		}
	})
}

// Clients wait for a promotion, and the promotion waits for the store. It reads the pause and the switchover
// concurrently, then the cluster data, and then registers the timeline with two more calls.
func TestPromotionTakesFourRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, true)
		defer h.stop()
		h.pg.set(func() { h.pg.sample.ReceiverUp = false }) // its master is dead
		synctest.Sleep(10 * time.Second)
		h.pg.takeCalls()
		const trip = 100 * time.Millisecond
		h.setHook(func(_ context.Context, r memory.Request) error {
			if r.Stage == memory.Before && r.Kind != memory.Event {
				time.Sleep(trip)
			}
			return nil
		})
		h.elect()
		synctest.Sleep(4*trip + trip/2)
		if got := h.pg.takeCalls(); !slices.Contains(got, "promote") {
			t.Errorf("calls after four round trips = %q", got)
		}
	})
}

// protocol.md K22.
func TestPromotionWaitsForReplay(t *testing.T) {
	for name, fallBehind := range map[string]func(*harness){
		"a record on disk": func(h *harness) { h.pg.set(func() { h.pg.lastRecord = 200 }) },
		"the elected position": func(h *harness) {
			h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Status.XLogPos = 200 })
		},
		"the elected timeline": func(h *harness) {
			h.edit(func(cd *cluster.ClusterData) { cd.DBs["db1"].Status.TimelineID = 3 })
		},
	} {
		t.Run(name+" is reached", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, true)
				defer h.stop()
				fallBehind(h)
				h.elect()
				synctest.Sleep(10 * time.Second)
				h.wantCalls("while it replays", "slot stolon_db3")

				h.pg.set(func() { h.pg.sample.TimelineID, h.pg.sample.Position = 3, 200 })
				synctest.Sleep(time.Second)
				if calls := h.pg.takeCalls(); !slices.Contains(calls, "promote") {
					t.Errorf("calls after the replay = %q, want a promotion", calls)
				}
			})
		})
		t.Run(name+" is not reached", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, true)
				defer h.stop()
				fallBehind(h)
				h.pg.set(func() { h.pg.sample.AwaitsWAL = true })
				h.elect()
				synctest.Sleep(time.Minute)
				if calls := h.pg.takeCalls(); slices.Contains(calls, "promote") || !slices.Contains(calls, "start") {
					t.Errorf("calls = %q, want a restart and no promotion", calls)
				}
				info := h.info()
				if info.Refusal == nil || !strings.Contains(info.Refusal.Text, "replay ends at") {
					t.Errorf("refusal = %v, want one about the end of replay", info.Refusal)
				}
				if s := info.PostgresState; s.Healthy || s.StartFailures < cluster.MaxStartFailures {
					t.Errorf("reported %+v, want an instance that doesn't start", s)
				}
			})
		})
	}
}

// protocol.md K22, I18. The offered segments are not in pg_wal, so nothing else shows that replay has ended early.
func TestStandbyClusterIsPromotedOnlyWithTheOfferedWAL(t *testing.T) {
	for _, replays := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			h := runningStandby(t, true)
			defer h.stop()
			h.crash()
			h.editSaved(func(s *state.State) {
				s.ExternalArchive = state.ExternalArchive{ClusterUID: "cluster1", RestoreCommand: "fetch"}
			})
			h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
			h.start()
			synctest.Sleep(10 * time.Second)
			h.pg.set(func() { h.pg.archivedRecord, h.pg.sample.AwaitsWAL, h.pg.sample.ReceiverUp = 200, true, false })
			h.elect()
			synctest.Sleep(2 * time.Second)
			if calls := h.pg.takeCalls(); slices.Contains(calls, "promote") {
				t.Fatalf("calls before the replay = %q, want no promotion", calls)
			}

			if replays {
				h.pg.set(func() { h.pg.sample.Position = 200 })
			}
			synctest.Sleep(time.Minute)
			calls, refusal := h.pg.takeCalls(), h.info().Refusal
			if slices.Contains(calls, "promote") != replays || (refusal == nil) != replays {
				t.Errorf("replays = %t: got the calls %q and the refusal %v", replays, calls, refusal)
			}
		})
	}
}
