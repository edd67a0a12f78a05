// Package proxy is the main loop of stolon-proxy. It reads the cluster data, lets package routing decide where and
// until when clients are forwarded, applies that decision to the relay, and publishes what it has applied in its
// ProxyInfo.
//
// The cluster's safety depends on one guarantee: a proxy forwards nothing without a lease. The lease is a deadline on
// the proxy's own clock, which keeps running while the process or its machine is suspended. The relay compares the two
// after it has read any data and before it writes that data (session.forward in relay/flow.go). While a proxy is
// silent, no standby replaces a master that may still run until that deadline has passed (cluster/timing.go). So a
// proxy that was frozen during a failover can't forward a buffered acknowledgement from the old master when it resumes,
// even if none of its timers has fired yet (protocol.md P3, S4, L5).
//
// Start with New, which connects the following parts, and then read router.enforce.
//
//	router.go      router has the lease and the applied cluster data, and enforces them
//	check.go       checker renews the lease by checks of the store (P1)
//	grants.go      grantRequester renews the lease by the grants of all keepers (L3)
//	renewal.go     the router's methods that those two call
//	dial.go        masterDialer connects clients only to an identified master (P12, identity.go)
//	probe.go       prober tests whether the master admits new clients (F1)
//	refute.go      refuter deletes the suspicions against a master that answers (D3)
//	serviceend.go  serviceEndTracker bounds the commits that an unreachable master has acknowledged (S26)
//	switchover.go  drainer holds requests before a switchover, and hookRunner (hooks.go) runs the user's hooks
//	connections.go standbyProber probes the target of a switchover (W7)
//
// Of these parts only checker and grantRequester have the router, so no other can renew the lease. The others read a
// routeView.
package proxy

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
)

// clientPollInterval is how often a proxy that is shutting down counts its clients.
const clientPollInterval = 50 * time.Millisecond

// Proxy is one proxy process. It starts and stops the parts that do the work.
type Proxy struct {
	opts Options

	relay         *relay.Relay
	dialer        *masterDialer
	router        *router
	checker       *checker
	grants        *grantRequester
	prober        *prober
	refuter       *refuter
	switchovers   *switchoverWatcher
	drainer       *drainer
	hooks         *hookRunner
	standbyProber *standbyProber
}

// New returns a Proxy, or an error if the options are invalid.
func New(o Options) (*Proxy, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	o.setDefaults()

	p := &Proxy{opts: o}
	checks, stats := newCheckSchedule(o.Clock), newCheckStats()
	ports := newPorts(o)
	p.dialer = &masterDialer{
		dial: o.Dial, dialPeer: o.DialPeer, ownAddress: &ports.master.addr, clock: o.Clock, log: o.Log,
	}
	p.router = newRouter(o, ports, p.dialer, checks)
	p.relay = p.router.relay

	p.prober = &prober{
		view: p.router.view, routeEnforced: p.router.subscribe(), checks: checks, stats: stats,
		dial: p.dialer.Dial, resolve: o.Resolve, clock: o.Clock, due: mono.NewSignal(),
		log: o.Log, failureLog: log.Throttle{Every: time.Minute},
	}
	p.refuter = &refuter{
		view: p.router.view, prober: p.prober, lastAnswered: p.relay.LastAnswered, dialPeer: o.DialPeer,
		stats: p.relay.Stats, store: o.Store, clock: o.Clock, log: o.Log, due: p.router.dataApplied,
	}

	p.switchovers = &switchoverWatcher{store: o.Store, checks: checks, stats: stats}
	p.standbyProber = &standbyProber{
		uid: o.UID, store: o.Store, phases: p.switchovers.newFollower(p.router.view, p.router.subscribe()),
		probe: p.prober.probe, checks: checks,
	}
	p.drainer = &drainer{phases: p.switchovers.newFollower(p.router.view, p.router.subscribe()), hold: p.relay.Drain}
	p.hooks = &hookRunner{
		phases: p.switchovers.newFollower(p.router.view, p.router.subscribe()), hooks: o.Hooks, log: o.Log,
	}

	serviceEnd := &serviceEndTracker{
		lastContact: func() mono.Time { return max(p.relay.ReceivedUntil(), p.prober.lastAnswered()) },
	}
	p.grants = &grantRequester{
		router: p.router, checks: checks, lastProbe: p.prober.latest, serviceEnd: serviceEnd,
		dialPeer: o.DialPeer, clock: o.Clock, log: o.Log,
	}
	p.checker = &checker{
		router: p.router, schedule: checks, stats: stats, store: o.Store, publisher: newPublisher(o.Store),
		info: newInfoSource(o, p), uid: o.UID, storeTimeout: o.StoreTimeout,
		serviceEnd: serviceEnd, health: o.Health, clock: o.Clock, log: o.Log,
	}

	registerMetrics(o.Metrics, p.relay, stats, o.Clock)
	p.router.standbys.registerMetrics(o.Metrics)
	return p, nil
}

