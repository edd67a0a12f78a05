package world

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"stolon/tests/sim/rng"
)

// A Link connects two nodes. The nodes are the store, each process and client by its name, and
// each instance by its Host.Node.
type Link [2]string

// NewLink returns the link between two nodes, which has no direction.
func NewLink(a, b string) Link { return Link{min(a, b), max(a, b)} }

// Network simulates TCP between nodes, with latency and faults.
type Network struct {
	w *World

	mu sync.Mutex
	// These count the faults of each link, because faults overlap.
	partitioned map[Link]int
	rejected    map[Link]int
	changed     chan struct{} // closed when partitioned changes

	degradation atomic.Pointer[Degradation] // nil if there is none

	listeners map[string]*listener // by address
	conns     map[*conn]struct{}
	connCount int               // including the closed ones
	dialCount map[string]uint64 // by dialer
	addresses map[string]string // the current IP address of each node that has changed it
	moveCount int
}

func newNetwork(w *World) *Network {
	return &Network{
		w:           w,
		partitioned: map[Link]int{},
		rejected:    map[Link]int{},
		changed:     make(chan struct{}),
		listeners:   map[string]*listener{},
		conns:       map[*conn]struct{}{},
		dialCount:   map[string]uint64{},
		addresses:   map[string]string{},
	}
}

// Partition drops all packets on the links until heal is called.
func (n *Network) Partition(links ...Link) (heal func()) {
	undo := n.addFault("partition", n.partitioned, links)
	n.notifyChange()
	return func() {
		undo()
		n.notifyChange()
	}
}

// Reject refuses new connections on the links until heal is called. Open ones keep working.
func (n *Network) Reject(links ...Link) (heal func()) { return n.addFault("reject", n.rejected, links) }

func (n *Network) addFault(name string, counts map[Link]int, links []Link) (undo func()) {
	add := func(delta int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, link := range links {
			counts[link] += delta
		}
	}

	n.w.Trace.Printf("fault: %s %v", name, links)
	add(1)
	return func() {
		n.w.Trace.Printf("undo: %s %v", name, links)
		add(-1)
	}
}

// Sessions returns how many connections the instance of a host has from proxies.
func (n *Network) Sessions(h *Host) int { return len(n.sessions(h)) }

// ResetSessions resets those connections.
func (n *Network) ResetSessions(h *Host) { reset(n.sessions(h)) }

// Reset resets the connections on the links.
func (n *Network) Reset(links ...Link) {
	n.mu.Lock()
	conns := n.findConns(func(c *conn) bool { return slices.Contains(links, NewLink(c.node, c.peer)) })
	n.mu.Unlock()
	reset(conns)
}

func reset(conns []*conn) {
	for _, c := range conns {
		_ = c.SetLinger(0)
		_ = c.Close()
	}
}

func (n *Network) sessions(h *Host) []*conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.findConns(func(c *conn) bool { return c.node == h.Node && strings.HasPrefix(c.peer, string(Proxy)) })
}

func (n *Network) reachable(a, b string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.partitioned[NewLink(a, b)] == 0
}

// changes returns a channel that is closed when a partition begins or ends.
func (n *Network) changes() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

func (n *Network) notifyChange() {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.changed)
	n.changed = make(chan struct{})
}

// findConns returns the matching connections, oldest first, so that the order is repeatable.
// The caller holds mu.
func (n *Network) findConns(match func(*conn) bool) []*conn {
	var found []*conn
	for c := range n.conns {
		if match(c) {
			found = append(found, c)
		}
	}
	slices.SortFunc(found, func(a, b *conn) int { return a.id - b.id })
	return found
}

// closeSockets does what the kernel does when a process ends.
func (n *Network) closeSockets(p *Process) {
	n.mu.Lock()
	var sockets []io.Closer
	for _, c := range n.findConns(func(c *conn) bool { return c.owner == p }) {
		sockets = append(sockets, c)
	}
	for _, address := range slices.Sorted(maps.Keys(n.listeners)) {
		if l := n.listeners[address]; l.owner == p {
			sockets = append(sockets, l)
		}
	}
	n.mu.Unlock()

	for _, socket := range sockets {
		_ = socket.Close()
	}
}

// DialProxy connects a client to a proxy. Reads on the connection fail after readTimeout, unless it is 0.
func (n *Network) DialProxy(ctx context.Context, client, proxy string, readTimeout time.Duration) (net.Conn, error) {
	c, err := n.dial(ctx, endpoint{node: client}, proxy, net.JoinHostPort(proxy, ProxyPort))
	if err != nil {
		return nil, err
	}
	c.readTimeout = readTimeout
	return c, nil
}

// dial connects to an address on the node peer, which is "" if no node has that address.
func (n *Network) dial(ctx context.Context, from endpoint, peer, address string) (*conn, error) {
	dialer := from.node
	if from.owner != nil {
		dialer = from.owner.ID
	}
	n.mu.Lock()
	n.dialCount[dialer]++
	name := fmt.Sprintf("connection %d of %s", n.dialCount[dialer], dialer)
	n.mu.Unlock()
	r := n.w.RNG(name)

	link := NewLink(from.node, peer)
	if err := n.sendSYN(ctx, link, &r); err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	if peer == "" {
		const arpTimeout = 3 * time.Second
		if err := Sleep(ctx, arpTimeout); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("dial %s: %w", address, syscall.EHOSTUNREACH)
	}

	n.mu.Lock()
	l, rejected := n.listeners[address], n.rejected[link] > 0
	n.mu.Unlock()
	_, port, _ := net.SplitHostPort(address) // callers pass valid addresses
	instance := n.w.Postgres.At(net.JoinHostPort(peer, port))

	switch {
	case rejected:
	case l != nil:
		client, server := n.newConnPair(from, endpoint{node: peer, owner: l.owner}, r)
		if l.enqueue(server) {
			return client, nil
		}
		_ = client.Close()
		_ = server.Close()
	case instance != nil:
		client, server := n.newConnPair(from, endpoint{node: peer}, r)
		instance.Serve(server, name)
		return client, nil
	}
	return nil, fmt.Errorf("dial %s: %w", address, syscall.ECONNREFUSED)
}

// sendSYN waits until the first packet of a connection has crossed the link.
func (n *Network) sendSYN(ctx context.Context, link Link, r *rng.Source) error {
	sent := time.Now()
	latency := r.Duration(200*time.Microsecond, 2*time.Millisecond)
	latency += n.transitTime(link, synRTO, r) + n.transitTime(link, synRTO, r) // and its acknowledgement
	for {
		if err := Sleep(ctx, latency); err != nil {
			return err
		}

		n.mu.Lock()
		changed := n.changed
		partitioned := n.partitioned[link] > 0
		n.mu.Unlock()
		if !partitioned {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
		latency = n.retransmissionDelay(link, sent, synRTO, r)
	}
}
