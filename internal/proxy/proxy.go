// Package proxy is the main loop of stolon-proxy. It reads the cluster data, lets the packages routing
// and lease decide where and until when clients are forwarded, applies that to the relay, and publishes
// what it has applied in its ProxyInfo.
//
// The cluster's safety depends on one guarantee: a proxy forwards nothing without a lease. Only a check (check.go) or
// the grants of all keepers (grants.go) renew it. Everything else in this package can only revoke it
// (protocol.md P1, L1 to L3).
//
// Start with Proxy.Run and Proxy.enforce.
package proxy

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
	"stolon/internal/store"
)

// neverChecked is the value of Proxy.lastSuccess before the first successful check.
const neverChecked = math.MinInt64

// storedData is one version of the cluster data.
type storedData = store.Versioned[*cluster.ClusterData]

// Proxy is one proxy process.
type Proxy struct {
	opts    Options
	log     *zap.Logger
	relay   *relay.Relay
	checker *checker
	dialer  *masterDialer

	statusChanged mono.Signal // the relay has observed something new about the master
	dialFailed    mono.Signal // the relay couldn't dial the master
	leaseChanged  mono.Signal // wakes supervise
	requestDue    mono.Signal // wakes requestGrants
	refutationDue mono.Signal // wakes refuteSuspicions
	probeDue      mono.Signal // wakes runProbes
	wakeDrain     mono.Signal // wakes runDrains
	wakeHooks     mono.Signal // wakes runHooks

	lastSuccess atomic.Int64                  // the mono.Time at which the last successful check was sent
	published   atomic.Pointer[routing.Check] // by that check; nil before the first

	// mu guards the fields below. No goroutine holds it while it waits for the network, so a fence waits
	// for nothing (protocol.md P5). The clock is read while it is held, and the simulator suspends a
	// process by blocking in its clock.
	mu       mono.Mutex
	lease    *routing.Lease
	applied  appliedData
	listener *listener
	replicas replicas
	resolver *resolver

	suspicions   store.Suspicions
	suspicionsAt mono.Time          // when they were read
	probe        cluster.Probe      // the latest one, without its age
	probedAt     mono.Time          // when it was sent
	probingDB    string             // the DB of the last probe that was started
	cancelProbe  context.CancelFunc // ends that probe; nil before the first
	switchover   switchoverState

	shuttingDown    bool      // the ports stay closed
	expired         bool      // clients have been disconnected, or no check has succeeded yet
	expiredAt       time.Time // zero until that has first happened
	events          []cluster.HistoryEntry
	lastLoggedRoute string
}

// appliedData is the version of the cluster data from which the lease has its terms.
type appliedData struct {
	revision int64
	data     *cluster.ClusterData // nil unless the terms are routing.DataValid
	unusable error                // why the terms are routing.DataUnusable
	// current is false if the next check must read the cluster data first.
	current bool
}

// New returns a Proxy, or an error if the options are invalid.
func New(o Options) (*Proxy, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	o.setDefaults()

	p := &Proxy{
		opts:          o,
		log:           o.Log,
		statusChanged: mono.NewSignal(),
		dialFailed:    mono.NewSignal(),
		leaseChanged:  mono.NewSignal(),
		refutationDue: mono.NewSignal(),
		probeDue:      mono.NewSignal(),
		wakeDrain:     mono.NewSignal(),
		wakeHooks:     mono.NewSignal(),
		requestDue:    mono.NewSignal(),
		mu:            mono.NewMutex(),
		lease:         routing.NewLease(o.UID),
		listener:      &listener{listen: o.Listen, host: o.ListenAddress, port: o.Port, flag: "--port", log: o.Log},
		expired:       true,
	}
	if o.Replicas.Port != "" {
		p.replicas.listener = &listener{
			listen: o.Listen, host: o.ListenAddress, port: o.Replicas.Port, flag: "--replica-port", log: o.Log,
		}
	}
	p.lastSuccess.Store(neverChecked)
	p.checker = newChecker(p)

	p.dialer = &masterDialer{dial: o.Dial, listener: p.listener, log: o.Log}
	p.relay = relay.New(relay.Options{
		Clock:            o.Clock,
		Dial:             p.dialer.DialForClient,
		KeepAlive:        o.KeepAlive,
		HoldTimeout:      o.HoldTimeout,
		Access:           o.accessPolicy(),
		LogConnections:   o.LogConnections,
		DialStandby:      p.dialer.Dial,
		FallBackToMaster: o.Replicas.Fallback,
		EventLoops:       o.EventLoops,
		OnStatusChange:   p.statusChanged.Notify,
		OnDialError:      p.dialFailed.Notify,
		Log:              o.Log,
	})
	p.resolver = &resolver{
		resolve: o.Resolve,
		dial:    p.dialer.Dial,
		clock:   o.Clock,
		timeout: o.StoreTimeout,
		results: make(chan lookupResult),
	}
	p.registerMetrics(o.Metrics)
	return p, nil
}

