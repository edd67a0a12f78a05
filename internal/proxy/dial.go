package proxy

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"go.uber.org/zap"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwire"
)

var errOwnAddress = errors.New("the master's address is this proxy's own; " +
	"see --pg-advertise-address and --pg-advertise-port of its keeper")

// masterDialer dials the master, and prevents a forwarding loop. It is safe for concurrent use.
type masterDialer struct {
	dial     func(ctx context.Context, address string) (net.Conn, error)
	listener *listener
	log      *zap.Logger
	logOnce  sync.Once
	verifier atomic.Pointer[verifier] // nil if there is no master, or if its keeper is of 0.17
}

// DialForClient is Dial, but fails for the master's address unless the master has it.
func (d *masterDialer) DialForClient(ctx context.Context, address string) (net.Conn, error) {
	v := d.verifier.Load()
	conn, err := d.Dial(ctx, address)
	if err != nil || v == nil || v.address != address {
		return conn, err
	}
	if err := v.verify(ctx); err != nil {
		_ = conn.Close()
		if errors.Is(err, postgresql.ErrOtherServer) || errors.Is(err, pgwire.ErrNotAccepting) {
			err = errors.Join(err, syscall.ECONNREFUSED) // for the relay the master is down
		}
		return nil, err
	}
	return conn, nil
}

// Dial returns errOwnAddress if address is that of this proxy.
func (d *masterDialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := d.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if own := d.listener.addr.Load(); own != nil && isConnectedTo(conn, *own) {
		_ = conn.Close()
		d.logOnce.Do(func() { d.log.Error("clients can't be forwarded: " + errOwnAddress.Error()) })
		return nil, errOwnAddress
	}
	return conn, nil
}

// isConnectedTo reports whether the remote end of conn is a listener of this machine with the given address.
func isConnectedTo(conn net.Conn, listenAddr net.Addr) bool {
	remote, _ := conn.RemoteAddr().(*net.TCPAddr)
	local, _ := conn.LocalAddr().(*net.TCPAddr)
	own, _ := listenAddr.(*net.TCPAddr)
	if remote == nil || local == nil || own == nil {
		return false
	}

	// A connection to one of this machine's addresses has that same address as its source.
	sameHost := remote.IP.Equal(own.IP) || (own.IP.IsUnspecified() && remote.IP.Equal(local.IP))
	return sameHost && remote.Port == own.Port
}

// dialTCP is the default of Options.Dial. Multipath TCP is disabled as in listenTCP.
func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	var dialer net.Dialer
	dialer.SetMultipathTCP(false)
	return dialer.DialContext(ctx, "tcp", address)
}
