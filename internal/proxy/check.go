package proxy

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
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
	// minStatusInterval limits how often changes of the master's status are published.
	minStatusInterval = 100 * time.Millisecond
	// never is later than any other time.
	never = mono.Time(1<<63 - 1)
)

// errOutdated is the cause with which a new epoch cancels the check in progress.
var errOutdated = errors.New("the cluster data has changed")

// checker renews the lease by checks of the store. Proxy.mu guards its fields. The goroutine of run
// holds that mutex, except while it sleeps or calls the store.
type checker struct {
	p    *Proxy
	wake mono.Signal

	publisher *publisher

	lastStart     mono.Time
	scheduled     mono.Time               // of a check that precedes the lease's next one, or never
	statusCheckAt mono.Time               // of the last or the scheduled check for a change of the master's status
	cancel        context.CancelCauseFunc // of the latest check
	failing       *log.Throttle           // nil unless the last check failed
	publishedHeld int                     // the number of held clients in the last ProxyInfo
}

func newChecker(p *Proxy) *checker {
	return &checker{
		p:         p,
		wake:      mono.NewSignal(),
		publisher: newPublisher(p.opts.Store),
		scheduled: p.opts.Clock(),
		cancel:    func(error) {},
	}
}

// run makes each check when it is due, until ctx ends.
func (c *checker) run(ctx context.Context) {
	p := c.p
	loop := p.opts.Health.Loop("check")
	defer loop.Suspend()

	for ctx.Err() == nil {
		var delay time.Duration
		p.locked(func() {
			if c.delay() <= 0 {
				c.runCheck(ctx)
			}
			delay = max(0, c.delay())
		})
		loop.Beat(delay + 3*p.opts.StoreTimeout) // a check reads, renews its key's lease and writes
		c.wake.Wait(ctx, delay, nil)
	}
}

// delay returns the time until the next check is due.
func (c *checker) delay() time.Duration {
	now := c.p.opts.Clock()
	return min(c.scheduled, c.p.lease.NextCheck(c.lastStart, now)).Sub(now)
}

// schedule makes a check due at that time, unless one is due earlier.
func (c *checker) schedule(at mono.Time) {
	c.scheduled = min(c.scheduled, at)
	c.wake.Notify()
}

// scheduleStatusCheck schedules a check that publishes the master's status: now, or minStatusInterval
// after the last such check.
func (c *checker) scheduleStatusCheck() {
	now := c.p.opts.Clock()
	switch earliest := c.statusCheckAt.Add(minStatusInterval); {
	case c.statusCheckAt.IsZero() || now >= earliest:
		c.statusCheckAt = now
	case now >= c.statusCheckAt:
		c.statusCheckAt = earliest
	}
	c.schedule(c.statusCheckAt)
}

// abandon cancels the check in progress, if there is one.
func (c *checker) abandon() { c.cancel(errOutdated) }

// runCheck runs one check and reports its result.
func (c *checker) runCheck(ctx context.Context) {
	p := c.p
	start := p.opts.Clock()
	c.lastStart = start
	c.scheduled = never

	checkCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.cancel = cancel
	err := c.check(checkCtx)
	if err == nil && !p.expired {
		err = p.openPorts(ctx)
	}
	p.resolveMaster(ctx)

	switch {
	case context.Cause(checkCtx) != nil: // the next check is scheduled, or the proxy is stopping

	case err == nil:
		if c.failing != nil {
			p.log.Info("check function succeeds again")
		}
		c.failing = nil
		if p.route().Enabled && c.publishedHeld > 0 {
			c.schedule(start.Add(heldRecheckInterval))
		}

	default:
		if c.failing == nil {
			c.failing = &log.Throttle{}
		}
		if p.expired {
			p.opts.Health.SetWaiting(err.Error())
		}
		if c.failing.Due(start) {
			p.log.Error("check function error", zap.Error(err))
		}
		c.schedule(p.opts.Clock().Add(maxRetryInterval))
	}
}

