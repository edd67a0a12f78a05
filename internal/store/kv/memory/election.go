package memory

import (
	"context"
	"fmt"
	"time"

	"stolon/internal/store/kv"
)

// Campaign implements kv.Backend, as etcd does.
func (c *Client) Campaign(ctx context.Context, prefix, uid string, ttl time.Duration) (kv.Candidacy, error) {
	l, err := c.newLease(ctx, ttl)
	if err != nil {
		return nil, fmt.Errorf("enter the election: %w", err)
	}
	key := fmt.Sprintf("%s/%016x", prefix, l.id)
	return kv.EnterQueue(ctx, c, &c.background, kv.Op{Key: key, Value: []byte(uid), Lease: l})
}

// Leader implements kv.Backend.
func (c *Client) Leader(ctx context.Context, prefix string) (string, error) {
	snap, err := c.List(ctx, prefix+"/")
	if err != nil {
		return "", fmt.Errorf("read the leader: %w", err)
	}

	// The oldest key with a lease wins, or else the oldest key.
	var leader kv.Pair
	for _, pair := range snap.Pairs {
		precedes := pair.Revision < leader.Revision
		if pair.Leased != leader.Leased {
			precedes = pair.Leased
		}
		if leader.Key == "" || precedes {
			leader = pair
		}
	}
	return string(leader.Value), nil
}

// Depose implements kv.Backend, as etcd does.
func (c *Client) Depose(ctx context.Context, prefix, uid string) error {
	return kv.DeposeFromQueue(ctx, c, prefix, uid, func(id int64) kv.Lease { return &clientLease{c: c, id: id} })
}
