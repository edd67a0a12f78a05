//go:build integration

package integration

import (
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// A keeper that is killed and started again adopts its PostgreSQL: no restart, and
// clients stay connected.
func TestKeeperAdoptsPostgres(t *testing.T) {
	forEachVariant(t, eachMode, 2, nil, func(c scenario, _ variant) {
		master, _ := c.Roles()
		postmaster := master.Postmaster()
		master.Kill()
		c.sql("select 1")
		master.Start()
		from := master.Mark()
		harness.Await(c.t, waitTimeout, "the new process is recorded", func() (string, bool) {
			st, err := c.Store.State(c.t.Context())
			if err != nil {
				return err.Error(), false
			}
			boot := st.Keepers[master.UID].BootUUID
			return boot, st.Data.Keepers[master.UID].Status.BootUUID == boot
		})
		c.AwaitHealthy(waitTimeout, 2)
		if got := master.Postmaster(); got != postmaster {
			c.t.Errorf("postmaster %d, was %d; log:\n%s", got, postmaster, master.Log()[from:])
		}
	})
}

// A keeper that is killed and started again adopts its running PostgreSQL:
// clients keep their connections, changes still arrive, and a stop stops it.
func TestClientsSurviveKeeperRestart(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "failInterval": "60s", "proxyTimeout": "60s"})}) // however long a start takes
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	for _, k := range c.Keepers {
		w.AwaitRows(t, waitTimeout, 20)
		pid, boot := k.Postmaster(), c.Data().Keepers[k.UID].Status.BootUUID
		k.Kill()
		w.AwaitRows(t, waitTimeout, 20)
		k.Start()
		harness.Await(t, waitTimeout, "the new process is known", func() (string, bool) {
			cd := c.Data()
			return harness.Summary(cd), cd.Keepers[k.UID].Status.BootUUID != boot
		})
		c.AwaitHealthy(waitTimeout, 2)
		w.AwaitRows(t, waitTimeout, 100)
		if got := k.Postmaster(); got != pid {
			t.Errorf("%s: the postmaster is %d, no longer %d", k.UID, got, pid)
		}
	}
	if n := w.Connections(); n != 0 {
		t.Errorf("the client had to reconnect %d times", n)
	}
	c.Patch(`{"pgParameters":{"work_mem":"5MB"}}`)
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	}
	master, _ := c.Roles()
	at := time.Now()
	master.KillPostgres() // not its keeper's child
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	for _, k := range c.Keepers {
		k.Stop()
		if pid := k.Postmaster(); pid != 0 {
			t.Errorf("postgres %d still runs after its keeper has stopped", pid)
		}
	}
}
