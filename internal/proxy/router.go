package proxy

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/health"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
	"stolon/internal/store"
)

// The proxies without clients enable a new route after idleRouteDelay, spread over idleRouteSpread.
const (
	idleRouteDelay  = 250 * time.Millisecond
	idleRouteSpread = 750 * time.Millisecond
)

// storedData is one version of the cluster data.
type storedData = store.Versioned[*cluster.ClusterData]

// router has the lease and the cluster data from which its terms come, and makes the relay, the ports and the
// readiness agree with them. It never calls the store, and by itself can only shorten or end the lease.
type router struct {
	uid           string
	stopListening bool // Options.StopListening
	clientsWait   bool // without a master, clients are held, and neither rejected nor paused by a hook
	relay         *relay.Relay
	dialer        *masterDialer
	checks        *checkSchedule
	health        *health.Health
	clock         mono.Clock
	log           *zap.Logger

	// These signals wake run.
	statusChanged mono.Signal // the relay has observed something new about the master
	dialFailed    mono.Signal // the relay couldn't dial the master
	leaseChanged  mono.Signal

	// These signals wake other parts of the proxy.
	dataApplied mono.Signal   // another version of the cluster data has been applied
	grantsDue   mono.Signal   // the keepers should be asked for grants now
	subscribers []mono.Signal // see subscribe

	// mu guards the fields below. Only the router's methods use it, and none waits for the network, so a fence waits for
	// nothing (protocol.md P5). It is a mono.Mutex because the clock is read while it is held, and the simulator suspends
	// a process by blocking in its clock.
	mu       mono.Mutex
	lease    *routing.Lease
	applied  appliedData
	ports    *ports
	standbys *standbySelector
	resolver *resolver

	expired         bool      // clients have been disconnected, or no check has succeeded yet
	expiredAt       time.Time // when clients were last disconnected for that reason; zero if never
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

// newRouter returns a router without a lease, and creates its relay.
func newRouter(o Options, ports *ports, dialer *masterDialer, checks *checkSchedule) *router {
	r := &router{
		uid:           o.UID,
		stopListening: o.StopListening,
		clientsWait:   o.HoldTimeout > 0 && o.Hooks.Resume == nil,
		dialer:        dialer,
		checks:        checks,
		health:        o.Health,
		clock:         o.Clock,
		log:           o.Log,
		statusChanged: mono.NewSignal(),
		dialFailed:    mono.NewSignal(),
		leaseChanged:  mono.NewSignal(),
		dataApplied:   mono.NewSignal(),
		grantsDue:     mono.NewSignal(),
		mu:            mono.NewMutex(),
		lease:         routing.NewLease(o.UID),
		ports:         ports,
		expired:       true,
	}
	r.relay = relay.New(relay.Options{
		Clock:            o.Clock,
		Dial:             dialer.DialForClient,
		KeepAlive:        o.KeepAlive,
		HoldTimeout:      o.HoldTimeout,
		Access:           o.accessPolicy(),
		LogConnections:   o.LogConnections,
		DialStandby:      dialer.Dial,
		FallBackToMaster: o.Replicas.Fallback,
		EventLoops:       o.EventLoops,
		OnStatusChange:   r.statusChanged.Notify,
		OnDialError:      r.dialFailed.Notify,
		OnNoServer:       checks.expedite,
		Log:              o.Log,
	})
	r.standbys = &standbySelector{opts: o.Replicas, relay: r.relay, checks: checks, clock: o.Clock, log: o.Log}
	r.resolver = &resolver{
		resolve: o.Resolve,
		dial:    dialer.Dial,
		clock:   o.Clock,
		timeout: o.StoreTimeout,
		results: make(chan lookupResult),
	}
	return r
}

// subscribe returns a new signal that is notified after each call of enforce. It must be called before run.
func (r *router) subscribe() mono.Signal {
	signal := mono.NewSignal()
	r.subscribers = append(r.subscribers, signal)
	return signal
}

// run handles the events that must not wait for the store, until ctx ends: the end of the lease's permission, the
// results of name lookups, and the relay's notifications.
func (r *router) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-r.leaseChanged:
		case <-r.statusChanged:
			r.checks.requestForStatus()
		case <-r.dialFailed:
			r.locked(func() {
				r.resolver.verified = false
				r.resolveMaster(ctx)
			})
		case result := <-r.resolver.results:
			r.locked(func() {
				r.applyLookup(result)
				r.enforce(ctx)
			})
		case <-timer.C:
			r.locked(func() { r.enforce(ctx) })
		}

		r.locked(func() {
			if r.expired {
				timer.Stop()
				return
			}
			timer.Reset(r.clock.Until(r.relay.Deadline()))
		})
	}
}

