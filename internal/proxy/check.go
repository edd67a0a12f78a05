package proxy

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/proxy/routing"
	"stolon/internal/store"
)

const (
	// maxConflicts is how often one check starts again because the cluster data has changed.
	maxConflicts = 10
	// maxRetryInterval bounds the delay after a failed check.
	maxRetryInterval = time.Second
	// heldRecheckInterval bounds the delay after a check that reported held clients and enabled a
	// route. The clients are then no longer held, so the report is outdated.
	heldRecheckInterval = time.Second
	// A check is slow if it takes more than proxyTimeout/slowCheckDivisor.
	slowCheckDivisor = 10
)

// checker renews the lease by checks of the store (protocol.md P1). Only the goroutine of run uses it. That goroutine
// holds router.mu, except while it sleeps or calls the store.
type checker struct {
	router     *router
	schedule   *checkSchedule
	stats      *checkStats
	store      *store.Client
	publisher  *publisher
	info       infoSource
	serviceEnd *serviceEndTracker

	uid          string
	storeTimeout time.Duration
	health       *health.Health
	clock        mono.Clock
	log          *zap.Logger

	lastStart     mono.Time
	failing       *log.Throttle // nil unless the last check failed
	publishedHeld int           // the number of held clients in the last ProxyInfo
}

// run makes each check when it is due, until ctx ends.
func (c *checker) run(ctx context.Context) {
	r := c.router
	loop := c.health.Loop("check")
	defer loop.Suspend()

	for ctx.Err() == nil {
		var delay time.Duration
		r.locked(func() {
			if c.delay() <= 0 {
				c.runCheck(ctx, loop)
			}
			delay = max(0, c.delay())
		})
		loop.Beat(delay + 3*c.storeTimeout) // a check reads, renews its key's lease and writes
		c.schedule.wake.Wait(ctx, delay, nil)
	}
}

// delay returns the time until the next check is due.
func (c *checker) delay() time.Duration {
	now := c.clock()
	return min(c.schedule.next(), c.router.lease.NextCheck(c.lastStart, now)).Sub(now)
}

// runCheck runs one check and reports its result.
func (c *checker) runCheck(ctx context.Context, loop *health.Loop) {
	r := c.router
	start := c.clock()
	c.lastStart = start

	checkCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.schedule.begin(cancel)
	err := c.check(checkCtx)
	if err == nil && !r.expired {
		err = r.ports.open(ctx, r.relay)
	}
	r.resolveMaster(ctx)

	switch {
	case context.Cause(checkCtx) != nil: // the next check is scheduled, or the proxy is stopping

	case err == nil:
		loop.SetBlocked(r.resolveError())
		if c.failing != nil {
			c.log.Info("check function succeeds again")
		}
		c.failing = nil
		if r.route().Enabled && c.publishedHeld > 0 {
			c.schedule.requestAt(start.Add(heldRecheckInterval))
		}
		// The lease counts from the request (protocol.md P1), so a slow check leaves less of it for the next outage.
		if c.stats.sinceSuccess(c.clock) > r.lease.Timeout()/slowCheckDivisor {
			c.schedule.requestNow()
		}

	default:
		loop.SetBlocked(err)
		if c.failing == nil {
			c.failing = &log.Throttle{}
		}
		if r.expired {
			c.health.SetWaiting(err.Error())
		}
		if c.failing.Due(start) {
			c.log.Error("check function error", zap.Error(err))
		}
		c.schedule.requestAt(c.clock().Add(maxRetryInterval))
	}
}

// call makes a store call without router.mu.
func (c *checker) call(ctx context.Context, f func(context.Context) error) error {
	c.router.mu.Unlock()
	defer c.router.mu.Lock()
	return f(ctx)
}

// check applies the current cluster data and renews the lease. Only a successful check enables a route.
func (c *checker) check(ctx context.Context) error {
	r := c.router
	for range maxConflicts {
		sent := c.clock()
		if c.mustRead() {
			if err := c.readClusterData(ctx); err != nil {
				return err
			}
		}

		terms := r.lease.Terms()
		r.useAddressIfIP()
		if terms.Reason != "" && !r.isResolving() {
			r.logRoute(zap.InfoLevel, terms.Reason)
		}
		switch {
		case terms.Data == routing.DataUnusable:
			return fmt.Errorf("cannot use cluster data: %w", r.applied.unusable)
		case terms.Data == routing.DataAbsent || r.isResolving():
			// No generation counts as applied. But the store has responded, and no client is forwarded.
			r.lease.CompleteRead(sent)
			c.succeed(ctx, sent)
			return nil
		}

		if done, err := c.publishAndForward(ctx); done || err != nil {
			return err
		}
	}
	return errors.New("cluster data changes faster than it can be applied")
}

// mustRead reports whether a check must read the cluster data. Normally a check only publishes, because
// that transaction fails unless the cluster data still has the applied revision.
func (c *checker) mustRead() bool {
	r := c.router
	return !r.applied.current || r.lease.Terms().Data != routing.DataValid || r.isResolving()
}

