package relay

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// halfCloseTimeout is how long a client may keep sending after the server has closed its side.
// Linux keeps such a socket for the same time.
const halfCloseTimeout = time.Minute

// state is the stage of a session. A session can be closed in any state.
//
//	dialing --> attached --> established --> clientFinished or serverFinished --> closed
//	             |    ^
//	             v    |
//	       awaitingResponse
type state uint8

const (
	// dialing means that the server is being probed or dialed. A fence spares the client.
	dialing state = iota
	// attached means that both sides are connected, and no packet awaits its response. A fence resets both.
	attached
	// awaitingResponse means that the server has a startup packet that may be sent again to another server. A fence
	// spares the client.
	awaitingResponse
	// established means that data flows in both directions.
	established
	// clientFinished means that the client has closed its side, and may still await a response.
	clientFinished
	// serverFinished means that the server has closed its side. The client has halfCloseTimeout to follow.
	serverFinished
	// closed means that the session has released everything.
	closed
)

// side is one end of a session.
type side uint8

const (
	clientSide side = iota
	serverSide
)

func (s side) other() side { return 1 - s }

// session is a connection to a server, with the client that it is for. Once it is established, the pendingClient is
// released, so an idle client needs no other memory.
type session struct {
	relay  *Relay
	target *target
	source netip.Addr // of the client, whose admission the session holds once established
	flows  [2]flow    // by the side that sends
	turn   turn
	// askedAt is the mono.Time at which data was last sent to the server; 0 for never.
	askedAt atomic.Int64

	mu         sync.Mutex
	state      state
	sockets    [2]socket          // nil while dialing; constant once established
	cancelDial context.CancelFunc // nil unless dialing
	halfClosed *time.Timer        // nil before serverFinished
}

// newSession chooses a server and registers a session before its dial, so that a fence finds it.
// If the client can't be forwarded now, it returns nil and the reason.
func (r *Relay) newSession(c *pendingClient, cancelDial context.CancelFunc) (*session, outcome, string) {
	hasLease := r.HasLease() // attach checks again
	now := r.opts.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()

	t, reason := r.chooseLocked(c.port, now)
	switch {
	case t == nil:
		r.opts.OnNoServer()
		return nil, retryLater, reason
	case !hasLease:
		return nil, retryLater, reasonNoLease
	}

	s := &session{relay: r, target: t, source: c.source, cancelDial: cancelDial}
	if !t.route.Join(s) {
		return nil, retryLater, reasonChanging
	}
	return s, connected, ""
}

// attach pairs the client with the server. If data may not be forwarded, it resets the server's
// connection instead and returns false.
func (s *session) attach(client, server net.Conn) bool {
	allowed := s.target.route.MayForward()
	s.mu.Lock()
	defer s.mu.Unlock()

	// A fence first ends the route, and then takes this lock to reset the session. So either the fence is seen here, or it
	// comes afterwards and closes both connections.
	if s.state == closed || !allowed || s.target.route.Fenced() {
		connSocket{conn: server}.reset()
		return false
	}
	s.state = attached
	s.cancelDial = nil
	s.sockets = [2]socket{connSocket{conn: client}, connSocket{conn: server}}
	return true
}

// detachClient protects the client from a fence. It returns false if a fence has closed the session already.
func (s *session) detachClient() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.state == closed {
		return false
	}
	s.state = awaitingResponse
	return true
}

// establish starts copying data in both directions. It hands the session to an event loop if it can,
// and otherwise returns when the session has ended.
func (s *session) establish(c *pendingClient) {
	r := s.relay
	if r.opts.LogConnections {
		r.opts.Log.Info("client connected", zap.Stringer("client", c.conn.RemoteAddr()),
			zap.Stringer("source", c.server.LocalAddr()), zap.String("server", s.target.route.Address))
	}
	s.flows[clientSide].used = c.gotResponse
	s.target.lastLogin.Store(int64(r.opts.Clock()))

	l := r.leastBusyLoop()
	conns := [2]connSocket{{c.conn, c.startup}, {c.server, c.response}}
	s.mu.Lock()
	// The session takes over the client's slot of Relay.access. A client that was evicted meanwhile has none.
	if s.state == closed || !c.admitted.Swap(false) {
		s.closeLocked(socket.close)
		s.mu.Unlock()
		return
	}
	s.state = established
	s.target.server.AddSessions(1)
	s.sockets = [2]socket{conns[clientSide], conns[serverSide]}
	onLoop := l != nil && l.takeSockets(s, conns)
	s.mu.Unlock()

	if onLoop {
		l.start(s)
		return
	}
	r.group.Go(func() { s.copyBlocking(clientSide) })
	s.copyBlocking(serverSide)
}

// finish records that a side has closed its connection, and that the end of the stream has been passed to the other
// side.
func (s *session) finish(from side) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.state != established: // the other side has finished already
		s.closeLocked(socket.close)
	case from == serverSide:
		s.state = serverFinished
		s.target.server.AddSessions(-1)
		// An idle client in a connection pool may never notice that the server has closed its side, and would keep two file
		// descriptors forever.
		s.halfClosed = time.AfterFunc(halfCloseTimeout, s.close)
	case s.flows[clientSide].used:
		s.state = clientFinished
	default:
		// The client has sent nothing, so it expects no response. That is common in a connection storm, when the server may
		// be too busy to accept and close the connection for minutes. The session doesn't wait for that.
		s.closeLocked(socket.close)
	}
}

// recordServerGone reports the end of the server's connection to its Server, unless the client
// or the proxy has caused it.
func (s *session) recordServerGone() {
	s.mu.Lock()
	unexpected := s.state == established && !s.flows[clientSide].terminated.Load()
	s.mu.Unlock()

	if unexpected {
		s.target.server.RecordSessionLost()
	}
}

// Reset implements fence.Member.
func (s *session) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.hasClientLocked() {
		s.relay.fenced.Add(1)
	}
	s.closeLocked(socket.reset)
}

// close ends the session. Buffered data is still sent. A client that a fence would spare stays connected.
func (s *session) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeLocked(socket.close)
}

// hasClientLocked reports whether the client's connection ends with the session. In the other states the client can
// still be connected to another server, or is gone already.
func (s *session) hasClientLocked() bool {
	return s.state != dialing && s.state != awaitingResponse && s.state != closed
}

// closeLocked closes the session's sockets with closeSocket, and releases everything else.
func (s *session) closeLocked(closeSocket func(socket)) {
	if s.state == closed {
		return
	}
	if s.hasClientLocked() {
		closeSocket(s.sockets[clientSide])
	}
	if s.state == dialing {
		s.cancelDial()
	} else {
		closeSocket(s.sockets[serverSide])
	}

	switch s.state {
	case established, clientFinished:
		s.target.server.AddSessions(-1)
		s.relay.access.Release(s.source)
	case serverFinished:
		s.halfClosed.Stop()
		s.relay.access.Release(s.source)
	}
	s.state = closed
	s.target.route.Leave(s)
}
