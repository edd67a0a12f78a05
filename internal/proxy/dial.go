package proxy

import (
	"context"
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// reserved are the descriptors that clients don't get: for the store, checks of
// the master, metrics and lifelines, and for telling clients that there are too
// many of them.
const reserved = 128

// maxClients returns how many clients the limit of open files allows. Each needs a
// second descriptor for its connection to the master.
func maxClients() int {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil || limit.Cur > 1<<30 {
		return 0
	}
	return max(1, (int(limit.Cur)-min(reserved, int(limit.Cur)/2))/2)
}

var errOwnAddress = errors.New("the master's address is this proxy's own; see --pg-advertise-address and --pg-advertise-port of its keeper")

// dialMaster dials the master, and refuses to connect clients to this proxy itself.
func (p *Proxy) dialMaster(ctx context.Context, address string) (net.Conn, error) {
	conn, err := p.opts.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if own := p.listening.Load(); own != nil && endsAt(conn, *own) {
		conn.Close()
		p.ownAddress.Do(func() { p.log.Error("clients can't be forwarded: " + errOwnAddress.Error()) })
		return nil, errOwnAddress
	}
	return conn, nil
}

// endsAt reports whether the connection is to the address on which this process itself
// listens.
func endsAt(conn net.Conn, own net.Addr) bool {
	to, ok1 := conn.RemoteAddr().(*net.TCPAddr)
	from, ok2 := conn.LocalAddr().(*net.TCPAddr)
	at, ok3 := own.(*net.TCPAddr)
	if !ok1 || !ok2 || !ok3 || to.Port != at.Port {
		return false
	}
	// A connection to an address of the same machine comes from that address.
	return to.IP.Equal(at.IP) || at.IP.IsUnspecified() && to.IP.Equal(from.IP)
}
