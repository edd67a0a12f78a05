package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// session is a client with its connection to the master.
type session struct {
	f      *Forwarder
	number uint64 // in the order they came
	target string
	epoch  uint64 // the pair may carry bytes only in this one
	cancel context.CancelFunc

	mu     sync.Mutex
	client net.Conn // nil while the master has not been dialled, or not answered: a cut leaves it alone
	server net.Conn // nil until dialled
	closed bool

	// Only the goroutine of the client uses these.
	serverAccepts bool          // the server was known to accept clients before it was dialled
	answer        *peekedReader // what the server says; nil: nothing was read ahead
}

// serveClient serves one client and returns when its connection has ended.
func (f *Forwarder) serveClient(client net.Conn) {
	if c, ok := client.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); ok {
		// A client that is already gone is found out by reading from it.
		_ = c.SetKeepAliveConfig(f.opts.KeepAlive)
	}
	c := &pendingClient{f: f, conn: client, waitingSince: time.Now()}
	p, why := f.connectClient(c)
	if p == nil {
		c.refuse(why)
		return
	}
	defer f.removeSession(p)
	p.forward(c)
}

// newSession records a session before its master is dialled, so that a cut finds it. It
// returns nil, and why, when no client is forwarded.
func (f *Forwarder) newSession(cancel context.CancelFunc) (p *session, why string) {
	inTime := f.InTime() // and again when it is dialled
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.target == "" || !inTime:
		return nil, noMaster
	case f.state.unavailable != "":
		return nil, f.state.unavailable
	}
	f.last++
	p = &session{f: f, number: f.last, target: f.target, epoch: f.epoch.Load(), cancel: cancel}
	f.sessions[p] = struct{}{}
	return p, ""
}

// removeSession is called once the connection to the master is closed.
func (f *Forwarder) removeSession(p *session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.sessions, p)
}

// join connects the client with the dialled server, unless a cut came first.
func (p *session) join(client, server net.Conn) bool {
	allowed := p.mayForward()
	p.mu.Lock()
	defer p.mu.Unlock()
	// A cut raises the epoch and then waits for the lock. So one that is not
	// seen here closes both.
	if p.closed || !allowed || p.f.epoch.Load() != p.epoch {
		resetConn(server)
		return false
	}
	p.client, p.server = client, server
	return true
}

// mayForward reports whether bytes may flow. It is called between each read and its
// write.
func (p *session) mayForward() bool {
	return p.f.InTime() && p.f.epoch.Load() == p.epoch
}

// detachClient takes the client out of the reach of a cut. It reports false when one
// has closed it already.
func (p *session) detachClient() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	p.client = nil
	return true
}

// closeServer closes the connection to the master alone.
func (p *session) closeServer() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.server.Close()
}

// forward passes bytes both ways until both directions have ended, or one failed.
func (p *session) forward(c *pendingClient) {
	var up, down io.Reader = c.conn, p.server
	if c.start != nil {
		up = c.start
	}
	if p.answer != nil {
		down = p.answer
	}
	p.f.addActive(1)
	ended, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		said := c.answered
		p.forwardOneWay(p.server, up, func() { said = true })
		close(ended)
		if !said {
			// A client that leaves without a word, as many do in a storm, waits for no
			// answer. A server too busy to accept the connection would not end it for
			// minutes.
			p.endInOrder()
		}
	}()
	p.forwardOneWay(p.client, down, func() { p.f.noteByte(p.f.opts.Clock()) })
	p.f.addActive(-1)
	select {
	case <-ended:
	default:
		if p.mayForward() { // the master has ended it: does it live?
			p.f.noteDoubt(p.target)
			p.f.probeUntilClear()
		}
	}
	// The master no longer answers. A client that has not noticed, idle in a pool,
	// must not hold two descriptors for ever.
	timer := time.AfterFunc(halfOpen, p.endInOrder)
	<-done
	timer.Stop()
	p.endInOrder()
}

var buffers = sync.Pool{New: func() any { return new([32 << 10]byte) }}

// forwardOneWay passes bytes from src to dst, and then the end of the stream; it calls
// read after each read that returned some. A failure closes both connections, so that
// the other direction ends too.
//
// It doesn't use io.Copy, which splices inside the runtime, where nothing checks the
// clock between a read and its write.
func (p *session) forwardOneWay(dst net.Conn, src io.Reader, read func()) {
	buf := buffers.Get().(*[32 << 10]byte)
	defer buffers.Put(buf)
	for {
		n, err := src.Read(buf[:])
		if !p.mayForward() {
			p.reset()
			return
		}
		if n > 0 {
			read()
			if _, err := dst.Write(buf[:n]); err != nil {
				p.endInOrder()
				return
			}
		}
		if err != nil {
			if !passEnd(dst, err) {
				p.endInOrder()
			}
			return
		}
	}
}

// passEnd passes the end of one direction on, keeping the other one open: a
// client that has sent all may still wait for its answer. It reports false
// when that is not possible.
func passEnd(dst net.Conn, readErr error) bool {
	c, ok := dst.(interface{ CloseWrite() error })
	return ok && errors.Is(readErr, io.EOF) && c.CloseWrite() == nil
}

// reset closes both connections without sending what is still buffered, and cancels a
// dial that is under way. Both are closed when it returns, whichever goroutine did it.
func (p *session) reset() {
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed && p.client != nil {
		p.f.cutOff.Add(1)
	}
	p.closed = true
	resetConn(p.client)
	resetConn(p.server)
}

// endInOrder closes both connections in order.
func (p *session) endInOrder() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.client.Close()
	p.server.Close()
}

func resetConn(c net.Conn) {
	if c == nil {
		return
	}
	if l, ok := c.(interface{ SetLinger(int) error }); ok {
		// Fails on a connection that is closed already, which is as good.
		_ = l.SetLinger(0)
	}
	c.Close()
}
