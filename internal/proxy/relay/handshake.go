package relay

import (
	"errors"
	"io"
	"time"

	"stolon/internal/postgresql/pgwire"
)

// responseTimeout is how long a server may take to respond to a startup packet before it counts as unresponsive.
const responseTimeout = 5 * time.Second

// handshake forwards the client's startup packet and inspects the server's first response ("Message Flow" in
// PostgreSQL's manual).
//
// If the response only says that the server accepts no clients at present, the client doesn't get it
// and is connected again later with the same packet. The same happens if the server closes the
// connection, or is fenced, before it responds. Otherwise the response is left for establish; handshake
// itself passes on only the refusal of an encryption request.
//
// A client that has sent nothing yet is attached to the server, so that health checks which keep such
// a connection open notice a fence.
func (s *session) handshake(c *pendingClient) (outcome, string) {
	if s.relay.opts.HoldTimeout == 0 {
		return connected, ""
	}

	for {
		c.readNextPacket()
		c.response = s.relay.readAhead(c.server, pgwire.ReadResponse)
		if !c.sendsFirst() {
			return connected, "" // the server has sent something, or closed the connection
		}

		packet := pgwire.ClassifyPacket(c.startup.data)
		switch {
		case c.startup.err != nil || packet == pgwire.UnknownPacket:
			return connected, ""
		case packet == pgwire.DirectTLS && c.serverAccepts:
			return s.admitDirectTLS()
		}

		c.recordTLSRequest()
		if result, reason := s.exchange(c); result != connected {
			return result, reason
		}
		c.endTLSRequest(true)
		c.releaseSlot()

		encryptionRefused := packet == pgwire.EncryptionRequest && string(c.response.data) == "N"
		if !encryptionRefused {
			c.startup.data = nil // the startup packet has been forwarded
			c.gotResponse = true
			return connected, ""
		}

		// The client continues with another packet.
		if _, err := c.conn.Write(c.response.data); err != nil {
			return clientGone, ""
		}
		c.startup = nil
	}
}

// admitDirectTLS replaces exchange for a client that begins with a TLS handshake. The proxy has read only the start of
// the first TLS record, and the server needs all of it to respond (ProcessSSLStartup in backend_startup.c), so there is
// no response to wait for.
func (s *session) admitDirectTLS() (outcome, string) {
	if s.target.admitsLogins() {
		return connected, ""
	}
	if !s.detachClient() {
		return clientGone, ""
	}
	return retryLater, reasonChanging
}

// sendsFirst waits until the client or the server has sent something, and reports
// whether the client has.
func (c *pendingClient) sendsFirst() bool {
	if !c.startupReceived() {
		select {
		case <-c.startup.done:
		case <-c.response.done:
		}
	}
	return c.startupReceived()
}

// exchange sends the client's current packet and awaits the response. The packet can be sent again to another server,
// so the client is detached meanwhile, and a fence spares it. The client is attached again unless it is to be held.
func (s *session) exchange(c *pendingClient) (outcome, string) {
	if !s.detachClient() {
		return clientGone, ""
	}
	if c.wantsEncryption() && !c.serverAccepts {
		// The packet has arrived after the dial. The next attempt knows it, and probes the server first.
		return retryNow, "it isn't known whether the master accepts connections"
	}

	if !s.target.admitsLogins() {
		return retryLater, reasonChanging
	}
	if _, err := c.server.Write(c.startup.data); err != nil {
		_ = c.server.Close() // a response that was already read is kept
	}
	if !s.awaitResponse(c) {
		return clientGone, ""
	}

	// A fence or a drain may have begun during the wait.
	if !s.target.admitsLogins() {
		return retryLater, reasonChanging
	}
	if reason := s.reasonToHold(c); reason != "" {
		return retryLater, reason
	}
	if !s.attach(c.conn, c.server) {
		return retryLater, reasonChanging
	}
	return connected, ""
}

// awaitResponse waits for the server's first response. It returns false if the client disconnects
// first, so that an unresponsive server doesn't tie up the connections of clients that are gone.
func (s *session) awaitResponse(c *pendingClient) bool {
	ticker := time.NewTicker(responseTimeout)
	defer ticker.Stop()

	for {
		select {
		case <-c.response.done:
			return true
		case <-ticker.C:
			if c.disconnected() {
				return false
			}
			s.target.server.RecordUnanswered()
		}
	}
}

// reasonToHold records what the server's response says about its health. It returns why the client
// should be held, or "" if it should get the response.
func (s *session) reasonToHold(c *pendingClient) string {
	if c.holdTimeLeft() <= 0 {
		return ""
	}

	server := s.target.server
	// The server may have closed the connection without a response. After a reset it has not read the startup packet, so
	// any number of retries is safe. After a FIN there is only one retry, because the packet may have crashed the backend.
	closedAgain := c.serverClosedOnce && errors.Is(c.response.err, io.EOF)
	if len(c.response.data) == 0 && !closedAgain {
		c.serverClosedOnce = true
		server.RecordClosed()
		return string(s.target.role) + " closes connections"
	}

	switch response, message := pgwire.ClassifyResponse(c.response.data); response {
	case pgwire.ResponseUnavailable:
		server.RecordUnavailable(message)
		return server.NotAccepting(message)
	case pgwire.ResponseRejected:
		return c.reasonToHoldRejected(server, message)
	case pgwire.ResponseRegular, pgwire.ResponseTooManyClients:
		if response == pgwire.ResponseTooManyClients && c.wasHeld {
			// The held clients all arrive at once, so the server may be full only for a moment. Clients that were not held get
			// the error as usual.
			return server.NotAccepting(message)
		}
		if pgwire.ClassifyPacket(c.startup.data) == pgwire.PlainStartup {
			server.RecordAccepting()
		}
	}
	return ""
}

// reasonToHoldRejected returns why a client that the server has rejected should be held, or "" if it should get the
// rejection.
//
// A server that has just come up may keep all users out until its standbys have caught up (protocol.md K10), and its
// rejection looks like one that concerns only this client. So the rejection is final only if the server had admitted a
// probe before this attempt.
func (c *pendingClient) reasonToHoldRejected(server *Server, message string) string {
	recentlyUp := server.RecordAccepting()
	if !recentlyUp || c.unrestrictedServer == server {
		return ""
	}

	if server.AdmitsProbe(DialTimeout) {
		c.unrestrictedServer = server
	}
	return server.NotAccepting(message)
}
