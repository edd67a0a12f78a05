package keeper

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// events are what the keeper has published for the history.
func (b *bench) events() (out []string) {
	b.t.Helper()
	for _, e := range b.info().Events {
		if e.Keeper != "keeper1" || e.By != "keeper keeper1" || e.Time.IsZero() {
			b.t.Errorf("an event without its keeper or time: %+v", e)
		}
		out = append(out, string(e.What)+": "+e.Why)
	}
	return out
}

func TestStartsOfPostgresArePublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		settle(time.Second)
		if got := b.events(); got != nil {
			t.Errorf("a new instance has the events %q", got)
		}
		last := func(what, want string) {
			t.Helper()
			settle(time.Second)
			got := b.events()
			if len(got) == 0 || got[len(got)-1] != want {
				t.Errorf("%s: published are %q, want at last %q", what, got, want)
			}
		}

		b.pg.set(func() { b.pg.look.ExitStatus = "signal: killed" })
		b.pg.kill()
		last("killed", "postgres-started-again: it had ended unexpectedly (signal: killed). Clients had no master for 0s")

		b.pause()
		settle(time.Second)
		_ = b.pg.Stop(t.Context(), postgresql.Fast)
		settle(time.Minute)
		b.resume()
		last("stopped by an operator", "postgres-started-again: it had been shut down, but not by the keeper. Clients had no master for 1m0s")

		withdraw := b.submit(operationOn(cluster.OpRestart, "r", "db1"))
		last("a restart", "postgres-restarted: an operator requested a restart. Clients had no master for 0s")
		_ = withdraw()

		b.pg.kill()
		settle(time.Second)
		if got := b.events(); len(got) != cluster.MaxPublishedEvents || got[0] != "postgres-started-again: it had been shut down, but not by the keeper. Clients had no master for 1m0s" {
			t.Errorf("published are %q, want the last %d events", got, cluster.MaxPublishedEvents)
		}

		record := func(boot string) {
			b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = boot })
		}
		b.stop()
		settle(29 * time.Second)
		b.start()
		settle(time.Second)
		record("boot2")
		last("the keeper was stopped", "postgres-started: it had been shut down normally. Clients had no master for about 30s")

		b.crash()
		b.pg.kill()
		b.start()
		record("boot3")
		last("the host crashed", "postgres-started: it had not been shut down normally")

		b.crash()
		b.start()
		record("boot4")
		settle(time.Second)
		if got := b.events(); got != nil {
			t.Errorf("an instance that was adopted while it ran has the events %q", got)
		}
	})
}

// An event is news, which other processes get at once, and costs nothing after that.
func TestAnEventIsPublishedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		settle(time.Second)
		b.keeper.reconciler.addToHistory("x", "y")
		settle(10 * time.Millisecond)
		if got := b.events(); !slices.Equal(got, []string{"x: y"}) {
			t.Errorf("published are %q", got)
		}
		kv, err := b.client.Get(context.Background(), b.client.KeeperKey("keeper1"))
		if err != nil {
			t.Fatal(err)
		}
		settle(4 * time.Second) // less than a sleepInterval
		if again, err := b.client.Get(context.Background(), b.client.KeeperKey("keeper1")); err != nil || again.Revision != kv.Revision {
			t.Errorf("published again before the next heartbeat: %v", err)
		}
	})
}
