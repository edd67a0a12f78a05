package world

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"stolon/internal/postgresql/conf"
	"stolon/tests/sim/rng"
)

var errReadTimeout = errors.New("i/o timeout")

// An endpoint is where one end of a connection is.
type endpoint struct {
	node       string
	owner      *Process // nil for an instance or a client
	toPeerPort bool     // the connection carries no client's data
}

// A segment is data in flight, or the end of a stream.
type segment struct {
	arrival time.Time
	data    []byte
	err     error // io.EOF or a reset
}

// A stream is one direction of a connection.
type stream struct {
	n            *Network
	link         Link
	queue        []segment
	lastArrival  time.Time
	ready        chan struct{} // wakes the reader
	stalled      bool          // a partition has held up the first segment
	readerClosed bool
	rng          rng.Source
}

func (s *stream) notify() {
	select {
	case s.ready <- struct{}{}:
	default:
	}
}

func (s *stream) send(data []byte, err error) {
	arrival := time.Now().Add(s.rng.Duration(100*time.Microsecond, 1500*time.Microsecond))
	arrival = arrival.Add(s.n.transitTime(s.link, minDataRTO, &s.rng))
	if !arrival.After(s.lastArrival) {
		arrival = s.lastArrival.Add(time.Nanosecond)
	}
	s.lastArrival = arrival
	s.queue = append(s.queue, segment{arrival: arrival, data: data, err: err})
	s.notify()
}

// conn is one end of a connection. Network.mu guards it and its streams.
type conn struct {
	endpoint
	n           *Network
	id          int
	peer        string
	in, out     *stream
	readTimeout time.Duration

	closed       bool
	resetOnClose bool
	readErr      error // how the incoming stream has ended
}

func (n *Network) newConnPair(from, to endpoint, r rng.Source) (client, server *conn) {
	link := NewLink(from.node, to.node)
	up := &stream{n: n, link: link, ready: make(chan struct{}, 1), rng: r.Derive("up")}
	down := &stream{n: n, link: link, ready: make(chan struct{}, 1), rng: r.Derive("down")}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.connCount += 2
	client = &conn{endpoint: from, n: n, id: n.connCount, peer: to.node, in: down, out: up}
	server = &conn{endpoint: to, n: n, id: n.connCount + 1, peer: from.node, in: up, out: down}
	n.conns[client] = struct{}{}
	n.conns[server] = struct{}{}
	return client, server
}

func (c *conn) link() Link { return NewLink(c.node, c.peer) }

func (c *conn) partitioned() bool { return c.n.partitioned[c.link()] > 0 }

func (c *conn) Write(b []byte) (int, error) {
	if p := c.owner; p != nil {
		// A proxy's own probe may still arrive at a replaced master. It can't log in, and carries no client's data.
		forwards := p.Kind == Proxy && !c.toPeerPort && !bytes.Contains(b, []byte(conf.Prober))
		if h := c.n.w.Host(c.peer); h != nil && forwards {
			c.n.w.observer.ProxyForwarded(p, h)
		}
		if err := p.Schedule(); err != nil {
			return 0, err
		}
	}

	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	switch {
	case c.closed:
		return 0, net.ErrClosed
	case c.readErr != nil && !errors.Is(c.readErr, io.EOF):
		return 0, c.readErr
	case !c.out.readerClosed:
		c.out.send(bytes.Clone(b), nil)
	case !c.partitioned():
		return 0, syscall.ECONNRESET
	}
	return len(b), nil
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.read(b)
	if c.owner != nil {
		if killed := c.owner.Schedule(); killed != nil {
			return 0, killed
		}
	}
	return n, err
}

func (c *conn) read(b []byte) (int, error) {
	var timeout <-chan time.Time
	if c.readTimeout != 0 {
		timeout = time.After(c.readTimeout)
	}

	for {
		n, wait, err := c.tryRead(b)
		if wait == nil {
			return n, err
		}
		select {
		case <-wait.arrival:
		case <-wait.networkChange:
		case <-c.in.ready:
		case <-timeout:
			return 0, errReadTimeout
		}
	}
}

