package proxy

import (
	"net"
	"slices"
	"time"

	"stolon/internal/cluster"
)

// routeView is a copy of the router's state, for the parts of the proxy that must not change the route or the lease.
type routeView struct {
	data          *cluster.ClusterData // the applied cluster data; nil if there is none
	routedDB      string               // "" while the proxies are fenced
	address       string               // the ip:port of routedDB; "" until it is resolved
	target        string               // the address to which new clients are forwarded, or ""
	hasLease      bool
	checkInterval time.Duration // proxyCheckInterval
	timeout       time.Duration // proxyTimeout
	turn          probeTurn
}

// probeTurn is a proxy's place among the reserve probers (cluster.Proxy.ReserveProbers), as a fraction in (0, 1]. It is
// 0 for any other proxy.
type probeTurn float64

func (t probeTurn) isReserve() bool { return t > 0 }

// within returns the delay by which the proxies spread their probes over a period.
func (t probeTurn) within(period time.Duration) time.Duration {
	return time.Duration(float64(t) * float64(period))
}

// probeTurn returns the turn of this proxy. The caller holds mu.
func (r *router) probeTurn() probeTurn {
	if r.applied.data == nil {
		return 0
	}
	reserve := r.applied.data.Proxy.ReserveProbers()
	return probeTurn(slices.Index(reserve, r.uid)+1) / probeTurn(max(1, len(reserve)))
}

// view returns the current routeView.
func (r *router) view() routeView {
	r.mu.Lock()
	defer r.mu.Unlock()

	return routeView{
		data:          r.applied.data,
		routedDB:      r.route().DB,
		address:       r.resolver.address,
		target:        r.relay.Target(),
		hasLease:      r.relay.HasLease(),
		checkInterval: r.lease.Terms().CheckInterval,
		timeout:       r.lease.Timeout(),
		turn:          r.probeTurn(),
	}
}

// electedMaster returns the master of the cluster data, or the zero value until the cluster is initialized. While the
// proxies are fenced, the master's address is not resolved, and may have a host name.
func (v routeView) electedMaster() server {
	cd := v.data
	if cd == nil || cd.Master() == nil || cd.Cluster.Status.Phase == cluster.Initializing {
		return server{}
	}

	db := cd.Master()
	master := server{db: db.UID, address: net.JoinHostPort(db.Status.ListenAddress, db.Status.Port)}
	if keeper := cd.Keepers[db.Spec.KeeperUID]; keeper != nil {
		master.keeper = keeper.Status.Peer
	}
	if v.routedDB == db.UID && v.address != "" {
		master.address = v.address
	}
	return master
}
