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
	"stolon/internal/health"
	"stolon/internal/store/kv/memory"
)

// A keeper is ready while its instance is what the cluster data asks for, and
// alive while its loops go on, whatever they find.
func TestAKeeperIsReadyWhileItsInstanceIsAsAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.health = health.New()
		want := func(when, waiting string) {
			t.Helper()
			if got := b.health.Waiting(); waiting == "" && got != "" || !strings.Contains(got, waiting) {
				t.Errorf("%s: the keeper waits for %q, want %q", when, got, waiting)
			}
			if loops := b.health.Stalled(); loops != nil {
				t.Errorf("%s: %q stand still", when, loops)
			}
		}
		b.hook = func(context.Context, memory.Request) error { return errors.New("down") }
		b.start()
		settle(time.Minute)
		want("without a store", "the store has not answered yet")
		b.stop()

		b.hook = nil
		b.start()
		defer b.stop()
		settle(time.Minute)
		want("without a cluster", "there is no cluster yet")
		b.create(master(), func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		settle(5 * time.Second)
		want("a master that serves", "")

		b.pg.set(func() { b.pg.hung = true })
		settle(11 * time.Second)
		want("a master that takes no new connections", "does not answer new connections")
		b.pg.set(func() { b.pg.hung = false })
		settle(7 * time.Second)
		want("a master that takes them again", "")

		b.pg.set(func() { b.pg.fails["start"] = errors.New("broken") })
		b.pg.kill()
		settle(5 * time.Minute)
		want("a PostgreSQL that does not start", "PostgreSQL does not start (see its log)")
		b.pg.set(func() { clear(b.pg.fails) })
		settle(6 * time.Second)
		want("a PostgreSQL that starts again", "")
	})
}

// A copy takes as long as it takes, which is no standstill.
func TestALongStepIsNoStandstill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := copying(t, health.New())
		defer b.stop()
		settle(time.Hour)
		if loops, waiting := b.health.Stalled(), b.health.Waiting(); loops != nil || !strings.Contains(waiting, "being resynchronized") {
			t.Errorf("%q stand still, waits for %q", loops, waiting)
		}
	})
}

func TestALoopOfTheKeeperThatStandsStillIsSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.health = health.New()
		returns := make(chan struct{})
		var hangs atomic.Bool
		b.hook = func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && hangs.Load() {
				<-returns // the call heeds no deadline
			}
			return nil
		}
		b.create(master(), nil)
		b.start()
		defer b.stop()
		settle(5 * time.Second)
		hangs.Store(true)
		settle(5 * time.Minute)
		if got, want := b.health.Stalled(), []string{"publish"}; !slices.Equal(got, want) {
			t.Errorf("%q stand still, want %q", got, want)
		}
		close(returns)
		settle(time.Second)
		if got := b.health.Stalled(); got != nil {
			t.Errorf("%q stand still when the call has returned", got)
		}
	})
}
