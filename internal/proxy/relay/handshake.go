package relay

import (
	"errors"
	"fmt"
	"io"
	"time"
)

// An outcome is the result of an attempt to connect a client with the master.
type outcome int

const (
	connected outcome = iota
	later             // it failed, after a pause there may be another
	atOnce            // the same, without a pause
	gone              // the client is cut off
)

// passStartup passes the client's start-up packet on to the dialled server and looks at
// the first answer. An answer that only says that the server accepts no clients at
// present is kept from the client, who is connected again later with the same packet. The
// same happens when the server ends, or is cut off, before it has answered. In every
// other case passStartup has passed on nothing but the answer to a request for
// encryption.
//
// A client that has not sent anything is connected with the server already: health
// checks that keep such a connection open see a cut.
func (p *session) passStartup(c *pendingClient) (outcome, string) {
	if c.f.opts.HoldTimeout == 0 {
		return connected, ""
	}
	for {
		if c.start == nil {
			c.readNextPacket()
		}
		p.answer = c.f.readAhead(p.server, readAnswer)
		if !p.clientSpeaksFirst(c) {
			return connected, "" // the server speaks first, or has ended
		}
		switch k := packetKind(c.start.b); {
		case c.start.err != nil || k == unknownPacket:
			return connected, ""
		case k == directTLS && p.serverAccepts:
			// Only the beginning of a record was read: the server answers the whole.
			return connected, ""
		}
		if out, why := p.passAnswer(c); out != connected {
			p.closeServer()
			return out, why
		}
		c.endTurn()
		if packetKind(c.start.b) != encryptionRequest || string(p.answer.b) != "N" {
			c.start.b, c.answered = nil, true
			return connected, ""
		}
		if _, err := p.client.Write(p.answer.b); err != nil {
			p.endInOrder()
			return gone, ""
		}
		c.start = nil
	}
}

// clientSpeaksFirst waits until the client or its server has sent something, and
// reports whether it was the client.
func (p *session) clientSpeaksFirst(c *pendingClient) bool {
	if !c.hasSpoken() {
		select {
		case <-c.start.done:
		case <-p.answer.done:
		}
	}
	return c.hasSpoken()
}

// passAnswer gets the server's answer to the client's start-up packet, and connects the
// two unless it is an answer to wait after. A cut meanwhile leaves the client alone.
func (p *session) passAnswer(c *pendingClient) (outcome, string) {
	if !p.detachClient() {
		return gone, ""
	}
	if c.isEncrypted() && !p.serverAccepts {
		return atOnce, "it isn't known whether the master accepts connections"
	}
	if !p.mayForward() {
		return later, changing
	}
	if _, err := p.server.Write(c.start.b); err != nil {
		p.server.Close() // what it has said before is kept
	}
	if !p.awaitAnswer(c) {
		return gone, ""
	}
	if !p.mayForward() {
		return later, changing
	}
	if why := p.reasonToWait(c); why != "" {
		return later, why
	}
	if !p.join(c.conn, p.server) {
		return later, changing
	}
	return connected, ""
}

// awaitAnswer waits for the server's first answer. It reports false when there is none
// for long and the client has left meanwhile: a server that hangs must not hold the
// connections of clients that are gone.
func (p *session) awaitAnswer(c *pendingClient) bool {
	look := time.NewTicker(answerLimit)
	defer look.Stop()
	for {
		select {
		case <-p.answer.done:
			return true
		case <-look.C:
			if c.hasLeft() {
				return false
			}
			c.f.noteNoAnswer(p.target)
		}
	}
}

// reasonToWait returns why the client should wait instead of getting the server's
// answer, "" when it should get it.
func (p *session) reasonToWait(c *pendingClient) string {
	if c.timeLeft() <= 0 {
		return ""
	}
	v, says := classifyAnswer(p.answer.b)
	switch {
	case len(p.answer.b) == 0 && !(c.serverEndedOnce && errors.Is(p.answer.err, io.EOF)):
		// A reset: its listener has ended, and the start-up was not read. Otherwise
		// only once: perhaps the start-up is what it ended of.
		c.serverEndedOnce = true
		c.f.noteDoubt(p.target)
		return "the master ends connections"
	case v == full && c.waited:
		// Those that waited come all at once; the others hear of it as usual.
		return notYet(says)
	case v == unavailable:
		c.f.noteUnavailable(p.target, says)
		return notYet(says)
	case (v == answered || v == full) && packetKind(c.start.b) == plainStartup:
		c.f.noteAccepts(p.target)
	case v == noHBALine:
		if c.f.noteAccepts(p.target) {
			return notYet(says)
		}
	}
	return ""
}

func notYet(says string) string { return fmt.Sprintf("the master accepts no connections: %s", says) }
