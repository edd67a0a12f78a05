package keeper

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// counter returns the WriteCounter of a device without an I/O limit.
func counter(written func() uint64) postgresql.WriteCounter {
	return func() postgresql.DeviceWrites { return postgresql.DeviceWrites{Bytes: written()} }
}

// A write to a stalled disk never returns. The keeper reports that, keeps running, starts no second measurement, and
// can be stopped.
func TestStalledDiskBlocksNoLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		var hangs atomic.Bool
		var calls, under, most atomic.Int32
		release := make(chan struct{})
		h.disks = func(begin func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
			calls.Add(1)
			most.Store(max(most.Load(), under.Add(1)))
			defer under.Add(-1)
			begin("/wal", counter(func() uint64 { return 1 }))
			if hangs.Load() {
				<-release
			}
			return []postgresql.Disk{{Path: "/wal", Free: 50, Total: 100, Fsync: time.Millisecond}}, nil
		}
		h.create(master(), nil)
		h.start()
		synctest.Sleep(time.Minute)
		if d := h.info().DegradedDisks; d != nil || calls.Load() < 10 {
			t.Fatalf("after %d measurements of a healthy disk: %v", calls.Load(), d)
		}
		hangs.Store(true)
		synctest.Sleep(20 * time.Second)
		want := []cluster.DegradedDisk{{Path: "/wal", State: cluster.DiskHanging, Unwritable: true}}
		if d := h.info().DegradedDisks; !slices.Equal(d, want) {
			t.Fatalf("stalled disk reported as %v", d)
		}
		synctest.Sleep(50 * time.Second)
		if age := time.Since(h.info().Published); age > 6*time.Second || h.info().PostgresState == nil ||
			!h.info().PostgresState.Healthy {
			t.Errorf("the last heartbeat is %s old, the instance %+v", age, h.info().PostgresState)
		}
		if n := h.logs.FilterMessage("a disk is degraded").Len(); n != 1 || most.Load() != 1 {
			t.Errorf("logged %d times, %d concurrent measurements", n, most.Load())
		}
		h.stop()
		close(release)
	})
}

// On a saturated disk the keeper's write waits behind all others, for longer than any timeout.
func TestDiskHangsOnlyWhileItsDeviceWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		var written, step atomic.Uint64
		release := make(chan struct{})
		h.disks = func(begin func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
			begin("/wal", counter(func() uint64 { return written.Add(step.Load()) }))
			<-release
			return nil, nil
		}
		step.Store(1 << 20)
		h.create(master(), nil)
		h.start()

		for _, phase := range []struct {
			bytesPerTick uint64
			wantHang     bool
		}{{1 << 20, false}, {1024, true}, {1 << 20, false}} {
			step.Store(phase.bytesPerTick)
			synctest.Sleep(70 * time.Second)
			if got := h.info().DegradedDisks; (got != nil) != phase.wantHang {
				t.Errorf("%d bytes per tick: got %v, want a hang: %t", phase.bytesPerTick, got, phase.wantHang)
			}
		}
		h.stop()
		close(release)
	})
}

// An I/O limit delays a request as a whole, even if it is the first one of a load.
func TestThrottledDiskHangsOnlyIfItIsSilentForLongerThanOneRequestTakes(t *testing.T) {
	for _, tt := range []struct {
		limit        uint64
		healthyUntil time.Duration
		hangsAt      time.Duration
	}{
		{500 << 10, 35 * time.Second, 110 * time.Second},
		{100 << 20, 5 * time.Second, 15 * time.Second},
		{2, 5 * time.Second, 15 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			release := make(chan struct{})
			h.disks = func(begin func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
				begin("/wal", func() postgresql.DeviceWrites { return postgresql.DeviceWrites{Bytes: 1, Limit: tt.limit} })
				<-release
				return nil, nil
			}
			h.create(master(), nil)
			h.start()

			synctest.Sleep(tt.healthyUntil)
			if got := h.info().DegradedDisks; got != nil {
				t.Errorf("at %d bytes per second, after %s: got %v, want a healthy disk", tt.limit, tt.healthyUntil, got)
			}
			synctest.Sleep(tt.hangsAt - tt.healthyUntil)
			if got := h.info().DegradedDisks; len(got) != 1 || got[0].State != cluster.DiskHanging {
				t.Errorf("at %d bytes per second, after %s: got %v, want a hang", tt.limit, tt.hangsAt, got)
			}
			h.stop()
			close(release)
		})
	}
}

