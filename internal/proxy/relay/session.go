package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

const bufferSize = 32 << 10

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// session is a connection to the master, with the client that it is for.
type session struct {
	relay      *Relay
	id         uint64 // ascending, so that sessions are fenced in a reproducible order
	target     string
	epoch      uint64 // the session may carry bytes only in this epoch
	cancelDial context.CancelFunc

	mu     sync.Mutex
	client net.Conn // nil while detached: during the dial and the handshake, when a fence spares it
	server net.Conn // nil until the dial has succeeded
	closed bool

	// Only the client's goroutine uses these.
	serverAccepts bool       // the server was known to accept clients before the dial
	response      *readAhead // the server's first response; nil if it isn't read ahead
}

// newSession registers a session before its dial, so that a fence finds it. It returns nil and
// the reason if clients can't be forwarded now.
func (r *Relay) newSession(cancelDial context.CancelFunc) (s *session, reason string) {
	hasLease := r.HasLease() // attach checks again
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.target == "":
		return nil, reasonNoMaster
	case !hasLease:
		return nil, reasonNoLease
	case r.health.unavailable != "":
		return nil, r.health.unavailable
	}
	r.lastSessionID++
	s = &session{relay: r, id: r.lastSessionID, target: r.target, epoch: r.epoch.Load(), cancelDial: cancelDial}
	r.sessions[s] = struct{}{}
	return s, ""
}

// removeSession unregisters a session whose connection to the master is closed.
func (r *Relay) removeSession(s *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.sessions, s)
}

// mayForward reports whether bytes may be forwarded. It is called between each read and its write.
func (s *session) mayForward() bool {
	return s.relay.HasLease() && s.relay.epoch.Load() == s.epoch
}

// awaitLease waits while the lease has expired. It returns false if the session must be fenced.
func (s *session) awaitLease() bool {
	for !s.mayForward() {
		renewed := s.relay.renewals()
		if !s.relay.BeforeDeadline() || s.relay.epoch.Load() != s.epoch {
			return false
		}
		if !s.relay.HasLease() {
			<-renewed
		}
	}
	return true
}

// attach pairs the client with the server. If the session has been fenced, it resets the server's
// connection instead and returns false.
func (s *session) attach(client, server net.Conn) bool {
	allowed := s.mayForward()
	s.mu.Lock()
	defer s.mu.Unlock()

	// A fence increments the epoch and then takes this lock. So a fence that isn't seen
	// here will close both connections.
	if s.closed || !allowed || s.relay.epoch.Load() != s.epoch {
		resetConn(server)
		return false
	}
	s.client, s.server = client, server
	return true
}

// detachClient protects the client from a fence. It returns false if one has closed it already.
func (s *session) detachClient() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return false
	}
	s.client = nil
	return true
}

// forward copies bytes in both directions until both have ended, or one has failed.
func (s *session) forward(c *pendingClient) {
	var fromClient, fromServer io.Reader = c.conn, s.server
	if c.startup != nil {
		fromClient = c.startup
	}
	if s.response != nil {
		fromServer = s.response
	}

	r := s.relay
	r.addActive(1)
	clientEnded, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		sentData := c.gotResponse
		s.copy(s.server, fromClient, func() { sentData = true })
		close(clientEnded)
		if !sentData {
			// It expects no response. That is common in a connection storm, when the server may be
			// too busy to accept and close the connection for minutes.
			s.closeGracefully()
		}
	}()
	s.copy(s.client, fromServer, r.recordAlive)
	r.addActive(-1)

	select {
	case <-clientEnded:
	default:
		if s.mayForward() { // the master closed the connection, so it may have died
			r.invalidateAccepting(s.target)
			r.startProbing()
		}
	}

	// An idle client in a connection pool may never notice, and must not keep two file descriptors.
	timer := time.AfterFunc(halfCloseTimeout, s.closeGracefully)
	<-done
	timer.Stop()
	s.closeGracefully()
}

// copy forwards bytes from src to dst, and then the end of the stream. It calls onData after each
// read. An error closes both connections, which ends the other direction too.
//
// It doesn't use io.Copy, which splices inside the runtime, where nothing checks the clock between
// a read and its write.
func (s *session) copy(dst net.Conn, src io.Reader, onData func()) {
	buf := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)

	for {
		n, err := src.Read(buf[:])
		if n > 0 && s.relay.epoch.Load() == s.epoch {
			onData()
		}
		if !s.awaitLease() {
			s.reset()
			return
		}

		if n > 0 {
			if _, err := dst.Write(buf[:n]); err != nil {
				s.closeGracefully()
				return
			}
		}
		if err != nil {
			// The other direction stays open: a client that has sent everything may await a response.
			if !errors.Is(err, io.EOF) || !closeWrite(dst) {
				s.closeGracefully()
			}
			return
		}
	}
}

// closeWrite half-closes conn, and reports whether that was possible.
func closeWrite(conn net.Conn) bool {
	c, ok := conn.(interface{ CloseWrite() error })
	return ok && c.CloseWrite() == nil
}

// reset cancels the dial, and closes both connections without sending buffered data. Both are
// closed when it returns, even if another goroutine is resetting them too.
func (s *session) reset() {
	s.cancelDial()
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.closed && s.client != nil {
		s.relay.fenced.Add(1)
	}
	s.closed = true
	resetConn(s.client)
	resetConn(s.server)
}

// closeGracefully closes both connections. Buffered data is still sent.
func (s *session) closeGracefully() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.closed = true
	_ = s.client.Close()
	_ = s.server.Close()
}

// closeServer closes only the connection to the master.
func (s *session) closeServer() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.closed = true
	_ = s.server.Close()
}

// resetConn closes conn, which may be nil, with a RST.
func resetConn(conn net.Conn) {
	if conn == nil {
		return
	}
	if c, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = c.SetLinger(0) // fails only if the connection is closed already
	}
	_ = conn.Close()
}
