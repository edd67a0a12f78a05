//go:build integration

package integration

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
)

// listening reports whether the address accepts connections.
func listening(p *harness.Proxy) bool {
	conn, err := net.DialTimeout("tcp", "127.0.0.1:"+p.Port, time.Second)
	if err != nil {
		return errors.Is(err, unix.ECONNRESET) // accepted, then reset
	}
	conn.Close()
	return true
}

func awaitListening(t *testing.T, d time.Duration, p *harness.Proxy, want bool) {
	t.Helper()
	what := map[bool]string{true: "listens", false: "stops listening"}[want]
	harness.Await(t, d, p.Name+" "+what, func() (string, bool) { return "", listening(p) == want })
}

func keepsListening(t *testing.T, d time.Duration, p *harness.Proxy) {
	t.Helper()
	harness.Consistently(t, d, p.Name+" listens", func() (string, bool) { return "", listening(p) })
}

// echo accepts connections, sends its name, and then echoes its input.
func echo(t *testing.T, name string) (host, port string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.WriteString(conn, name+"\n")
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	host, port, _ = net.SplitHostPort(l.Addr().String()) // a TCP listener
	return host, port
}

// routed returns cluster data that routes to a DB at the address.
func routed(spec *cluster.Spec, host, port string) *cluster.ClusterData {
	mode := cluster.InitNew
	spec.InitMode = &mode
	cd := cluster.New("cluster1", spec, time.Now())
	cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "db1"}
	cd.Keepers["keeper1"] = &cluster.Keeper{
		UID:        "keeper1",
		Generation: 1,
		Spec:       &cluster.KeeperSpec{},
		Status:     cluster.KeeperStatus{Healthy: true},
	}
	cd.DBs["db1"] = &cluster.DB{UID: "db1", Generation: 1,
		Spec:   &cluster.DBSpec{KeeperUID: "keeper1", Role: cluster.RoleMaster, Followers: []string{}},
		Status: cluster.DBStatus{Healthy: true, CurrentGeneration: 1, ListenAddress: host, Port: port}}
	cd.Proxy = &cluster.Proxy{Generation: 1, Spec: cluster.ProxySpec{MasterDBUID: "db1"}}
	return cd
}

// shortProxyTimeout is a spec with a proxyTimeout that tests can wait for.
func shortProxyTimeout() *cluster.Spec {
	return &cluster.Spec{
		ProxyCheckInterval: &cluster.Duration{Duration: time.Second},
		ProxyTimeout:       &cluster.Duration{Duration: proxyTimeout},
	}
}

const proxyTimeout = 4 * time.Second

