package plan

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// margin returns by how much two clocks may differ over t, with a reserve (doc/protocol.md C3).
func margin(t time.Duration) time.Duration { return max(500*time.Millisecond, t/20) }

// oldProxyGrace is how much longer a silent proxy of 0.17 may forward clients. It reads the
// cluster data before and publishes after, and its deadline counts from the end of its check
// (doc/protocol.md S4).
func oldProxyGrace(t time.Duration) time.Duration { return max(2*t, t+10*time.Second) }

// expiry returns when the proxy has certainly cut by its own deadline, as far as this sentinel
// knows.
func (p *pass) expiry(s proxySight) time.Duration {
	t := s.info.ProxyTimeout
	switch {
	case s.infoUID == "":
		// The proxy is enabled, but this sentinel has never seen it.
		return max(s.since, p.mem.route.since) + oldProxyGrace(p.settings.ProxyTimeout.Duration)
	case s.info.Features.Has(cluster.AtomicCheck):
		return s.since + t + margin(t)
	}
	return max(s.since, p.mem.route.since) + oldProxyGrace(t)
}

// proxiesNotCut returns, sorted, the proxies that may still forward clients to the old master:
// they have not published the current generation, whose route is empty, are not past their own
// deadline (doc/protocol.md S4), and could reach an old primary.
func (p *pass) proxiesNotCut(master *cluster.DB) []string {
	var out []string
	for _, uid := range cluster.SortedKeys(p.mem.proxies) {
		s := p.mem.proxies[uid]
		if (!s.present || s.info.Generation != p.cd.Proxy.Generation) && !p.cannotReachOldPrimary(s, master) && p.Now <= p.expiry(s) {
			out = append(out, uid)
		}
	}
	return out
}

// cutDone reports whether every proxy that could reach an old primary has cut. It also waits for
// a running proxy that never applies the route, and reports it.
func (p *pass) cutDone(master *cluster.DB) bool {
	uncut := p.proxiesNotCut(master)
	for _, uid := range uncut {
		p.wakeAt(p.expiry(p.mem.proxies[uid]))
		code := event.WaitingForFence
		if p.Now-p.mem.route.since > oldProxyGrace(p.settings.ProxyTimeout.Duration) {
			code = event.FenceOverdue
		}
		p.addWaiting(code, event.Event{Proxy: uid})
	}
	return len(uncut) == 0
}

// cutProxies empties the route.
func (p *pass) cutProxies() {
	p.cd.Proxy.Spec.MasterDBUID = ""
	p.renewRoute()
}

// renewRoute gives the route a generation that no proxy has applied. If older cluster data was
// written back, proxies may have applied a later generation than the stored one (doc/protocol.md
// S4).
func (p *pass) renewRoute() {
	px := p.cd.Proxy
	for _, s := range p.mem.proxies {
		px.Generation = max(px.Generation, s.info.Generation)
	}
	px.Generation++
}

// routeProxies sets the route to the master, and updates the list of enabled proxies. It reports
// whether it has changed the route.
func (p *pass) routeProxies(master *cluster.DB) bool {
	px := p.cd.Proxy
	at := event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID}
	switch px.Spec.MasterDBUID {
	case master.UID:
		if p.mem.writesFailed(p.settings, p.Now) {
			return false // no proxy can complete a check
		}
		enabled := p.livingProxies()
		if cluster.SameSet(enabled, px.Spec.EnabledProxies) {
			return false
		}
		px.Spec.EnabledProxies = enabled
		p.renewRoute()
		p.addEvent(event.EnabledProxiesChanged, event.Event{Args: []any{enabled}})
		return true
	case "":
		if !p.isServing(master) {
			p.addWaiting(event.WaitingForMasterReady, at)
			return false
		}
		if !p.restoresSameMaster(master) && !p.previousDown(master) && !p.cutDone(master) {
			return false
		}
		px.Spec.MasterDBUID = master.UID
		p.renewRoute()
		p.recordRouted(master)
		return true
	}
	p.cutProxies()
	at.Why = "they forward clients to another db than the elected master"
	p.addEvent(event.ProxiesFenced, at)
	return true
}

// cannotReachOldPrimary reports whether the proxy can't forward clients to another primary than
// the elected one, whatever it does:
//
//   - It has exited and the master is dead (doc/protocol.md S5).
//   - All proxies had cut at the last election, and the route is still the one of
//     then: a proxy of ours can't have taken up an older one since.
func (p *pass) cannotReachOldPrimary(s proxySight, master *cluster.DB) bool {
	if s.exited && p.isConfirmedDead(master) {
		return true
	}
	r := p.validElection(master)
	return r != nil && r.AllCut && r.Route == p.cd.Proxy.Generation && s.info.Features.Has(cluster.AtomicCheck)
}

// previousDown reports whether the master was elected under the current route after its
// predecessor had been shut down. A proxy that has not cut then only reaches an instance that is
// down (doc/protocol.md S6). So the master may be routed, but no other DB may be elected: that
// could make the predecessor a primary again, and then route another master beside it.
func (p *pass) previousDown(master *cluster.DB) bool {
	r := p.validElection(master)
	return r != nil && r.PreviousDown && r.Route == p.cd.Proxy.Generation
}

// isServing reports whether the master is a running primary (in a standby cluster, a standby) and
// has applied its current generation (doc/protocol.md S12).
func (p *pass) isServing(master *cluster.DB) bool {
	rep := p.report(master)
	return rep != nil && rep.Healthy && rep.Generation == master.Generation && master.Status.Healthy && converged(master) &&
		(rep.Primary == (master.Spec.Role == cluster.RoleMaster) || !p.runsOurKeeper(master))
}

// livingProxies returns the proxies that may forward clients: those whose last promise has not
// expired, or only just. A proxy that this sentinel has not seen alive stays enabled if it was,
// but is not added.
func (p *pass) livingProxies() []string {
	var out []string
	for _, uid := range cluster.SortedKeys(p.mem.proxies) {
		s := p.mem.proxies[uid]
		enabled := slices.Contains(p.cd.Proxy.Spec.EnabledProxies, uid)
		at := p.expiry(s)
		// A proxy of 0.17 that was removed from the list may still have a key.
		silent := p.Now > s.since+oldProxyGrace(s.info.ProxyTimeout)
		if p.Now > at || !enabled && (!s.proven || !s.present || silent) {
			continue
		}
		out = append(out, uid)
		p.wakeAt(at)
	}
	return out
}
