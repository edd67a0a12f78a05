package etcd

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"stolon/internal/store/kv"
)

// Campaign implements kv.Backend. The key is <prefix>/<lease ID in hex>, as in etcd's concurrency package. That package
// isn't used because it keeps the lease alive in the background, even for a leader that is stuck.
func (b *Backend) Campaign(ctx context.Context, prefix, uid string, ttl time.Duration) (kv.Candidacy, error) {
	l, err := b.newLease(ctx, ttl)
	if err != nil {
		return nil, fmt.Errorf("enter the election: %w", err)
	}
	key := fmt.Sprintf("%s/%x", prefix, int64(l.id))
	return kv.EnterQueue(ctx, b, &b.work, kv.Op{Key: key, Value: []byte(uid), Lease: l})
}

// Leader implements kv.Backend.
func (b *Backend) Leader(ctx context.Context, prefix string) (string, error) {
	oldestFirst := clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend)
	resp, err := b.read(ctx, "read the leader", prefix+"/", clientv3.WithPrefix(), oldestFirst)
	if err != nil || len(resp.Kvs) == 0 {
		return "", err
	}
	for _, pair := range resp.Kvs {
		if pair.Lease != 0 {
			return string(pair.Value), nil
		}
	}
	return string(resp.Kvs[0].Value), nil // keys that were copied from another store have no lease
}

// Depose implements kv.Backend. The recipe's keys end with their lease.
func (b *Backend) Depose(ctx context.Context, prefix, uid string) error {
	leaseOf := func(id int64) kv.Lease { return &lease{b: b, id: clientv3.LeaseID(id)} }
	return kv.DeposeFromQueue(ctx, b, prefix, uid, leaseOf)
}
