//go:build integration

package integration

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/event"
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

// Pools that want more sessions than the limit on processes allows would exhaust that of the next master too.
func TestMasterThatCannotForkStaysWhileItServesSessions(t *testing.T) {
	t.Parallel()
	const forkError = "could not fork new process for connection"
	for name, end := range map[string]func(c *harness.Cluster, run func(string)){
		"until the sessions end": func(_ *harness.Cluster, run func(string)) {
			run("set idle_in_transaction_session_timeout = '100ms'; begin")
		},
		"until its commits wait": func(c *harness.Cluster, _ func(string)) {
			master, _ := c.Roles()
			master.SignalServer("walsender", unix.SIGTERM) // no other one can be started
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			spec := harness.FastSpec(harness.Spec{"synchronousReplication": true})
			c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
			c.AwaitSynchronous(waitTimeout)
			master, _ := c.Roles()
			master.AwaitProbed(waitTimeout, 2)
			run := c.Proxies[0].SQL().Session()
			run("create table served (i int)")
			if err := unix.Prlimit(master.Postmaster(), unix.RLIMIT_NPROC, &unix.Rlimit{Cur: 1, Max: 1}, nil); err != nil {
				t.Fatal(err)
			}

			c.AwaitProblem(waitTimeout, "status", forkError)
			harness.WantSameMaster(t, c, 12*time.Second) // the session is idle; failInterval is 5 s
			run("insert into served values (1)")
			if _, all := c.AwaitProblem(waitTimeout, "status", forkError); len(all) != 1 || all[0].Code != event.LoginsFail {
				t.Errorf("status reports %v, want only %s", all, event.LoginsFail)
			}

			end(c, run)
			c.AwaitNewMaster(waitTimeout, master)
			c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select count(*) from served", "1")
		})
	}
}

// The master's keeper and postmaster are frozen, but its other processes still answer the standby's probes and send
// WAL. The master is replaced all the same (HA-6).
func TestFrozenKeeperAndPostmasterAreReplaced(t *testing.T) {
	forEachVariant(t, eachMode, 2, nil, func(c scenario, _ variant) {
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