// call makes a store call without Proxy.mu.
func (c *checker) call(ctx context.Context, f func(context.Context) error) error {
	c.p.mu.Unlock()
	defer c.p.mu.Lock()
	return f(ctx)
}

// check applies the current cluster data and renews the lease. Only a successful check enables a route.
func (c *checker) check(ctx context.Context) error {
	p := c.p
	for range maxConflicts {
		sent := p.opts.Clock()
		if c.mustRead() {
			if err := c.readClusterData(ctx); err != nil {
				return err
			}
		}

		terms := p.lease.Terms()
		p.useAddressIfIP()
		if terms.Reason != "" && !p.isResolving() {
			p.logRoute(zap.InfoLevel, terms.Reason)
		}
		switch {
		case terms.Data == routing.DataUnusable:
			return fmt.Errorf("cannot use cluster data: %w", p.applied.unusable)
		case terms.Data == routing.DataAbsent || p.isResolving():
			// No generation counts as applied. But the store has responded, and no client is forwarded.
			p.lease.CompleteRead(sent)
			c.succeed(ctx, sent)
			return nil
		}

		if done, err := c.publishAndForward(ctx); done || err != nil {
			return err
		}
	}
	return errors.New("cluster data changes faster than it can be applied")
}

// mustRead reports whether a check must read the cluster data. Normally it only publishes, because
// that transaction compares the revision.
func (c *checker) mustRead() bool {
	p := c.p
	return !p.applied.current || p.lease.Terms().Data != routing.DataValid || p.isResolving()
}

