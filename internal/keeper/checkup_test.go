package keeper

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// Checkups are published with the heartbeats. The size of the data is expensive, and is queried once an hour. Disk
// usage is reported even if PostgreSQL doesn't answer.
func TestCheckupsArePublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		var checkups, sizes atomic.Int32
		var up atomic.Bool
		h.checkup = func(_ context.Context, size bool) (cluster.Checkup, error) {
			checkups.Add(1)
			c := cluster.Checkup{}
			if !up.Load() {
				return c, errors.New("it is starting")
			}
			if size {
				sizes.Add(1)
				c.DataSize = 30e9
			}
			return c, nil
		}
		h.disks = func(func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
			return []postgresql.Disk{{Path: "/data", Free: 1}}, nil
		}
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(11 * time.Second)
		if c := h.info().Checkup; c == nil || len(c.Volumes) != 1 || c.DataSize != 0 {
			t.Fatalf("while PostgreSQL doesn't answer: %+v", c)
		}
		up.Store(true)
		synctest.Sleep(30 * time.Minute)
		c := h.info().Checkup
		measuredOnce := c.DataSize == 30e9 && sizes.Load() == 1
		if !measuredOnce || checkups.Load() > 35 || time.Since(c.Time) > 2*time.Minute {
			t.Errorf("after half an hour: %+v, %d checkups, %d with the size", c, checkups.Load(), sizes.Load())
		}
		synctest.Sleep(time.Hour)
		if sizes.Load() != 2 {
			t.Errorf("the size was queried %d times in 90 minutes", sizes.Load())
		}
	})
}

// "stolonctl doctor" compares the size with the free space, so it is measured again after a bulk load.
func TestSizeIsMeasuredAgainWhenADiskFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		var used, sizes atomic.Int64
		h.checkup = func(_ context.Context, size bool) (cluster.Checkup, error) {
			if size {
				sizes.Add(1)
			}
			return cluster.Checkup{DataSize: used.Load()}, nil
		}
		h.disks = func(func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
			free := uint64(100e9 - used.Load())
			return []postgresql.Disk{{Path: "/data", Free: free, Total: 100e9}}, nil
		}
		h.create(master(), nil)
		h.start()
		defer h.stop()
		synctest.Sleep(time.Minute)

		before := sizes.Load()
		used.Store(1e9)
		synctest.Sleep(10 * time.Minute)
		if sizes.Load() != before {
			t.Error("the size was measured again after a change of 1 %")
		}

		used.Store(60e9)
		synctest.Sleep(30 * time.Second)
		if got := h.info().Checkup.DataSize; got != 60e9 {
			t.Errorf("after a bulk load, the size is %d, want 60e9", got)
		}
	})
}

func TestSizeQueryThatTimesOutIsRepeatedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		var sizes atomic.Int32
		h.checkup = func(ctx context.Context, size bool) (cluster.Checkup, error) {
			if size {
				sizes.Add(1)
				<-ctx.Done()
			}
			return cluster.Checkup{MD5Passwords: 1}, ctx.Err()
		}
		h.create(master(), nil)
		h.start()
		defer h.stop()

		synctest.Sleep(10 * time.Minute)
		if c := h.info().Checkup; sizes.Load() < 2 || sizes.Load() > 3 || c.MD5Passwords != 1 {
			t.Errorf("the size was queried %d times, and the checkup is %+v; want 2 or 3, and the other facts",
				sizes.Load(), c)
		}
	})
}