// putData overwrites the cluster data.
func putData(t *testing.T, c *harness.Cluster, cd *cluster.ClusterData) {
	t.Helper()
	value := []byte("null")
	if cd != nil {
		value = store.Encode(cd)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if _, err := c.Store.Raw().Commit(ctx, nil, []kv.Op{{Key: c.Store.Raw().ClusterDataKey(), Value: value}}); err != nil {
		t.Fatal(err)
	}
}

// PRX-1, PRX-2: a proxy listens once the store answers, also without timeouts
// in the spec and without being an enabled proxy.
func TestProxyListensOnceStoreIsReachable(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	host, port := echo(t, "db1")
	putData(t, c, routed(&cluster.Spec{}, host, port))
	p := c.AddProxy()
	c.Server.Stop()
	p.Start()
	harness.Consistently(t, 5*time.Second, "the proxy doesn't listen", func() (string, bool) {
		return "", p.Running() && !listening(p)
	})
	c.Server.Restart()
	awaitListening(t, 10*time.Second, p, true)
}

// A proxy stops listening when the store has been unreachable for its timeout, not earlier, and
// listens again when the store returns (PRX-3 to PRX-5).
func TestProxySurvivesStoreOutage(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	host, port := echo(t, "db1")
	putData(t, c, routed(shortProxyTimeout(), host, port))
	p := c.AddProxy()
	p.Start()
	awaitListening(t, 10*time.Second, p, true)

	c.Server.Kill() // etcd's shutdown sometimes takes 7 s, during which it doesn't answer
	keepsListening(t, proxyTimeout/3, p)
	c.Server.Restart()
	keepsListening(t, 2*proxyTimeout, p)

	c.Server.Stop()
	awaitListening(t, 2*proxyTimeout, p, false)
	c.Server.Restart()
	awaitListening(t, 10*time.Second, p, true)
}

// A lease counts from the request, so a check that succeeds at the end of an outage leaves little of it. The proxy
// checks again at once, and then has its whole timeout for a second outage.
func TestProxySurvivesTwoStoreOutagesInARow(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	p := c.AddProxy()
	p.Flags = []string{"--store-timeout=5s"} // the default
	p.Start()
	awaitListening(t, 10*time.Second, p, true)

	// The next check is sent after 5 s and waits. Its lease ends after 20 s, and that of its repetition after 22.5 s.
	c.Server.Freeze()
	keepsListening(t, 7500*time.Millisecond, p)
	c.Server.Resume()
	keepsListening(t, 1500*time.Millisecond, p)

	c.Server.Freeze()
	defer c.Server.Resume()
	keepsListening(t, 11500*time.Millisecond, p)
}

// With --stop-listening=false a proxy always listens, but forwards nothing without the store.
func TestProxyListensWithoutStoreIfConfigured(t *testing.T) {
	t.Parallel()
	c, p, _ := routingProxy(t, "--stop-listening=false")
	client := connect(t, p, "db1")
	c.Server.Stop()
	client.awaitDisconnect(2 * proxyTimeout)
	keepsListening(t, proxyTimeout, p)
}

// An unresponsive store counts as unreachable. Clients are disconnected within the proxy's timeout
// (PRX-8).
func TestProxySurvivesFrozenStore(t *testing.T) {
	t.Parallel()
	c, p, _ := routingProxy(t)
	client := connect(t, p, "db1")
	c.Server.Freeze()
	client.awaitDisconnect(proxyTimeout + time.Second)
	awaitListening(t, 2*proxyTimeout, p, false)
	c.Server.Resume()
	awaitListening(t, 10*time.Second, p, true)
	connect(t, p, "db1")
}

// A proxy listens without a master and without cluster data. Clients of the previous master are
// disconnected (PRX-6, PRX-7).
func TestProxyListensWithoutMaster(t *testing.T) {
	t.Parallel()
	c, p, data := routingProxy(t)
	client := connect(t, p, "db1")
	none := data.Clone()
	none.Proxy.Generation, none.Proxy.Spec.MasterDBUID = 2, ""
	putData(t, c, none)
	client.awaitDisconnect(2 * time.Second)
	keepsListening(t, 2*proxyTimeout, p)
	data.Proxy.Generation = 3
	putData(t, c, data)
	connect(t, p, "db1")

	putData(t, c, nil)
	keepsListening(t, 2*proxyTimeout, p)
	putData(t, c, data)
	connect(t, p, "db1")
}

// A frozen proxy fences when it resumes: no data that was sent meanwhile, in either direction, is
// forwarded.
func TestFrozenProxyFencesOnResume(t *testing.T) {
	t.Parallel()
	_, p, _ := routingProxy(t)
	client := connect(t, p, "db1")
	p.Freeze()
	if _, err := io.WriteString(client.conn, "late\n"); err != nil {
		t.Fatal(err)
	}
	time.Sleep(proxyTimeout + time.Second)
	p.Resume()
	if err := client.conn.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if line, err := client.read.ReadString('\n'); err == nil {
		t.Errorf("read %q after the deadline", line)
	}
	connect(t, p, "db1")
}

// routingProxy starts etcd and an enabled proxy that routes to an echo server named db1.
func routingProxy(t *testing.T, flags ...string) (*harness.Cluster, *harness.Proxy, *cluster.ClusterData) {
	t.Helper()
	c := harness.New(t)
	p := c.AddProxy()
	p.Flags = flags
	p.Start()
	host, port := echo(t, "db1")
	data := routed(shortProxyTimeout(), host, port)
	uid := p.UID()
	data.Proxy.Spec.EnabledProxies = []string{uid}
	putData(t, c, data)
	awaitListening(t, 10*time.Second, p, true)
	// Until its second check it uses the previous, longer timeout.
	harness.Await(t, 10*time.Second, "the proxy goes by its timeout", func() (string, bool) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		st, err := c.Store.State(ctx)
		if err != nil {
			return err.Error(), false
		}
		got := st.Proxies[uid].ProxyTimeout
		return got.String(), got == proxyTimeout
	})
	return c, p, data
}

