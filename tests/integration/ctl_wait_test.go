//go:build integration

package integration

import (
	"testing"

	"stolon/tests/lib/harness"
)

// A script that reboots one machine after the other relies on a successor as soon as "stolonctl wait" has returned.
func TestWaitAwaitsASuccessor(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "minSynchronousStandbys": 0, "failInterval": "20s",
	})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec, NoWait: true})
	wantSuccessor := func(when string) {
		t.Helper()
		c.Ctl("wait")
		if failover := readStatus(t, c).Failover; failover.Successor == "" {
			t.Errorf("%s: got %q, want a successor", when, failover.Text)
		}
	}
	wantSuccessor("after the initialization")

	_, standbys := c.Roles()
	standbys[0].Stop()
	standbys[0].Start()
	wantSuccessor("after a restart of the standby")

	// This standby never becomes a candidate.
	standbys[0].Stop()
	standbys[0].Env = append(standbys[0].Env, "STKEEPER_CAN_BE_SYNCHRONOUS_REPLICA=false")
	c.Patch(`{"failInterval": "5s"}`)
	awaitStatus(t, c, waitTimeout, "commits don't wait", func(status) bool {
		return len(c.Data().Master().Spec.SynchronousStandbys) == 0
	})
	standbys[0].Start()
	c.WantCtl(0, "WARNING: No keeper can take over", "wait")
}
