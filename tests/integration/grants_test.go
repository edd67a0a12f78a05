//go:build integration

package integration

import (
	"crypto/rand"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/harness"
)

// A proxy that has lost only the store forwards on the keepers' grants, also with garbage on their peer
// ports, and with several keepers on one host. The sentinel no longer waits for that proxy, so the elected
// keeper must (doc/protocol.md L5).
func TestPromotionWaitsForAProxyThatForwardsOnGrants(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Relays: true})
	master, standbys := c.Roles()
	standby, proxy := standbys[0], c.Proxies[0]
	w := harness.StartWriter(proxy.SQL())
	w.AwaitRows(t, waitTimeout, 20)

	proxy.Relay.Partition()
	for _, k := range c.Data().Keepers {
		sendGarbage(t, k.Status.Peer.Address)
	}
	c.AwaitData(waitTimeout, "the sentinel has given up the proxy", func(cd *cluster.ClusterData) bool {
		return !slices.Contains(cd.Proxy.Spec.EnabledProxies, proxy.UID())
	})
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	if n := w.Connections(); n > 0 {
		t.Errorf("%d connections have ended", n)
	}

	// The master's keeper keeps granting, and leaves its primary running.
	mark := standby.Mark()
	master.Relay.Partition()
	c.AwaitMaster(waitTimeout, standby)
	w.Stop()
	if !standby.Logged(mark, "waiting for the proxies' leases to end") {
		t.Error("the elected keeper had no grant to wait for")
	}
	if _, err := proxy.SQL().Try(time.Second, "select 1"); err == nil {
		t.Error("the proxy forwards to the old master after the promotion")
	}
	master.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
}

func sendGarbage(t *testing.T, address string) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = io.CopyN(conn, rand.Reader, 64<<10) // the keeper closes the connection early
}
