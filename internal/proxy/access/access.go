// Package access decides which clients a proxy admits: by their address, and by the number of connections.
package access

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// Policy says which clients are admitted. The zero value admits all.
type Policy struct {
	Networks     []netip.Prefix // none means all
	MaxClients   int            // 0 for no limit
	MaxPerSource int            // for each IP address; 0 for no limit
}

// Allows reports whether source is in one of the networks.
func (p Policy) Allows(source netip.Addr) bool {
	return len(p.Networks) == 0 || slices.ContainsFunc(p.Networks, func(n netip.Prefix) bool { return n.Contains(source) })
}

// Verdict is the result of Admit.
type Verdict int

// The verdicts.
const (
	Admitted   Verdict = iota
	NotAllowed         // its address is in none of the networks
	SourceFull         // its address has MaxPerSource connections
	ProxyFull          // there are MaxClients connections
)

// Counter counts connections by their source. The zero value is ready to use, also concurrently.
type Counter struct {
	mu       sync.Mutex
	bySource map[netip.Addr]int
}

// Add counts a connection, unless its source has limit already. A limit of 0 means none.
func (c *Counter) Add(source netip.Addr, limit int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if limit > 0 && c.bySource[source] >= limit {
		return false
	}
	if c.bySource == nil {
		c.bySource = map[netip.Addr]int{}
	}
	c.bySource[source]++
	return true
}

// Remove undoes a successful Add.
func (c *Counter) Remove(source netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.bySource[source]--
	if c.bySource[source] == 0 {
		delete(c.bySource, source)
	}
}

// Controller counts the admitted clients. It is safe for concurrent use.
type Controller struct {
	policy Policy

	mu       sync.Mutex
	total    int
	bySource Counter
}

// NewController returns a Controller without clients.
func NewController(p Policy) *Controller {
	return &Controller{policy: p}
}

// Source returns the IP address of the remote end of conn, or the zero value if it has none. The IPv4
// clients of an IPv6 socket have their IPv4 address.
func Source(conn net.Conn) netip.Addr {
	remote, ok := conn.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	return remote.AddrPort().Addr().Unmap().WithZone("")
}

// Admit decides on a new client. If it is Admitted, the caller must call Release when it has gone.
func (c *Controller) Admit(source netip.Addr) Verdict {
	p := c.policy
	if !p.Allows(source) {
		return NotAllowed
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.bySource.Add(source, p.MaxPerSource) {
		return SourceFull
	}
	if p.MaxClients > 0 && c.total >= p.MaxClients {
		c.bySource.Remove(source)
		return ProxyFull
	}
	c.total++
	return Admitted
}

// Release frees the slot of an admitted client.
func (c *Controller) Release(source netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.total--
	c.bySource.Remove(source)
}

// Clients returns the number of admitted clients.
func (c *Controller) Clients() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total
}