// A client is one connection through a proxy.
type client struct {
	t    *testing.T
	conn net.Conn
	read *bufio.Reader
}

// connect waits until the proxy routes to the named server and data is echoed.
func connect(t *testing.T, p *harness.Proxy, name string) *client {
	t.Helper()
	var c *client
	harness.Await(t, 10*time.Second, p.Name+" leads to "+name, func() (string, bool) {
		conn, err := net.DialTimeout("tcp", "127.0.0.1:"+p.Port, time.Second)
		if err != nil {
			return err.Error(), false
		}
		c = &client{t: t, conn: conn, read: bufio.NewReader(conn)}
		if err := conn.SetDeadline(time.Now().Add(2 * time.Second)); err != nil {
			return err.Error(), false
		}
		line, err := c.read.ReadString('\n')
		if err != nil || line != name+"\n" {
			conn.Close()
			return line, false
		}
		return "", true
	})
	t.Cleanup(func() { c.conn.Close() })
	c.send("hello")
	return c
}

// send sends a line and expects its echo.
func (c *client) send(text string) {
	c.t.Helper()
	if err := c.conn.SetDeadline(time.Now().Add(2 * time.Second)); err != nil {
		c.t.Fatal(err)
	}
	if _, err := io.WriteString(c.conn, text+"\n"); err != nil {
		c.t.Fatalf("write through the proxy: %v", err)
	}
	if got, err := c.read.ReadString('\n'); err != nil || got != text+"\n" {
		c.t.Fatalf("read through the proxy: %q, %v", got, err)
	}
}

// awaitDisconnect waits until the proxy closes the connection.
func (c *client) awaitDisconnect(d time.Duration) {
	c.t.Helper()
	if err := c.conn.SetDeadline(time.Now().Add(d)); err != nil {
		c.t.Fatal(err)
	}
	_, err := c.read.ReadByte()
	if err, ok := err.(net.Error); err == nil || ok && err.Timeout() {
		c.t.Fatalf("not cut within %s: %v", d, err)
	}
}

func TestProxyLimitsAndLogsClientsAndShutsDownGracefully(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1})
	proxy := c.Proxies[0]
	url := restartWithHTTP(t, proxy,
		"--allowed-networks=127.0.0.1", "--max-connections-per-source=1",
		"--log-connections=true", "--shutdown-timeout=1h")

	session := pinSession(t, proxy.SQL())
	proxy.WantLog(`"source": "127.0.0.1:` + session.value(t, "inet_client_port()"))
	if err := proxy.SQL().Connect(waitTimeout); err == nil || !strings.Contains(err.Error(), "too many clients from") {
		t.Errorf("a source above its limit gets %v, want an error", err)
	}

	if err := unix.Kill(proxy.PID(), unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	awaitHTTPStatus(t, url+"/readyz", http.StatusServiceUnavailable)
	awaitHTTPStatus(t, url+"/primary", http.StatusServiceUnavailable)
	if got := session.value(t, "1"); got != "1" {
		t.Errorf("during the shutdown the session returns %s, want 1", got)
	}
	session.value(t, "pg_terminate_backend(pg_backend_pid())") // the driver closes the connection
	if code := proxy.AwaitExit(waitTimeout); code != 0 {
		t.Errorf("after its last client the proxy exits with %d, want 0", code)
	}
}
