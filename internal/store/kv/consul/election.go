package consul

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/consul/api"

	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// candidate implements Consul's lock recipe, which 0.17 uses: the session that holds the key at the prefix leads. The
// library's implementation isn't used because it renews the session in the background, even for a leader that is stuck.
type candidate struct {
	b       *Backend
	key     string
	uid     string
	lease   *lease
	session *kv.Session
	elected chan struct{}
	stop    context.CancelFunc
	done    chan struct{}
}

// Campaign implements kv.Backend. A candidate that enters while there is no leader
// is elected at once; waiting candidates are elected in no particular order.
func (b *Backend) Campaign(ctx context.Context, prefix, uid string, ttl time.Duration) (kv.Candidacy, error) {
	// This session has the health check of the agent's node. That detects a lost machine sooner than the TTL, and deposing
	// a leader by mistake is harmless.
	l, err := b.newSession(ctx, ttl, b.client.Session().Create)
	if err != nil {
		return nil, fmt.Errorf("enter the election: %w", err)
	}
	c := &candidate{
		b: b, key: prefix, uid: uid, lease: l, session: kv.NewSession(l, prefix),
		elected: make(chan struct{}), done: make(chan struct{}),
	}

	held, err := c.lockKey(ctx)
	if err != nil {
		// The key may have been acquired. Destroying the session deletes it; if that fails too, the session expires.
		b.work.Go(context.WithoutCancel(ctx), func(ctx context.Context) { _ = l.Revoke(ctx) })
		return nil, fmt.Errorf("enter the election: %w", err)
	}
	if held {
		close(c.elected)
	}

	ctx, c.stop = context.WithCancel(ctx)
	if !b.work.Go(ctx, func(ctx context.Context) { c.followKey(ctx, held) }) {
		c.stop()
		return nil, errors.New("enter the election: consul: the client is closed")
	}
	return c, nil
}

// lockKey acquires the key if no session holds it, and reports whether it did.
func (c *candidate) lockKey(ctx context.Context) (bool, error) {
	txn := api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVLock, Key: c.key, Value: []byte(c.uid), Flags: lockFlag, Session: c.lease.id}},
	}
	_, _, err := request(ctx, c.b, kv.Write, "take "+c.key, func(ctx context.Context) (int64, error) {
		return c.b.txn(ctx, txn, 0)
	})
	if errors.As(err, new(*refusal)) && !errors.Is(err, kv.ErrLeaseLost) {
		return false, nil
	}
	return err == nil, err
}

// followKey watches the key until ctx ends: it takes the key when no session holds it,
// and marks the session as lost when a key that was held is gone.
func (c *candidate) followKey(ctx context.Context, held bool) {
	defer close(c.done)
	defer c.stop()
	var index int64
	for ctx.Err() == nil {
		var pair *api.KVPair
		var meta *api.QueryMeta
		err := c.b.waitForChange(ctx, index, func(q *api.QueryOptions) (err error) {
			pair, meta, err = c.b.client.KV().Get(c.key, q)
			return err
		})
		if err != nil {
			index = 0
			mono.Sleep(ctx, kv.WatchRetryInterval)
			continue
		}

		index = int64(meta.LastIndex)
		owned := pair != nil && pair.Session == c.lease.id
		switch {
		case held && !owned:
			c.session.MarkLost()
			return
		case owned && !held:
			held = true
			close(c.elected)
		case !owned && (pair == nil || pair.Session == ""):
			if _, err := c.lockKey(ctx); errors.Is(err, kv.ErrLeaseLost) {
				c.session.MarkLost()
				return
			}
			index = 0 // read the holder at once
			mono.Sleep(ctx, lockDelay)
		}
	}
}

// Elected implements kv.Candidacy.
func (c *candidate) Elected() <-chan struct{} { return c.elected }

// Lease implements kv.Candidacy.
func (c *candidate) Lease() kv.Lease { return c.session }

// Leading implements kv.Candidacy: only the leader's session holds the key.
func (c *candidate) Leading() kv.Condition {
	return kv.Condition{Key: c.key, Lease: c.lease}
}

// Resign implements kv.Candidacy.
func (c *candidate) Resign(ctx context.Context) error {
	c.stop()
	<-c.done
	if err := c.lease.Revoke(ctx); err != nil {
		return fmt.Errorf("resign: %w", err)
	}
	return nil
}

// Leader implements kv.Backend.
func (b *Backend) Leader(ctx context.Context, prefix string) (string, error) {
	pair, err := b.leaderKey(ctx, prefix)
	if err != nil || pair == nil {
		return "", err
	}
	return string(pair.Value), nil
}

// leaderKey returns the key that the leader holds, nil without a leader.
func (b *Backend) leaderKey(ctx context.Context, prefix string) (*api.KVPair, error) {
	pair, err := b.get(ctx, "read the leader at "+prefix, prefix)
	if err != nil || pair == nil || pair.Session == "" {
		return nil, err
	}
	return pair, nil
}

// Depose implements kv.Backend.
func (b *Backend) Depose(ctx context.Context, prefix, uid string) error {
	pair, err := b.leaderKey(ctx, prefix)
	if err == nil && pair != nil && string(pair.Value) == uid {
		err = (&lease{b: b, id: pair.Session}).Revoke(ctx)
	}
	if err != nil {
		return fmt.Errorf("depose %s: %w", uid, err)
	}
	return nil
}
