//go:build integration

package hostfaults

import (
	"testing"

	"stolon/tests/lib/harness"
)

func TestSwitchoverAvoidsTargetBehindFirewall(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "maxSynchronousStandbys": 2})
	c, net := start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	c.Ctl("wait")
	_, standbys := c.Roles()
	blocked, open := standbys[0], standbys[1]

	net.Host(blocked.UID).DropFrom(net.Host(c.Proxies[0].Name), blocked.Port)
	c.WantCtl(1, "no proxy can connect", "switchover", "--dry-run", "--to="+blocked.UID)
	c.WantCtl(1, "no proxy can connect", "switchover", "--yes", "--to="+blocked.UID)

	// The old master is enough for the commits of the new one.
	net.Host(open.UID).DropFrom(net.Host(blocked.UID), open.Port)
	c.WantCtl(0, "to keeper "+open.UID, "switchover", "--yes")
	c.Proxies[0].SQL().Query("create table served ()")
}
