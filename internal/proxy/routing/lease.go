package routing

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

const (
	// checkReserve is the remaining time of a short lease at which a check is due.
	checkReserve = 2 * time.Second
	// earlyCheckInterval separates the checks that are made before proxyCheckInterval has passed.
	earlyCheckInterval = cluster.LeaseDuration - checkReserve
	// fallbackDelay is how long checks give a short lease after the keepers last granted one.
	fallbackDelay = time.Minute
	// requestsPerLease is how many requests for grants are sent during the lease that one gives.
	requestsPerLease = 6
	// minInterval prevents a busy loop, whatever the spec says.
	minInterval = 10 * time.Millisecond
)

// routeState says whether a check has enabled the route of the applied terms.
type routeState int

const (
	// unconfirmed means that no check has enabled the route. Grants can't enable a route (protocol.md C6).
	unconfirmed routeState = iota
	// confirmed means that a check has enabled the route, so that grants renew the lease too. This state lasts until
	// the master or its address changes, even if the proxy is removed from enabledProxies.
	confirmed
)

// Lease is a proxy's permission to forward clients. Create one with NewLease.
type Lease struct {
	proxyUID string
	terms    Terms
	epoch    uint64
	route    routeState
	// suspended is true if the store contradicts the terms, so that grants must not renew the lease.
	suspended bool

	expiry     mono.Time // no data is forwarded from then on
	disconnect mono.Time // sessions are closed then
	knownUntil mono.Time // proxyTimeout after the last successful check, with or without a route

	// interval, timeout and mode are in force: they are those of the last successful check.
	interval time.Duration
	timeout  time.Duration
	mode     cluster.LeaseMode

	shortUntil mono.Time // fallbackDelay after the last request that all keepers granted
	lastAnswer mono.Time // when the request that withheld describes was sent
	withheld   []string  // the keepers that didn't grant that request
}

// NewLease returns the lease of a proxy that has not read the store.
func NewLease(proxyUID string) *Lease {
	defaults := TermsOf(nil, nil, proxyUID)
	return &Lease{proxyUID: proxyUID, interval: defaults.CheckInterval, timeout: defaults.Timeout}
}

// Terms returns the applied terms.
func (l *Lease) Terms() Terms { return l.terms }

// Apply replaces the terms. It never extends the lease. Another generation or master ends the lease and begins a new
// epoch, so the caller must enforce the Permission before it publishes that epoch (L3, L5).
func (l *Lease) Apply(t Terms) {
	sameMaster := t.SameMaster(l.terms)
	if !sameMaster {
		l.route = unconfirmed
		l.knownUntil = max(l.knownUntil, l.disconnect)
		l.disconnect = 0
	}
	if !sameMaster || t.Generation != l.terms.Generation {
		l.End()
	}
	l.terms = t
	l.suspended = false
}

// End ends the lease and begins a new epoch. Checks and requests in progress no longer renew it.
func (l *Lease) End() {
	l.expiry = 0
	l.epoch++
}

// Suspend keeps grants from renewing the lease until the next Apply.
func (l *Lease) Suspend() { l.suspended = true }

// Permission is what the proxy may do.
type Permission struct {
	// Forward is false if clients can only wait for a master.
	Forward bool
	// From Expiry on, the data of clients is held. At Disconnect the clients are disconnected, and the
	// proxy stops being ready (protocol.md L8).
	Expiry     mono.Time
	Disconnect mono.Time
}

// Permission returns what the proxy may do from now until Disconnect, or until the Lease is changed.
func (l *Lease) Permission(now mono.Time) Permission {
	if l.route == confirmed && now < l.disconnect {
		return Permission{Forward: true, Expiry: l.expiry, Disconnect: l.disconnect}
	}
	return Permission{Expiry: l.knownUntil, Disconnect: l.knownUntil}
}

// A Check is what a check of the store publishes about the lease.
type Check struct {
	Epoch uint64
	Mode  cluster.LeaseMode
	// Withheld has the keepers that don't grant the lease.
	Withheld []string
	// Length is the length of the lease that the check gives. It is at most Timeout.
	Length time.Duration
	// Timeout is proxyTimeout. After a change it is the longer of the old and the new value, so that no sentinel
	// assumes a shorter timeout than the proxy applies (P1).
	Timeout time.Duration
}

// IsShort reports whether the check gives less than proxyTimeout.
func (c Check) IsShort() bool { return c.Length < c.Timeout }

// PlanCheck returns the check to make now.
func (l *Lease) PlanCheck(now mono.Time) Check {
	c := Check{Epoch: l.epoch, Mode: l.modeAt(now), Withheld: l.terms.WithoutPeer}
	if len(l.terms.Grantors) > 0 {
		c.Withheld = l.withheld
	}

	c.Timeout = l.terms.PublishedTimeout(l.timeout)
	c.Length = c.Timeout
	if c.Mode == cluster.LeaseShort {
		c.Length = cluster.LeaseDuration
	}
	return c
}

