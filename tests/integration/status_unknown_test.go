//go:build integration

package integration

import (
	"net"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

func TestStatusWithoutHeartbeats(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Relays: true})
	proxy := c.Proxies[0]
	if c.Server.Backend == servers.Etcd && !event.Contains(c.Problems("doctor"), event.StoreEndpoints) {
		t.Error("doctor doesn't report that the daemons use other endpoints than etcd advertises")
	}

	proxy.Stop()
	occupant, err := new(net.ListenConfig).Listen(t.Context(), "tcp", net.JoinHostPort(proxy.SQL().Host, proxy.Port))
	if err != nil {
		t.Fatal(err)
	}
	defer occupant.Close()
	proxy.Start()
	awaitStatus(t, c, waitTimeout, "the proxy says why it serves no client", func(s status) bool {
		return s.has("process-blocked") && s.Outage != ""
	})
	_ = occupant.Close()
	c.Ctl("wait", "--timeout="+waitTimeout.String())

	w := harness.StartWriter(proxy.SQL())
	w.AwaitRows(t, waitTimeout, 5)
	for _, p := range daemonsOf(c) {
		p.Relay.Partition()
	}
	awaitStatus(t, c, 2*waitTimeout, "all heartbeats have expired", func(s status) bool {
		if s.Condition == "down" || s.Condition == "interrupted" {
			t.Fatalf("got %+v while clients are served", s)
		}
		staysListed := c.Server.Backend == servers.Kubernetes // the API server expires nothing
		return s.Condition == "unknown" && (staysListed || len(s.Proxies)+len(s.Sentinels) == 0)
	})
	if out := c.Ctl("status"); strings.Contains(out, "terminate") || strings.Contains(out, "failkeeper") {
		t.Errorf("status advises what would end the service:\n%s", out)
	}
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 5)
	w.Stop()
}
