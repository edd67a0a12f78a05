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

// keeperAtSameIP returns the keeper's peer port at the server's IP address, to which the keeper's host name may no
// longer resolve.
func (s server) keeperAtSameIP() cluster.Peer {
	ip, _, _ := net.SplitHostPort(s.address)
	_, port, _ := net.SplitHostPort(s.keeper.Address) // an invalid address fails when it is dialed
	return cluster.Peer{Address: net.JoinHostPort(ip, port), Fingerprint: s.keeper.Fingerprint}
}

// verifier checks that the server at the master's address is the master (protocol.md P12). It can't use the
// prober's latest result, because another server may have taken the address since. It is safe for concurrent use.
type verifier struct {
	server
	dial   dialFunc
	client *peer.Client
	clock  mono.Clock
	log    *zap.Logger

	started atomic.Uint64 // the number of verifications that have begun
	turn    chan struct{} // held during a verification; guards the fields below

	last        uint64 // the number of the last completed verification
	lastErr     error
	askKeeperAt mono.Time
	cooldown    mono.Backoff
}

// verify returns nil if the master had the address at some time after the call began. A connection that was established
// before the call then leads to the master. Concurrent calls share their requests.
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
		dial := func(ctx context.Context) (net.Conn, error) { return v.dial(ctx, v.address) }
		err = pgwire.VerifyIdentity(ctx, dial, v.db)
	}
	if ctx.Err() != nil {
		return ctx.Err() // the result is not recorded, because the waiting calls may have more time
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

	// The keeper grants no request without a cluster UID, but its refusal says which DB it runs.
	response, err := v.client.RequestGrant(requestCtx, cluster.GrantRequest{Master: v.db})
	if err != nil {
		if ctx.Err() == nil {
			v.askKeeperAt = v.clock().Add(v.cooldown.Next())
		}
		return false
	}
	v.cooldown.Reset()
	return response.RunsMaster
}