// locked calls f while it holds mu.
func (r *router) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// route returns the applied route. The caller holds mu.
func (r *router) route() routing.Route { return r.lease.Terms().Route }

// enforce applies the lease's permission to the relay, the ports and the readiness. It must follow every change of the
// lease, before mu is released.
func (r *router) enforce(ctx context.Context) {
	defer r.notifyEnforced()

	now := r.clock()
	permission := r.lease.Permission(now)
	if now >= permission.Disconnect {
		r.expire()
		return
	}

	target := ""
	if permission.Forward {
		target = r.resolver.address
		master := server{db: r.route().DB, address: target, keeper: r.lease.Terms().MasterPeer}
		r.dialer.expect(master, r.applied.data)
	}
	r.relay.SetTarget(target, relay.Deadlines{Lease: permission.Expiry, Disconnect: permission.Disconnect})

	if r.expired && !r.expiredAt.IsZero() {
		r.events = []cluster.HistoryEntry{r.timeoutEvent()}
	}
	r.expired = false
	if r.ports.shuttingDown {
		return
	}
	if err := r.ports.open(ctx, r.relay); err != nil {
		r.health.SetWaiting(err.Error()) // the next check logs the error
		return
	}
	r.health.SetWaiting("")
}

func (r *router) notifyEnforced() {
	for _, signal := range r.subscribers {
		signal.Notify()
	}
	r.leaseChanged.Notify()
}

// expire disconnects all clients, and closes the ports so that load balancers stop using this proxy. Safety doesn't
// depend on this call, because the relay enforces its deadlines by itself. The caller holds mu.
func (r *router) expire() {
	if r.expired {
		return
	}
	r.expired = true
	r.expiredAt = time.Now()
	r.relay.SetTarget("", relay.Until(0))

	r.lastLoggedRoute = ""
	const why = "neither the store nor the keepers have renewed the lease within proxyTimeout"
	r.log.Warn("check timeout timer fired", zap.String("why", why))
	r.health.SetWaiting(why)
	if r.stopListening {
		r.ports.close()
	}
}

// timeoutEvent describes the outage that has just ended, for the cluster's history.
func (r *router) timeoutEvent() cluster.HistoryEntry {
	return cluster.HistoryEntry{
		Time: cluster.Published(r.expiredAt),
		What: event.ProxyTimedOut,
		By:   "proxy " + r.uid,
		Why: fmt.Sprintf("proxy %s had not reached the store for %s, and served clients again %s later. "+
			"Other proxies may have done the same",
			r.uid, r.lease.Timeout(), time.Since(r.expiredAt).Round(time.Second)),
	}
}

// applyWatched applies a change from the watch. It enables no route and extends no lease (protocol.md C6). If the
// cluster data was deleted, the route stays until a check has read the store: no other master can be elected without
// cluster data.
//
// It requests an immediate check only if the change concerns this proxy. The leader writes several times in a change of
// master, and a write of every proxy after each of these would delay the next.
func (r *router) applyWatched(ctx context.Context, data storedData) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case data.Revision > r.applied.revision:
		epoch, before := r.lease.Epoch(), r.lease.Terms()
		r.applyClusterData(ctx, data)
		switch terms := r.lease.Terms(); {
		case r.lease.Epoch() != epoch:
			r.checks.abandon()
			r.requestCheckOfRoute()
		case terms.Decision != before.Decision, terms.Mode != before.Mode, !r.relay.HasLease():
			r.checks.requestNow()
		}
	case !data.Exists() && r.applied.revision > 0:
		r.applied.current = false
		r.checks.requestNow()
	}
}

