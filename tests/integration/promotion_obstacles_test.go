//go:build integration

package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

const startupWaitEvent = "select wait_event from pg_stat_activity where backend_type = 'startup'"

// A syncCluster has a master, a synchronous standby, a spare standby and a writing client.
type syncCluster struct {
	*harness.Cluster
	master, sync, spare *harness.Keeper
	writer              *harness.Writer
}

func startSyncCluster(t *testing.T, parameters map[string]string) syncCluster {
	t.Helper()
	c := syncCluster{Cluster: harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(
		harness.Spec{"synchronousReplication": true, "pgParameters": harness.Parameters(parameters)},
	)})}
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	c.master, c.sync, c.spare = master, c.SyncStandby(), standbys[0]
	if c.spare == c.sync {
		c.spare = standbys[1]
	}
	c.writer = harness.StartWriter(c.Proxies[0].SQL())
	c.writer.AwaitRows(t, waitTimeout, 5)
	return c
}

// killAndAwaitCommits kills a keeper and its instance, and waits until commits are acknowledged again.
func (c syncCluster) killAndAwaitCommits(t *testing.T, k *harness.Keeper) {
	t.Helper()
	at := time.Now()
	k.KillBoth()
	c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	t.Logf("%s without an acknowledgement", c.writer.Gap(at).Round(time.Millisecond))
}

// protocol.md K21.
func TestNothingOptionalBlocksRecovery(t *testing.T) {
	t.Parallel()

	t.Run("a reader on the spare standby", func(t *testing.T) {
		t.Parallel()
		c := startSyncCluster(t, map[string]string{"max_standby_streaming_delay": "1h"})
		c.master.SQL().Query("create table old (n int)")
		c.spare.SQL().AwaitQuery(waitTimeout, "select count(*) from old", "0")
		c.spare.SQL().Hold("begin; select count(*) from old")
		c.master.SQL().Query("alter table old add m int")
		c.spare.SQL().AwaitQuery(waitTimeout, startupWaitEvent, "relation")

		c.killAndAwaitCommits(t, c.master)
		c.writer.WantAll(t, c.Proxies[0].SQL())
	})

	t.Run("a raised limit, then a full server", func(t *testing.T) {
		t.Parallel()
		c := startSyncCluster(t, map[string]string{"max_connections": "15"})
		c.Patch(`{"pgParameters": {"max_connections": "20"}, "fastFailover": false, "failInterval": "15s"}`)
		c.master.SQL().AwaitQuery(waitTimeout, "select name from pg_settings where pending_restart", "max_connections")
		c.master.KillPostgres()
		for _, k := range []*harness.Keeper{c.master, c.sync, c.spare} {
			k.SQL().AwaitQuery(waitTimeout, "show max_connections", "20")
		}
		c.AwaitHealthy(waitTimeout, 3)
		c.AwaitSynchronous(waitTimeout)
		master, standbys := c.Roles()
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 5)

		free := master.SQL().ExhaustConnections()
		c.killAndAwaitCommits(t, c.SyncStandby())
		free()
		c.writer.WantAll(t, c.Proxies[0].SQL())
	})
}

// Users who have all WAL senders keep them, although commits wait for the standby. Status says so.
func TestExhaustedWALSendersAreReported(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true, "maxStandbys": 3}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standby := pair(c)
	writer := harness.StartWriter(c.Proxies[0].SQL())
	writer.AwaitRows(t, waitTimeout, 5)

	// The standby loses its connection, and other clients are faster than its next attempt.
	standby.SignalServer("startup", unix.SIGSTOP)
	defer standby.SignalServer("startup", unix.SIGCONT)
	standby.SignalServer("walreceiver", unix.SIGTERM)
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_replication", "0")
	user := master.SQL().With("replication=database application_name=backup")
	const userHasAll = "select count(*) = current_setting('max_wal_senders')::int " +
		"from pg_stat_replication where application_name = 'backup'"
	var frees []func()
	harness.Await(t, waitTimeout, "the user has all WAL senders", func() (string, bool) {
		frees = append(frees, user.ExhaustConnections()) // a keeper's probe may have held one
		return "some are free", master.SQL().Query(userHasAll) == "true"
	})
	standby.SignalServer("startup", unix.SIGCONT)

	harness.Await(t, waitTimeout, "the exhausted WAL senders are reported", func() (string, bool) {
		out, _, _ := c.RunCtl("", "status", "--format", "table")
		return out, strings.Contains(out, "max_wal_senders")
	})
	if master.SQL().Query(userHasAll) != "true" {
		t.Error("a WAL sender of the user was terminated")
	}

	for _, free := range frees {
		free()
	}
	writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	writer.WantAll(t, c.Proxies[0].SQL())
}

