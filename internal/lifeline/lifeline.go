// Package lifeline lets a sentinel detect that another process has exited, long before that
// process's leases and deadlines expire (doc/protocol.md S5, S15).
//
// A lifeline is an idle TCP connection to a port that is closed only by the exit of its process.
// The kernel then closes the connection with a FIN and refuses new ones. Serve is the side of the
// monitored process, Holder that of the sentinel.
//
// Silence, a reset or a timeout can have other causes and prove nothing. Neither does a proxy's client
// port that is closed or refuses connections (doc/protocol.md P10).
package lifeline

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"stolon/internal/connlimit"
)

const (
	greeting = "stolon-lifeline "
	// maxConnections bounds the accepted lifelines. Each sentinel needs one.
	maxConnections = 64
	// acceptBackoff is the delay after an accept error such as EMFILE.
	acceptBackoff = 100 * time.Millisecond
)

// Serve accepts lifelines for the process uid until l is closed, then closes them and returns.
// Close l only just before exiting, when the process has stopped acting on the cluster.
func Serve(l net.Listener, uid string) {
	var g sync.WaitGroup
	defer g.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	accept(ctx, l, uid, &g)
}

// ServeUntilExit is like Serve, but established lifelines stay open until this process exits.
func ServeUntilExit(l net.Listener, uid string) {
	accept(context.Background(), l, uid, new(sync.WaitGroup))
}

func accept(ctx context.Context, l net.Listener, uid string, g *sync.WaitGroup) {
	conns := connlimit.New(maxConnections, reset)
	for {
		conn, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(acceptBackoff)
			continue
		}
		conns.Add(conn)
		g.Go(func() {
			defer conns.Remove(conn)
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			if _, err := io.WriteString(conn, greeting+uid+"\n"); err == nil {
				// With unread data the kernel would send a RST instead of a FIN.
				_, _ = io.Copy(io.Discard, conn)
			}
		})
	}
}

// reset closes an evicted connection with a RST, because a FIN would mean that the process has exited.
// A sentinel whose lifeline is reset reconnects.
func reset(conn net.Conn) {
	if c, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = c.SetLinger(0) // fails only if the connection is closed already
	}
	_ = conn.Close()
}

// Listen opens the port for Serve. Multipath TCP is disabled, so that a FIN closes the whole
// connection and not a subflow.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	var lc net.ListenConfig
	lc.SetMultipathTCP(false)
	return lc.Listen(ctx, "tcp", address)
}
