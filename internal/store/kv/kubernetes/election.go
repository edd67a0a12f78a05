package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// lockRefreshInterval is the age at which a renewal rewrites the lock record, well within legacyLockTTL.
// Checks of proxies test the record, so over a slow connection none would succeed if it changed
// with every renewal.
const lockRefreshInterval = 4 * time.Second

// A candidate competes for the lock of 0.17. It writes nothing while it waits: the patch that
// takes the lock also creates the lease of its session. It is its own kv.Lease, because
// renewals must change the lock record too, which is all that 0.17 checks.
type candidate struct {
	b       *Backend
	uid     string
	session *lease
	elected chan struct{}
	ended   atomic.Bool // it has resigned, or has lost the lock
	stop    context.CancelFunc
	done    chan struct{}
}

// Campaign implements kv.Backend. A candidate that enters while the lock is free is elected
// at once; waiting candidates are elected in no particular order.
func (b *Backend) Campaign(ctx context.Context, prefix, uid string, ttl time.Duration) (kv.Candidacy, error) {
	if prefix != b.election {
		return nil, fmt.Errorf("enter the election: kubernetes: the only election is %s, not %s", b.election, prefix)
	}
	session, err := b.newLease(ttl)
	if err != nil {
		return nil, fmt.Errorf("enter the election: %w", err)
	}
	c := &candidate{b: b, uid: uid, session: session, elected: make(chan struct{}), done: make(chan struct{})}
	// If the lock was taken although this fails, it is released when the session expires.
	if _, _, err := b.update(ctx, c.acquire); err != nil {
		return nil, fmt.Errorf("enter the election: %w", err)
	}
	b.startExpiry()

	if s, _ := b.cache.latest(); c.holds(s) {
		close(c.elected)
	}
	ctx, c.stop = context.WithCancel(ctx)
	if !b.work.Go(ctx, c.wait) {
		c.stop()
		return nil, errors.New("enter the election: kubernetes: the client is closed")
	}
	return c, nil
}

func (c *candidate) holds(s *snapshot) bool {
	return s.lock.Holder == c.uid && s.lock.Session == c.session.id
}

// untilFree returns how long the lock can't be taken, unless the ConfigMap changes.
func (c *candidate) untilFree(s *snapshot) time.Duration {
	switch {
	case s.lock.Holder == "":
		return 0
	case s.lock.legacy():
		return c.b.cache.remaining(s.lockSeen, legacyLockTTL)
	default:
		return time.Hour // the end of the holder's session releases it
	}
}

// acquire plans to take the lock if it is free.
func (c *candidate) acquire(_ context.Context, t *txn) error {
	if c.untilFree(t.snapshot) > 0 {
		return nil
	}
	now := lockTime(time.Now())
	r := lockRecord{
		Holder:       c.uid,
		LeaseSeconds: int(legacyLockTTL / time.Second),
		AcquireTime:  now,
		RenewTime:    now,
		Session:      c.session.id,
	}
	if t.lock != (lockRecord{}) {
		r.Transitions = t.lock.Transitions + 1
	}
	t.replaceLock(r)
	t.stamp(leasePrefix + c.session.id)
	return nil
}

// wait takes the lock when it is free, and returns when it has it or ctx ends.
func (c *candidate) wait(ctx context.Context) {
	defer close(c.done)
	alarm := mono.NewSignal()
	var failure log.Condition
	for ctx.Err() == nil && !c.isElected() && !c.ended.Load() {
		s, changed := c.b.cache.latest()
		if c.holds(s) {
			close(c.elected)
			return
		}
		if wait := c.untilFree(s); wait > 0 {
			alarm.Wait(ctx, wait, changed)
			continue
		}

		var err error
		if s.lock.legacy() {
			err = c.b.updateAfterRead(ctx, c.acquire)
		} else {
			_, _, err = c.b.update(ctx, c.acquire)
		}
		if err != nil && ctx.Err() == nil {
			if failure.Due("failed", c.b.cache.clock()) {
				c.b.log.Warn("cannot take the leader lock, retrying", zap.Error(err))
			}
			mono.Sleep(ctx, backgroundRetryInterval)
		}
	}
}

func (c *candidate) isElected() bool {
	select {
	case <-c.elected:
		return true
	default:
		return false
	}
}

// Elected implements kv.Candidacy.
func (c *candidate) Elected() <-chan struct{} { return c.elected }

// Lease implements kv.Candidacy. Keys can be put under it only while the candidate leads.
func (c *candidate) Lease() kv.Lease { return c }

// Unwrap returns the lease of the session.
func (c *candidate) Unwrap() kv.Lease { return c.session }

// Leading implements kv.Candidacy.
func (c *candidate) Leading() kv.Condition {
	return kv.Condition{Key: c.b.root + c.b.cache.lockName, Lease: c.session}
}

// Renew implements kv.Lease.
func (c *candidate) Renew(ctx context.Context) error {
	if c.ended.Load() {
		return fmt.Errorf("renew the session: %w", kv.ErrLeaseLost)
	}
	if !c.isElected() {
		return ctx.Err()
	}
	_, _, err := c.b.update(ctx, func(_ context.Context, t *txn) error {
		if !c.holds(t.snapshot) {
			return kv.ErrLeaseLost
		}
		if c.b.cache.clock.Since(t.lockSeen.since) < lockRefreshInterval {
			t.requireKey(t.lockName)
		} else {
			renewed := t.lock
			renewed.RenewTime = lockTime(time.Now())
			t.replaceLock(renewed)
		}
		return t.renewLease(c.session.id)
	})
	if errors.Is(err, kv.ErrLeaseLost) {
		c.ended.Store(true)
	}
	if err != nil {
		return fmt.Errorf("renew the session: %w", err)
	}
	return nil
}

// Revoke implements kv.Lease.
func (c *candidate) Revoke(ctx context.Context) error {
	c.ended.Store(true)
	c.stop()
	<-c.done
	return c.session.Revoke(ctx)
}

// Resign implements kv.Candidacy.
func (c *candidate) Resign(ctx context.Context) error {
	if err := c.Revoke(ctx); err != nil {
		return fmt.Errorf("resign: %w", err)
	}
	return nil
}

// Leader implements kv.Backend.
func (b *Backend) Leader(ctx context.Context, prefix string) (string, error) {
	s, err := b.read(ctx)
	if err != nil || prefix != b.election {
		return "", err
	}
	return s.lock.Holder, nil
}

// Depose implements kv.Backend. It leaves a sentinel of 0.17 alone: the writes of that
// version don't test the lock, so it would continue to decide if it were alive.
func (b *Backend) Depose(ctx context.Context, prefix, uid string) error {
	_, _, err := b.update(ctx, func(_ context.Context, t *txn) error {
		if prefix == b.election && t.lock.Holder == uid {
			t.endLease(t.lock.Session)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("depose %s: %w", uid, err)
	}
	return nil
}
