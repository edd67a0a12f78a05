// Package etcd implements kv.Backend on etcd's v3 API.
//
// Start with Open. Every request goes through request in retry.go.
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
	resp, err := b.read(ctx, "get "+key, key)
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
	resp, err := b.list(ctx, prefix)
	if err != nil {
		return kv.Snapshot{}, err
	}
	return toSnapshot(resp), nil
}

func (b *Backend) list(ctx context.Context, prefix string) (*clientv3.GetResponse, error) {
	byKey := clientv3.WithSort(clientv3.SortByKey, clientv3.SortAscend)
	return b.read(ctx, "list "+prefix, prefix, clientv3.WithPrefix(), byKey)
}

func (b *Backend) read(
	ctx context.Context, what, key string, opts ...clientv3.OpOption,
) (*clientv3.GetResponse, error) {
	get := func(ctx context.Context, c *clientv3.Client) (*clientv3.GetResponse, error) {
		return c.Get(ctx, key, opts...)
	}
	resp, _, err := request(ctx, b, kv.Read, what, get)
	return resp, err
}

// Commit implements kv.Backend.
//
// A commit without a response is repeated. A commit with a condition on a key that it writes can't be applied twice,
// and any other commit only writes the same values again. A conflict or a lost lease may then be the effect of another
// attempt, so it is reported as ErrOutcomeUnknown.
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

	revision, lost, err := request(ctx, b, kv.Write, what, func(ctx context.Context, c *clientv3.Client) (int64, error) {
		resp, err := c.Txn(ctx).If(cmps...).Then(thens...).Commit()
		switch {
		case err != nil:
			return 0, err
		case !resp.Succeeded:
			return 0, kv.ErrConflict
		}
		return resp.Header.Revision, nil
	})
	leaseLost := errors.Is(err, rpctypes.ErrLeaseNotFound)
	switch {
	case lost && (leaseLost || errors.Is(err, kv.ErrConflict)):
		return 0, fmt.Errorf("etcd: %s: %w", what, kv.ErrOutcomeUnknown)
	case leaseLost:
		return 0, fmt.Errorf("etcd: %s: %w", what, kv.ErrLeaseLost)
	}
	return revision, err
}

// A lease is an etcd lease. Only Renew extends it.
type lease struct {
	b  *Backend
	id clientv3.LeaseID
}

// Grant implements kv.Backend. Each attempt may grant a lease; the unused ones have no keys and expire.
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
	grant := func(ctx context.Context, c *clientv3.Client) (*clientv3.LeaseGrantResponse, error) {
		return c.Grant(ctx, int64((ttl+time.Second-1)/time.Second))
	}
	resp, _, err := request(ctx, b, kv.Write, "grant a lease", grant)
	if err != nil {
		return nil, err
	}
	return &lease{b: b, id: resp.ID}, nil
}

func (l *lease) Renew(ctx context.Context) error {
	_, _, err := request(ctx, l.b, kv.Read, "renew a lease", l.keepAlive)
	if errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return fmt.Errorf("etcd: renew a lease: %w", kv.ErrLeaseLost)
	}
	return err
}

// keepAlive renews the lease once, and returns its TTL in seconds. clientv3's KeepAliveOnce would retry in a busy loop
// while its endpoint is down.
func (l *lease) keepAlive(ctx context.Context, c *clientv3.Client) (int64, error) {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel() // ends the stream
	stream, err := etcdserverpb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return 0, err
	}
	if err := stream.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(l.id)}); err != nil {
		return 0, err
	}
	resp, err := stream.Recv()
	if err != nil {
		return 0, err
	}
	if err := l.b.checkCluster(slices.Index(l.b.clients, c), resp.Header); err != nil {
		return 0, err
	}
	if resp.TTL <= 0 {
		return 0, rpctypes.ErrLeaseNotFound
	}
	return resp.TTL, nil
}

func (l *lease) Revoke(ctx context.Context) error {
	revoke := func(ctx context.Context, c *clientv3.Client) (*clientv3.LeaseRevokeResponse, error) {
		return c.Revoke(ctx, l.id)
	}
	_, _, err := request(ctx, l.b, kv.Write, "revoke a lease", revoke)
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