func TestDiskWithoutACounterHangsOnlyAfterFiveMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		release := make(chan struct{})
		h.disks = func(begin func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
			begin("/nfs", counter(func() uint64 { return 0 }))
			<-release
			return nil, nil
		}
		h.create(master(), nil)
		h.start()

		for _, phase := range []struct {
			lasts time.Duration
			want  cluster.DegradedDisk
		}{
			{20 * time.Second, cluster.DegradedDisk{Path: "/nfs", State: cluster.DiskSlow}},
			{270 * time.Second, cluster.DegradedDisk{Path: "/nfs", State: cluster.DiskSlow}},
			{20 * time.Second, cluster.DegradedDisk{Path: "/nfs", State: cluster.DiskHanging, Unwritable: true}},
		} {
			synctest.Sleep(phase.lasts)
			if got := h.info().DegradedDisks; len(got) != 1 || got[0] != phase.want {
				t.Errorf("after another %s: got %v, want %v", phase.lasts, got, phase.want)
			}
		}
		h.stop()
		close(release)
	})
}

func TestDiskThatHangsAfterALoadIsReportedWithoutDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		var written, latency atomic.Int64
		h.disks = func(begin func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
			begin("/wal", counter(func() uint64 { return uint64(written.Load()) }))
			time.Sleep(time.Duration(latency.Load()))
			written.Add(1 << 20)
			return nil, nil
		}
		h.create(master(), nil)
		h.start()

		for _, phase := range []time.Duration{3 * time.Second, 0, time.Minute} {
			latency.Store(int64(phase))
			synctest.Sleep(20 * time.Second)
		}
		if got := h.info().DegradedDisks; len(got) != 1 || got[0].State != cluster.DiskHanging {
			t.Errorf("got %v, want a disk that hangs", got)
		}
		h.stop()
		time.Sleep(time.Minute) // until the last write returns
	})
}

func TestDegradedDiskRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		var free atomic.Uint64
		h.disks = func(func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
			return []postgresql.Disk{
				{Path: "/data", Free: free.Load(), Total: 100},
			}, nil
		}
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(20 * time.Second)
		if d := h.info().DegradedDisks; len(d) != 1 || d[0].State != cluster.DiskFull {
			t.Fatalf("full disk reported as %v", d)
		}
		free.Store(50)
		synctest.Sleep(30 * time.Second)
		if d := h.info().DegradedDisks; len(d) != 1 {
			t.Errorf("healthy after only a few good measurements: %v", d)
		}
		synctest.Sleep(40 * time.Second)
		if d := h.info().DegradedDisks; d != nil || h.logs.FilterMessage("the disk is healthy again").Len() != 1 {
			t.Errorf("a minute later reported as %v", d)
		}
	})
}

func TestStalledDiskDoesNotStopHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		stalled := make(chan struct{})
		h.files.mu.Lock()
		h.files.stalled = stalled
		h.files.mu.Unlock()
		for _, position := range []wal.LSN{30, 40, 50} {
			h.pg.set(func() { h.pg.sample.Position = position })
			synctest.Sleep(20 * time.Second)
			if s := h.info().PostgresState; s.XLogPos != position {
				t.Errorf("reported position %d while the disk stalls, want %d", s.XLogPos, position)
			}
		}
		close(stalled)
		synctest.Sleep(10 * time.Second)
		if got := h.saved().Reached; got.Position != 50 {
			t.Errorf("stored %+v after the disk recovered, want position 50", got)
		}
	})
}

// Another DB is elected after PostgreSQL has failed to start twice. A failure to write any state file before a start
// counts in the same way.
func TestFullDiskCountsAsFailedStart(t *testing.T) {
	for name, lost := range map[string]bool{"writing the user access": false, "writing the lost WAL": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := runningStandby(t, true)
				defer h.stop()
				h.elect()
				synctest.Sleep(10 * time.Second)
				if lost {
					if err := h.keeper.stored.Update(func(s *state.State) { s.Reached.LostWAL = 1 }); err != nil {
						t.Fatal(err)
					}
					h.recordReplayed("", cluster.Replayed{Losses: 1})
				}
				h.files.set(func() { h.files.full = true })
				h.pg.takeCalls()
				h.pg.kill()
				synctest.Sleep(3 * time.Second)
				if got := h.info().PostgresState.StartFailures; got < cluster.MaxStartFailures {
					t.Errorf("%d failed starts reported, want %d for an election; calls = %q", got, cluster.MaxStartFailures,
						h.pg.takeCalls())
				}
				h.files.set(func() { h.files.full = false })
			})
		})
	}
}

// It has nothing new to store.
func TestKeeperStartsOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		h.crash()
		h.files.set(func() { h.files.full = true })
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		h.start()
		defer h.stop()
		synctest.Sleep(10 * time.Second)
		if i := h.info(); i.BootUUID != "boot2" || !i.PostgresState.Healthy {
			t.Errorf("published %+v with %+v", i, i.PostgresState)
		}
	})
}
