package proxy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
	"stolon/internal/store"
)

// maxConflicts is how often one check starts again because the cluster data has changed.
const maxConflicts = 10

// check applies the current cluster data and extends the deadline. Only a successful check enables
// forwarding and opens the listener.
func (p *Proxy) check(ctx context.Context) error {
	for range maxConflicts {
		sent := p.opts.Clock()
		if p.mustRead() {
			if err := p.readClusterData(ctx); err != nil {
				return err
			}
		}

		switch p.applied.Data {
		case routing.DataUnusable:
			p.logRoute(p.applied.Reason)
			return fmt.Errorf("cannot use cluster data: %w", p.applied.unusable)
		case routing.DataAbsent:
			p.logRoute(p.applied.Reason)
			return p.finishWithoutPublishing(ctx, sent)
		}

		p.useAddressIfIP()
		if p.isResolving() {
			// The generation doesn't count as applied yet. But the store has responded, and
			// no client is forwarded.
			return p.finishWithoutPublishing(ctx, sent)
		}
		if p.applied.Reason != "" {
			p.logRoute(p.applied.Reason)
		}

		done, err := p.publishAndForward(ctx)
		if done || err != nil {
			return err
		}
		p.applied.current = false
	}
	return errors.New("cluster data changes faster than it can be applied")
}

// mustRead reports whether a check must read the cluster data. Normally it only publishes, because
// that transaction compares the revision.
func (p *Proxy) mustRead() bool {
	return !p.applied.current || p.applied.Data != routing.DataValid || p.isResolving()
}