// readClusterData reads the cluster data and applies it.
func (c *checker) readClusterData(ctx context.Context) error {
	r := c.router
	before := r.applied.revision
	var data storedData
	err := c.call(ctx, func(ctx context.Context) (err error) {
		data, err = c.store.DataRecord().Get(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot get cluster data: %w", err)
	}
	if r.applied.revision != before && data.Revision <= r.applied.revision {
		return nil // the watch has delivered this version meanwhile, or a later one
	}

	// The published generation must not decrease while anything depends on it. So a restored store
	// is followed only when the lease has expired.
	if data.Exists() && data.Revision < before && r.relay.HasLease() {
		r.lease.Suspend()
		return fmt.Errorf("cannot get cluster data: the store went back from revision %d to %d; was it restored?",
			before, data.Revision)
	}

	r.applyClusterData(ctx, data)
	return nil
}

// publishAndForward publishes the ProxyInfo, with the applied generation (protocol.md P5), and then
// renews the lease. It returns false if the check must start again.
func (c *checker) publishAndForward(ctx context.Context) (done bool, err error) {
	r := c.router
	// The leader writes several times after it has routed clients, so only other terms restart the check.
	terms := r.lease.Terms()
	termsChanged := func() bool { return !reflect.DeepEqual(terms, r.lease.Terms()) }
	check := r.lease.PlanCheck(c.clock())

	ttl := cluster.ProxyInfoTTL(check.Timeout)
	err = c.call(ctx, func(ctx context.Context) error { return c.publisher.renew(ctx, ttl, check.IsShort(), c.clock()) })
	if err != nil {
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}
	if termsChanged() {
		return false, nil
	}
	// A sentinel of 0.17 ignores a proxy whose key has expired (protocol.md P6). A tenth allows for clock drift.
	earliestKeyExpiry := c.publisher.renewedAt.Add(ttl - ttl/10)

	info, revision := c.proxyInfo(check, terms.Generation), r.applied.revision
	sent := c.clock()
	r.lease.BeginCheck(check, sent)
	r.enforce(ctx)
	err = c.call(ctx, func(ctx context.Context) error { return c.publisher.publish(ctx, info, revision) })
	switch {
	case termsChanged(), err != nil && r.applied.revision != revision, errors.Is(err, errSuperseded):
		return false, nil
	case errors.Is(err, store.ErrConflict), errors.Is(err, store.ErrOutcomeUnknown), errors.Is(err, store.ErrLeaseLost):
		r.applied.current = false
		return false, nil
	case err != nil:
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}

	c.recordPublished(check)
	if r.route().Enabled {
		r.logRoute(zap.InfoLevel, "proxying to master address")
	}
	forwarded := r.relay.Target() != ""
	r.lease.CompleteCheck(check, sent, earliestKeyExpiry)
	c.succeed(ctx, sent)
	if !forwarded {
		r.grantsDue.Notify()
	}
	return true, nil
}

// succeed records a successful check that was sent at that time, and enforces the lease that it has renewed.
func (c *checker) succeed(ctx context.Context, sent mono.Time) {
	c.stats.lastSuccess.Store(int64(sent))
	c.router.enforce(ctx)
}

// recordPublished makes a check known to the metrics, and logs if the check begins or ends the short lease.
func (c *checker) recordPublished(check routing.Check) {
	previous := c.stats.published.Swap(&check)
	if previous == nil || (previous.Mode == cluster.LeaseShort) == (check.Mode == cluster.LeaseShort) {
		return
	}
	c.log.Info("the length of the lease has changed", zap.Duration("lease", check.Length),
		zap.String("mode", string(check.Mode)), zap.Strings("keepersNotGranting", check.Withheld))
}

// proxyInfo returns the ProxyInfo to publish now.
func (c *checker) proxyInfo(check routing.Check, generation int64) cluster.ProxyInfo {
	info := c.info.newInfo()
	info.UID = c.uid
	info.Generation = generation
	info.ProxyTimeout = check.Timeout
	info.Lease = check.Length
	info.Epoch = check.Epoch
	info.LeaseMode = check.Mode
	info.Withheld = check.Withheld
	info.Provisional = c.publisher.mustRepeat() && c.router.relay.Target() == ""
	info.ServiceEnd = c.serviceEnd.statement(info.Probe, generation)
	c.router.describe(&info)

	c.publishedHeld = info.Waiting
	return info
}

// withdraw records in the store that this proxy no longer forwards clients. The sentinels learn that from a record
// (protocol.md S4), and the keepers from a last ProxyInfo with a new epoch (L5). A missing ProxyInfo wouldn't prove it,
// because keys can disappear for other reasons. The lease must have ended, and run must have returned.
func (c *checker) withdraw(ctx context.Context) {
	r := c.router
	if err := c.store.WithdrawProxy(ctx, c.uid); err != nil {
		c.log.Warn("cannot record that this proxy has stopped; sentinels will wait for its deadline", zap.Error(err))
		if errors.Is(err, context.DeadlineExceeded) {
			return // each further call would take as long
		}
	}

	if terms := r.lease.Terms(); len(terms.Grantors) > 0 {
		info := c.proxyInfo(r.lease.PlanCheck(c.clock()), terms.Generation)
		if err := c.publisher.publish(ctx, info, r.applied.revision); err != nil {
			c.log.Debug("cannot release the keepers' grants; they will expire", zap.Error(err))
		}
	}

	if err := c.publisher.revoke(ctx); err != nil {
		c.log.Debug("cannot revoke the lease of the proxy info; it will expire", zap.Error(err))
	}
}
