//go:build integration

package integration

import (
	"strconv"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// The advertised address is published, and may differ from the listen address (CFG-7).
func TestAdvertisedAddress(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	c.AddSentinel(c.WriteSpec(harness.FastSpec(nil))).Start()
	k := c.AddKeeper()
	k.Flags = []string{"--pg-advertise-address=6.6.6.6", "--pg-advertise-port=6666"}
	k.Start()
	c.AwaitData(60*time.Second, "the advertised address is recorded", func(cd *cluster.ClusterData) bool {
		m := cd.Master()
		return m != nil && m.Status.ListenAddress == "6.6.6.6" && m.Status.Port == "6666"
	})
	k.SQL().AwaitQuery(waitTimeout, "select inet_server_addr(), inet_server_port()", "127.0.0.1|"+k.Port)
}

// HA-8 for a proxy's client: the route moves with the master's address.
func TestRouteFollowsChangedPort(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 1, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"failInterval": "20s"}),
	})
	k := c.Keepers[0]
	k.Stop()
	k.Port = strconv.Itoa(servers.Port(t))
	k.Start()
	c.AwaitRoute(waitTimeout, k)
}

// The master's keeper restarts with another port within failInterval. It stays master, and the standby
// follows it (HA-8).
func TestChangedAddress(t *testing.T) {
	forEachVariant(t, []variant{byDefault}, 2, harness.Spec{"failInterval": "20s"}, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		master.Stop()
		master.Port = strconv.Itoa(servers.Port(c.t))
		master.Start()
		c.AwaitMaster(2*waitTimeout, master)
		c.insert(1)
		c.awaitRows(standbys[0], "1")
		c.AwaitHistory(waitTimeout,
			master.UID+": PostgreSQL started by a new keeper process: it had been shut down normally. ")
	})
}

// PostgreSQL outlives its keeper, and the next keeper has another address.
func TestAdoptedInstanceMovesToNewAddress(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Sentinels: 1, Proxies: 1, Spec: harness.FastSpec(nil)})
	k, client := c.Keepers[0], c.Proxies[0].SQL()
	for _, at := range []struct{ address, port string }{
		{"127.0.0.1", strconv.Itoa(servers.Port(t))}, {"127.0.0.2", k.Port},
	} {
		client.AwaitQuery(waitTimeout, "select 1", "1")
		k.Kill()
		k.Flags = []string{"--pg-listen-address=" + at.address, "--pg-port=" + at.port}
		k.Start()
		client.AwaitQuery(waitTimeout, "select inet_server_addr(), inet_server_port()", at.address+"|"+at.port)
	}
}
