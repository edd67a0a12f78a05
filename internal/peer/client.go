package peer

import (
	"context"
	"fmt"
	"net"
	"sync"

	"stolon/internal/cluster"
)

// DialFunc connects to a peer port. It fails unless the server proves that it has the peer's
// fingerprint (protocol.md L4).
type DialFunc func(ctx context.Context, p cluster.Peer) (net.Conn, error)

// Client requests grants from one keeper process. It is safe for concurrent use, and has no goroutine.
type Client struct {
	dial DialFunc
	peer cluster.Peer

	mu     sync.Mutex
	idle   *stream // nil if there is none
	closed bool
}

// NewClient returns a Client that connects when it is first used.
func NewClient(dial DialFunc, p cluster.Peer) *Client { return &Client{dial: dial, peer: p} }

// RequestGrant sends the request with the peer's token. It returns the keeper's response, or an error if there is none
// before ctx ends.
//
// It uses the connection of an earlier call. If that connection is broken, or another call still waits on it,
// RequestGrant opens a new connection, so that a late response or TCP's backoff doesn't delay further requests.
func (c *Client) RequestGrant(ctx context.Context, request cluster.GrantRequest) (cluster.GrantResponse, error) {
	request.Token = c.peer.Token
	if s := c.swapIdle(nil); s != nil {
		response, err := c.exchange(ctx, s, request)
		if err == nil || ctx.Err() != nil {
			return response, err
		}
	}

	conn, err := c.dial(ctx, c.peer)
	if err != nil {
		return cluster.GrantResponse{}, fmt.Errorf("connect to peer port %s: %w", c.peer.Address, err)
	}
	return c.exchange(ctx, newStream(conn), request)
}

// exchange sends one request on s and reads the response. It then keeps s for the next call, or closes it.
func (c *Client) exchange(ctx context.Context, s *stream, request cluster.GrantRequest) (cluster.GrantResponse, error) {
	stop := context.AfterFunc(ctx, s.close)
	var response cluster.GrantResponse
	err := s.send(request)
	if err == nil {
		err = s.receive(&response)
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		s.close()
		return cluster.GrantResponse{}, fmt.Errorf("request grant from %s: %w", c.peer.Address, err)
	}

	if surplus := c.swapIdle(s); surplus != nil {
		surplus.close()
	}
	return response, nil
}

// swapIdle keeps s for the next call, and returns the connection that is not kept, or nil.
func (c *Client) swapIdle(s *stream) *stream {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed && s != nil {
		return s
	}
	previous := c.idle
	c.idle = s
	return previous
}

// Close closes the idle connection. Calls in progress close their connections when they return.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()

	if s := c.swapIdle(nil); s != nil {
		s.close()
	}
}
