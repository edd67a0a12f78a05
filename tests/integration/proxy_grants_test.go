//go:build integration

package integration

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/peer"
	"stolon/tests/lib/harness"
)

// A proxy that has lost only the store forwards on the keepers' grants, also with garbage on their peer
// ports, and with several keepers on one host. The sentinel no longer waits for that proxy, so the elected
// keeper must (protocol.md L5).
func TestPromotionWaitsForAProxyThatForwardsOnGrants(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Relays: true})
	master, standbys := c.Roles()
	standby, proxy := standbys[0], c.Proxies[0]
	w := harness.StartWriter(proxy.SQL())
	w.AwaitRows(t, waitTimeout, 20)

	awaitGrants(t, c)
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
	c.Ctl("failkeeper", "--force", master.UID)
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

// Anybody can reach the peer port, and a reader of the store gets grants (protocol.md L4). The test runs alone,
// because its TLS handshakes need the whole machine to exceed the keepers' limits.
func TestFloodOfPeerPortsNeitherCausesNorPreventsAFailover(t *testing.T) {
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(harness.Spec{})})
	master, standbys := c.Roles()
	w := harness.StartWriter(c.Proxies[0].SQL())
	defer w.Stop()
	w.AwaitRows(t, waitTimeout, 20)

	var flood sync.WaitGroup
	defer flood.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	cd := c.Data()
	request := cluster.GrantRequest{ClusterUID: cd.Cluster.UID, Master: cd.RoutedDB(), DBs: cluster.SortedKeys(cd.DBs)}
	var counts []*atomic.Int64
	for _, k := range cd.Keepers {
		withoutToken := k.Status.Peer
		withoutToken.Token = ""
		stranger := peer.NewClient(peer.DialTLS, withoutToken)
		if response, err := stranger.RequestGrant(ctx, request); err != nil || response.Granted {
			t.Errorf("without the token: got %+v and %v, want a refusal", response, err)
		}
		stranger.Close()

		opened, granted := new(atomic.Int64), new(atomic.Int64)
		counts = append(counts, opened, granted)
		flood.Go(func() { openConnections(ctx, k.Status.Peer.Address, opened) })
		for range 300 {
			flood.Go(func() { forgeRequests(ctx, k.Status.Peer, request, granted) })
		}
	}
	harness.Await(t, waitTimeout, "the flood has exceeded the keepers' limits", func() (string, bool) {
		least := int64(floodSize)
		for _, count := range counts {
			least = min(least, count.Load())
		}
		return fmt.Sprint(least), least == floodSize
	})

	w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	if n, routed := w.Connections(), c.Data().RoutedDB(); n > 0 || routed != request.Master {
		t.Errorf("%d connections have ended, and the route leads to %q; want %q", n, routed, request.Master)
	}
	master.KillBoth()
	c.AwaitMaster(waitTimeout, standbys[0])
}

// floodSize is more than a keeper keeps of connections, and of grants.
const floodSize = 1100

// openConnections opens connections that stay silent until ctx ends, and closes only the oldest.
func openConnections(ctx context.Context, address string, opened *atomic.Int64) {
	var open []net.Conn
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
			open = append(open, conn)
			opened.Add(1)
		}
		if len(open) > floodSize {
			_ = open[0].Close()
			open = open[1:]
		}
	}
	for _, conn := range open {
		_ = conn.Close()
	}
}

// forgeRequests requests grants for proxies that don't exist, until ctx ends.
func forgeRequests(ctx context.Context, p cluster.Peer, request cluster.GrantRequest, granted *atomic.Int64) {
	client := peer.NewClient(peer.DialTLS, p)
	defer client.Close()
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		request.Proxy = rand.Text()
		if response, err := client.RequestGrant(ctx, request); err == nil && response.Granted {
			granted.Add(1)
		}
	}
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
