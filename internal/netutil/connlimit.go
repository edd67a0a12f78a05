// Package netutil limits the connections to a port that anybody can reach (ConnLimiter), and opens TCP
// connections for callers that take a refused connection as evidence of a failure (Dial).
package netutil

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// ConnLimiter tracks the open connections of one listener. It is safe for concurrent use.
//
// It evicts an old connection instead of refusing the new one, so that a client that opens many
// connections can't lock the others out.
type ConnLimiter struct {
	limit int
	evict func(net.Conn)

	mu   sync.Mutex
	open []limitedConn // oldest first
}

type limitedConn struct {
	conn net.Conn
	peer netip.Addr
	busy bool
}

// NewConnLimiter allows at most limit connections. evict must close the connection without blocking.
func NewConnLimiter(limit int, evict func(net.Conn)) *ConnLimiter {
	return &ConnLimiter{limit: limit, evict: evict}
}

// Add tracks a new connection, which starts as idle. At the limit it first evicts the oldest idle
// connection of the IP address that has the most connections. Busy connections are evicted only if none is idle.
func (l *ConnLimiter) Add(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.open) >= l.limit {
		i := l.victim()
		l.evict(l.open[i].conn)
		l.open = slices.Delete(l.open, i, i+1)
	}
	l.open = append(l.open, limitedConn{conn: conn, peer: peerAddress(conn)})
}

// SetBusy records whether a request is in progress on conn. It ignores an evicted connection.
func (l *ConnLimiter) SetBusy(conn net.Conn, busy bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if i := slices.IndexFunc(l.open, func(e limitedConn) bool { return e.conn == conn }); i >= 0 {
		l.open[i].busy = busy
	}
}

// Remove stops tracking conn. It ignores an evicted connection.
func (l *ConnLimiter) Remove(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.open = slices.DeleteFunc(l.open, func(e limitedConn) bool { return e.conn == conn })
}

// victim returns the index of the connection to evict.
func (l *ConnLimiter) victim() int {
	idle := map[netip.Addr]int{}
	var topPeer netip.Addr
	for _, e := range l.open {
		if e.busy {
			continue
		}
		idle[e.peer]++
		if idle[e.peer] > idle[topPeer] {
			topPeer = e.peer
		}
	}
	return max(0, slices.IndexFunc(l.open, func(e limitedConn) bool { return !e.busy && e.peer == topPeer }))
}

// peerAddress returns the IP address of the remote end, or the zero value if it has none.
func peerAddress(conn net.Conn) netip.Addr {
	remote, err := netip.ParseAddrPort(conn.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	return remote.Addr().Unmap()
}
