package relay

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// AccessPolicy says which clients are admitted. The zero value admits all.
type AccessPolicy struct {
	Networks     []netip.Prefix // none means all
	MaxClients   int            // 0 for no limit
	MaxPerSource int            // for each IP address; 0 for no limit
}

// Allows reports whether source is in one of the networks.
func (p AccessPolicy) Allows(source netip.Addr) bool {
	return len(p.Networks) == 0 || slices.ContainsFunc(p.Networks, func(n netip.Prefix) bool { return n.Contains(source) })
}

// AccessVerdict is the result of Admit.
type AccessVerdict int

// The verdicts.
const (
	Admitted   AccessVerdict = iota
	NotAllowed               // its address is in none of the networks
	SourceFull               // its address has MaxPerSource connections
	ProxyFull                // there are MaxClients connections
)

// Counter counts connections by their source. The zero value is ready to use, also concurrently.
type Counter struct {
	mu       sync.Mutex
	bySource map[netip.Addr]int
}

// Add counts a connection, unless its source already has limit connections. A limit of 0 means no limit.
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

// AccessController counts the admitted clients. It is safe for concurrent use.
type AccessController struct {
	policy AccessPolicy

	mu       sync.Mutex
	total    int // the sum of the counts in bySource
	bySource Counter
}

// NewAccessController returns an AccessController without clients.
func NewAccessController(p AccessPolicy) *AccessController {
	return &AccessController{policy: p}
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

// Admit decides on a new client. If the verdict is Admitted, the caller must call Release when the client has gone.
func (c *AccessController) Admit(source netip.Addr) AccessVerdict {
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
func (c *AccessController) Release(source netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.total--
	c.bySource.Remove(source)
}

// Clients returns the number of admitted clients.
func (c *AccessController) Clients() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total
}
