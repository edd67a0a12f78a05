package proxy

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwire"
)

const (
	// confirmTimeout is how long a client waits for the master's keeper to confirm the server.
	confirmTimeout = 500 * time.Millisecond
	// minCooldown and maxCooldown bound how long a keeper that didn't answer isn't asked again. A firewall
	// may drop every request.
	minCooldown = 5 * time.Second
	maxCooldown = 10 * time.Minute
)

// dialFunc is the type of Options.Dial.
type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

// server is where the proxy expects a DB.
type server struct {
	db      string
	address string       // ip:port
	keeper  cluster.Peer // zero for a keeper of 0.17
}

// keeperAtSameIP returns the keeper's peer port at the server's IP address, even if its name has another one by now.
func (s server) keeperAtSameIP() cluster.Peer {
	ip, _, _ := net.SplitHostPort(s.address)
	_, port, _ := net.SplitHostPort(s.keeper.Address) // the dial fails if it is invalid
	return cluster.Peer{Address: net.JoinHostPort(ip, port), Fingerprint: s.keeper.Fingerprint}
}

// verifier checks that the server at the master's address is the master (protocol.md P12). It is
// safe for concurrent use.
type verifier struct {
	server
	dial   dialFunc
	client *peer.Client
	clock  mono.Clock
	log    *zap.Logger

	started atomic.Uint64 // the number of verifications
	turn    chan struct{} // held during one; guards the fields below

	last        uint64 // the number of the last one that was completed
	lastErr     error
	askKeeperAt mono.Time
	cooldown    mono.Backoff
}

// expectServer makes the dialer verify the connections to the master. The caller holds mu.
func (p *Proxy) expectServer(s server) {
	current := p.dialer.verifier.Load()
	if current != nil && current.server == s {
		return
	}

	var next *verifier
	if s.address != "" && !s.keeper.IsZero() {
		next = &verifier{
			server:   s,
			dial:     p.dialer.Dial,
			client:   peer.NewClient(p.opts.DialPeer, s.keeperAtSameIP()),
			clock:    p.opts.Clock,
			log:      p.log.With(zap.String("keeper", p.applied.data.KeeperOf(s.db))),
			turn:     make(chan struct{}, 1),
			cooldown: mono.Backoff{Min: minCooldown, Max: maxCooldown},
		}
	}
	p.dialer.verifier.Store(next)
	if current != nil {
		current.client.Close()
	}
}

// verify returns nil if the master had the address at some time after the call. So a connection that
// was established before it leads to the master. Concurrent calls share their requests.
func (v *verifier) verify(ctx context.Context) error {
	startedBefore := v.started.Load()
	select {
	case v.turn <- struct{}{}:
		defer func() { <-v.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if v.last > startedBefore {
		return v.lastErr
	}

	number := v.started.Add(1)
	var err error
	if !v.keeperConfirms(ctx) {
		err = identify(ctx, v.dial, v.address, v.db)
	}
	if ctx.Err() != nil {
		return ctx.Err() // the others may have more time
	}

	if errors.Is(err, postgresql.ErrOtherServer) && !errors.Is(v.lastErr, postgresql.ErrOtherServer) {
		v.log.Error("clients can't be forwarded: another server than the master has its address",
			zap.String("address", v.address))
	}
	v.last = number
	v.lastErr = err
	return err
}

// keeperConfirms reports whether the master's keeper answers that it runs the DB.
func (v *verifier) keeperConfirms(ctx context.Context) bool {
	if v.clock() < v.askKeeperAt {
		return false
	}
	requestCtx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	response, err := v.client.RequestGrant(requestCtx, cluster.GrantRequest{Master: v.db}) // it is refused
	if err != nil {
		if ctx.Err() == nil {
			v.askKeeperAt = v.clock().Add(v.cooldown.Next())
		}
		return false
	}
	v.cooldown.Reset()
	return response.RunsMaster
}

// identify is pgwire.VerifyIdentity for the server at address.
func identify(ctx context.Context, dial dialFunc, address, db string) error {
	return pgwire.VerifyIdentity(ctx, func(ctx context.Context) (net.Conn, error) { return dial(ctx, address) }, db)
}
