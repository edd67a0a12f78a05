// Package proxy is the main loop of stolon-proxy. It reads the cluster data, lets package routing
// decide on a route, applies that to the relay, and publishes what it has applied in its ProxyInfo.
//
// The cluster's safety depends on one guarantee: a proxy forwards nothing once proxyTimeout has passed
// since its last successful check. A check is one store transaction that publishes the ProxyInfo only
// if the cluster data is still the applied one, and the timeout counts from when it was sent
// (doc/protocol.md P1, P2). Everything else in this package can only revoke that permission.
//
// Start with Proxy.Run, then read check.go and fence.go.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
	"stolon/internal/store"
)

const (
	// minCheckInterval prevents a busy loop, whatever the spec says.
	minCheckInterval = 10 * time.Millisecond
	// maxRetryInterval bounds the delay after a failed check.
	maxRetryInterval = time.Second
	// heldRecheckInterval bounds the delay after a check that reported held clients and enabled a
	// route. The clients are then no longer held, so the report is outdated.
	heldRecheckInterval = time.Second
	// minStatusInterval limits how often changes of the master's status are published.
	minStatusInterval = 100 * time.Millisecond
	// withdrawTimeout bounds the store calls at shutdown.
	withdrawTimeout = 2 * time.Second

	// neverChecked is the value of Proxy.lastSuccess before the first successful check.
	neverChecked = math.MinInt64
)

// Proxy is one proxy process.
type Proxy struct {
	opts     Options
	log      *zap.Logger
	relay    *relay.Relay
	fencer   *fencer
	listener *listener
	resolver *resolver

	statusChanged mono.Signal  // the relay has observed something new about the master
	dialFailed    mono.Signal  // the relay couldn't dial the master
	lastSuccess   atomic.Int64 // the mono.Time at which the last successful check was sent

	// Only the goroutine of Run uses the fields below.

	applied appliedData

	heartbeat *store.Heartbeat
	// Reads and writes have separate retriers, because their latencies are unrelated.
	reads, writes store.Retrier

	// interval and timeout are in force: they are those of the last successful check.
	interval time.Duration
	timeout  time.Duration

	nextCheck       mono.Time
	statusCheckAt   mono.Time     // of the last or the scheduled check for a change of the master's status
	failing         *log.Throttle // nil unless the last check failed
	expired         bool          // the deadline has passed, or no check has succeeded yet
	expiredAt       time.Time     // zero until a deadline has passed
	publishedHeld   int           // the number of held clients in the last ProxyInfo
	events          []cluster.HistoryEntry
	lastLoggedRoute string
}

// appliedData is the version of the cluster data that the proxy acts on.
type appliedData struct {
	routing.Decision
	revision int64
	unusable error // why the decision is DataUnusable
	// current is false if the next check must read the cluster data first.
	current bool
}

// New returns a Proxy, or an error if the options are invalid.
func New(o Options) (*Proxy, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	o.setDefaults()

	defaults := routing.Decide(nil, nil, o.UID)
	p := &Proxy{
		opts:          o,
		log:           o.Log,
		listener:      &listener{listen: o.Listen, host: o.ListenAddress, port: o.Port, log: o.Log},
		statusChanged: mono.NewSignal(),
		dialFailed:    mono.NewSignal(),
		heartbeat:     o.Store.NewHeartbeat(),
		reads:         store.Retrier{Timeout: o.StoreTimeout},
		writes:        store.Retrier{Timeout: o.StoreTimeout},
		interval:      defaults.CheckInterval,
		timeout:       defaults.Timeout,
		expired:       true,
	}
	p.lastSuccess.Store(neverChecked)

	dialer := &masterDialer{dial: o.Dial, listener: p.listener, log: o.Log}
	p.relay = relay.New(relay.Options{
		Clock:          o.Clock,
		Dial:           dialer.Dial,
		KeepAlive:      o.KeepAlive,
		HoldTimeout:    o.HoldTimeout,
		MaxClients:     maxClients(),
		OnStatusChange: p.statusChanged.Notify,
		OnDialError:    p.dialFailed.Notify,
		Log:            o.Log,
	})
	p.fencer = newFencer(p.relay, o.UID)
	p.resolver = &resolver{
		resolve: o.Resolve,
		dial:    dialer.Dial,
		clock:   o.Clock,
		timeout: o.StoreTimeout,
		results: make(chan lookupResult),
	}
	p.registerMetrics(o.Metrics)
	return p, nil
}

// Run forwards clients until ctx ends. It returns nil after it has closed every connection and
// withdrawn the proxy from the store.
func (p *Proxy) Run(ctx context.Context) error {
	log.Event(p.log, event.Event{Code: event.ProxyStarted}, zap.String("uid", p.opts.UID))

	ctx, stop := context.WithCancel(ctx)
	changes := p.fencer.watch(p.opts.Store.DataRecord().Watch(ctx))
	defer p.shutDown()
	defer func() {
		stop()
		for open := true; open; {
			_, open = <-changes
		}
		p.resolver.lookups.Wait()
	}()

	p.nextCheck = p.opts.Clock()
	timer := time.NewTimer(0)
	defer timer.Stop()
	loop := p.opts.Health.Loop("check")
	defer loop.Suspend()

	for {
		select {
		case <-ctx.Done():
		case data, ok := <-changes:
			if ok {
				p.applyWatched(data)
			}
		case <-p.statusChanged:
			p.scheduleStatusCheck()
		case <-p.dialFailed:
			p.resolver.verified = false
			p.resolveMaster(ctx)
		case result := <-p.resolver.results:
			p.applyLookup(result)
		case <-timer.C:
		}
		if watching := p.drainNotifications(changes); !watching || ctx.Err() != nil {
			return nil
		}

		p.handleExpiry()
		if p.opts.Clock() >= p.nextCheck {
			p.runCheck(ctx)
		}

		delay := p.opts.Clock.Until(p.nextWakeUp())
		loop.Beat(max(0, delay) + 3*p.opts.StoreTimeout) // a check reads, renews its lease and writes
		timer.Reset(delay)
	}
}

