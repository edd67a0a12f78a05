package keeper

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// asides are notes of data on timeline 1, which the master left at position 19.
func leftAside(positions ...uint64) []postgresql.Aside {
	var out []postgresql.Aside
	for n, p := range positions {
		note := fmt.Sprintf(`{"db":"db0","systemID":"7","timeline":1,"position":%d,"exact":true}`, p)
		out = append(out, postgresql.Aside{Name: "postgres.aside." + string(rune('a'+n)), Note: note})
	}
	return out
}

func (b *bench) wantAsides(when string, want ...string) {
	b.t.Helper()
	var got []string
	b.pg.set(func() {
		for _, a := range b.pg.asides {
			got = append(got, a.Name)
		}
	})
	if strings.Join(got, " ") != strings.Join(want, " ") {
		b.t.Errorf("%s: set aside are %q, want %q", when, got, want)
	}
}

// A new db that can't be started fills no disk with its attempts. What was set
// aside before stays.
func TestAFailedInitialisationLeavesNothing(t *testing.T) {
	for _, fails := range []string{"start", "roles"} {
		t.Run(fails, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.pg.asides = leftAside(10)
				b.pg.fails[fails] = errors.New("broken")
				b.create(master(), nil)
				b.start()
				defer b.stop()
				settle(time.Minute)
				calls := b.pg.took()
				if n := slices.Index(calls, "initdb"); n < 0 || !slices.Contains(calls[n+1:], "initdb") {
					t.Errorf("it was not tried again: %q", calls)
				}
				b.wantAsides("after a minute", "postgres.aside.a")
				b.pg.set(func() { clear(b.pg.fails) })
				settle(10 * time.Second)
				b.wantAsides("initialised", "postgres.aside.a")
				if s := b.info().PostgresState; !s.Healthy || !s.Primary {
					t.Errorf("reported %+v", s)
				}
			})
		})
	}
}

// Data that was kept because it may be the only copy outlives the next copies,
// whatever room they need; what the cluster has too makes room for them.
func TestTheNextCopyKeepsWhatMayBeTheOnlyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := returned(t, true, func(b *bench, cd *cluster.ClusterData) {
			cd.DBs["db2"].Status.TimelinesHistory = []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 19}}
			b.pg.set(func() {
				b.pg.history = cd.DBs["db2"].Status.TimelinesHistory
				b.pg.asides = append(leftAside(19, 20), postgresql.Aside{Name: "postgres.aside.x"})
				b.pg.free, b.pg.guessed = 9, true
			})
		}, `{"db2":""}`)
		defer b.stop()
		settle(20 * time.Second)
		b.wantCalls("no room, and the source may be gone", "stop fast")
		b.pg.set(func() { b.pg.guessed = false })
		settle(20 * time.Second)
		b.wantCalls("no room", "dropaside")
		b.wantAsides("no room", "postgres.aside.b", "postgres.aside.x")
		if got := b.info().Refuses; got == nil || !strings.Contains(got.Text, "postgres.aside.b (0.0 MB), postgres.aside.x (0.0 MB)") {
			t.Errorf("published that it refuses: %q", got)
		}
		b.pg.set(func() { b.pg.free = 10 })
		settle(20 * time.Second)
		b.wantCalls("room", "basebackup host2", "start")
		b.wantAsides("copied", "postgres.aside.b", "postgres.aside.x", "postgres.aside.1")
	})
}
