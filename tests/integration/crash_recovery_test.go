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

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/tests/lib/harness"
)

// With asynchronous replication restart_after_crash is on, so in these scenarios the postmaster survives the crashes.

// crashBackend kills one process of the instance, which makes the postmaster terminate the others and recover.
func crashBackend(k *harness.Keeper) bool {
	return len(k.SignalServer("background writer", unix.SIGKILL)) > 0
}

// crashAndStopRecovery crashes the instance, and returns the process ID of its new startup process, which is stopped.
func crashAndStopRecovery(t *testing.T, k *harness.Keeper) (pid int) {
	t.Helper()
	previous := fmt.Sprint(k.SignalServer("startup", 0))
	if !crashBackend(k) {
		t.Fatal("no process to kill")
	}
	harness.AwaitEvery(t, time.Millisecond, waitTimeout, "recovery begins", func() (string, bool) {
		pids := k.SignalServer("startup", 0)
		if len(pids) == 1 && fmt.Sprint(pids) != previous {
			pid = pids[0]
		}
		return fmt.Sprint(pids), pid != 0 && unix.Kill(pid, unix.SIGSTOP) == nil
	})
	return pid
}

// runBriefly lets a stopped process do a little work.
func runBriefly(pid int) {
	_ = unix.Kill(pid, unix.SIGCONT) // it may have ended
	time.Sleep(2 * time.Millisecond)
	_ = unix.Kill(pid, unix.SIGSTOP)
}

// startWithWALToReplay returns a cluster whose instances have much WAL since their last checkpoint.
func startWithWALToReplay(t *testing.T) (c *harness.Cluster, master, standby *harness.Keeper) {
	t.Helper()
	parameters := harness.Parameters(map[string]string{"shared_buffers": "128MB"}) // no page is written meanwhile
	c = harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: asyncOnly.with(harness.Spec{"pgParameters": parameters}),
	})
	master, standbys := c.Roles()
	master.SQL().Query("create table bulk (n int)")
	master.SQL().Load("insert into bulk select generate_series(1, 1000000)")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	return c, master, standbys[0]
}

// reportOf returns what the keeper has published about its instance, or the zero value.
func reportOf(c *harness.Cluster, k *harness.Keeper) cluster.PostgresState {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if state, err := c.Store.State(ctx); err == nil && state.Keepers[k.UID].PostgresState != nil {
		return *state.Keepers[k.UID].PostgresState
	}
	return cluster.PostgresState{}
}

func TestCrashRecoveryIsAwaitedWhileItAdvances(t *testing.T) {
	t.Parallel()
	c, master, standby := startWithWALToReplay(t)
	postmaster, db := master.Postmaster(), c.DB(master).UID

	startup := crashAndStopRecovery(t, master)
	harness.Consistently(t, 12*time.Second, "the master stays for twice failInterval", func() (string, bool) {
		runBriefly(startup)
		time.Sleep(300 * time.Millisecond)
		cd := c.Data()
		return harness.Summary(cd), cd.Cluster.Status.Master == db && cd.IsMasterRouted()
	})
	if err := unix.Kill(startup, unix.SIGCONT); err != nil || master.Postmaster() != postmaster {
		t.Fatalf("the recovery has ended early (%v), or the postmaster was replaced", err)
	}
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select count(*) from bulk", "1000000")
	c.AwaitHistory(waitTimeout, master.UID+": PostgreSQL started again: one of its processes had crashed")
	c.AwaitHealthy(waitTimeout, 2)

	// A recovery that stalls is not awaited. Without WAL to replay, it might end before it is stopped.
	master.SQL().Load("insert into bulk select generate_series(1, 1000000)")
	c.AwaitCaughtUp(waitTimeout, master, standby)
	stalled := crashAndStopRecovery(t, master)
	c.AwaitNewMaster(waitTimeout, master)
	_ = unix.Kill(stalled, unix.SIGCONT) // it may have been terminated
}

// PostgreSQL's own recovery hangs like this if a fast shutdown coincides with its beginning.
func TestOldMasterIsStoppedDespiteAHangingCrashRecovery(t *testing.T) {
	t.Parallel()
	c, master, _ := startWithWALToReplay(t)
	mark := master.Mark()
	startup := crashAndStopRecovery(t, master)
	harness.AwaitEvery(t, 10*time.Millisecond, waitTimeout, "replay begins", func() (string, bool) {
		runBriefly(startup)
		return "", master.Logged(mark, "redo starts at")
	})

	c.AwaitNewMaster(waitTimeout, master)
	c.AwaitHealthy(2*waitTimeout, 2)
	if master.Logged(mark, "postgres did not stop in time") {
		t.Error("the old master was stopped only after the keeper's timeout")
	}
}

