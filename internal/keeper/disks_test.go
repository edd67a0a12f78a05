package keeper

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// A write to a disk that hangs doesn't return. The keeper reports that, goes on in everything
// else, makes no second attempt meanwhile, and can be stopped.
func TestADiskThatHangsHoldsUpNoLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		var hangs atomic.Bool
		var calls, under, most atomic.Int32
		release := make(chan struct{})
		b.disks = func(begin func(string)) ([]postgresql.Disk, error) {
			calls.Add(1)
			most.Store(max(most.Load(), under.Add(1)))
			defer under.Add(-1)
			begin("/wal")
			if hangs.Load() {
				<-release
			}
			return []postgresql.Disk{{Volume: cluster.Volume{Path: "/wal", Free: 50, Total: 100, Fsync: time.Millisecond}}}, nil
		}
		b.create(master(), nil)
		b.start()
		settle(time.Minute)
		if d := b.info().DegradedDisks; d != nil || calls.Load() < 10 {
			t.Fatalf("after %d measures of a disk that is well: %v", calls.Load(), d)
		}
		hangs.Store(true)
		settle(20 * time.Second)
		want := []cluster.DegradedDisk{{Path: "/wal", State: cluster.DiskStalled}}
		if d := b.info().DegradedDisks; !slices.Equal(d, want) {
			t.Fatalf("a disk that hangs is told as %v", d)
		}
		settle(50 * time.Second)
		if age := time.Since(b.info().Published); age > 6*time.Second || b.info().PostgresState == nil || !b.info().PostgresState.Healthy {
			t.Errorf("the last heartbeat is %s old, the instance %+v", age, b.info().PostgresState)
		}
		if n := b.logs.FilterMessage("a disk is degraded").Len(); n != 1 || most.Load() != 1 {
			t.Errorf("told %d times, %d measures at a time", n, most.Load())
		}
		b.stop()
		close(release)
	})
}

func TestADiskIsWellAgainAfterAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		var took atomic.Int64
		b.disks = func(func(string)) ([]postgresql.Disk, error) {
			return []postgresql.Disk{{Volume: cluster.Volume{Path: "/data", Free: 50, Total: 100, Fsync: time.Duration(took.Load())}}}, nil
		}
		b.create(master(), nil)
		b.start()
		defer b.stop()
		took.Store(int64(2 * time.Second))
		settle(20 * time.Second)
		if d := b.info().DegradedDisks; len(d) != 1 || d[0].State != cluster.DiskSlow {
			t.Fatalf("a slow disk is told as %v", d)
		}
		took.Store(int64(time.Millisecond))
		settle(30 * time.Second)
		if d := b.info().DegradedDisks; len(d) != 1 {
			t.Errorf("a few good measures end it: %v", d)
		}
		settle(40 * time.Second)
		if d := b.info().DegradedDisks; d != nil || b.logs.FilterMessage("the disk is well again").Len() != 1 {
			t.Errorf("a minute later it is told as %v", d)
		}
	})
}
