// Package routing decides where a proxy forwards clients (Decide), and until when (Lease, protocol.md L1 to L3).
// It is pure, and tests/sim/leasemodel checks the rules of the lease.
//
// Start with Lease. Either a check of the store or the grants of all keepers renew it. Each renewal has a method for
// its beginning and one for its completion, because the lease counts from when the request was sent.
package routing

import (
	"net"
	"slices"
	"time"

	"stolon/internal/cluster"
)

// The values of Decision.Reason, which are logged. All but the last are the lines of 0.17
// (doc/reference/compat.md).
const (
	noData    = "no clusterdata available, closing connections to master"
	noProxy   = "no proxy object available, closing connections to master"
	noDB      = "no db object available, closing connections to master"
	notListed = "not proxying to master address since we aren't in the enabled proxies list"
	badData   = "cluster data can't be used, closing connections to master"
)

// Route is the master according to the cluster data, and whether this proxy may forward clients to it.
// A connection never outlives its route.
type Route struct {
	DB      string // the master's UID; "" if there is no master
	Address string // host:port as advertised, not resolved; "" if the DB is unknown
	Enabled bool   // clients are forwarded; implies an Address
}

// DataState is the condition of the cluster data.
type DataState int

const (
	// DataUnusable means that the data can't be decoded or is invalid. Checks fail.
	DataUnusable DataState = iota
	// DataAbsent means that the cluster doesn't exist yet. Checks succeed, but publish nothing.
	DataAbsent
	// DataValid means that a check succeeds once it has published the generation.
	DataValid
)

// Decision is what the cluster data means for one proxy.
type Decision struct {
	Data       DataState
	Route      Route
	Generation int64
	// CheckInterval and Timeout are proxyCheckInterval and proxyTimeout of the cluster spec.
	CheckInterval time.Duration
	Timeout       time.Duration
	// Reason says why no client is forwarded. It is "" if the route is enabled.
	Reason string
}

// PublishedTimeout returns the ProxyTimeout to publish while the timeout current is in force. That is the longer of
// current and the decision's Timeout, so that no sentinel assumes a shorter timeout than the proxy applies.
func (d Decision) PublishedTimeout(current time.Duration) time.Duration {
	return max(current, d.Timeout)
}

// Decide returns the decision for the proxy with the given UID. cd is nil if there is no cluster data.
// unusable is the error from decoding or validating it.
func Decide(cd *cluster.ClusterData, unusable error, uid string) Decision {
	if unusable != nil {
		return withoutRoute(DataUnusable, nil, badData)
	}
	if cd == nil {
		return withoutRoute(DataAbsent, nil, noData)
	}
	if cd.Proxy == nil {
		return withoutRoute(DataValid, cd.Cluster.Spec, noProxy)
	}

	d := withoutRoute(DataValid, cd.Cluster.Spec, "")
	d.Generation = cd.Proxy.Generation
	d.Route.DB = cd.Proxy.Spec.MasterDBUID
	db := cd.DBs[d.Route.DB]
	if d.Route.DB == "" || db == nil {
		d.Reason = noDB
		return d
	}

	d.Route.Address = net.JoinHostPort(db.Status.ListenAddress, db.Status.Port)
	d.Route.Enabled = slices.Contains(cd.Proxy.Spec.EnabledProxies, uid)
	if !d.Route.Enabled {
		d.Reason = notListed
	}
	return d
}

// withoutRoute returns a decision with the timing of spec, or the default timing if spec is nil.
func withoutRoute(data DataState, spec *cluster.Spec, reason string) Decision {
	settings := spec.Settings()
	return Decision{
		Data:          data,
		CheckInterval: settings.ProxyCheckInterval.Duration,
		Timeout:       settings.ProxyTimeout.Duration,
		Reason:        reason,
	}
}