// readClusterData reads the cluster data and applies it.
func (c *checker) readClusterData(ctx context.Context) error {
	p := c.p
	before := p.applied.revision
	var data storedData
	err := c.call(ctx, func(ctx context.Context) (err error) {
		data, err = p.opts.Store.DataRecord().Get(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot get cluster data: %w", err)
	}
	if p.applied.revision != before && data.Revision <= p.applied.revision {
		return nil // the watch has delivered this version meanwhile, or a later one
	}

	// The published generation must not decrease while anything depends on it. So a restored store
	// is followed only when the lease has expired.
	if data.Exists() && data.Revision < before && p.relay.HasLease() {
		p.lease.Suspend()
		return fmt.Errorf("cannot get cluster data: the store went back from revision %d to %d; was it restored?",
			before, data.Revision)
	}

	p.applyClusterData(ctx, data)
	return nil
}

// publishAndForward publishes the ProxyInfo, with the applied generation (protocol.md P5), and then
// renews the lease. It returns false if the check must start again.
func (c *checker) publishAndForward(ctx context.Context) (done bool, err error) {
	p := c.p
	// The leader writes several times after it has routed clients. Versions with the same terms don't restart the check.
	terms := p.lease.Terms()
	termsChanged := func() bool { return !reflect.DeepEqual(terms, p.lease.Terms()) }
	check := p.lease.PlanCheck(p.opts.Clock())

	ttl := cluster.ProxyInfoTTL(check.Timeout)
	// A sentinel may assume that a proxy whose key has expired is gone. A tenth allows for clock drift.
	earliestKeyExpiry := p.opts.Clock().Add(ttl - ttl/10)
	err = c.call(ctx, func(ctx context.Context) error { return c.publisher.renew(ctx, ttl, check.IsShort()) })
	if err != nil {
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}
	if termsChanged() {
		return false, nil
	}

	info, revision := c.proxyInfo(check, terms.Generation), p.applied.revision
	sent := p.opts.Clock()
	p.lease.BeginCheck(check, sent)
	p.enforce(ctx)
	err = c.call(ctx, func(ctx context.Context) error { return c.publisher.publish(ctx, info, revision) })
	switch {
	case termsChanged(), err != nil && p.applied.revision != revision, errors.Is(err, errSuperseded):
		return false, nil
	case errors.Is(err, store.ErrConflict), errors.Is(err, store.ErrOutcomeUnknown):
		p.applied.current = false
		return false, nil
	case err != nil:
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}

	c.recordPublished(check)
	if p.route().Enabled {
		p.logRoute(zap.InfoLevel, "proxying to master address")
	}
	forwarded := p.relay.Target() != ""
	p.lease.CompleteCheck(check, sent, earliestKeyExpiry)
	c.succeed(ctx, sent)
	if !forwarded {
		p.requestDue.Notify()
	}
	return true, nil
}

func (c *checker) succeed(ctx context.Context, sent mono.Time) {
	c.p.lastSuccess.Store(int64(sent))
	c.p.enforce(ctx)
}

// recordPublished makes a check known to the metrics, and logs if it begins or ends the short lease.
func (c *checker) recordPublished(check routing.Check) {
	previous := c.p.published.Swap(&check)
	if previous == nil || (previous.Mode == cluster.LeaseShort) == (check.Mode == cluster.LeaseShort) {
		return
	}
	c.p.log.Info("the length of the lease has changed", zap.Duration("lease", check.Length),
		zap.String("mode", string(check.Mode)), zap.Strings("keepersNotGranting", check.Withheld))
}

// proxyInfo returns the ProxyInfo to publish now.
func (c *checker) proxyInfo(check routing.Check, generation int64) cluster.ProxyInfo {
	p := c.p
	stats := p.relay.Stats()
	c.publishedHeld = stats.Held
	info := cluster.ProxyInfo{
		InfoUID:      p.opts.NewUID(),
		UID:          p.opts.UID,
		Generation:   generation,
		ProxyTimeout: check.Timeout,
		Protocol:     cluster.CurrentProtocol,
		Lease:        check.Length,
		Epoch:        check.Epoch,
		LeaseMode:    check.Mode,
		Withheld:     check.Withheld,
		Program:      p.opts.Program,
		Surroundings: p.opts.Surroundings.Current(),
		Published:    cluster.Published(time.Now()),
		Clients:      stats.Sessions - stats.Standby,
		Replicas:     p.replicaInfo(stats),
		Waiting:      stats.Held,
		Provisional:  c.publisher.mustRepeat() && p.relay.Target() == "",
		Events:       p.events,
	}

	if info.Probe = p.probe; info.Probe.DB != "" {
		info.Probe.Age = p.opts.Clock.Since(p.probedAt)
	}
	if p.switchover.watched {
		info.Drains = true
		info.SwitchoverProgress = p.switchover.progress
	}
	if p.opts.Hooks.Pause != nil {
		info.HookTimeout = p.opts.Hooks.Timeout
	}

	fault, sinceAlive := p.relay.TargetStatus()
	if route := p.route(); route.Enabled {
		info.MasterSeen = sinceAlive
		if answered := p.relay.LastAnswered(); !answered.IsZero() {
			info.Served = max(p.opts.Clock.Since(answered), 1)
		}
		switch fault {
		case relay.Refused:
			info.Refused = route.DB
		case relay.Unanswered:
			info.Unanswered = route.DB
		case relay.Unreachable:
			info.Unreachable = route.DB
		case relay.NoFault:
		}
	}
	return info
}

// withdraw records in the store that this proxy no longer forwards clients: for the keepers by a last
// epoch, and for the sentinels by a record. A missing ProxyInfo wouldn't prove that, because keys can
// disappear for other reasons. run must have returned.
func (c *checker) withdraw(ctx context.Context) {
	p := c.p
	if err := p.opts.Store.WithdrawProxy(ctx, p.opts.UID); err != nil {
		p.log.Warn("cannot record that this proxy has stopped; sentinels will wait for its deadline", zap.Error(err))
		if errors.Is(err, context.DeadlineExceeded) {
			return // each further call would take as long
		}
	}

	if terms := p.lease.Terms(); len(terms.Grantors) > 0 {
		info := c.proxyInfo(p.lease.PlanCheck(p.opts.Clock()), terms.Generation)
		if err := c.publisher.publish(ctx, info, p.applied.revision); err != nil {
			p.log.Debug("cannot release the keepers' grants; they will expire", zap.Error(err))
		}
	}

	if err := c.publisher.revoke(ctx); err != nil {
		p.log.Debug("cannot revoke the lease of the proxy info; it will expire", zap.Error(err))
	}
}
