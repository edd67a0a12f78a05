// Package etcd implements kv.Backend on etcd's v3 API.
//
// Start with Open. Every request goes through requestWithRetries in retry.go.
package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"stolon/internal/store/kv"
)

// Get implements kv.Backend.
func (b *Backend) Get(ctx context.Context, key string) (*kv.Pair, error) {
	var resp *clientv3.GetResponse
	_, err := b.requestWithRetries(ctx, "get "+key, func(ctx context.Context, c *clientv3.Client) (err error) {
		resp, err = c.Get(ctx, key)
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(resp.Kvs) == 0 {
		return nil, nil
	}
	pair := toPair(resp.Kvs[0])
	return &pair, nil
}

// List implements kv.Backend.
func (b *Backend) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	var resp *clientv3.GetResponse
	_, err := b.requestWithRetries(ctx, "list "+prefix, func(ctx context.Context, c *clientv3.Client) (err error) {
		resp, err = c.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByKey, clientv3.SortAscend))
		return err
	})
	if err != nil {
		return kv.Snapshot{}, err
	}
	return toSnapshot(resp), nil
}

// Commit implements kv.Backend.
//
// A commit whose response is lost is repeated on the next endpoint. That is safe: with a condition on a key that it
// writes it can't be applied twice, and without one it writes the same values again. A conflict or a lost lease may
// then be the effect of the first attempt, so it is reported as ErrOutcomeUnknown.
func (b *Backend) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	what := "commit"
	if len(ops) > 0 {
		what = "write " + ops[0].Key
	}

	cmps := make([]clientv3.Cmp, len(conds))
	for i, c := range conds {
		if c.Lease != nil {
			cmps[i] = clientv3.Compare(clientv3.LeaseValue(c.Key), "=", leaseID(c.Lease))
		} else {
			cmps[i] = clientv3.Compare(clientv3.ModRevision(c.Key), "=", c.Revision)
		}
	}

	thens := make([]clientv3.Op, len(ops))
	for i, op := range ops {
		switch {
		case op.Delete:
			thens[i] = clientv3.OpDelete(op.Key)
		case op.Lease != nil:
			thens[i] = clientv3.OpPut(op.Key, string(op.Value), clientv3.WithLease(leaseID(op.Lease)))
		default:
			thens[i] = clientv3.OpPut(op.Key, string(op.Value))
		}
	}

	var resp *clientv3.TxnResponse
	lost, err := b.requestWithRetries(ctx, what, func(ctx context.Context, c *clientv3.Client) (err error) {
		resp, err = c.Txn(ctx).If(cmps...).Then(thens...).Commit()
		return err
	})
	leaseLost := errors.Is(err, rpctypes.ErrLeaseNotFound)
	conflict := err == nil && !resp.Succeeded
	switch {
	case lost && (leaseLost || conflict):
		return 0, fmt.Errorf("etcd: %s: %w", what, kv.ErrOutcomeUnknown)
	case leaseLost:
		return 0, fmt.Errorf("etcd: %s: %w", what, kv.ErrLeaseLost)
	case err != nil:
		return 0, err
	case conflict:
		return 0, fmt.Errorf("etcd: %s: %w", what, kv.ErrConflict)
	}
	return resp.Header.Revision, nil
}

// A lease is an etcd lease. Only Renew extends it.
type lease struct {
	b  *Backend
	id clientv3.LeaseID
}

// Grant implements kv.Backend. If a response is lost, a second lease is granted; the first has no keys and expires.
func (b *Backend) Grant(ctx context.Context, ttl time.Duration) (kv.Lease, error) {
	l, err := b.newLease(ctx, ttl)
	if err != nil {
		return nil, err
	}
	return l, nil
}

func (b *Backend) newLease(ctx context.Context, ttl time.Duration) (*lease, error) {
	if ttl <= 0 {
		return nil, fmt.Errorf("etcd: grant a lease: ttl %s is not positive", ttl)
	}
	var resp *clientv3.LeaseGrantResponse
	_, err := b.requestWithRetries(ctx, "grant a lease", func(ctx context.Context, c *clientv3.Client) (err error) {
		resp, err = c.Grant(ctx, int64((ttl+time.Second-1)/time.Second))
		return err
	})
	if err != nil {
		return nil, err
	}
	return &lease{b: b, id: resp.ID}, nil
}

func (l *lease) Renew(ctx context.Context) error {
	_, err := l.b.requestWithRetries(ctx, "renew a lease", func(ctx context.Context, c *clientv3.Client) error {
		// clientv3's KeepAliveOnce would retry in a busy loop while its endpoint is down.
		ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
		defer cancel() // ends the stream
		stream, err := etcdserverpb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
		if err != nil {
			return err
		}
		if err := stream.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(l.id)}); err != nil {
			return err
		}
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := l.b.checkCluster(ctx, int64(slices.Index(l.b.clients, c)), resp.Header); err != nil {
			return err
		}
		if resp.TTL <= 0 {
			return rpctypes.ErrLeaseNotFound
		}
		return nil
	})
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return fmt.Errorf("etcd: renew a lease: %w", kv.ErrLeaseLost)
	}
	return err
}

func (l *lease) Revoke(ctx context.Context) error {
	_, err := l.b.requestWithRetries(ctx, "revoke a lease", func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.Revoke(ctx, l.id)
		return err
	})
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return nil
	}
	return err
}

// leaseID returns the ID of a lease. It panics if the lease is another backend's.
func leaseID(l kv.Lease) clientv3.LeaseID {
	if l, ok := kv.BackendLease(l).(*lease); ok {
		return l.id
	}
	panic("etcd: a lease of another backend")
}

func toPair(pair *mvccpb.KeyValue) kv.Pair {
	return kv.Pair{Key: string(pair.Key), Value: pair.Value, Revision: pair.ModRevision, Leased: pair.Lease != 0}
}

func toSnapshot(resp *clientv3.GetResponse) kv.Snapshot {
	snap := kv.Snapshot{Revision: resp.Header.Revision}
	for _, pair := range resp.Kvs {
		snap.Pairs = append(snap.Pairs, toPair(pair))
	}
	return snap
}
