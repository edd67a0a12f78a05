//go:build integration

package integration

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/tests/lib/harness"
)

// PostgreSQL accepts any client with a synchronous standby's application_name as that standby. The
// real standby may lack the commits that such a client confirmed, so it must not be elected.
func TestImpersonatedStandbyIsNotElected(t *testing.T) {
	t.Parallel()
	t.Run("same name", func(t *testing.T) { testImpersonatedStandby(t, strings.ToLower) })
	t.Run("in upper case", func(t *testing.T) { testImpersonatedStandby(t, strings.ToUpper) })
}

func testImpersonatedStandby(t *testing.T, spell func(string) string) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	standby, leader := standbys[0], c.Leader()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)

	name := spell(conf.ApplicationName(c.DB(standby).UID))
	client := exec.Command(
		filepath.Join(harness.PGBin(), "pg_receivewal"),
		"--synchronous",
		"-D",
		t.TempDir(),
		"-d",
		fmt.Sprintf("host=127.0.0.1 port=%s user=%s password=%s application_name=%s", master.Port, harness.Replication,
			harness.ReplicationPassword, name),
	)
	if err := client.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Process.Kill(); _ = client.Wait() })

	standby.KillBoth()
	// Commits are lost if the master dies before the client is detected (doc/guarantees.md).
	leader.AwaitLog(waitTimeout, 0, "in doubt")
	mark := leader.Mark()
	master.KillBoth()
	standby.Start()
	harness.Await(t, 2*waitTimeout, "it is decided who may be master", func() (string, bool) {
		now := c.Data()
		return harness.Summary(
				now,
			), now.Cluster.Status.Master == c.DB(standby).UID ||
				leader.Logged(mark, "no eligible masters")
	})
	master.Start()
	w.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 20)
	w.WantAll(t, c.Proxies[0].SQL())
}

// With two required synchronous standbys, each of them has every acknowledged commit. So the master and one of them
// may fail together. The survivor's commits wait until two standbys are back.
func TestTwoSynchronousStandbysLoseNothing(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "minSynchronousStandbys": 2, "maxSynchronousStandbys": 2,
	})})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	survivor, other := standbys[0], standbys[1]
	client := c.Proxies[0].SQL()
	w := harness.StartWriter(client)
	w.AwaitRows(t, waitTimeout, 20)

	// The other standby's confirmation is not enough, so that standby alone can't have an acknowledged commit.
	receivers := survivor.SignalServer("walreceiver", unix.SIGSTOP)
	if len(receivers) != 1 {
		t.Fatalf("%s has %d WAL receivers, want 1", survivor.UID, len(receivers))
	}
	const waitsForOne = `select count(*) filter (where flush_lsn = pg_current_wal_flush_lsn()) = 1
		and count(*) filter (where sync_state = 'sync') = 2
		and exists (select from pg_stat_activity where wait_event = 'SyncRep') from pg_stat_replication`
	master.SQL().AwaitQuery(waitTimeout, waitsForOne, "true")

	other.KillBoth()
	master.KillBoth()
	survivor.SignalServer("walreceiver", unix.SIGCONT)
	c.AwaitData(2*waitTimeout, survivor.UID+" is elected", func(cd *cluster.ClusterData) bool {
		return cd.Master().Spec.KeeperUID == survivor.UID
	})

	master.Start()
	other.Start()
	w.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 20)
	c.AwaitHealthy(2*waitTimeout, 3)
	survivor.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_replication where sync_state = 'sync'", "2")
	w.WantAll(t, client)
}

// If there is a spare, a synchronous standby that dies, is stopped or confirms nothing doesn't block writes
// for failInterval (20 s).
func TestFailedSyncStandbyIsReplaced(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: defaults(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	start := func(k *harness.Keeper) { k.Start() }
	signalReceiver := func(signal unix.Signal) func(*harness.Keeper) {
		return func(k *harness.Keeper) {
			if len(k.SignalServer("walreceiver", signal)) == 0 {
				t.Fatalf("%s has no WAL receiver", k.UID)
			}
		}
	}
	for _, fault := range []struct {
		name     string
		do, undo func(*harness.Keeper)
	}{
		{"killed", (*harness.Keeper).KillBoth, start},
		{"stopped", (*harness.Keeper).Stop, start},
		{"WAL receiver frozen", signalReceiver(unix.SIGSTOP), signalReceiver(unix.SIGCONT)},
	} {
		w.AwaitRows(t, waitTimeout, 20)
		master, standbys := c.Roles()
		listed := standbys[0]
		if c.DB(listed).UID != c.DB(master).Spec.SynchronousStandbys[0] {
			listed = standbys[1]
		}
		at := time.Now()
		fault.do(listed)
		w.AwaitRowsSince(t, 15*time.Second, at, 20)
		t.Logf("%s: %s without an acknowledgement", fault.name, w.Gap(at).Round(time.Millisecond))
		fault.undo(listed)
		c.AwaitHealthy(2*waitTimeout, 3)
		c.AwaitSynchronous(waitTimeout)
	}
	w.WantAll(t, c.Proxies[0].SQL())
}

// A synchronous master that restarts alone admits only stolon's roles until its standby has caught up
// (HA-16).
func TestInternalOnly(t *testing.T) {
	forEachVariant(t, []variant{syncOnly, byDefault}, 2, harness.Spec{"failInterval": "20s"}, func(c scenario, v variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.sql("create role app login password 'app'")
		app := master.SQL().As("app", "app")
		app.AwaitQuery(waitTimeout, "select 1", "1")
		standbys[0].KillBoth() // with a minimum of 0, no commit would wait after a shutdown
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = master.SQL().Try(2*waitTimeout, "insert into rows values (2)") // it is interrupted
		}()
		master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_activity where wait_event = 'SyncRep'", "1")
		master.Stop()
		<-ended
		master.Start()
		c.awaitRows(master, "1 2")
		if v.mayWriteAlone() {
			master.SQL().AwaitQuery(2*waitTimeout, "show synchronous_standby_names", "")
			app.AwaitQuery(waitTimeout, "select 1", "1")
			return
		}
		if _, err := app.Try(waitTimeout, "select 1"); err == nil || !strings.Contains(err.Error(), "no pg_hba.conf entry") {
			c.t.Errorf("an ordinary user got %v, want: no pg_hba.conf entry", err)
		}
		standbys[0].Start()
		app.AwaitQuery(2*waitTimeout, "select 1", "1")
		c.awaitRows(standbys[0], "1 2")
	})
}

