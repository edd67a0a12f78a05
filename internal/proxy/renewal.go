package proxy

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/proxy/routing"
)

// This file has the steps in which the checker and the grantRequester renew the lease. Each step is atomic, but the
// watch can apply other cluster data between any two.

// checkPlan is a check, with the terms for which it was planned.
type checkPlan struct {
	routing.Check
	terms routing.Terms
}

// infoWrite is the transaction of a check.
type infoWrite struct {
	plan     *checkPlan
	info     cluster.ProxyInfo
	revision int64     // the revision that the cluster data must still have
	sent     mono.Time // the transaction is sent no earlier
}

// infoFunc returns a ProxyInfo without the parts that router.describe adds. It must not call the router.
type infoFunc func(plan *checkPlan, forwarding bool) cluster.ProxyInfo

// nextCheck returns when the lease needs a check, if the last one began at lastStart.
func (r *router) nextCheck(lastStart mono.Time) mono.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lease.NextCheck(lastStart, r.clock())
}

// planCheck returns the next check, or nil if the cluster data must be read first, and the applied revision. Normally
// a check only publishes, because that transaction fails unless the cluster data still has the applied revision.
func (r *router) planCheck() (plan *checkPlan, revision int64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.applied.current || r.lease.Terms().Data != routing.DataValid || r.isResolving() {
		return nil, r.applied.revision
	}
	r.logReason()
	return r.newPlan(), r.applied.revision
}

// completeRead applies cluster data that was requested at the time sent, when the revision before was applied. It
// returns the next check, or nil if there is no generation to publish.
func (r *router) completeRead(ctx context.Context, data storedData, before int64, sent mono.Time) (*checkPlan, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.applied.revision != before && data.Revision <= r.applied.revision:
		// The watch has delivered this version meanwhile, or a later one.
	case data.Exists() && data.Revision < before && r.relay.HasLease():
		// The published generation must not decrease while anything depends on it. So a restored store
		// is followed only when the lease has expired.
		r.lease.Suspend()
		return nil, fmt.Errorf("cannot get cluster data: the store went back from revision %d to %d; was it restored?",
			before, data.Revision)
	default:
		r.applyClusterData(ctx, data)
	}
	r.useAddressIfIP()
	r.logReason()

	switch state := r.lease.Terms().Data; {
	case state == routing.DataUnusable:
		return nil, fmt.Errorf("cannot use cluster data: %w", r.applied.unusable)
	case state == routing.DataAbsent || r.isResolving():
		// No generation counts as applied. But the store has responded, and no client is forwarded.
		r.lease.CompleteRead(sent)
		r.enforce(ctx)
		return nil, nil
	}
	return r.newPlan(), nil
}

// beginCheck returns the transaction to send now, and shortens the lease to the one that it publishes. It returns
// false if the terms have changed since the check was planned.
func (r *router) beginCheck(ctx context.Context, plan *checkPlan, newInfo infoFunc) (infoWrite, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.hasTermsOf(plan) {
		return infoWrite{}, false
	}
	write := r.newWrite(plan, newInfo)
	r.lease.BeginCheck(plan.Check, write.sent)
	r.enforce(ctx)
	return write, true
}

// completeCheck renews the lease after a successful transaction, and enables the route (protocol.md P1). It returns
// false, and does neither, if the terms have changed.
func (r *router) completeCheck(ctx context.Context, write infoWrite, earliestKeyExpiry mono.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.hasTermsOf(write.plan) {
		return false
	}
	if r.route().Enabled {
		r.logRoute(zap.InfoLevel, "proxying to master address")
	}

	forwarded := r.relay.Target() != ""
	r.lease.CompleteCheck(write.plan.Check, write.sent, earliestKeyExpiry)
	r.enforce(ctx)
	if !forwarded {
		r.grantsDue.Notify()
	}
	return true
}

// isOutdated reports whether other cluster data has been applied since beginCheck returned the transaction.
func (r *router) isOutdated(write infoWrite) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applied.revision != write.revision || !r.hasTermsOf(write.plan)
}

// requireRead makes the next check read the cluster data, unless the watch delivers a new version first.
func (r *router) requireRead() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied.current = false
}

// lastWrite returns the transaction that releases the keepers' grants after endLease (protocol.md L5). It returns
// false if no keeper is asked for grants.
func (r *router) lastWrite(newInfo infoFunc) (infoWrite, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.lease.Terms().Grantors) == 0 {
		return infoWrite{}, false
	}
	return r.newWrite(r.newPlan(), newInfo), true
}

// openPorts opens the ports that are closed, unless the lease has expired.
func (r *router) openPorts(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.expired {
		return nil
	}
	return r.ports.open(ctx, r.relay)
}

// refreshAddress starts a lookup of the master's name if one is due. It returns why the route has no address, or nil.
func (r *router) refreshAddress(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.resolveMaster(ctx)
	return r.resolveError()
}

// explainExpiry gives the error of a check as the reason why the proxy is not ready, if the lease has expired.
func (r *router) explainExpiry(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.expired {
		r.health.SetWaiting(err.Error())
	}
}

// beginRequest returns the request for grants to send now, whether there is one, and the time until the next.
func (r *router) beginRequest(probe cluster.Probe) (request routing.Request, ok bool, interval time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := r.clock()
	request, ok = r.lease.BeginRequest(now)
	admitted := probe.DB == request.Master && probe.Result == cluster.ProbeAdmitted
	notAsked := probe.DB == "" && r.probeTurn().isReserve()
	hasLease := now < r.lease.Permission(now).Expiry
	request.Serving = (admitted || notAsked) && hasLease // protocol.md F1
	return request, ok, r.lease.RequestInterval()
}

// completeRequest renews the lease, unless a keeper has withheld its grant (protocol.md L3).
func (r *router) completeRequest(ctx context.Context, request routing.Request, withheld []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.lease.CompleteRequest(request, withheld)
	r.enforce(ctx)
}

// newPlan plans a check for the applied terms. The caller holds mu.
func (r *router) newPlan() *checkPlan {
	return &checkPlan{Check: r.lease.PlanCheck(r.clock()), terms: r.lease.Terms()}
}

// newWrite returns the transaction of a check. The caller holds mu.
func (r *router) newWrite(plan *checkPlan, newInfo infoFunc) infoWrite {
	info := newInfo(plan, r.relay.Target() != "")
	r.describe(&info)
	return infoWrite{plan: plan, info: info, revision: r.applied.revision, sent: r.clock()}
}

// hasTermsOf reports whether the plan still applies. The leader writes several times after it has routed clients, so a
// new revision alone doesn't restart a check. The caller holds mu.
func (r *router) hasTermsOf(plan *checkPlan) bool {
	return reflect.DeepEqual(plan.terms, r.lease.Terms())
}

// logReason logs why the terms route no client, if that is so. The caller holds mu.
func (r *router) logReason() {
	if reason := r.lease.Terms().Reason; reason != "" && !r.isResolving() {
		r.logRoute(zap.InfoLevel, reason)
	}
}
