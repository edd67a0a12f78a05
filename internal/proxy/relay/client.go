package relay

import (
	"io"
	"net"
	"time"
)

// pendingClient is a client up to the server's first answer to its start-up packet.
// Packets are read ahead one at a time; what comes after them stays in the socket.
// Until the answer nothing was promised to the client, so it may be connected to one server
// after another, each of which gets the same start-up packet; nothing else is sent
// twice. Only one goroutine uses a pendingClient.
type pendingClient struct {
	f               *Forwarder
	conn            net.Conn
	start           *peekedReader // nil: not read ahead
	waitingSince    time.Time     // since when it waits for a server
	spokeBefore     bool          // since counts from its start-up
	serverEndedOnce bool          // a server has ended without an answer
	place           place         // below mu of the Forwarder
	waited          bool          // it has waited
	answered        bool          // its start-up was passed on, and the server has answered
	inTurn          bool          // it holds one of the turns of the Forwarder
}

// readNextPacket begins to read the next packet.
func (c *pendingClient) readNextPacket() { c.start = c.f.readAhead(c.conn, readPacket) }

// hasSpoken reports, without waiting, whether the client has sent something.
func (c *pendingClient) hasSpoken() bool {
	if c.start == nil {
		return false
	}
	select {
	case <-c.start.done:
		return true
	default:
		return false
	}
}

// isEncrypted reports whether it is known that no answer to the client's start-up
// packet will be readable.
func (c *pendingClient) isEncrypted() bool {
	if !c.hasSpoken() {
		return false
	}
	k := packetKind(c.start.b)
	return k == encryptionRequest || k == directTLS
}

// wantsNoSession reports whether the client is known to want something else than a
// session, such as to cancel a query: that can't wait for another master.
func (c *pendingClient) wantsNoSession() bool {
	return c.hasSpoken() && packetKind(c.start.b) == unknownPacket
}

// timeLeft returns how long the client may go on waiting. The time that it took to send
// something doesn't count.
func (c *pendingClient) timeLeft() time.Duration {
	if c.hasSpoken() && !c.spokeBefore {
		c.spokeBefore, c.waitingSince = true, c.start.at
	}
	return c.f.opts.HoldTimeout - time.Since(c.waitingSince)
}

// peekedReader is a reader whose beginning is read ahead, by a goroutine.
type peekedReader struct {
	r    io.Reader
	done chan struct{} // closed when what follows is there
	b    []byte
	err  error
	at   time.Time
}

// readAhead begins to read; closing r ends it.
func (f *Forwarder) readAhead(r io.Reader, read func(io.Reader) ([]byte, error)) *peekedReader {
	a := &peekedReader{r: r, done: make(chan struct{})}
	f.group.Go(func() {
		defer close(a.done)
		a.b, a.err = read(r)
		a.at = time.Now()
	})
	return a
}

// Read reads what was read ahead, and then from the reader itself.
func (a *peekedReader) Read(b []byte) (int, error) {
	<-a.done
	switch {
	case len(a.b) > 0:
		n := copy(b, a.b)
		a.b = a.b[n:]
		return n, nil
	case a.err != nil:
		return 0, a.err
	}
	return a.r.Read(b)
}
