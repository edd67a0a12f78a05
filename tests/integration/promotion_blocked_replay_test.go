//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// The replay of DROP DATABASE waits for backends, under no wait event of a recovery conflict. Both the promotion of one
// standby and the commits that need the other one wait for that replay (protocol.md K21).
func TestClientsThatStopReplayAreEnded(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		database string
		stopped  bool
	}{
		"a client that doesn't read": {database: "postgres"},
		"a stopped backend":          {database: "dropped", stopped: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if tt.database != "dropped" && harness.MajorVersion(t) < 15 {
				// Job all runs this.
				t.Skip("replay waits for the backends of other databases only since PostgreSQL 15")
			}
			c := startSyncCluster(t, nil)
			c.master.SQL().Query("create database dropped")
			c.AwaitCaughtUp(waitTimeout, c.master, c.sync, c.spare)

			postmasters := map[*harness.Keeper]int{c.sync: c.sync.Postmaster(), c.spare: c.spare.Postmaster()}
			for k := range postmasters {
				if pid := startUnreadQuery(t, k.SQL().With("dbname="+tt.database)); tt.stopped {
					if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
						t.Fatal(err)
					}
				}
			}
			idle := map[string]int{"an idle session": c.sync.SQL().StartQuery("select 1")}
			active := map[string]int{"a report": c.sync.SQL().StartQuery("select pg_sleep(600)")}
			c.master.SQL().Query("drop database dropped")

			// As long as nothing waits for the replay, the clients stay.
			harness.AwaitEvery(t, time.Second, waitTimeout, "replay has stalled", func() (string, bool) {
				return "no such problem", event.Contains(c.Problems("status"), event.ReplayStalled)
			})
			for k := range postmasters {
				k.SQL().AwaitQuery(waitTimeout, countUnreadQueries, "1")
			}

			c.killAndAwaitCommits(t, c.master)
			c.writer.WantAll(t, c.Proxies[0].SQL())
			if tt.stopped {
				return
			}

			for k, before := range postmasters {
				if k.Postmaster() != before {
					t.Errorf("%s was restarted, although a termination ends that backend", k.UID)
				}
			}
			wantBackends(t, c.sync, "idle", idle)
			wantBackends(t, c.sync, "active", active)
		})
	}
}

// Only SIGKILL would end the backend that blocks the target's replay. The master still serves, so the switchover fails
// instead (protocol.md K21).
func TestRequestedSwitchoverKillsNoBackend(t *testing.T) {
	t.Parallel()
	c := startSyncCluster(t, nil)
	c.master.SQL().Query("create database dropped")
	c.AwaitCaughtUp(waitTimeout, c.master, c.sync)
	pid := c.sync.SQL().With("dbname=dropped").StartQuery("select 1")
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	report := map[string]int{"a running report": c.sync.SQL().StartQuery("do $$ begin loop end loop; end $$")}
	c.master.SQL().Query("drop database dropped")

	c.WantCtl(1, "took longer than", "switchover", "--yes", "--to="+c.sync.UID, "--timeout=10s")
	c.sync.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_database where datname = 'dropped'", "1")
	wantBackends(t, c.sync, "active", report)
	// The report is terminated instead of canceled. If a cancel request and the ProcSignalBarrier of the replay arrive
	// together, ProcessInterrupts in postgres.c raises the error first, and the idle backend never absorbs the barrier.
	c.sync.SQL().Query("select count(pg_terminate_backend(pid)) from pg_stat_activity where query like 'do %'")
	if err := unix.Kill(pid, unix.SIGCONT); err != nil {
		t.Fatalf("the backend was killed: %v", err)
	}
	c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)

	c.AwaitCaughtUp(waitTimeout, c.master, c.sync)
	c.Ctl("switchover", "--yes", "--to="+c.sync.UID)
	c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	c.writer.WantAll(t, c.Proxies[0].SQL())
}

const countUnreadQueries = "select count(*) from pg_stat_activity where wait_event = 'ClientWrite'"

// startUnreadQuery returns the process ID of a backend that is blocked in sending a result.
func startUnreadQuery(t *testing.T, server harness.Server) (pid int) {
	t.Helper()
	pid = server.StartQuery("select repeat('x', 32 << 20)") // one row, because a backend handles signals between rows
	server.AwaitQuery(waitTimeout, countUnreadQueries, "1")
	return pid
}

// wantBackends fails the test unless the backends, which are given by their descriptions, are in the state.
func wantBackends(t *testing.T, k *harness.Keeper, state string, pids map[string]int) {
	t.Helper()
	for name, pid := range pids {
		got := k.SQL().Query(fmt.Sprintf("select coalesce(min(state), 'gone') from pg_stat_activity where pid = %d", pid))
		if got != state {
			t.Errorf("%s on %s is %s, want %s, because it blocks no replay", name, k.UID, got, state)
		}
	}
}

// A shutdown that is given up ends in a crash, so the switchover waits for the statement instead (protocol.md W1).
func TestSwitchoverAwaitsAStatementThatIgnoresSignals(t *testing.T) {
	t.Parallel()
	c := startSyncCluster(t, nil)
	c.writer.Stop()

	// Like a JIT compilation, this search checks for no interrupts. Its time is proportional to the length of the text.
	const search = "select strpos(repeat('a', %d), 'b' || repeat('a', 10000))"
	const sampleLength = 110_000
	began := time.Now()
	c.master.SQL().Query(fmt.Sprintf(search, sampleLength))
	length := int(sampleLength * float64(5*cluster.ShutdownCheckpointTimeout) / float64(time.Since(began)))
	pid := c.master.SQL().StartQuery(fmt.Sprintf(search, length))
	c.master.SQL().AwaitQuery(waitTimeout, fmt.Sprint("select state from pg_stat_activity where pid = ", pid), "active")

	mark := c.master.Mark()
	switchover := c.StartCtl("switchover", "--yes", "--to="+c.sync.UID)
	c.master.AwaitLog(waitTimeout, mark, "received fast shutdown request")
	harness.Consistently(t, cluster.ShutdownCheckpointTimeout+time.Second, "the statement runs", func() (string, bool) {
		err := unix.Kill(pid, 0)
		return fmt.Sprint(err), err == nil
	})
	if code := switchover.AwaitExit(2 * waitTimeout); code != 0 {
		t.Fatalf("the switchover has failed: %s", switchover.Log())
	}
	c.writer.WantAll(t, c.Proxies[0].SQL())
}