// Run forwards clients until ctx ends, and then for up to ShutdownTimeout, or until the store is closed. It returns
// nil after it has closed every connection and withdrawn the proxy from the store.
func (p *Proxy) Run(ctx context.Context) error {
	p.log.Info("proxy uid", zap.String("uid", p.opts.UID))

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
			p.applyWatched(ctx, event.Versioned)
		}
	})
	loops.Go(func() { p.checker.run(ctx) })
	loops.Go(func() { p.requestGrants(ctx) })
	loops.Go(func() { p.watchSuspicions(ctx) })
	loops.Go(func() { p.refuteSuspicions(ctx) })
	loops.Go(func() { p.runProbes(ctx) })
	loops.Go(func() { p.watchSwitchover(ctx) })
	loops.Go(func() { p.runDrains(ctx) })
	if p.replicas.listener != nil {
		loops.Go(func() { p.watchStandbys(ctx) })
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
	var hooks sync.WaitGroup // the fence doesn't wait for them
	var resumeDue bool
	if p.opts.Hooks.Resume != nil {
		hooks.Go(func() { resumeDue = p.runHooks(ctx) })
	}
	p.supervise(ctx)

	loops.Wait()
	p.resolver.lookups.Wait()
	p.shutDown()

	hooks.Wait()
	if resumeDue {
		p.resume(ctx)
	}
	return nil
}

// supervise handles what must not wait for the store, until ctx ends: the end of the permission, name
// resolution, and the relay's notifications.
func (p *Proxy) supervise(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-p.leaseChanged:
		case <-p.statusChanged:
			p.locked(p.checker.scheduleStatusCheck)
		case <-p.dialFailed:
			p.locked(func() {
				p.resolver.verified = false
				p.resolveMaster(ctx)
			})
		case result := <-p.resolver.results:
			p.locked(func() {
				p.applyLookup(result)
				p.enforce(ctx)
			})
		case <-timer.C:
			p.locked(func() { p.enforce(ctx) })
		}

		p.locked(func() {
			if p.expired {
				timer.Stop()
				return
			}
			timer.Reset(p.opts.Clock.Until(p.relay.Deadline()))
		})
	}
}

// locked calls f while it holds mu.
func (p *Proxy) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// route returns the applied route. The caller holds mu.
func (p *Proxy) route() routing.Route { return p.lease.Terms().Route }

// enforce applies the lease's permission to the relay, the listener and the readiness. It must follow
// every change of the lease, before mu is released.
func (p *Proxy) enforce(ctx context.Context) {
	defer p.leaseChanged.Notify()
	defer p.notifySwitchover()

	now := p.opts.Clock()
	permission := p.lease.Permission(now)
	if now >= permission.Disconnect {
		p.expire()
		return
	}

	target := ""
	if permission.Forward {
		if p.cancelProbe != nil && p.probingDB != p.route().DB {
			p.cancelProbe() // a frozen master would delay the first probe of its successor
		}
		target = p.resolver.address
		p.expectServer(server{db: p.route().DB, address: target, keeper: p.lease.Terms().MasterPeer})
	}
	p.relay.SetTarget(target, relay.Deadlines{Lease: permission.Expiry, Disconnect: permission.Disconnect})

	if p.expired && !p.expiredAt.IsZero() {
		p.events = []cluster.HistoryEntry{p.timeoutEvent()}
	}
	p.expired = false
	if p.shuttingDown {
		return
	}
	if err := p.openPorts(ctx); err != nil {
		p.opts.Health.SetWaiting(err.Error()) // the check logs it
		return
	}
	p.opts.Health.SetWaiting("")
}

