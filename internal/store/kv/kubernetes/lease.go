package kubernetes

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// A lease is a field of the ConfigMap. Each renewal and each put under it changes its stamp.
// Any process that has seen the same stamp for the lease's lifetime removes it with its keys.
type lease struct {
	b  *Backend
	id string // the lifetime in seconds, a hyphen, and random characters
	// reserve is by how much the lifetime exceeds the TTL. Within that time after a put or a renewal, the lease still
	// lasts a whole TTL, so Renew needs no request.
	reserve time.Duration
	renewed atomic.Int64 // when the last successful put or renewal was sent, by the cache's clock
}

func (b *Backend) newLease(ttl time.Duration) (*lease, error) {
	if ttl <= 0 {
		return nil, fmt.Errorf("kubernetes: grant a lease: ttl %s is not positive", ttl)
	}
	l := &lease{b: b}
	if ttl >= cluster.MinInfoTTL {
		l.reserve = ttl / 2 // so heartbeats renew the leases of infos
	}
	seconds := (ttl + l.reserve + time.Second - 1) / time.Second
	l.id = fmt.Sprintf("%d-%s", seconds, rand.Text()[:12])
	return l, nil
}

// lifetime returns how long the lease with this ID lasts after a renewal.
func lifetime(id string) time.Duration {
	prefix, _, _ := strings.Cut(id, "-")
	seconds, err := strconv.ParseUint(prefix, 10, 31)
	if err != nil {
		return cluster.MinInfoTTL // the lease was created by hand
	}
	return time.Duration(seconds) * time.Second
}

// leaseOf returns the lease that this package granted for l.
func leaseOf(l kv.Lease) *lease {
	if l, ok := kv.BackendLease(l).(*lease); ok {
		return l
	}
	panic("kubernetes: a lease of another backend")
}

// Grant implements kv.Backend. A lease of cluster.MinInfoTTL or more lasts half as long again.
func (b *Backend) Grant(ctx context.Context, ttl time.Duration) (kv.Lease, error) {
	l, err := b.newLease(ttl)
	if err != nil {
		return nil, err
	}
	l.renewed.Store(int64(b.cache.clock()))
	_, _, err = b.update(ctx, func(_ context.Context, t *txn) error {
		t.stamp(leasePrefix + l.id)
		return nil
	})
	if err != nil {
		return nil, err
	}
	b.startExpiry()
	return l, nil
}

// Renew implements kv.Lease.
func (l *lease) Renew(ctx context.Context) error {
	now := l.b.cache.clock()
	s, _ := l.b.cache.latest()
	inReserve := now.Sub(mono.Time(l.renewed.Load())) < l.reserve
	if inReserve && s.hasLease(l.id) {
		return ctx.Err()
	}
	_, _, err := l.b.update(ctx, func(_ context.Context, t *txn) error { return t.renewLease(l.id) })
	if err != nil {
		return fmt.Errorf("renew a lease: %w", err)
	}
	l.renewed.Store(int64(now))
	return nil
}

// Revoke implements kv.Lease.
func (l *lease) Revoke(ctx context.Context) error {
	_, _, err := l.b.update(ctx, func(_ context.Context, t *txn) error {
		t.endLease(l.id)
		return nil
	})
	return err
}

// startExpiry makes this process remove expired leases. Every process that holds a lease does that, so a keeper sees
// the lock released even when the last sentinel has died.
func (b *Backend) startExpiry() {
	b.startStream()
	b.expiring.Do(func() { b.work.Go(context.Background(), b.expireLeases) })
}

func (b *Backend) expireLeases(ctx context.Context) {
	alarm := mono.NewSignal()
	for ctx.Err() == nil {
		s, changed := b.cache.latest()
		wait := time.Hour
		for id, seen := range s.leases {
			wait = min(wait, b.cache.remaining(seen, lifetime(id)))
		}
		if wait > 0 {
			alarm.Wait(ctx, wait, changed)
			continue
		}

		err := b.updateAfterRead(ctx, func(_ context.Context, t *txn) error {
			for id, seen := range t.leases {
				if b.cache.remaining(seen, lifetime(id)) <= 0 {
					t.endLease(id)
				}
			}
			return nil
		})
		if err != nil {
			mono.Sleep(ctx, backgroundRetryInterval) // the owner's own requests report the error
		}
	}
}

// updateAfterRead is update for a plan that acts on an expiry. The read shows whether the
// API server was unreachable, which restarts the count.
func (b *Backend) updateAfterRead(ctx context.Context, plan planner) error {
	if _, err := b.read(ctx); err != nil {
		return err
	}
	_, _, err := b.update(ctx, plan)
	return err
}
