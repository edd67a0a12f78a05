package proxy

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/peer"
	"stolon/internal/proxy/routing"
)

// grantTimeout bounds a request for grants. A later response would leave little of the lease.
const grantTimeout = 2 * time.Second

// requestGrants renews the lease by the grants of all keepers, until ctx ends (protocol.md L3).
// Requests overlap, so that a lost one doesn't delay the next.
func (p *Proxy) requestGrants(ctx context.Context) {
	peers := peerClients{dial: p.opts.DialPeer}
	defer peers.connect(nil)
	var requests sync.WaitGroup
	defer requests.Wait()

	for {
		p.mu.Lock()
		now := p.opts.Clock()
		request, ok := p.lease.BeginRequest(now)
		admitted := p.probe.DB == request.Master && p.probe.Result == cluster.ProbeAdmitted
		hasLease := now < p.lease.Permission(now).Expiry
		request.Serving = admitted && hasLease // protocol.md F1
		interval := p.lease.RequestInterval()
		p.mu.Unlock()

		if ok {
			clients := peers.connect(request.Grantors)
			requests.Go(func() { p.completeRequest(ctx, request, p.collectGrants(ctx, request, clients)) })
		}
		if !p.requestDue.Wait(ctx, interval, nil) {
			return
		}
	}
}

// collectGrants sends the request to the client of each of its grantors, and returns the keepers that
// have not granted it.
func (p *Proxy) collectGrants(
	ctx context.Context, request routing.Request, clients []*peer.Client,
) (withheld []string) {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()

	errs := make([]error, len(clients))
	var calls sync.WaitGroup
	for i, client := range clients {
		calls.Go(func() {
			response, err := client.RequestGrant(ctx, request.GrantRequest)
			if err == nil && !response.Granted {
				err = errors.New("refused: " + response.Refusal)
			}
			errs[i] = err
		})
	}
	calls.Wait()

	for i, g := range request.Grantors {
		if errs[i] != nil {
			withheld = append(withheld, g.Keeper)
			p.log.Debug("no grant", zap.String("keeper", g.Keeper), zap.Error(errs[i]))
		}
	}
	slices.Sort(withheld)
	return withheld
}

func (p *Proxy) completeRequest(ctx context.Context, request routing.Request, withheld []string) {
	if ctx.Err() != nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()

	p.lease.CompleteRequest(request, withheld)
	p.enforce(ctx)
	p.checker.wake.Notify() // the mode may have changed
}

// peerClients keeps a client for each keeper process.
type peerClients struct {
	dial    peer.DialFunc
	clients map[cluster.Peer]*peer.Client
}

// connect returns the clients of the grantors, in their order, and closes all others.
func (c *peerClients) connect(grantors []routing.Grantor) []*peer.Client {
	previous := c.clients
	c.clients = make(map[cluster.Peer]*peer.Client, len(grantors))

	var clients []*peer.Client
	for _, g := range grantors {
		client := previous[g.Peer]
		if client == nil {
			client = peer.NewClient(c.dial, g.Peer)
		}
		delete(previous, g.Peer)
		c.clients[g.Peer] = client
		clients = append(clients, client)
	}

	for _, client := range previous {
		client.Close()
	}
	return clients
}
