//go:build integration

package integration

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// A process's connection to the store hangs, as behind a load balancer whose backend has died. Even
// with short intervals and a longer --store-timeout, that causes no failover (keeper), disconnects no
// client (proxy), and loses no leadership (sentinel).
func TestHungStoreConnectionHasNoEffect(t *testing.T) {
	t.Parallel()
	spec := harness.Spec{"sleepInterval": "1s", "failInterval": "4s", "proxyCheckInterval": "1s", "proxyTimeout": "4s"}
	c := harness.Start(t, harness.Options{Keepers: 2, Sentinels: 2, Proxies: 1, Spec: harness.FastSpec(spec), Relays: true,
		Flags: []string{"--store-timeout=5s"}})
	c.AwaitData(waitTimeout, "the proxy is enabled", func(cd *cluster.ClusterData) bool {
		return len(cd.Proxy.Spec.EnabledProxies) == 1
	})
	before := c.Data()
	master, _ := c.Roles()
	leader := c.Leader()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	for name, relay := range map[string]*servers.Relay{
		"the master's keeper": master.Relay, "the proxy": c.Proxies[0].Relay,
		"the leading sentinel": leader.Relay,
	} {
		at := time.Now()
		if relay.Blackhole() == 0 {
			t.Fatalf("%s has no connection", name)
		}
		harness.Consistently(t, 9*time.Second, "the master, the route and the lead stay", func() (string, bool) {
			cd := c.Data()
			return name + ": " + harness.Summary(cd), cd.Cluster.Status.Master == before.Cluster.Status.Master &&
				cd.Proxy.Generation == before.Proxy.Generation && cd.Master().Status.Healthy && c.Leader() == leader
		})
		t.Logf("%s: %s without an acknowledgement", name, w.Gap(at))
	}
	if n := w.Connections(); n > 0 {
		t.Errorf("%d connections have ended", n)
	}
	wantNoFailover(t, c, before, w)
}

// Each call to the store takes more than a quarter of --store-timeout, during which the connection is silent.
func TestFailoverWithSlowStore(t *testing.T) {
	t.Parallel()
	const latency = 2 * time.Second
	spec := harness.Spec{"initMode": "new", "synchronousReplication": true, "pgParameters": harness.Parameters(nil)}
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: spec, Relays: true, Flags: []string{"--store-timeout=5s"},
	})
	c.AwaitSynchronous(waitTimeout)
	master, _ := c.Roles()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)

	c.Sentinels[0].Relay.DelayResponses(latency)
	c.Proxies[0].Relay.DelayResponses(latency)
	for _, k := range c.Keepers {
		k.Relay.DelayResponses(latency)
	}
	master.KillBoth()
	c.Ctl("clusterdata", "read", "--store-endpoints="+master.Relay.Endpoint) // on a new connection

	successor := c.AwaitNewMaster(2*time.Minute, master)
	w.AwaitRowsSince(t, 2*time.Minute, time.Now(), 20)
	w.Stop()
	w.WantAll(t, successor.SQL())
}

// slowEtcd answers each read after a while.
type slowEtcd struct {
	etcdserverpb.UnimplementedKVServer
	takes time.Duration
}

func (s slowEtcd) Range(ctx context.Context, _ *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(s.takes):
		return &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{}}, nil
	}
}

// counting counts the connections that it accepts.
type counting struct {
	net.Listener
	n atomic.Int64
}

func (l *counting) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.n.Add(1)
	}
	return c, err
}

// A slow server is not treated as dead: the request keeps its connection and its full timeout.
func TestSlowEtcdKeepsItsConnection(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	counted := &counting{Listener: l}
	server := grpc.NewServer()
	etcdserverpb.RegisterKVServer(server, slowEtcd{takes: 3 * time.Second})
	done := make(chan error, 1)
	go func() { done <- server.Serve(counted) }()
	t.Cleanup(func() {
		server.Stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	b := openOwn(t, l.Addr().String(), 4*time.Second) // half of it is less than the server takes
	for range 2 {
		if _, err := b.Get(t.Context(), "k"); err != nil {
			t.Error(err)
		}
	}
	if n := counted.n.Load(); n != 1 {
		t.Errorf("%d connections were made, want one", n)
	}
}

// A round trip that is longer than a quarter of the timeout doesn't make each connection seem dead.
func TestDistantEtcdKeepsItsConnection(t *testing.T) {
	t.Parallel()
	server := servers.StartStore(t, 1)[0]
	if server.Backend != servers.Etcd {
		// Job all runs this.
		t.Skip("only the client of etcd closes silent connections")
	}
	relay := servers.StartRelay(t, server)
	b := openOwn(t, strings.TrimPrefix(relay.Endpoint, "http://"), 5*time.Second)
	mustPut(t, b, "k", "1")

	relay.DelayResponses(2 * time.Second)
	answered := 0
	harness.Await(t, waitTimeout, "four reads in a row are answered", func() (string, bool) {
		_, err := b.Get(t.Context(), "k")
		if answered++; err != nil {
			answered = 0
		}
		return fmt.Sprint(err), answered == 4
	})
}

// With a single endpoint, a dead connection costs the affected call at most a quarter of its timeout, and the watch
// slightly more.
func TestDeadStoreConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	server := servers.StartStore(t, 1)[0]
	relay := servers.StartRelay(t, server)
	config := daemon.StoreConfig{Backend: server.Backend, Endpoints: relay.Endpoint, Timeout: 4 * time.Second}
	if server.Backend == servers.Kubernetes {
		server.CreateNamespace(harness.Namespace, servers.StolonRole())
		config.ResourceKind = "configmap"
		config.Kubeconfig = server.Kubeconfig(relay.Endpoint, harness.Namespace, servers.StolonUser)
		config.ClusterName = "p"
	}
	b, err := daemon.OpenBackend(config)
	if err != nil {
		t.Fatal(err)
	}
	closing(t, b)
	var m kv.Mirror
	w := b.Watch(t.Context(), "p/")
	mustPut(t, b, "p/a", "1")
	awaitKey(t, w, &m, "p/a", "1")
	if relay.Blackhole() == 0 {
		t.Fatal("no connection is there")
	}
	start := time.Now()
	mustPut(t, b, "p/a", "2")
	if d := time.Since(start); d > 3*time.Second {
		t.Errorf("the write took %s, want a quarter of 4s", d)
	}
	awaitKey(t, w, &m, "p/a", "2")
	if d := time.Since(start); d > 4*time.Second {
		t.Errorf("the watch told after %s", d)
	}
}