func TestSlowPromotionIsNotAbandoned(t *testing.T) {
	t.Parallel()
	const convergenceTimeout = 6 * time.Second
	c := harness.Start(t, harness.Options{Keepers: 3})
	master, standbys := c.Roles()
	c.Patch(fmt.Sprintf(`{"convergenceTimeout": %q}`, convergenceTimeout))

	for _, k := range standbys {
		k.SQL().Query("select pg_wal_replay_pause()")
	}
	master.SQL().Query("create table backlog (n int)")
	for range 6 { // 96 MB
		master.SQL().Query("insert into backlog select generate_series(1, 250000)")
	}
	end := master.SQL().Query("select pg_current_wal_flush_lsn()::text")
	for _, k := range standbys {
		k.SQL().AwaitQuery(waitTimeout, "select pg_last_wal_receive_lsn() >= '"+end+"'", "true")
	}
	c.AwaitHeartbeats(waitTimeout, master, standbys[0], standbys[1])

	// Replay is slowed down by letting it run only for moments.
	var startups []int
	for _, k := range standbys {
		k.SQL().AwaitQuery(waitTimeout, startupWaitEvent, "RecoveryPause")
		startups = append(startups, k.SignalServer("startup", unix.SIGSTOP)...)
	}
	signal := func(s unix.Signal) {
		for _, pid := range startups {
			_ = unix.Kill(pid, s) // it exits at the promotion
		}
	}
	defer signal(unix.SIGCONT)

	old := c.Data().Cluster.Status.Master
	master.KillBoth()
	var elected string
	harness.Await(t, waitTimeout, "an election", func() (string, bool) {
		elected = c.Data().Cluster.Status.Master
		return elected, elected != old
	})
	winner := standbys[0]
	if c.DB(winner).UID != elected {
		winner = standbys[1]
	}

	// In PostgreSQL 13 a paused replay sleeps for 1 s, which doesn't elapse in a stopped process. A signal ends the sleep.
	winner.SQL().AwaitQuery(waitTimeout, "select pg_is_wal_replay_paused()", "false")
	signal(unix.SIGHUP)

	// A stopped process may hold a lock that queries need, so the moments continue during the checks.
	ctx, cancel := context.WithCancel(t.Context())
	var throttle sync.WaitGroup
	throttle.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(300 * time.Millisecond) {
			signal(unix.SIGCONT)
			time.Sleep(time.Millisecond)
			signal(unix.SIGSTOP)
		}
	})
	stopThrottling := func() {
		cancel()
		throttle.Wait()
	}
	defer stopThrottling()
	time.Sleep(2 * convergenceTimeout)

	if winner.SQL().Query("select pg_is_in_recovery()") != "true" {
		t.Fatal("the promotion was not slow")
	}
	if got := c.Data().Cluster.Status.Master; got != elected {
		t.Fatalf("the master is %s, want %s, whose promotion advances", got, elected)
	}
	awaitStatus(t, c, waitTimeout, "promoting", func(s status) bool { return s.state(winner) == "promoting" })
	stopThrottling()
	signal(unix.SIGCONT)
	c.AwaitMaster(waitTimeout, winner)
	winner.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
}

// The standby keeps confirming commits. Its backlog stays so small that an incomplete record could explain it.
func TestStatusReportsAListedStandbyWhoseReplayHangs(t *testing.T) {
	t.Parallel()
	c := startSyncCluster(t, nil)
	c.writer.Stop()
	c.AwaitCaughtUp(waitTimeout, c.master, c.sync)
	c.sync.SignalServer("startup", unix.SIGSTOP)
	defer c.sync.SignalServer("startup", unix.SIGCONT)
	c.master.SQL().Query("create table confirmed (n int)")

	harness.AwaitEvery(t, time.Second, waitTimeout, "status reports the replay", func() (string, bool) {
		problems := c.Problems("status")
		return fmt.Sprint(problems), event.Contains(problems, event.ReplayStalled)
	})
	status, _, _ := c.RunCtl("", "status", "--format", "table")
	const want = "The promotion would wait for that replay"
	if !strings.Contains(strings.Join(strings.Fields(status), " "), want) {
		t.Errorf("got %s, want %q", status, want)
	}

	c.sync.SignalServer("startup", unix.SIGCONT)
	c.AwaitResolved(waitTimeout, "status", event.ReplayStalled)
}