// modeAt returns the mode of a check at that time. Without grants a short lease would survive shorter
// store outages than proxyTimeout does.
func (l *Lease) modeAt(now mono.Time) cluster.LeaseMode {
	if l.terms.Mode == cluster.LeaseShort && now >= l.shortUntil {
		return cluster.LeaseNotGranted
	}
	return l.terms.Mode
}

// BeginCheck shortens the lease to what c gives. The caller must enforce the Permission before it sends
// the write, because the sentinel relies on the published length even if the response to that write is lost (L1).
func (l *Lease) BeginCheck(c Check, sent mono.Time) {
	l.expiry = min(l.expiry, sent.Add(c.Length))
	l.disconnect = min(l.disconnect, sent.Add(c.Timeout))
	l.knownUntil = min(l.knownUntil, sent.Add(c.Timeout))
}

// CompleteCheck records that the store has accepted c, and that the terms are still current. keyExpiry
// is the earliest time at which the proxy's info can expire (P6).
func (l *Lease) CompleteCheck(c Check, sent, keyExpiry mono.Time) {
	if c.Epoch != l.epoch {
		return
	}
	l.interval = l.terms.CheckInterval
	l.timeout = l.terms.Timeout
	l.mode = c.Mode

	l.knownUntil = min(sent.Add(c.Timeout), keyExpiry)
	if l.terms.Route.Enabled {
		l.route = confirmed
		l.renew(min(sent.Add(c.Length), keyExpiry), l.knownUntil)
	}
}

// CompleteRead records a check that has read the store, but had nothing to publish.
func (l *Lease) CompleteRead(sent mono.Time) {
	l.knownUntil = sent.Add(l.timeout)
	l.mode = l.modeAt(sent)
}

func (l *Lease) renew(expiry, disconnect mono.Time) {
	l.expiry = max(l.expiry, expiry)
	l.disconnect = max(l.disconnect, disconnect)
}

// Timeout returns the proxyTimeout in force.
func (l *Lease) Timeout() time.Duration { return l.timeout }

// NextCheck returns when a check is due if the previous check began at the time last: after proxyCheckInterval, or
// earlier if the mode has changed or grants don't renew a short lease.
func (l *Lease) NextCheck(last, now mono.Time) mono.Time {
	regular := last.Add(max(l.interval, minInterval))
	earliest := last.Add(earlyCheckInterval)

	switch {
	case l.modeAt(now) != l.mode:
		return min(regular, earliest)
	case l.mode == cluster.LeaseShort && l.route == confirmed:
		return min(regular, max(earliest, l.expiry.Add(-checkReserve)))
	}
	return regular
}

// A Request asks every keeper that has a DB for a grant (L3).
type Request struct {
	cluster.GrantRequest
	Grantors []Grantor
	sent     mono.Time
}

// BeginRequest returns the request to send now, or false if grants can't renew the lease.
func (l *Lease) BeginRequest(now mono.Time) (Request, bool) {
	if !l.acceptsGrants() {
		return Request{}, false
	}

	r := Request{Grantors: l.terms.Grantors, sent: now}
	r.GrantRequest = cluster.GrantRequest{
		ClusterUID: l.terms.ClusterUID,
		Proxy:      l.proxyUID,
		Epoch:      l.epoch,
		Master:     l.terms.Route.DB,
	}
	for _, g := range r.Grantors {
		r.DBs = append(r.DBs, g.DB)
	}
	return r, true
}

func (l *Lease) acceptsGrants() bool {
	return l.route == confirmed && !l.suspended && len(l.terms.Grantors) > 0
}

// CompleteRequest records the outcome of r. withheld has the keepers that have not granted it. Requests
// may overlap, and complete in any order.
func (l *Lease) CompleteRequest(r Request, withheld []string) {
	current := r.Epoch == l.epoch && slices.Equal(r.Grantors, l.terms.Grantors)
	if !current || !l.acceptsGrants() {
		return
	}
	if r.sent >= l.lastAnswer {
		l.lastAnswer = r.sent
		l.withheld = withheld
	}
	if len(withheld) > 0 {
		return
	}

	l.renew(r.sent.Add(l.grantLength()), r.sent.Add(l.timeout))
	l.shortUntil = max(l.shortUntil, r.sent.Add(fallbackDelay))
}

func (l *Lease) grantLength() time.Duration { return min(cluster.LeaseDuration, l.timeout) }

// RequestInterval returns the time between two requests.
func (l *Lease) RequestInterval() time.Duration {
	return max(l.grantLength()/requestsPerLease, minInterval)
}

// Epoch returns the current epoch.
func (l *Lease) Epoch() uint64 { return l.epoch }
