//go:build integration

package integration

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
)

// A master whose postmaster hangs serves existing connections but accepts no new ones. It is replaced,
// and rejoins although it ignores shutdown requests. Exhausted connection slots cause no failover.
func TestHungPostmasterIsReplaced(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"max_connections": "20"}),
	})})
	master, _ := c.Roles()
	free := master.SQL().ExhaustConnections()
	harness.WantSameMaster(t, c, 8*time.Second) // failInterval is 5 s
	if cd := c.Data(); !cd.Master().Status.Healthy || cd.Proxy.Spec.MasterDBUID != cd.Master().UID {
		t.Errorf("with all connections in use: %s", harness.Summary(cd))
	}
	free()
	// Only the session of the standby's keeper can read the position of a master that admits no login, and without that
	// position no asynchronous standby is elected (S22). The keeper's first login may have been refused above.
	master.SQL().AwaitQuery(waitTimeout, probeSessions, "1")

	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	at := time.Now()
	if err := unix.Kill(master.Postmaster(), unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	other := c.AwaitNewMaster(2*waitTimeout, master)
	if other == master {
		t.Errorf("%s is still master", master.UID)
	}
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	t.Logf("replaced after %s", time.Since(at).Round(time.Millisecond))
	master.WantLog("postgres does not answer new connections")
	c.WantExplained(
		t,
		w,
		at,
		master,
		other,
		"the master's PostgreSQL answers no new connections",
		"earlier that PostgreSQL did not answer",
	)
	c.AwaitHealthy(3*waitTimeout, 2)
}

// The master's keeper and postmaster are frozen, but its other processes still answer the standby's probes and send
// WAL. The master is replaced all the same (HA-6).
func TestFrozenKeeperAndPostmasterAreReplaced(t *testing.T) {
	forEachVariant(t, both, 2, nil, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		c.insert(1)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)
		master.SQL().AwaitQuery(waitTimeout, probeSessions, "1")

		postmaster := master.Postmaster()
		master.Process.Freeze()
		if err := unix.Kill(postmaster, unix.SIGSTOP); err != nil {
			c.t.Fatal(err)
		}
		c.AwaitMaster(waitTimeout, standbys[0])

		if err := unix.Kill(postmaster, unix.SIGCONT); err != nil {
			c.t.Fatal(err)
		}
		master.Process.Resume()
		c.AwaitHealthy(2*waitTimeout, 2)
		c.insert(2)
		c.awaitRows(master, "1 2")
	})
}
