package proxy

import (
	"context"
	"errors"
	"fmt"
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

// checker renews the lease by checks of the store (protocol.md P1). Only the goroutine of run uses it. It makes the
// calls to the store, and the router's methods in renewal.go make the changes between them.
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
	loop := c.health.Loop("check")
	defer loop.Suspend()

	for ctx.Err() == nil {
		if c.delay() == 0 {
			c.runCheck(ctx, loop)
		}
		delay := c.delay()
		loop.Beat(delay + 3*c.storeTimeout) // a check reads, renews its key's lease and writes
		c.schedule.wake.Wait(ctx, delay, nil)
	}
}

// delay returns the time until the next check is due, or 0 if it is.
func (c *checker) delay() time.Duration {
	due := min(c.schedule.next(), c.router.nextCheck(c.lastStart))
	return max(0, c.clock.Until(due))
}

// runCheck runs one check and reports its result.
func (c *checker) runCheck(ctx context.Context, loop *health.Loop) {
	start := c.clock()
	c.lastStart = start

	checkCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.schedule.begin(cancel)
	err := c.check(checkCtx)
	if err == nil {
		err = c.router.openPorts(ctx)
	}
	unresolved := c.router.refreshAddress(ctx)

	switch {
	case context.Cause(checkCtx) != nil: // the next check is scheduled, or the proxy is stopping

	case err == nil:
		loop.SetBlocked(unresolved)
		if c.failing != nil {
			c.log.Info("check function succeeds again")
		}
		c.failing = nil

		view := c.router.view()
		if view.target != "" && c.publishedHeld > 0 {
			c.schedule.requestAt(start.Add(heldRecheckInterval))
		}
		// The lease counts from the request (protocol.md P1), so a slow check leaves less of it for the next outage.
		if c.stats.sinceSuccess(c.clock) > view.timeout/slowCheckDivisor {
			c.schedule.requestNow()
		}

	default:
		loop.SetBlocked(err)
		c.router.explainExpiry(err)
		if c.failing == nil {
			c.failing = &log.Throttle{}
		}
		if c.failing.Due(start) {
			c.log.Error("check function error", zap.Error(err))
		}
		c.schedule.requestAt(c.clock().Add(maxRetryInterval))
	}
}

// check applies the current cluster data and renews the lease. Only a successful check enables a route.
func (c *checker) check(ctx context.Context) error {
	for range maxConflicts {
		plan, err := c.plan(ctx)
		if err != nil || plan == nil {
			return err
		}
		if done, err := c.publishAndForward(ctx, plan); done || err != nil {
			return err
		}
	}
	return errors.New("cluster data changes faster than it can be applied")
}

// plan reads the cluster data if necessary, and returns what to publish. It returns nil if the check has succeeded
// with nothing to publish.
func (c *checker) plan(ctx context.Context) (*checkPlan, error) {
	plan, revision := c.router.planCheck()
	if plan != nil {
		return plan, nil
	}

	sent := c.clock()
	data, err := c.store.DataRecord().Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot get cluster data: %w", err)
	}
	plan, err = c.router.completeRead(ctx, data, revision, sent)
	if err == nil && plan == nil {
		c.stats.lastSuccess.Store(int64(sent))
	}
	return plan, err
}

// publishAndForward publishes the ProxyInfo, with the applied generation (protocol.md P5), and then
// renews the lease. It returns false if the check must start again.
func (c *checker) publishAndForward(ctx context.Context, plan *checkPlan) (done bool, err error) {
	ttl := cluster.ProxyInfoTTL(plan.Timeout)
	if err := c.publisher.renew(ctx, ttl, plan.IsShort(), c.clock()); err != nil {
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}
	// A sentinel of 0.17 ignores a proxy whose key has expired (protocol.md P6). A tenth allows for clock drift.
	earliestKeyExpiry := c.publisher.renewedAt.Add(ttl - ttl/10)

	write, ok := c.router.beginCheck(ctx, plan, c.proxyInfo)
	if !ok {
		return false, nil
	}
	c.publishedHeld = write.info.Waiting

	switch err := c.publisher.publish(ctx, write.info, write.revision); {
	case err == nil:
	case c.router.isOutdated(write), errors.Is(err, errSuperseded):
		return false, nil
	case errors.Is(err, store.ErrConflict), errors.Is(err, store.ErrOutcomeUnknown), errors.Is(err, store.ErrLeaseLost):
		c.router.requireRead()
		return false, nil
	default:
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}

	if !c.router.completeCheck(ctx, write, earliestKeyExpiry) {
		return false, nil
	}
	c.stats.lastSuccess.Store(int64(write.sent))
	c.recordPublished(plan.Check)
	return true, nil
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

// proxyInfo returns the ProxyInfo that a check publishes. It is an infoFunc, so it must not call the router.
func (c *checker) proxyInfo(plan *checkPlan, forwarding bool) cluster.ProxyInfo {
	info := c.info.newInfo()
	info.UID = c.uid
	info.Generation = plan.terms.Generation
	info.ProxyTimeout = plan.Timeout
	info.Lease = plan.Length
	info.Epoch = plan.Epoch
	info.LeaseMode = plan.Mode
	info.Withheld = plan.Withheld
	info.Provisional = c.publisher.mustRepeat() && !forwarding
	info.ServiceEnd = c.serviceEnd.statement(info.Probe, info.Generation)
	if info.Probe.Result == cluster.ProbeFailed {
		info.MasterPosition = c.serviceEnd.position(c.clock())
	}
	return info
}

// withdraw records in the store that this proxy no longer forwards clients. The sentinels learn that from a record
// (protocol.md S4), and the keepers from a last ProxyInfo with a new epoch (L5). A missing ProxyInfo wouldn't prove it,
// because keys can disappear for other reasons. The lease must have ended, and run must have returned.
func (c *checker) withdraw(ctx context.Context) {
	if err := c.store.WithdrawProxy(ctx, c.uid); err != nil {
		c.log.Warn("cannot record that this proxy has stopped; sentinels will wait for its deadline", zap.Error(err))
		if errors.Is(err, context.DeadlineExceeded) {
			return // each further call would take as long
		}
	}

	if write, ok := c.router.lastWrite(c.proxyInfo); ok {
		if err := c.publisher.publish(ctx, write.info, write.revision); err != nil {
			c.log.Debug("cannot release the keepers' grants; they will expire", zap.Error(err))
		}
	}

	if err := c.publisher.revoke(ctx); err != nil {
		c.log.Debug("cannot revoke the lease of the proxy info; it will expire", zap.Error(err))
	}
}