// expire disconnects all clients, and closes the listener so that load balancers stop using this proxy.
// The relay enforces its deadlines by itself too.
func (p *Proxy) expire() {
	if p.expired {
		return
	}
	p.expired = true
	p.expiredAt = time.Now()
	p.relay.SetTarget("", relay.Until(0))

	p.lastLoggedRoute = ""
	const why = "neither the store nor the keepers have renewed the lease within proxyTimeout"
	p.log.Warn("check timeout timer fired", zap.String("why", why))
	p.opts.Health.SetWaiting(why)
	if p.opts.StopListening {
		p.closePorts()
	}
}

// timeoutEvent describes the outage that has just ended, for the cluster's history.
func (p *Proxy) timeoutEvent() cluster.HistoryEntry {
	return cluster.HistoryEntry{
		Time: cluster.Published(p.expiredAt),
		What: event.ProxyTimedOut,
		By:   "proxy " + p.opts.UID,
		Why: fmt.Sprintf("proxy %s had not reached the store for %s, and served clients again %s later. "+
			"Other proxies may have done the same",
			p.opts.UID, p.lease.Timeout(), time.Since(p.expiredAt).Round(time.Second)),
	}
}

// applyWatched applies a change from the watch and schedules an immediate check. It enables no route
// and extends no lease (protocol.md C6). Deleted cluster data is only read again: no other master
// can be elected without it.
func (p *Proxy) applyWatched(ctx context.Context, data storedData) {
	p.mu.Lock()
	defer p.mu.Unlock()

	switch {
	case data.Revision > p.applied.revision:
		before := p.lease.Epoch()
		p.applyClusterData(ctx, data)
		if p.lease.Epoch() != before {
			p.checker.abandon()
		}
		p.checker.schedule(p.opts.Clock())
	case !data.Exists() && p.applied.revision > 0:
		p.applied.current = false
		p.checker.schedule(p.opts.Clock())
	}
}

// applyClusterData applies a version of the cluster data, which may be absent. If the route changes,
// the old one is fenced when it returns. The caller holds mu.
func (p *Proxy) applyClusterData(ctx context.Context, data storedData) {
	p.applied.current = true
	p.applied.revision = data.Revision

	before, terms := p.lease.Terms(), routing.TermsOf(data.Value, data.Unusable, p.opts.UID)
	if terms.Data == routing.DataUnusable && before.Data == routing.DataValid {
		// No process acts on unusable data, so the route stays valid. Checks keep publishing the
		// applied generation, on condition that the data is unchanged. So a sentinel that elects
		// another master after a repair waits for this proxy (protocol.md S4).
		p.log.Error("cluster data can't be used, forwarding clients as before",
			zap.Error(data.Unusable), zap.String("repair", cluster.Repair(data.Unusable)))
		return
	}

	if !terms.SameMaster(before) {
		p.resolver.address = ""
	}
	p.applied.data = data.Value
	p.applied.unusable = data.Unusable
	p.applyStandbys() // before any route is enabled with this data
	p.lease.Apply(terms)
	p.enforce(ctx)
	p.refutationDue.Notify()
	if terms.Generation != before.Generation {
		p.requestDue.Notify()
	}
}

// logRoute logs a message about the route, unless it would repeat the previous one. The caller holds mu.
func (p *Proxy) logRoute(level zapcore.Level, message string, fields ...zap.Field) {
	route := p.route()
	key := fmt.Sprint(message, route)
	if key == p.lastLoggedRoute {
		return
	}
	p.lastLoggedRoute = key

	switch cd := p.applied.data; {
	case route.DB != "":
		fields = append(fields,
			zap.String("db", route.DB), zap.String("keeper", cd.KeeperOf(route.DB)), zap.String("address", route.Address))
	case cd != nil && cd.Proxy != nil && cd.Proxy.Status.FenceReason != "":
		fields = append(fields, zap.String("why", cd.Proxy.Status.FenceReason))
	}
	p.log.Log(level, message, fields...)
}
