package proxy

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/proxy/routing"
)

// grantTimeout bounds a request for grants. A later response would leave little of the lease.
const grantTimeout = 2 * time.Second

// grantRequester renews the lease by the grants of all keepers (protocol.md L3).
type grantRequester struct {
	router     *router
	checks     *checkSchedule
	lastProbe  func() (cluster.Probe, mono.Time)
	serviceEnd *serviceEndTracker
	dialPeer   peer.DialFunc
	clock      mono.Clock
	log        *zap.Logger
}

// run requests grants until ctx ends. Requests overlap, so that a lost request doesn't delay the next.
func (g *grantRequester) run(ctx context.Context) {
	peers := peerClients{dial: g.dialPeer}
	defer peers.connect(nil)
	var requests sync.WaitGroup
	defer requests.Wait()

	for {
		probe, _ := g.lastProbe()
		request, ok, interval := g.router.beginRequest(probe)
		if ok {
			clients := peers.connect(request.Grantors)
			requests.Go(func() { g.completeRequest(ctx, request, g.collectGrants(ctx, request, clients)) })
		}
		if !g.router.grantsDue.Wait(ctx, interval, nil) {
			return
		}
	}
}

// collectGrants sends the request to the client of each of its grantors, and returns the keepers that
// have not granted it.
func (g *grantRequester) collectGrants(
	ctx context.Context, request routing.Request, clients []*peer.Client,
) (withheld []string) {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()

	sent := g.clock()
	errs := make([]error, len(clients))
	var calls sync.WaitGroup
	for i, client := range clients {
		calls.Go(func() {
			response, err := client.RequestGrant(ctx, request.GrantRequest)
			if err == nil && !response.Granted {
				err = errors.New("refused: " + response.WhyWithheld)
			}
			if err == nil && request.Grantors[i].DB == request.Master {
				g.serviceEnd.record(request.Master, sent, response)
			}
			errs[i] = err
		})
	}
	calls.Wait()

	for i, grantor := range request.Grantors {
		if errs[i] != nil {
			withheld = append(withheld, grantor.Keeper)
			g.log.Debug("no grant", zap.String("keeper", grantor.Keeper), zap.Error(errs[i]))
		}
	}
	slices.Sort(withheld)
	return withheld
}

// completeRequest renews the lease, unless a keeper has withheld its grant.
func (g *grantRequester) completeRequest(ctx context.Context, request routing.Request, withheld []string) {
	if ctx.Err() != nil {
		return
	}
	g.router.completeRequest(ctx, request, withheld)
	g.checks.wake.Notify() // the lease's mode may have changed, which makes a check due earlier
}

// peerClients keeps a client for each keeper process.
type peerClients struct {
	dial    peer.DialFunc
	clients map[cluster.Peer]*peer.Client
}

// connect returns the clients of the grantors, in their order, and closes all other clients.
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
