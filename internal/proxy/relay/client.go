package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"stolon/internal/postgresql/pgwire"
)

// rejectTimeout is how long a rejected client may take to send its startup packet.
// Health checks and port scanners never send one.
const rejectTimeout = time.Second

// pendingClient is a client until the server's first response to its startup packet.
//
// Before that response the client has no state on any server, so it can be connected to one server
// after another. Each server gets the same startup packet, and nothing else is ever sent twice. Packets are
// read ahead one at a time; whatever follows them stays in the socket.
//
// Only the client's goroutine changes a pendingClient, except for the fields queue and admitted. While the client is in
// the silentQueue, other goroutines may inspect it and close its connection, in order to evict it.
type pendingClient struct {
	relay  *Relay
	conn   net.Conn
	port   Port
	source netip.Addr
	// admitted is true while the client has a slot of Relay.access. Whoever swaps it to false must release the slot, or
	// hand it over to the session.
	admitted atomic.Bool
	// startup is the client's current packet. It is nil until the read of that packet has started.
	startup *readAhead

	// tlsRequest is nil unless startup asks for encryption, and is in Relay.tlsRequests.
	tlsRequest *tlsRequest

	// heldSince is the time from which HoldTimeout counts. It is when the connection was accepted, until holdTimeLeft
	// replaces that by the arrival of the first packet and sets heldSincePacket.
	heldSince       time.Time
	heldSincePacket bool
	// queue is where the client counts as held now. It is guarded by Relay.mu.
	queue queue
	// wasHeld is true once the client has been in a queue. It stays true during the later attempts.
	wasHeld bool
	// hasSlot is true while the client has a slot of Relay.connecting. Only a client that was held takes one.
	hasSlot bool

	// The following fields belong to the current attempt to reach a server.
	server        net.Conn
	serverAccepts bool       // the server was known to accept clients before the dial
	response      *readAhead // the server's first response; nil if it isn't read ahead

	// unrestrictedServer is a server that has admitted a probe after it had rejected this client, or nil. Its next
	// rejection concerns the client itself, and is passed on.
	unrestrictedServer *Server
	// serverClosedOnce is true once a server has closed the connection without responding. It limits the retries.
	serverClosedOnce bool
	// gotResponse is true once the startup packet was forwarded, and the server has responded to it.
	gotResponse bool
}

// readNextPacket starts reading a packet in the background, unless there is a current one.
func (c *pendingClient) readNextPacket() {
	if c.startup == nil {
		c.startup = c.relay.readAhead(c.conn, pgwire.ReadPacket)
	}
}

// startupReceived reports, without blocking, whether the read of the current packet has finished.
func (c *pendingClient) startupReceived() bool {
	if c.startup == nil {
		return false
	}
	select {
	case <-c.startup.done:
		return true
	default:
		return false
	}
}

// wantsEncryption reports whether the client is known to ask for encryption, so that the proxy
// won't be able to read the server's response to its startup packet.
func (c *pendingClient) wantsEncryption() bool {
	if !c.startupReceived() {
		return false
	}
	packet := pgwire.ClassifyPacket(c.startup.data)
	return packet == pgwire.EncryptionRequest || packet == pgwire.DirectTLS
}

// wantsNoSession reports whether the client is known to want something other than a session,
// such as to cancel a query. Such a request would be pointless on another master.
func (c *pendingClient) wantsNoSession() bool {
	return c.startupReceived() && pgwire.ClassifyPacket(c.startup.data) == pgwire.UnknownPacket
}

// holdTimeLeft returns how much longer the client may be held. The result is negative once HoldTimeout has passed. The
// time that the client took to send its first packet doesn't count.
func (c *pendingClient) holdTimeLeft() time.Duration {
	if c.startupReceived() && !c.heldSincePacket {
		c.heldSincePacket = true
		c.heldSince = c.startup.finishedAt
	}
	return c.relay.opts.HoldTimeout - time.Since(c.heldSince)
}

// disconnected reports whether the client has closed or half-closed its connection; either way it
// can't complete a startup. It reads nothing, so that the client's data is kept for the master.
func (c *pendingClient) disconnected() bool {
	closedBeforeFirstByte := c.startupReceived() && len(c.startup.data) == 0 && c.startup.err != nil
	return closedBeforeFirstByte || peerClosed(c.conn)
}

// reject sends the client a FATAL error, as PostgreSQL would, and closes its connection. A client that doesn't
// speak the protocol is only disconnected. A cancel request is delivered: a source whose connections are all
// busy must still be able to cancel their queries.
//
// If ctx ends before the startup packet, the error is sent at once. A client that asks for encryption then doesn't
// display the error.
func (c *pendingClient) reject(ctx context.Context, sqlstate, reason string) {
	defer c.conn.Close()
	timer := time.AfterFunc(rejectTimeout, func() { _ = c.conn.Close() })
	defer timer.Stop()

	// A GSSAPI request and an SSL request may precede the startup packet. Both are declined.
	for range 3 {
		c.readNextPacket()
		packet := pgwire.PlainStartup
		select {
		case <-c.startup.done:
			packet = pgwire.ClassifyPacket(c.startup.data)
		case <-ctx.Done():
		}

		switch packet {
		case pgwire.PlainStartup:
			_, _ = c.conn.Write(pgwire.FatalError(sqlstate, "stolon-proxy: "+reason))
			return
		case pgwire.EncryptionRequest:
			if _, err := c.conn.Write([]byte{'N'}); err != nil {
				return
			}
			c.startup = nil
		default:
			timer.Stop()
			c.deliverIfCancelRequest(ctx)
			return
		}
	}
}

// readAhead is a reader whose first message is read by a background goroutine.
type readAhead struct {
	source io.Reader
	done   chan struct{} // closed when the fields below are set; nothing may read them earlier

	data       []byte
	err        error
	finishedAt time.Time
}

// readAhead starts reading a message from source. Closing source interrupts it.
func (r *Relay) readAhead(source io.Reader, readMessage func(io.Reader) ([]byte, error)) *readAhead {
	a := &readAhead{source: source, done: make(chan struct{})}
	r.group.Go(func() {
		defer close(a.done)
		a.data, a.err = readMessage(source)
		a.finishedAt = time.Now()
	})
	return a
}

// interrupted returns what was read before this process closed the source. a may be nil.
func (a *readAhead) interrupted() ([]byte, error) {
	if a == nil {
		return nil, nil
	}
	<-a.done
	if errors.Is(a.err, net.ErrClosed) {
		return a.data, nil
	}
	return a.data, a.err
}

// Read returns the data that was read ahead, and then reads from the source.
func (a *readAhead) Read(b []byte) (int, error) {
	<-a.done
	switch {
	case len(a.data) > 0:
		n := copy(b, a.data)
		a.data = a.data[n:]
		return n, nil
	case a.err != nil:
		return 0, a.err
	}
	return a.source.Read(b)
}
