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

// events returns the history entries that the keeper has published.
func (h *harness) events() (out []string) {
	h.t.Helper()
	for _, e := range h.info().Events {
		if e.Keeper != "keeper1" || e.By != "keeper keeper1" || e.Time.IsZero() {
			h.t.Errorf("an event without its keeper or time: %+v", e)
		}
		out = append(out, string(e.What)+": "+e.Why)
	}
	return out
}

func TestStartsOfPostgresArePublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		synctest.Sleep(time.Second)
		if got := h.events(); got != nil {
			t.Errorf("a new instance has the events %q", got)
		}
		last := func(what, want string) {
			t.Helper()
			synctest.Sleep(time.Second)
			got := h.events()
			if len(got) == 0 || got[len(got)-1] != want {
				t.Errorf("%s: published %q, want the last one to be %q", what, got, want)
			}
		}

		h.pg.set(func() { h.pg.dataDir.ExitStatus = "signal: killed" })
		h.pg.kill()
		last("killed", "postgres-started-again: it had ended unexpectedly (signal: killed). Clients had no master for 0s")

		h.pause()
		synctest.Sleep(time.Second)
		_ = fakePostmaster{h.pg}.Stop(t.Context(), postgresql.Fast)
		synctest.Sleep(time.Minute)
		h.resume()
		last("stopped by an operator",
			"postgres-started-again: it had been shut down, but not by the keeper. Clients had no master for 1m0s")

		withdraw := h.submit(operationOn(cluster.OpRestart, "r", "db1"))
		last("a restart", "postgres-restarted: an operator requested a restart. Clients had no master for 0s")
		_ = withdraw()

		h.pg.kill()
		synctest.Sleep(time.Second)
		if got := h.events(); len(got) != cluster.MaxPublishedEvents ||
			got[0] != "postgres-started-again: it had been shut down, but not by the keeper. Clients had no master for 1m0s" {
			t.Errorf("published %q, want the last %d events", got, cluster.MaxPublishedEvents)
		}

		record := func(boot string) {
			h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = boot })
		}
		h.stop()
		synctest.Sleep(29 * time.Second)
		h.start()
		synctest.Sleep(time.Second)
		record("boot2")
		last("the keeper was stopped",
			"postgres-started: it had been shut down normally. Clients had no master for about 30s")

		h.crash()
		h.pg.kill()
		h.start()
		record("boot3")
		last("the host crashed", "postgres-started: it had not been shut down normally")

		h.crash()
		h.start()
		record("boot4")
		synctest.Sleep(time.Second)
		if got := h.events(); got != nil {
			t.Errorf("events of an instance that was adopted while running = %q", got)
		}
	})
}

// An event is published at once, and causes no further writes.
func TestEventIsPublishedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		synctest.Sleep(time.Second)
		h.keeper.progress.History.Add("x", "y")
		synctest.Sleep(10 * time.Millisecond)
		if got := h.events(); !slices.Equal(got, []string{"x: y"}) {
			t.Errorf("published %q", got)
		}
		kv, err := h.client.Raw().Get(context.Background(), h.client.Raw().KeeperKey("keeper1"))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(4 * time.Second) // less than a sleepInterval
		if again, err := h.client.Raw().Get(context.Background(), h.client.Raw().KeeperKey("keeper1")); err != nil ||
			again.Revision != kv.Revision {
			t.Errorf("published again before the next heartbeat: %v", err)
		}
	})
}