// A standby accepts connections before it has replayed its WAL again. A lower position would be a loss of WAL.
func TestStandbyReportsNoEarlierPositionAfterACrash(t *testing.T) {
	t.Parallel()
	c, _, standby := startWithWALToReplay(t)
	replayed := queryLSN(t, standby, "pg_last_wal_replay_lsn()")
	var before cluster.PostgresState
	harness.Await(t, waitTimeout, "the standby reports its position", func() (string, bool) {
		before = reportOf(c, standby)
		return before.ReplayPos.String(), before.ReplayPos == replayed
	})

	startup := crashAndStopRecovery(t, standby)
	var during cluster.PostgresState
	harness.Await(t, waitTimeout, "the standby answers during its replay", func() (string, bool) {
		runBriefly(startup)
		time.Sleep(100 * time.Millisecond)
		during = reportOf(c, standby)
		return during.XLogPos.String(), during.Healthy && during.XLogPos < before.ReplayPos
	})
	if during.ReplayPos != 0 {
		t.Errorf("it reports the replay position %s after %s, want none", during.ReplayPos, before.ReplayPos)
	}
	_ = unix.Kill(startup, unix.SIGCONT)
	c.AwaitHealthy(waitTimeout, 2)
}

// The master is never up for long enough to prepare a switchover.
func TestMasterThatCrashesAfterEachRecoveryIsMovedWithoutALoss(t *testing.T) {
	t.Parallel()
	for _, uptime := range []time.Duration{300 * time.Millisecond, time.Second} {
		t.Run(uptime.String(), func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{
				Keepers: 2, Proxies: 1, Spec: asyncOnly.with(harness.Spec{"failInterval": "20s", "maxStandbyLag": 1 << 20}),
			})
			master, _ := c.Roles()
			w := harness.StartWriter(c.Proxies[0].SQL())
			w.AwaitRows(t, waitTimeout, 20)

			ctx, cancel := context.WithCancel(t.Context())
			var crasher sync.WaitGroup
			defer crasher.Wait()
			defer cancel()
			crashes := 0
			crasher.Go(func() {
				for mono.Sleep(ctx, 20*time.Millisecond) {
					if master.SQL().Connect(time.Second) == nil && mono.Sleep(ctx, uptime) && crashBackend(master) {
						crashes++
					}
				}
			})
			c.AwaitNewMaster(waitTimeout, master)
			cancel()
			crasher.Wait()

			t.Logf("moved after %d crashes:\n%s", crashes, c.Ctl("history"))
			if crashes < cluster.RepeatedCrashes {
				t.Errorf("the master was moved after %d crashes, want at least %d", crashes, cluster.RepeatedCrashes)
			}
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			w.WantAll(t, c.Proxies[0].SQL())
			c.AwaitHealthy(2*waitTimeout, 2)
		})
	}
}

// The keeper restarts a killed PostgreSQL in place, without a failover or a lost row. Fast failover is
// off, because on a loaded machine the keeper may refute a suspicion too late.
func TestKilledPostgresIsRestartedInPlace(t *testing.T) {
	t.Parallel()
	for _, sync := range []bool{false, true} {
		t.Run(fmt.Sprintf("synchronous %t", sync), func(t *testing.T) { killedPostgresIsStartedInPlace(t, sync) })
	}
}

func killedPostgresIsStartedInPlace(t *testing.T, sync bool) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": sync, "fastFailover": false, "failInterval": "20s"})})
	if sync {
		c.AwaitSynchronous(waitTimeout)
	}
	master, _ := c.Roles()
	was := c.Data().Cluster.Status.Master
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	at := time.Now()
	master.KillPostgres()
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	gap := w.Gap(at)
	t.Logf("%s without an acknowledgement", gap.Round(time.Millisecond))
	if cd := c.Data(); cd.Cluster.Status.Master != was || cd.Proxy.Spec.MasterDBUID != was {
		t.Errorf("the master was %s, and now: %s", was, harness.Summary(cd))
	}
	output, _, _ := strings.Cut(
		c.AwaitHistory(waitTimeout,
			master.UID+": PostgreSQL started again: it had ended unexpectedly (signal: killed). Clients had no master for "),
		" ",
	)
	// The backends of a killed postmaster may serve their clients a little longer.
	if took, err := time.ParseDuration(
		strings.TrimSuffix(output, "."),
	); err != nil || took <= 0 ||
		took > gap+time.Second {
		t.Errorf("clients waited %s, and the history printed %q", gap, output)
	}
	w.WantAll(t, c.Proxies[0].SQL())
	c.AwaitHealthy(waitTimeout, 2)
}
