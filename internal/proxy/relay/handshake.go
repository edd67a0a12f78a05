package relay

import (
	"errors"
	"io"
	"time"
)

// handshake forwards the client's startup packet and inspects the server's first response.
//
// If the response only says that the server accepts no clients at present, the client doesn't get it
// and is connected again later with the same packet. The same happens if the server closes the
// connection, or is fenced, before it responds. Otherwise the response is left for forward; handshake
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
		s.response = s.relay.readAhead(s.server, readResponse)
		if !s.clientSendsFirst(c) {
			return connected, "" // the server has sent something, or closed the connection
		}

		packet := classifyPacket(c.startup.data)
		switch {
		case c.startup.err != nil || packet == unknownPacket:
			return connected, ""
		case packet == directTLS && s.serverAccepts:
			// Only the start of a TLS record was read, and the server needs all of it to respond.
			return connected, ""
		}

		if result, reason := s.exchange(c); result != connected {
			s.closeServer()
			return result, reason
		}
		c.releaseSlot()

		encryptionRefused := packet == encryptionRequest && string(s.response.data) == "N"
		if !encryptionRefused {
			c.startup.data = nil // it has been forwarded
			c.gotResponse = true
			return connected, ""
		}

		// The client continues with another packet.
		if _, err := s.client.Write(s.response.data); err != nil {
			s.closeGracefully()
			return clientGone, ""
		}
		c.startup = nil
	}
}

// clientSendsFirst waits until the client or the server has sent something, and reports
// whether the client has.
func (s *session) clientSendsFirst(c *pendingClient) bool {
	if !c.startupReceived() {
		select {
		case <-c.startup.done:
		case <-s.response.done:
		}
	}
	return c.startupReceived()
}

// exchange sends the client's current packet and awaits the response. The client is detached
// meanwhile, so that a fence spares it. It is attached again unless it is to be held.
func (s *session) exchange(c *pendingClient) (outcome, string) {
	if !s.detachClient() {
		return clientGone, ""
	}
	if c.wantsEncryption() && !s.serverAccepts {
		return retryNow, "it isn't known whether the master accepts connections"
	}

	if !s.mayForward() {
		return retryLater, reasonChanging
	}
	if _, err := s.server.Write(c.startup.data); err != nil {
		_ = s.server.Close() // a response that was already read is kept
	}
	if !s.awaitResponse(c) {
		return clientGone, ""
	}

	if !s.mayForward() {
		return retryLater, reasonChanging
	}
	if reason := s.reasonToHold(c); reason != "" {
		return retryLater, reason
	}
	if !s.attach(c.conn, s.server) {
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
		case <-s.response.done:
			return true
		case <-ticker.C:
			if c.disconnected() {
				return false
			}
			s.relay.recordUnresponsive(s.target)
		}
	}
}

// reasonToHold records what the server's response says about its health. It returns why the client
// should be held, or "" if it should get the response.
func (s *session) reasonToHold(c *pendingClient) string {
	if c.holdTimeLeft() <= 0 {
		return ""
	}

	r := s.relay
	// After a reset the server has not read the startup packet, so any number of retries is safe.
	// After a FIN there is only one, because the packet may have crashed the backend.
	closedAgain := c.serverClosedOnce && errors.Is(s.response.err, io.EOF)
	if len(s.response.data) == 0 && !closedAgain {
		c.serverClosedOnce = true
		r.invalidateAccepting(s.target)
		return "the master closes connections"
	}

	switch response, message := classifyResponse(s.response.data); response {
	case responseUnavailable:
		r.recordUnavailable(s.target, message)
		return reasonNotAccepting(message)
	case responseRejected:
		if recentlyUp := r.recordAccepting(s.target); recentlyUp {
			return reasonNotAccepting(message)
		}
	case responseRegular, responseTooManyClients:
		if response == responseTooManyClients && c.wasHeld {
			// Held clients all arrive at once. Other clients get the error as usual.
			return reasonNotAccepting(message)
		}
		if classifyPacket(c.startup.data) == plainStartup {
			r.recordAccepting(s.target)
		}
	}
	return ""
}
