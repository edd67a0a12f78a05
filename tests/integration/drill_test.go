//go:build integration

package integration

import (
	"strings"
	"testing"

	"stolon/tests/harness"
)

// If a drill causes no failover, here because the only sentinel is frozen, it restarts the master and
// reports how long writes paused. PostgreSQL is restarted even if the command is killed.
func TestDrillWithoutFailoverRestartsMaster(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	master, _ := c.Roles()
	db := c.Proxies[0].SQL()
	for _, killed := range []bool{false, true} {
		c.AwaitSynchronous(waitTimeout)
		pid := master.Postmaster()
		c.Sentinels[0].Freeze()
		drill := c.StartCtl("drill", "--kill", "--connect", db.ConnInfo())
		harness.Await(t, waitTimeout, "PostgreSQL is killed", func() (string, bool) {
			return drill.Log(), master.Postmaster() == 0
		})
		if killed {
			drill.Kill()
		}
		harness.Await(t, waitTimeout, "PostgreSQL is started again", func() (string, bool) {
			now := master.Postmaster()
			return drill.Log(), now != 0 && now != pid
		})
		c.Sentinels[0].Resume()
		db.AwaitQuery(waitTimeout, "select 1", "1")
		if killed {
			continue
		}
		code, output := drill.AwaitExit(waitTimeout), drill.Log()
		if code != 1 || !strings.Contains(output, "no failover was seen: ") ||
			!strings.Contains(output, "no acknowledged row is missing") ||
			strings.Contains(output, "the longest pause was 0.") {
			t.Errorf("stolonctl drill ends with %d: %s", code, output)
		}
	}
	if now, _ := c.Roles(); now != master {
		t.Errorf("%s is the master, and %s was", now.UID, master.UID)
	}
}