// requestCheckOfRoute requests the check that publishes a new route. After a fence, a reserve prober without clients
// leaves the store to the proxies whose clients wait, until it has a client itself. The caller holds mu.
func (r *router) requestCheckOfRoute() {
	turn := r.probeTurn()
	r.checks.requestDeferred(idleRouteDelay + turn.within(idleRouteSpread)) // first, so that no new client is missed

	endsFence := r.route().Enabled && r.relay.Target() == "" && !r.expired
	isIdle := r.clientsWait && r.relay.Stats().Clients == 0
	if !endsFence || !isIdle || !turn.isReserve() {
		r.checks.expedite()
	}
}

// applyClusterData applies a version of the cluster data, which may be absent. If the route changes, the old route is
// fenced when the call returns. The caller holds mu.
func (r *router) applyClusterData(ctx context.Context, data storedData) {
	r.applied.current = true
	r.applied.revision = data.Revision

	before, terms := r.lease.Terms(), routing.TermsOf(data.Value, data.Unusable, r.uid)
	if terms.Data == routing.DataUnusable && before.Data == routing.DataValid {
		// No process acts on unusable data, so the route stays valid. Checks keep publishing the
		// applied generation, on condition that the data is unchanged. So a sentinel that elects
		// another master after a repair waits for this proxy (protocol.md S4).
		r.log.Error("cluster data can't be used, forwarding clients as before",
			zap.Error(data.Unusable), zap.String("repair", cluster.Repair(data.Unusable)))
		return
	}

	if !terms.SameMaster(before) {
		r.resolver.address = ""
	}
	r.applied.data = data.Value
	r.applied.unusable = data.Unusable
	r.standbys.apply(data.Value) // a promoted standby loses its read-only sessions before it is routed to
	r.lease.Apply(terms)
	r.enforce(ctx)
	r.dataApplied.Notify()
	if terms.Generation != before.Generation {
		r.grantsDue.Notify()
	}
}

// applyKeepers applies the keepers' latest reports. They only choose among the standbys of the applied cluster data, so
// an outdated report can't affect safety.
func (r *router) applyKeepers(keepers map[string]cluster.KeeperInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.standbys.keepers = withLastInfos(keepers, r.standbys.keepers, r.applied.data)
	r.standbys.apply(r.applied.data)
}

// logRoute logs a message about the route, unless it would repeat the previous message. The caller holds mu.
func (r *router) logRoute(level zapcore.Level, message string, fields ...zap.Field) {
	route := r.route()
	key := fmt.Sprint(message, route)
	if key == r.lastLoggedRoute {
		return
	}
	r.lastLoggedRoute = key

	switch cd := r.applied.data; {
	case route.DB != "":
		fields = append(fields,
			zap.String("db", route.DB), zap.String("keeper", cd.KeeperOf(route.DB)), zap.String("address", route.Address))
	case cd != nil && cd.Proxy != nil && cd.Proxy.Status.FenceReason != "":
		fields = append(fields, zap.String("why", cd.Proxy.Status.FenceReason))
	}
	r.log.Log(level, message, fields...)
}

// stopAccepting makes the proxy unready, and closes its ports permanently. Established sessions continue.
func (r *router) stopAccepting() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.ports.shuttingDown = true
	r.health.SetWaiting("shutting down")
	r.ports.close()
}

// endLease closes the ports, fences the sessions with the master, and ends the lease. The loops that renew the lease
// must have ended, and so must run.
func (r *router) endLease() {
	r.resolver.lookups.Wait()

	r.mu.Lock()
	defer r.mu.Unlock()
	r.ports.close()
	r.relay.Fence()
	r.lease.End()
}

// close closes all remaining connections, and waits for the goroutines of the relay. It follows endLease.
func (r *router) close() {
	r.ports.wait()
	r.relay.Close()
	r.dialer.expect(server{}, nil)
}