// readWait is what a reader has to wait for, besides a new segment. Either channel may be nil.
type readWait struct {
	arrival       <-chan time.Time
	networkChange <-chan struct{}
}

// tryRead reads without blocking. If it would block, it returns what to wait for.
func (c *conn) tryRead(b []byte) (int, *readWait, error) {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	switch {
	case c.closed:
		c.in.notify() // for a concurrent reader
		return 0, nil, net.ErrClosed
	case c.readErr != nil:
		return 0, nil, c.readErr
	case len(c.in.queue) == 0:
		return 0, &readWait{}, nil
	}

	head := &c.in.queue[0]
	if c.in.stalled && !c.partitioned() {
		c.in.stalled = false
		head.arrival = time.Now().Add(c.n.retransmissionDelay(c.link(), head.arrival, minDataRTO, &c.in.rng))
	}
	switch left := time.Until(head.arrival); {
	case left > 0:
		return 0, &readWait{arrival: time.After(left)}, nil
	case c.partitioned():
		c.in.stalled = true
		return 0, &readWait{networkChange: c.n.changed}, nil
	case head.err != nil:
		c.readErr = head.err
		return 0, nil, head.err
	}

	n := copy(b, head.data)
	if head.data = head.data[n:]; len(head.data) == 0 {
		c.in.queue = c.in.queue[1:]
	}
	return n, nil, nil
}

func (c *conn) SetLinger(seconds int) error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.owner == nil || !c.owner.Dead() {
		c.resetOnClose = seconds == 0
	}
	return nil
}

func (c *conn) CloseWrite() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.out.send(nil, io.EOF)
	return nil
}

func (c *conn) Close() error {
	c.n.mu.Lock()
	defer c.n.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	c.in.readerClosed = true
	c.in.notify()
	delete(c.n.conns, c)

	if !c.resetOnClose {
		c.out.send(nil, io.EOF)
		return nil
	}
	if c.partitioned() {
		c.out.queue = nil // it never left this host
	}
	c.out.send(nil, syscall.ECONNRESET)
	return nil
}

func (c *conn) LocalAddr() net.Addr              { return addr(c.node) }
func (c *conn) RemoteAddr() net.Addr             { return addr(c.peer) }
func (c *conn) SetDeadline(time.Time) error      { return nil }
func (c *conn) SetReadDeadline(time.Time) error  { return nil }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

type addr string

func (a addr) Network() string { return "sim" }
func (a addr) String() string  { return string(a) }

type listener struct {
	n       *Network
	owner   *Process
	address string
	backlog chan *conn
	closed  chan struct{}
	once    sync.Once
}

func (n *Network) listen(owner *Process, address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[address] != nil {
		return nil, fmt.Errorf("listen %s: %w", address, syscall.EADDRINUSE)
	}

	l := &listener{n: n, owner: owner, address: address, backlog: make(chan *conn, 64), closed: make(chan struct{})}
	n.listeners[address] = l
	return l, nil
}

// enqueue adds a connection to the backlog. It fails if that is full or the listener is closed.
func (l *listener) enqueue(c *conn) bool {
	if l.isClosed() {
		return false
	}
	select {
	case l.backlog <- c:
		return true
	default:
		return false
	}
}

func (l *listener) isClosed() bool {
	select {
	case <-l.closed:
		return true
	default:
		return false
	}
}

func (l *listener) Accept() (net.Conn, error) {
	var c *conn
	select {
	case c = <-l.backlog:
	case <-l.closed:
	}
	if l.owner.Schedule() == nil && !l.isClosed() {
		return c, nil
	}

	if c != nil {
		_ = c.Close()
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.once.Do(func() {
		l.n.mu.Lock()
		delete(l.n.listeners, l.address)
		l.n.mu.Unlock()
		close(l.closed)

		for {
			select {
			case c := <-l.backlog:
				_ = c.Close()
			default:
				return
			}
		}
	})
	return nil
}

func (l *listener) Addr() net.Addr { return addr(l.address) }
