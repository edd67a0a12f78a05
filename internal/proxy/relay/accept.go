package relay

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/mono"
	"stolon/internal/postgresql/pgwire"
)

const (
	// minAcceptBackoff and maxAcceptBackoff bound the delay after an accept error such as EMFILE.
	minAcceptBackoff = 5 * time.Millisecond
	maxAcceptBackoff = time.Second
	// maxRefusing bounds the refused clients that are still connected. Each such client needs a file descriptor, and a
	// cancel request needs one more for each server.
	maxRefusing = 24
	// readOnlyStartupTimeout is how long a client of the read-only port may take to send its first packet.
	readOnlyStartupTimeout = 10 * time.Second
	// cancelTimeout bounds the delivery of a cancel request to one server.
	cancelTimeout = 2 * time.Second
)

// Port says which servers a client wants.
type Port int

// The ports.
const (
	MasterPort Port = iota
	ReadOnlyPort
)

// Serve accepts clients for the master until l is closed. Cancel ctx just before closing l.
// It retries after accept errors, because giving up would also end the existing sessions.
func (r *Relay) Serve(ctx context.Context, l net.Listener) { r.serve(ctx, l, MasterPort) }

// ServeReadOnly is like Serve, for clients that want a standby.
func (r *Relay) ServeReadOnly(ctx context.Context, l net.Listener) { r.serve(ctx, l, ReadOnlyPort) }

func (r *Relay) serve(ctx context.Context, l net.Listener, p Port) {
	backoff := mono.Backoff{Min: minAcceptBackoff, Max: maxAcceptBackoff}
	warned := false
	for {
		conn, err := l.Accept()
		if err == nil {
			if warned {
				r.opts.Log.Info("connections can be accepted again")
			}
			warned = false
			backoff.Reset()
			r.admit(conn, p)
			continue
		}
		if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}

		// A single error may only mean that a client has disconnected while it was in the backlog. So the warning waits until
		// the errors have lasted long enough for the backoff to reach its maximum.
		delay := backoff.Next()
		if delay == maxAcceptBackoff && !warned {
			warned = true
			r.opts.Log.Warn("cannot accept connections, retrying", zap.Error(err))
		}
		mono.Sleep(ctx, delay)
	}
}

// admit starts serving a new client, or refuses it.
//
// Connections that send nothing are cheap to open, and could occupy all slots while clients are held. So if a limit is
// reached, the new client takes the slot of such a connection that counts against the same limit.
func (r *Relay) admit(conn net.Conn, p Port) {
	r.accepted.Add(1)
	c := &pendingClient{relay: r, conn: conn, port: p, source: Source(conn), heldSince: time.Now()}

	verdict := r.access.Admit(c.source)
	isAtLimit := verdict == ProxyFull || verdict == SourceFull
	sharesLimit := func(other *pendingClient) bool { return verdict == ProxyFull || other.source == c.source }
	if isAtLimit && r.evictSilentClient(sharesLimit) {
		verdict = r.access.Admit(c.source)
	}
	if verdict != Admitted {
		c.refuse(verdict)
		return
	}

	c.admitted.Store(true)
	r.group.Go(c.serve)
}

// serve serves an admitted client until its session is established or its connection has ended.
func (c *pendingClient) serve() {
	defer c.releaseAdmission()

	type keepAliveConn interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}
	if conn, ok := c.conn.(keepAliveConn); ok {
		_ = conn.SetKeepAliveConfig(c.relay.opts.KeepAlive) // if the client is gone, the first read fails too
	}

	// A session on the read-only port needs one standby, but a cancel request must go to all of them. Only the client's
	// first packet shows which of the two it wants.
	if c.port == ReadOnlyPort && !c.awaitSessionRequest() {
		return
	}

	if c.isFallback() {
		c.reject(context.Background(), pgwire.CannotConnectNow, reasonDowngrade)
		return
	}

	s, reason := c.connect()
	c.endTLSRequest(s != nil || !c.disconnected())
	if s == nil {
		c.reject(context.Background(), pgwire.CannotConnectNow, reason)
		return
	}
	s.establish(c)
}

// releaseAdmission frees the client's slot, unless the slot is free already or belongs to the session.
func (c *pendingClient) releaseAdmission() {
	if c.admitted.Swap(false) {
		c.relay.access.Release(c.source)
	}
}

// refuse sends the client the error for verdict, and closes its connection. It doesn't block.
//
// A client displays the error only if that follows its startup packet, so the connection stays open until the packet
// has arrived. If more than maxRefusing clients wait like that, the oldest one of the source with the most such clients
// gets its error at once.
func (c *pendingClient) refuse(verdict AccessVerdict) {
	r := c.relay
	sqlstate, reason := pgwire.TooManyConnections, "too many clients (--max-connections, or the limit of open files)"
	switch verdict {
	case NotAllowed:
		sqlstate = pgwire.InvalidAuthorization
		reason = c.source.String() + " is not in --allowed-networks"
	case SourceFull:
		reason = "too many clients from " + c.source.String() + " (--max-connections-per-source)"
	}
	r.refused.Add(1)
	r.refusalLog.Warn("client refused", zap.Stringer("client", c.conn.RemoteAddr()), zap.String("why", reason))

	ctx, evict := context.WithCancel(context.Background())
	conn := &refusedConn{Conn: c.conn, evict: evict}
	r.refusing.Add(conn)
	r.group.Go(func() {
		defer evict()
		defer r.refusing.Remove(conn)
		c.reject(ctx, sqlstate, reason)
	})
}

// refusedConn is an entry of Relay.refusing.
type refusedConn struct {
	net.Conn
	evict context.CancelFunc
}

func evictRefused(conn net.Conn) {
	if refused, ok := conn.(*refusedConn); ok {
		refused.evict()
	}
}

// newRefusalLog returns a logger that writes at most one line per minute, because anybody who reaches the port can
// cause a refusal, and could otherwise flood the log.
func newRefusalLog(log *zap.Logger) *zap.Logger {
	sample := func(c zapcore.Core) zapcore.Core { return zapcore.NewSamplerWithOptions(c, time.Minute, 1, 0) }
	return log.WithOptions(zap.WrapCore(sample))
}

// awaitSessionRequest reads the client's first packet and reports whether it asks for a session.
// If not, it closes the connection, after it has delivered a cancel request.
func (c *pendingClient) awaitSessionRequest() bool {
	c.readNextPacket()
	c.relay.awaitChange(c.startup.done, readOnlyStartupTimeout)
	if c.startupReceived() && !c.wantsNoSession() {
		return true
	}

	c.deliverIfCancelRequest(context.Background())
	_ = c.conn.Close()
	return false
}

// deliverIfCancelRequest forwards the client's current packet if that is a cancel request from an allowed network. The
// proxy doesn't know which server runs the query, so the request goes to all servers of the client's port. The key in
// it is valid on one of them, and the others ignore it.
func (c *pendingClient) deliverIfCancelRequest(ctx context.Context) {
	isCancelRequest := c.startupReceived() && pgwire.IsCancelRequest(c.startup.data)
	if !isCancelRequest || !c.relay.opts.Access.Allows(c.source) {
		return
	}

	var deliveries sync.WaitGroup
	for _, t := range c.relay.targetsOf(c.port) {
		deliveries.Go(func() { t.deliverCancelRequest(ctx, c.startup.data) })
	}
	deliveries.Wait()
}
