package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"stolon/internal/cluster"
	"stolon/internal/netutil"
)

func grantForM(request cluster.GrantRequest) cluster.GrantResponse {
	return cluster.GrantResponse{Granted: request.Master == "m"}
}

// startServer serves on a loopback port until stop is called or the test ends.
func startServer(t *testing.T, handle Handler) (p cluster.Peer, stop func()) {
	t.Helper()
	tcp, err := Listen(t.Context(), "127.0.0.1", 0)
	if err != nil {
		t.Fatal(err)
	}
	l, fingerprint, err := ListenTLS(tcp)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var server sync.WaitGroup
	server.Go(func() { Serve(ctx, l, handle) })
	stop = func() {
		cancel()
		server.Wait()
	}
	t.Cleanup(stop)
	return cluster.Peer{Address: l.Addr().String(), Fingerprint: fingerprint}, stop
}

// countingClient returns a client, and the number of its dials.
func countingClient(t *testing.T, p cluster.Peer) (*Client, *atomic.Int32) {
	dials := new(atomic.Int32)
	c := NewClient(func(ctx context.Context, p cluster.Peer) (net.Conn, error) {
		dials.Add(1)
		return DialTLS(ctx, p)
	}, p)
	t.Cleanup(c.Close)
	return c, dials
}

func wantGranted(t *testing.T, c *Client, master string, want bool) {
	t.Helper()
	response, err := c.RequestGrant(t.Context(), cluster.GrantRequest{Master: master})
	if err != nil || response.Granted != want {
		t.Fatalf("request for %q: %+v, %v; want granted = %t", master, response, err, want)
	}
}

func TestAnotherServerIsRejected(t *testing.T) {
	keeper, _ := startServer(t, grantForM)
	impostor, _ := startServer(t, grantForM)

	c, _ := countingClient(t, cluster.Peer{Address: impostor.Address, Fingerprint: keeper.Fingerprint})
	if _, err := c.RequestGrant(t.Context(), cluster.GrantRequest{Master: "m"}); !errors.Is(err, ErrWrongServer) {
		t.Errorf("error = %v, want ErrWrongServer", err)
	}
}

func TestLateResponseNeitherDelaysNorAnswersAnotherRequest(t *testing.T) {
	received, release := make(chan struct{}), make(chan struct{})
	p, _ := startServer(t, func(request cluster.GrantRequest) cluster.GrantResponse {
		if request.Proxy == "late" {
			close(received)
			<-release
		}
		return grantForM(request)
	})
	c, _ := countingClient(t, p)

	ctx, abandon := context.WithCancel(t.Context())
	late := make(chan error)
	go func() {
		_, err := c.RequestGrant(ctx, cluster.GrantRequest{Proxy: "late", Master: "m"})
		late <- err
	}()
	<-received
	wantGranted(t, c, "m", true)

	abandon()
	if err := <-late; !errors.Is(err, context.Canceled) {
		t.Errorf("abandoned request: error = %v, want context.Canceled", err)
	}
	close(release)
	wantGranted(t, c, "other", false)
}

func TestFloodDoesNotEvictAProxy(t *testing.T) {
	p, _ := startServer(t, grantForM)
	c, dials := countingClient(t, p)
	wantGranted(t, c, "m", true)

	var flood []net.Conn
	for range maxConnections {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", p.Address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		flood = append(flood, conn)
	}
	if _, err := flood[0].Read(make([]byte, 1)); err == nil || errors.Is(err, io.EOF) {
		t.Errorf("the oldest connection of the flood ended with %v, want a reset", err)
	}

	wantGranted(t, c, "m", true)
	if got := dials.Load(); got != 1 {
		t.Errorf("the proxy dialed %d times, want once", got)
	}
	another, _ := countingClient(t, p)
	wantGranted(t, another, "m", true)
}

// pipeListener accepts the connections of its dial method.
type pipeListener struct {
	net.Listener
	conns chan net.Conn
	done  <-chan struct{}
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (pipeListener) Close() error { return nil }

func (l pipeListener) dial(ctx context.Context, _ cluster.Peer) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestFloodOnManyConnectionsIsLimitedAndStarvesNoProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g sync.WaitGroup
		defer g.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		var handled atomic.Int64
		l := pipeListener{conns: make(chan net.Conn), done: ctx.Done()}
		g.Go(func() {
			Serve(ctx, l, func(request cluster.GrantRequest) cluster.GrantResponse {
				handled.Add(1)
				return grantForM(request)
			})
		})
		for range maxConnections - 1 {
			g.Go(func() {
				c := NewClient(l.dial, cluster.Peer{})
				defer c.Close()
				for ctx.Err() == nil {
					_, _ = c.RequestGrant(ctx, cluster.GrantRequest{})
				}
			})
		}
		time.Sleep(maxConnections * acceptInterval)

		start, before := time.Now(), handled.Load()
		proxy := NewClient(l.dial, cluster.Peer{})
		defer proxy.Close()
		for range 4 {
			wantGranted(t, proxy, "m", true)
		}
		elapsed := time.Since(start)
		if elapsed > time.Second {
			t.Errorf("four requests of a proxy took %s, want at most 1s", elapsed)
		}
		if rate := float64(handled.Load()-before) / elapsed.Seconds(); rate < 1000 || rate > 3000 {
			t.Errorf("%.0f requests were handled per second, want 1000 to 3000", rate)
		}
	})
}

func TestIdleConnectionEndsWithTheServer(t *testing.T) {
	p, stop := startServer(t, grantForM)
	conn, err := DialTLS(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	stop()
	if _, err := conn.Read(make([]byte, 1)); err == nil {
		t.Error("the connection is still open")
	}
}

func TestPortInUseIsReplaced(t *testing.T) {
	first, err := Listen(t.Context(), "127.0.0.1", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()

	second, err := Listen(t.Context(), "127.0.0.1", first.Addr().(*net.TCPAddr).Port)
	if err != nil {
		t.Fatal(err)
	}
	_ = second.Close()
}

func FuzzServerSurvivesAnyInput(f *testing.F) {
	for _, seed := range []string{
		`{"master":"m","dbs":["m"],"epoch":1}` + "\n", "null\n", `{"epoch":-1}`, "GET / HTTP/1.1\r\n\r\n", "\x00\xff",
		strings.Repeat("[", 2*maxMessageSize),
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		client, server := net.Pipe()
		var g sync.WaitGroup
		defer g.Wait()
		defer client.Close()
		unlimited := rate.NewLimiter(rate.Inf, 0)
		g.Go(func() { serveConn(t.Context(), server, netutil.NewConnLimiter(1, reset), unlimited, grantForM) })
		g.Go(func() { _, _ = io.Copy(io.Discard, client) })
		_, _ = client.Write(input) // it fails if the server rejects the input
	})
}
