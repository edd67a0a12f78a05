package proxy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

// maxConflicts is how often one check starts over because the cluster data
// changed under it.
const maxConflicts = 10

// check brings the proxy in line with the cluster data and renews its promise. Only a
// check that succeeds lets bytes flow and opens the listening socket.
func (p *Proxy) check(ctx context.Context) error {
	for range maxConflicts {
		sent := p.opts.Clock()
		if !p.onlyPublish() {
			if err := p.readClusterData(ctx); err != nil {
				return err
			}
		}
		if !p.result.Good {
			p.logRoute(zap.InfoLevel, p.result.Why)
			return fmt.Errorf("cannot use cluster data: %w", p.unusable)
		}
		if !p.result.Publish {
			p.logRoute(zap.InfoLevel, p.result.Why)
			return p.endCheckWithoutRoute(ctx, sent)
		}
		p.useAddressIfIP()
		if p.address == "" && p.result.Route.Address != "" {
			// There is nothing to forward to yet and no generation that could be said
			// to be applied, but the store has answered: no client is at risk.
			return p.endCheckWithoutRoute(ctx, sent)
		}
		if p.result.Why != "" {
			p.logRoute(zap.InfoLevel, p.result.Why)
		}
		done, err := p.publishAndForward(ctx)
		if done || err != nil {
			return err
		}
		p.known = false
	}
	return errors.New("cluster data changes faster than it can be applied")
}

// onlyPublish reports whether the next thing to do is to publish. Otherwise the store
// has to be read: a transaction can't compare with cluster data that has no generation,
// or none that was applied.
func (p *Proxy) onlyPublish() bool {
	resolved := p.address != "" || p.result.Route.Address == ""
	return p.known && p.result.Publish && resolved
}

// endCheck ends a check that succeeded. It reports false when the cluster data has
// changed since.
func (p *Proxy) endCheck(ctx context.Context, address string, sent, until time.Duration) (done bool, err error) {
	if !p.fence.forwardIfCurrent(p.revision, p.result.Route, address, until) {
		return false, nil
	}
	if p.expired && !p.expiredAt.IsZero() {
		p.events = []cluster.HistoryEntry{{Time: cluster.Published(p.expiredAt), What: event.ProxyTimedOut, By: "proxy " + p.opts.UID, Why: fmt.Sprintf(
			"proxy %s had not reached the store for %s, and reached it again %s later. Other proxies may have done the same", p.opts.UID, p.timeout, time.Since(p.expiredAt).Round(time.Second))}}
	}
	p.expired = false
	p.lastCheck.Store(int64(sent))
	return true, p.startListening(ctx)
}

// endCheckWithoutRoute ends a check that leaves no master to forward to. If the cluster
// data has changed since, the watch starts the next check at once.
func (p *Proxy) endCheckWithoutRoute(ctx context.Context, sent time.Duration) error {
	_, err := p.endCheck(ctx, "", sent, sent+p.timeout)
	return err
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
	if data.Exists() && data.Revision < p.revision && p.fwd.InTime() {
		// A restored store is followed only once nothing depends on the old one:
		// the generation published must not go back before.
		return fmt.Errorf("cannot get cluster data: the store went back from revision %d to %d; was it restored?", p.revision, data.Revision)
	}
	p.applyClusterData(data)
	p.fence.noteRead(p.revision)
	return nil
}

// applyClusterData applies the stored cluster data, which may be absent. Clients
// that it no longer allows are cut off when applyClusterData returns. Clients that it newly
// allows are forwarded only after the check.
func (p *Proxy) applyClusterData(data storedData) {
	p.known, p.revision = true, data.Revision
	v := evaluate(data, p.opts.UID)
	if v.unusable != nil && p.result.Publish {
		// No process decides anything with unusable data, so the route stays valid. The
		// ProxyInfo is published on condition that the data is still the same, and with
		// the applied generation: a sentinel that elects another master when the data is
		// repaired waits for this proxy (doc/protocol.md S4).
		p.log.Error("cluster data can't be used, forwarding clients as before", zap.Error(v.unusable), zap.String("repair", cluster.Repair(v.unusable)))
		return
	}
	if v.Route != p.result.Route {
		p.fwd.Cut()
		p.address = ""
	}
	p.result, p.unusable = v.Result, v.unusable
}

// publishAndForward publishes the ProxyInfo if the cluster data is still the applied one,
// and forwards clients only then. Otherwise it reports false. The published generation is
// the applied one (doc/protocol.md P7).
func (p *Proxy) publishAndForward(ctx context.Context) (done bool, err error) {
	timeout := p.result.Promise(p.timeout)
	ttl := max(2*timeout, store.MinTTL)
	renewed := p.opts.Clock()
	if err := p.renewLease(ctx, ttl); err != nil {
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}
	var sent, until time.Duration
	err = p.writes.Do(ctx, p.interval, func(ctx context.Context) error {
		// One that is repeated is a promise of its own: the sentinel counts from
		// when it saw the infoUID, and may have seen that of an abandoned one.
		info := p.proxyInfo(timeout)
		p.waiting = info.Waiting
		sent = p.opts.Clock()
		// A sentinel that sees the key go may take this proxy for gone: it goes no
		// sooner than ttl after renewed, less what two clocks may differ by.
		until = min(sent+timeout, renewed+ttl-ttl/10)
		// The write may be done and its answer lost. Then this is what the sentinel
		// counts on, although an earlier promise may have been for longer.
		p.fwd.Shorten(until)
		return p.heartbeat.PublishProxy(ctx, info, p.revision)
	})
	switch {
	case errors.Is(err, store.ErrConflict), errors.Is(err, store.ErrOutcome):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("failed to update proxyInfo: %w", err)
	}
	p.interval, p.timeout = p.result.Interval, p.result.Timeout
	if !p.result.Route.Enabled {
		return p.endCheck(ctx, "", sent, until)
	}
	p.logRoute(zap.InfoLevel, "proxying to master address")
	return p.endCheck(ctx, p.address, sent, until)
}

// proxyInfo returns what there is to publish now.
func (p *Proxy) proxyInfo(timeout time.Duration) cluster.ProxyInfo {
	info := cluster.ProxyInfo{
		InfoUID: p.opts.NewUID(), UID: p.opts.UID, Generation: p.result.Generation, ProxyTimeout: timeout,
		Features: []cluster.Feature{cluster.AtomicCheck}, Lifeline: p.opts.Lifeline, Program: p.opts.Program,
		Published: cluster.Published(time.Now()), Clients: p.fwd.Open(), Waiting: p.fwd.Held(), Events: p.events,
	}
	if refuses, ago := p.fwd.Suspect(); p.result.Route.Enabled {
		info.MasterSeen = ago
		if refuses {
			info.Suspect = p.result.Route.DB
		}
		if p.fwd.Mute() {
			info.Unanswered = p.result.Route.DB
		}
	}
	return info
}

// renewLease makes the lease last for ttl from now. Nothing renews it in the
// background, as a stuck proxy must fall silent (doc/protocol.md P6).
func (p *Proxy) renewLease(ctx context.Context, ttl time.Duration) error {
	return p.reads.Do(ctx, p.interval, func(ctx context.Context) error { return p.heartbeat.Renew(ctx, ttl) })
}
