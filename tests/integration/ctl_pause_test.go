//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// While the cluster is paused a keeper is stopped, killed and started again, and no client
// notices; a master that dies is neither replaced nor started before the cluster is resumed.
func TestPausedClusterIsNotReconciled(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	if output := c.Ctl("pause", "--yes"); !strings.Contains(output, "paused") {
		t.Errorf("stolonctl pause printed %q", output)
	}
	connections, before := w.Connections(), map[*harness.Keeper]int{
		master:      master.Postmaster(),
		standbys[0]: standbys[0].Postmaster(),
	}
	for k, pid := range before {
		at := time.Now()
		k.Restart()
		w.AwaitRowsSince(t, waitTimeout, at, 20)
		k.Kill()
		k.Start()
		c.AwaitHealthy(waitTimeout, 2)
		if now := k.Postmaster(); now != pid || pid == 0 {
			t.Errorf("PostgreSQL of %s was process %d and is %d after its keeper was restarted", k.UID, pid, now)
		}
	}
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	if n := w.Connections() - connections; n != 0 {
		t.Errorf("%d connections have ended while keepers were restarted", n)
	}

	master.KillPostgres()
	harness.Await(t, 2*waitTimeout, "the master is known to be down", func() (string, bool) {
		return "", !c.DB(master).Status.Healthy
	})
	if now, _ := c.Roles(); now != master || master.Postmaster() != 0 {
		t.Errorf("%s is master, and process %d its PostgreSQL, though the cluster is paused", now.UID, master.Postmaster())
	}
	if _, stderr, code := c.RunCtl("", "switchover", "--yes"); code != 1 ||
		!strings.Contains(stderr, "the cluster is paused") {
		t.Errorf("switchover of a paused cluster: exit status %d, %q", code, stderr)
	}
	at := time.Now()
	c.Ctl("resume", "--yes")
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	if now, _ := c.Roles(); now != master {
		t.Errorf("%s is master after the end of the pause, want %s, which could be started again", now.UID, master.UID)
	}
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())
}