// Run forwards clients until ctx ends, and then for up to ShutdownTimeout, or until the store is closed. It returns
// nil after it has closed every connection and withdrawn the proxy from the store.
func (p *Proxy) Run(ctx context.Context) error {
	p.opts.Health.SetUID(p.opts.UID)
	p.opts.Log.Info("proxy uid", zap.String("uid", p.opts.UID))

	stopping := ctx.Done()
	if p.opts.ShutdownTimeout > 0 {
		ctx = context.WithoutCancel(ctx)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	events := p.opts.Store.DataRecord().Watch(ctx)

	var loops sync.WaitGroup
	loops.Go(func() {
		defer stop()
		for event := range events {
			p.router.applyWatched(ctx, event.Versioned)
		}
	})
	loops.Go(func() { p.checker.run(ctx) })
	loops.Go(func() { p.grants.run(ctx) })
	loops.Go(func() { p.refuter.watch(ctx) })
	loops.Go(func() { p.refuter.run(ctx) })
	loops.Go(func() { p.prober.run(ctx) })
	loops.Go(func() { p.switchovers.run(ctx) })
	loops.Go(func() { p.drainer.run(ctx) })
	loops.Go(func() { p.standbyProber.watch(ctx) })
	loops.Go(func() { p.standbyProber.run(ctx) })
	if p.opts.Replicas.Port != "" {
		loops.Go(func() {
			for keepers := range p.opts.Store.WatchKeepers(ctx) {
				p.router.applyKeepers(keepers)
			}
		})
	}
	if p.opts.ShutdownTimeout > 0 {
		loops.Go(func() {
			defer stop()
			select {
			case <-stopping:
				p.awaitLastClient(ctx)
			case <-ctx.Done():
			}
		})
	}
	var hooks sync.WaitGroup // separate from loops, because the last fence must not wait for a hook
	var resumeDue bool
	if p.opts.Hooks.Resume != nil {
		hooks.Go(func() { resumeDue = p.hooks.run(ctx) })
	}
	p.router.run(ctx)

	loops.Wait()
	p.shutDown()

	hooks.Wait()
	if resumeDue {
		p.hooks.resume(ctx)
	}
	return nil
}

// awaitLastClient makes the proxy unready and closes its ports. It returns when the last client has gone, after
// ShutdownTimeout, or when ctx ends. Checks and fences continue meanwhile.
func (p *Proxy) awaitLastClient(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.ShutdownTimeout)
	defer cancel()

	p.router.stopAccepting()
	p.opts.Log.Info("shutting down when the last client has disconnected",
		zap.Int("clients", p.relay.Stats().Clients), zap.Duration("timeout", p.opts.ShutdownTimeout))
	for p.relay.Stats().Clients > 0 && ctx.Err() == nil {
		mono.Sleep(ctx, clientPollInterval)
	}
}

// shutDown fences the clients before it withdraws the proxy from the store, because neither the sentinel nor the
// keepers wait for a withdrawn proxy. The held clients are rejected last, which can take a second. All loops must have
// ended.
func (p *Proxy) shutDown() {
	p.router.endLease()
	p.checker.withdraw(context.Background())
	p.router.close()
}