// In PostgreSQL 13, a WAL sender with a full send buffer blocks in a reload, and so keeps its priority. It would
// prevail over the standby that replaces its own, and commits would wait until its connection breaks (protocol.md K21).
func TestBlockedSenderOfReplacedStandbyDelaysNoCommit(t *testing.T) {
	forEachVariant(t, []variant{syncOnly}, 3, nil, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		if harness.MajorVersion(c.t) >= 14 {
			// Job pg13 runs this.
			c.t.Skip("since PostgreSQL 14 a reload sends nothing to a standby")
		}
		silent, spare := standbys[0], standbys[1]
		if c.DB(spare).UID == c.DB(master).Spec.SynchronousStandbys[0] {
			silent, spare = spare, silent
		}

		// Of two senders with the same priority, PostgreSQL prefers the one that is first in its array.
		harness.Await(c.t, 4*waitTimeout, "the sender of the synchronous standby is first", func() (string, bool) {
			spare.Stop()
			sender := master.SQL().Query("select pid from pg_stat_replication where sync_state = 'sync'")
			master.SQL().Query("select pg_terminate_backend(" + sender + ")")
			master.SQL().AwaitQuery(waitTimeout,
				"select count(*) from pg_stat_replication where sync_state = 'sync' and pid <> "+sender, "1")
			spare.Start()
			c.AwaitHealthy(2*waitTimeout, 3)
			c.AwaitCaughtUp(waitTimeout, master, standbys...)
			states := master.SQL().Query(
				"select string_agg(sync_state, ' ') from pg_stat_get_wal_senders() where state = 'streaming'")
			return states, states == "sync async"
		})

		// The sender must be blocked before the list changes.
		c.Sentinels[0].Stop()
		silent.SignalServer("walreceiver", unix.SIGSTOP)
		defer silent.SignalServer("walreceiver", unix.SIGCONT)
		master.SQL().Load("select pg_logical_emit_message(false, '', repeat('x', 30 << 20)), pg_switch_wal()")
		master.SQL().AwaitQuery(waitTimeout,
			"select sent_lsn - flush_lsn > 1 << 20 from pg_stat_replication where sync_state = 'sync'", "true")
		c.Sentinels[0].Start()
		if _, err := master.SQL().Try(waitTimeout, "insert into rows values (1)"); err != nil {
			c.t.Fatalf("the commit still waits: %v", err)
		}
		master.WantLog("terminating the stalled WAL sender")
	})
}

// protocol.md S8
func TestSlowSyncStandbyIsReplacedAndReported(t *testing.T) {
	t.Parallel()
	c := startSyncCluster(t, nil)
	crawl := func(k *harness.Keeper) func() { return harness.Crawl(t, k.ServerProcesses("walreceiver")...) }
	awaitOnlyListed := func(k *harness.Keeper) {
		t.Helper()
		began, want := time.Now(), []string{c.DB(k).UID}
		c.AwaitData(2*waitTimeout, "commits wait only for "+k.UID, func(cd *cluster.ClusterData) bool {
			return slices.Equal(cd.Master().Spec.SynchronousStandbys, want)
		})
		t.Logf("%s was listed after %s", k.UID, time.Since(began).Round(time.Millisecond))
	}
	awaitReported := func(standbys int) {
		t.Helper()
		harness.AwaitEvery(t, time.Second, 2*waitTimeout, "the slow standbys are reported", func() (string, bool) {
			slow := slices.DeleteFunc(c.Problems("status"), func(p event.Problem) bool { return p.Code != event.StandbySlow })
			return fmt.Sprint(slow), len(slow) == standbys
		})
	}

	endFirst := crawl(c.sync)
	awaitOnlyListed(c.spare)
	c.AwaitHistory(waitTimeout, c.sync.UID+" is slow")
	c.writer.AwaitRows(t, 2*waitTimeout, 1000) // the keeper sees that the replacement has helped
	awaitReported(1)
	endFirst()

	// Both are slow, at the same moments.
	generation := c.DB(c.master).Generation
	receivers := slices.Concat(c.sync.ServerProcesses("walreceiver"), c.spare.ServerProcesses("walreceiver"))
	endBoth := harness.Crawl(t, receivers...)
	c.AwaitProblem(2*waitTimeout, "status", "All standbys are slow")
	awaitReported(1)
	if got := c.DB(c.master).Generation; got != generation {
		t.Errorf("the master has generation %d, want %d, because no standby is faster", got, generation)
	}
	endBoth()

	endSecond := crawl(c.spare)
	awaitOnlyListed(c.sync)
	endSecond()
	awaitReported(0)
	c.writer.WantAll(t, c.Proxies[0].SQL())
}
