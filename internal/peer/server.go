package peer

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/netutil"
)

// These limits bound the memory and the CPU time that unauthenticated clients can consume.
const (
	// maxConnections bounds the open connections. Each proxy and each other keeper needs one.
	maxConnections = 512
	// acceptInterval is the minimum time between two handshakes.
	acceptInterval = 2 * time.Millisecond
	// All connections together get one response in each requestInterval, and requestBurst after a pause. The
	// connections take turns, so in a flood a proxy waits for maxConnections intervals. A proxy may send one request
	// for each client that connects (protocol.md P12).
	requestInterval = 400 * time.Microsecond
	requestBurst    = 100
	// acceptBackoff is the delay after an accept error such as EMFILE.
	acceptBackoff = 100 * time.Millisecond
)

// Handler answers a request, whose content is untrusted. It is called concurrently, and must not block.
type Handler func(cluster.GrantRequest) cluster.GrantResponse

// Serve answers requests until ctx ends. Then it closes l and all connections, and returns.
//
// At the connection limit it resets an old connection, preferably a connection whose last request was not
// granted. It also resets all connections when ctx ends. So a FIN on an idle connection shows that the process has
// crashed (protocol.md D2).
func Serve(ctx context.Context, l net.Listener, handle Handler) {
	var g sync.WaitGroup
	defer g.Wait()

	// The listener is closed first, so that a client whose connection is closed can't open another.
	connCtx, closeConns := context.WithCancel(context.WithoutCancel(ctx))
	defer closeConns()
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()

	conns := netutil.NewConnLimiter(maxConnections, reset)
	requests := rate.NewLimiter(rate.Every(requestInterval), requestBurst)
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}

		delay := acceptBackoff
		if err == nil {
			delay = acceptInterval
			conns.Add(conn)
			g.Go(func() {
				defer conns.Remove(conn)
				serveConn(connCtx, conn, conns, requests, handle)
			})
		}
		if !mono.Sleep(ctx, delay) {
			return
		}
	}
}

// serveConn answers requests until the connection fails or carries anything else.
func serveConn(ctx context.Context, conn net.Conn, conns *netutil.ConnLimiter, requests *rate.Limiter, handle Handler) {
	s := newStream(conn)
	defer s.close()
	defer context.AfterFunc(ctx, func() { reset(conn) })()

	for {
		var request cluster.GrantRequest
		if s.receive(&request) != nil {
			return
		}
		if delay := requests.Reserve().Delay(); delay > 0 && !mono.Sleep(ctx, delay) {
			reset(conn)
			return
		}

		response := handle(request)
		conns.SetBusy(conn, response.Granted)
		if s.send(response) != nil {
			return
		}
	}
}

// reset closes a connection with a RST.
func reset(conn net.Conn) {
	conn = transport(conn)
	if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(0) // fails only if the connection is closed already
	}
	_ = conn.Close()
}
