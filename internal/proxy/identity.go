package proxy

import (
	"context"
	"errors"
	"net"
	"sync"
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

	mu   sync.Mutex    // guards next and the callers of each verification
	next *verification // the one that has not begun yet, or nil

	turn        chan struct{} // held during a verification; guards the fields below
	lastErr     error         // of the last completed verification
	askKeeperAt mono.Time
	cooldown    mono.Backoff
}

// A verification serves all calls of verify that were made before it began, and continues as long as one of them waits.
//
// After a stall many calls are waiting, and the oldest is always about to time out. If a verification ended with that
// call, and began again for the next oldest, none would complete while clients arrive faster than the server answers.
type verification struct {
	callers int // those that still wait
	cancel  context.CancelFunc
	done    chan struct{} // closed when err is set
	err     error
}

// verify returns nil if the master had the address at some time after the call began. A connection that was established
// before the call then leads to the master. Concurrent calls share their requests.
func (v *verifier) verify(ctx context.Context) error {
	shared := v.join()
	defer v.leave(shared)

	select {
	case <-shared.done:
		return shared.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// join returns a verification that has not begun yet. The caller must leave it.
func (v *verifier) join() *verification {
	v.mu.Lock()
	defer v.mu.Unlock()

	if v.next == nil {
		ctx, cancel := context.WithCancel(context.Background())
		v.next = &verification{cancel: cancel, done: make(chan struct{})}
		go v.run(ctx, v.next)
	}
	v.next.callers++
	return v.next
}

// leave ends the verification and waits for its goroutine, unless it has other callers.
func (v *verifier) leave(shared *verification) {
	v.mu.Lock()
	shared.callers--
	isLast := shared.callers == 0
	if isLast && v.next == shared {
		v.next = nil
	}
	v.mu.Unlock()

	if isLast {
		shared.cancel()
		<-shared.done
	}
}

// run executes a verification once the previous one has ended.
func (v *verifier) run(ctx context.Context, shared *verification) {
	defer close(shared.done)
	select {
	case v.turn <- struct{}{}:
		defer func() { <-v.turn }()
	case <-ctx.Done():
		shared.err = ctx.Err()
		return
	}

	v.mu.Lock()
	if v.next == shared {
		v.next = nil // a later call may have connected after the server has answered
	}
	v.mu.Unlock()

	shared.err = v.identify(ctx)
}

// identify asks the master's keeper, and probes the server unless the keeper confirms it.
func (v *verifier) identify(ctx context.Context) error {
	var err error
	if !v.keeperConfirms(ctx) {
		dial := func(ctx context.Context) (net.Conn, error) { return v.dial(ctx, v.address) }
		err = pgwire.VerifyIdentity(ctx, dial, v.db)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if errors.Is(err, postgresql.ErrOtherServer) && !errors.Is(v.lastErr, postgresql.ErrOtherServer) {
		v.log.Error("clients can't be forwarded: another server than the master has its address",
			zap.String("address", v.address))
	}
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
