//go:build integration

package integration

import (
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
)

// startObserver starts "stolonctl drill --observe", and returns when a standby has some of its rows.
func startObserver(c *harness.Cluster, standby *harness.Keeper) *harness.Process {
	// The manual's command has a connect_timeout, with which lib/pq clears the deadline of a new connection.
	observer := c.StartCtl("drill", "--observe", "--connect", c.Proxies[0].SQL().ConnInfo()+" connect_timeout=3")
	standby.SQL().AwaitQuery(waitTimeout, "select count(*) > 10 from stolon_drill", "true")
	return observer
}

func interrupt(t *testing.T, p *harness.Process) {
	t.Helper()
	if err := unix.Kill(p.PID(), unix.SIGINT); err != nil {
		t.Fatal(err)
	}
}

func TestDrillObservesASynchronousFailover(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	c.Ctl("drill", "--observe", "--duration", "1s", "--connect", c.Proxies[0].SQL().ConnInfo())
	c.AwaitMaster(waitTimeout, master)

	observer := startObserver(c, standbys[0])
	master.Freeze()
	mark := observer.Mark()
	c.AwaitNewMaster(waitTimeout, master)
	observer.AwaitLog(waitTimeout, mark, "writes paused for")
	master.KillBoth()

	// The result doesn't wait for the removal of the table, which a lock or a missing synchronous standby blocks.
	reader := c.Proxies[0].SQL().Session()
	reader("begin; lock table stolon_drill in access share mode")
	interrupt(t, observer)
	observer.AwaitLog(waitTimeout, mark, "no acknowledged row is missing")
	attempts := "select count(*) > 1 from pg_stat_activity where query like 'drop table%'"
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, attempts, "true") // the first one has timed out
	reader("rollback")

	if code := observer.AwaitExit(waitTimeout); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
	observer.WantLog("error: ")
	c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select to_regclass('stolon_drill') is null", "true")
	t.Log(observer.Log())
}

func TestDrillFailsIfAnAcknowledgedRowIsMissing(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: asyncOnly.with(nil)})
	master, standbys := c.Roles()
	observer := startObserver(c, standbys[0])

	if len(master.SignalServer("walsender", unix.SIGSTOP)) == 0 {
		t.Fatal("the master has no WAL sender")
	}
	last := master.SQL().Query("select max(n) from stolon_drill")
	master.SQL().AwaitQuery(waitTimeout, "select max(n) > "+last+" + 10 from stolon_drill", "true")
	master.KillBoth()
	c.AwaitNewMaster(waitTimeout, master)

	interrupt(t, observer)
	if code := observer.AwaitExit(waitTimeout); code != 1 {
		t.Errorf("got exit code %d, want 1", code)
	}
	observer.WantLog("ACKNOWLEDGED ROWS ARE MISSING")
	t.Log(observer.Log())
}