// readClusterData reads the cluster data and applies it.
func (p *Proxy) readClusterData(ctx context.Context) error {
	var data storedData
	err := p.reads.Do(ctx, p.interval, func(ctx context.Context) (err error) {
		data, err = p.opts.Store.DataRecord().Get(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("cannot get cluster data: %w", err)
	}

	// The published generation must not decrease while anything depends on it. So a restored store
	// is followed only after the deadline.
	if data.Exists() && data.Revision < p.applied.revision && p.relay.BeforeDeadline() {
		return fmt.Errorf("cannot get cluster data: the store went back from revision %d to %d; was it restored?",
			p.applied.revision, data.Revision)
	}

	p.applyClusterData(data)
	p.fencer.recordRead(p.applied.revision)
	return nil
}

// applyClusterData applies a version of the cluster data, which may be absent. If the route changes,
// the old one is fenced when it returns. The new one is enabled only by a check.
func (p *Proxy) applyClusterData(data storedData) {
	p.applied.current = true
	p.applied.revision = data.Revision

	decision := routing.Decide(data.Value, data.Unusable, p.opts.UID)
	if decision.Data == routing.DataUnusable && p.applied.Data == routing.DataValid {
		// No process acts on unusable data, so the route stays valid. Checks keep publishing the
		// applied generation, on condition that the data is unchanged. So a sentinel that elects
		// another master after a repair waits for this proxy (doc/protocol.md S4).
		p.log.Error("cluster data can't be used, forwarding clients as before",
			zap.Error(data.Unusable), zap.String("repair", cluster.Repair(data.Unusable)))
		return
	}

	if decision.Route != p.applied.Route {
		p.relay.Fence()
		p.resolver.address = ""
	}
	p.applied.Decision = decision
	p.applied.unusable = data.Unusable
}

// publishAndForward publishes the ProxyInfo, with the applied generation (doc/protocol.md P7), and then
// enables the route. It returns false if the cluster data is no longer the applied one.
func (p *Proxy) publishAndForward(ctx context.Context) (done bool, err error) {
	timeout := p.applied.PublishedTimeout(p.timeout)
	ttl := max(2*timeout, cluster.MinInfoTTL)
	renewed := p.opts.Clock()
	if err := p.renewLease(ctx, ttl); err != nil {
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}
	// A sentinel may assume that a proxy whose key has expired is gone. A tenth allows for clock drift.
	earliestKeyExpiry := renewed.Add(ttl - ttl/10)

	var sent, deadline mono.Time
	err = p.writes.Do(ctx, p.interval, func(ctx context.Context) error {
		// Each attempt has its own InfoUID and deadline: the sentinel counts from when it first
		// sees an InfoUID, and it may have seen that of an abandoned attempt.
		info := p.proxyInfo(timeout)
		p.publishedHeld = info.Waiting
		sent = p.opts.Clock()
		deadline = min(sent.Add(timeout), earliestKeyExpiry)

		// The write may succeed although its response is lost. The sentinel then relies on this
		// deadline, even if the previous one was later.
		p.relay.ShortenDeadlines(relay.Until(deadline))
		return p.heartbeat.PublishProxy(ctx, info, p.applied.revision)
	})
	switch {
	case errors.Is(err, store.ErrConflict), errors.Is(err, store.ErrOutcomeUnknown):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}

	p.interval = p.applied.CheckInterval
	p.timeout = p.applied.Timeout
	if !p.applied.Route.Enabled {
		return p.finish(ctx, "", sent, deadline)
	}
	p.logRoute(event.RouteOpened)
	return p.finish(ctx, p.resolver.address, sent, deadline)
}

// renewLease extends the lease to ttl from now. Nothing renews it in the background, because the key
// of a stuck proxy must expire (doc/protocol.md P6).
func (p *Proxy) renewLease(ctx context.Context, ttl time.Duration) error {
	return p.reads.Do(ctx, p.interval, func(ctx context.Context) error { return p.heartbeat.Renew(ctx, ttl) })
}

// proxyInfo returns the ProxyInfo to publish now.
func (p *Proxy) proxyInfo(timeout time.Duration) cluster.ProxyInfo {
	stats := p.relay.Stats()
	info := cluster.ProxyInfo{
		InfoUID:      p.opts.NewUID(),
		UID:          p.opts.UID,
		Generation:   p.applied.Generation,
		ProxyTimeout: timeout,
		Features:     []cluster.Feature{cluster.AtomicCheck},
		Lifeline:     p.opts.Lifeline,
		Program:      p.opts.Program,
		Published:    cluster.Published(time.Now()),
		Clients:      stats.Sessions,
		Waiting:      stats.Held,
		Events:       p.events,
	}

	refuses, sinceAlive := p.relay.TargetStatus()
	if route := p.applied.Route; route.Enabled {
		info.MasterSeen = sinceAlive
		if refuses {
			info.Suspect = route.DB
		}
		if p.relay.Unresponsive() {
			info.Unanswered = route.DB
		}
	}
	return info
}

// finish completes a successful check: it sets the relay's target and deadline, and opens the
// listener. It returns false if the watch has delivered newer cluster data meanwhile.
func (p *Proxy) finish(ctx context.Context, target string, sent, deadline mono.Time) (done bool, err error) {
	if !p.fencer.setTargetIfCurrent(p.applied.revision, p.applied.Route, target, deadline) {
		return false, nil
	}

	if p.expired && !p.expiredAt.IsZero() {
		p.events = []cluster.HistoryEntry{p.timeoutEvent()}
	}
	p.expired = false
	p.lastSuccess.Store(int64(sent))
	return true, p.listener.open(ctx, p.relay.Serve)
}

// finishWithoutPublishing completes a check that has read the store and has no target. If the cluster
// data has changed meanwhile, the watch triggers the next check immediately.
func (p *Proxy) finishWithoutPublishing(ctx context.Context, sent mono.Time) error {
	_, err := p.finish(ctx, "", sent, sent.Add(p.timeout))
	return err
}

// timeoutEvent describes the outage that has just ended, for the cluster's history.
func (p *Proxy) timeoutEvent() cluster.HistoryEntry {
	return cluster.HistoryEntry{
		Time: cluster.Published(p.expiredAt),
		What: event.ProxyTimedOut,
		By:   "proxy " + p.opts.UID,
		Why: fmt.Sprintf("proxy %s had not reached the store for %s, and reached it again %s later. "+
			"Other proxies may have done the same", p.opts.UID, p.timeout, time.Since(p.expiredAt).Round(time.Second)),
	}
}