// drainNotifications handles all pending notifications, so that it doesn't matter which one woke the
// loop. It returns false if the watch has ended, which means that the store was closed.
func (p *Proxy) drainNotifications(changes <-chan storedData) (watching bool) {
	for {
		select {
		case data, ok := <-changes:
			if !ok {
				return false
			}
			p.applyWatched(data)
		case <-p.statusChanged:
			p.scheduleStatusCheck()
		default:
			return true
		}
	}
}

// scheduleStatusCheck schedules a check that publishes the master's status: now, or minStatusInterval
// after the last such check. A check that is already scheduled is never postponed, because the status
// of a busy master can change with every packet.
func (p *Proxy) scheduleStatusCheck() {
	now := p.opts.Clock()
	switch earliest := p.statusCheckAt.Add(minStatusInterval); {
	case p.statusCheckAt.IsZero() || now >= earliest:
		p.statusCheckAt = now
	case now >= p.statusCheckAt:
		p.statusCheckAt = earliest
	}
	p.nextCheck = min(p.nextCheck, p.statusCheckAt)
}

// applyWatched applies a change from the watch and schedules an immediate check. On its own it can
// only revoke permission: no route is enabled and no deadline extended before that check succeeds.
func (p *Proxy) applyWatched(data storedData) {
	switch {
	case data.Revision > p.applied.revision:
		p.applyClusterData(data)
		p.nextCheck = p.opts.Clock()
	case !data.Exists() && p.applied.revision > 0:
		p.applied.current = false
		p.nextCheck = p.opts.Clock()
	}
}

// nextWakeUp returns when the loop must run again, even without a notification.
func (p *Proxy) nextWakeUp() mono.Time {
	if p.expired {
		return p.nextCheck
	}
	return min(p.nextCheck, p.relay.Deadline())
}

// handleExpiry closes the listener once the deadline has passed, so that load balancers stop using
// this proxy. The relay enforces the deadline by itself.
func (p *Proxy) handleExpiry() {
	if p.expired || p.relay.BeforeDeadline() {
		return
	}
	p.expired = true
	p.expiredAt = time.Now()
	p.relay.Fence()

	p.lastLoggedRoute = ""
	log.Event(p.log, event.Event{Code: event.CheckTimedOut})
	p.opts.Health.SetWaiting("no check of the cluster data has succeeded within proxyTimeout")
	if p.opts.StopListening {
		p.listener.close()
	}
}

// runCheck runs one check, reports its result and schedules the next one.
func (p *Proxy) runCheck(ctx context.Context) {
	start := p.opts.Clock()
	checkCtx, endCheck := p.fencer.beginCheck(ctx)
	err := p.check(checkCtx)
	outdated := errors.Is(context.Cause(checkCtx), errOutdated)
	endCheck()

	p.resolveMaster(ctx)
	p.nextCheck = start.Add(max(p.interval, minCheckInterval))

	switch {
	case outdated:
		p.nextCheck = p.opts.Clock()

	case err == nil:
		if p.failing != nil {
			p.log.Info("check function succeeds again")
		}
		p.failing = nil
		p.opts.Health.SetWaiting("")
		if p.applied.Route.Enabled && p.publishedHeld > 0 {
			p.nextCheck = min(p.nextCheck, start.Add(heldRecheckInterval))
		}

	default:
		if p.failing == nil {
			p.failing = &log.Throttle{}
		}
		if p.expired || !p.listener.isOpen() {
			p.opts.Health.SetWaiting(err.Error())
		}
		if ctx.Err() == nil && p.failing.Due(start) {
			log.Event(p.log, event.Event{Code: event.CheckFailed}, zap.Error(err))
		}
		p.nextCheck = min(p.nextCheck, p.opts.Clock().Add(maxRetryInterval))
	}
}

// logRoute logs a message about the route, unless it would repeat the previous one.
func (p *Proxy) logRoute(code event.Code, fields ...zap.Field) {
	route := p.applied.Route
	key := fmt.Sprint(code, route)
	if key == p.lastLoggedRoute {
		return
	}
	p.lastLoggedRoute = key
	logger := p.log.With(zap.String("db", route.DB), zap.String("address", route.Address))
	log.Event(logger, event.Event{Code: code}, fields...)
}

// shutDown fences before it withdraws, because the sentinel stops waiting for a withdrawn proxy.
// The held clients are rejected last, which can take a second.
func (p *Proxy) shutDown() {
	p.listener.close()
	p.relay.Fence()
	p.withdraw()
	p.listener.wait()
	p.relay.Close()
}

// withdraw records in the store that this proxy no longer forwards clients. A missing ProxyInfo
// wouldn't prove that, because keys can disappear for other reasons.
func (p *Proxy) withdraw() {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()

	if err := p.opts.Store.WithdrawProxy(ctx, p.opts.UID); err != nil {
		p.log.Warn("cannot record that this proxy has stopped; sentinels will wait for its deadline", zap.Error(err))
	}
	if err := p.heartbeat.Revoke(ctx); err != nil {
		p.log.Debug("cannot revoke the lease of the proxy info; it will expire", zap.Error(err))
	}
}
