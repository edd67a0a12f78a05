package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwire"
)

var errOwnAddress = errors.New("the master's address is this proxy's own; " +
	"see --pg-advertise-address and --pg-advertise-port of its keeper")

// masterDialer opens all connections to PostgreSQL. It verifies the master for each client (protocol.md P12), and
// prevents a forwarding loop. It is safe for concurrent use.
type masterDialer struct {
	dial       dialFunc
	dialPeer   peer.DialFunc
	ownAddress *atomic.Pointer[net.Addr] // the address of the proxy's port; nil until that is first opened
	clock      mono.Clock
	log        *zap.Logger

	logOnce  sync.Once
	verifier atomic.Pointer[verifier]    // nil if there is no master, or if its keeper runs 0.17
	source   atomic.Pointer[net.TCPAddr] // the local address of the last connection
}

// expect makes DialForClient verify that connections to the master's address reach that master, which is a DB of cd.
// The zero server ends the verification. Calls must not overlap.
func (d *masterDialer) expect(master server, cd *cluster.ClusterData) {
	current := d.verifier.Load()
	if current != nil && current.server == master {
		return
	}

	var next *verifier
	if master.address != "" && !master.keeper.IsZero() {
		next = &verifier{
			server:   master,
			dial:     d.Dial,
			client:   peer.NewClient(d.dialPeer, master.keeperAtSameIP()),
			clock:    d.clock,
			log:      d.log.With(zap.String("keeper", cd.KeeperOf(master.db))),
			turn:     make(chan struct{}, 1),
			cooldown: mono.Backoff{Min: minCooldown, Max: maxCooldown},
		}
	}
	d.verifier.Store(next)
	if current != nil {
		current.client.Close()
	}
}

// DialForClient is like Dial. For the master's address, it also fails unless the server there is the master.
func (d *masterDialer) DialForClient(ctx context.Context, address string) (net.Conn, error) {
	v := d.verifier.Load()
	conn, err := d.Dial(ctx, address)
	if err != nil || v == nil || v.address != address {
		return conn, err
	}
	if err := v.verify(ctx); err != nil {
		_ = conn.Close()
		if errors.Is(err, postgresql.ErrOtherServer) || errors.Is(err, pgwire.ErrNotAccepting) {
			err = fmt.Errorf("%w, which counts as %w", err, syscall.ECONNREFUSED) // the relay treats the master as down
		}
		return nil, fmt.Errorf("identify the server: %w", err)
	}
	return conn, nil
}

// Source returns cluster.ProxyInfo.Source.
func (d *masterDialer) Source() string {
	if local := d.source.Load(); local != nil {
		return local.IP.String()
	}
	return ""
}

// Dial connects to a server. It returns errOwnAddress if the address is that of this proxy.
func (d *masterDialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := d.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if own := d.ownAddress.Load(); own != nil && isConnectedTo(conn, *own) {
		_ = conn.Close()
		d.logOnce.Do(func() { d.log.Error("clients can't be forwarded: " + errOwnAddress.Error()) })
		return nil, errOwnAddress
	}
	if local, isTCP := conn.LocalAddr().(*net.TCPAddr); isTCP {
		d.source.Store(local)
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
