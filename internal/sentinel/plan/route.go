package plan

import (
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
	"stolon/internal/sentinel/syncrep"
)

// updateRoute routes the proxies to the master, and maintains the list of enabled proxies. It reports
// whether it has changed the route.
func updateRoute(d *draft, c *election.Cluster) bool {
	switch {
	case c.Routed():
		return updateEnabledProxies(d)
	case c.Fenced():
		return routeToMaster(d, c)
	}

	// Only an edit of the cluster data, or a former leader of 0.17, leads here.
	const why = "they forward clients to another db than the elected master"
	fence(d, why)
	d.emit(c.Master.Event(event.ProxiesFenced, why))
	return true
}

// routeToMaster ends the fence once the master is ready, and no proxy can forward clients to another primary
// (protocol.md S12). It reports whether it has.
func routeToMaster(d *draft, c *election.Cluster) bool {
	master := c.Master
	if !c.MasterServing() {
		d.wait(master.Notice(event.Info, "waiting for the master to be ready before clients are forwarded to it", ""))
		return false
	}
	if !mayRouteUnfenced(d, c) && !awaitFence(d, c) {
		return false
	}

	endFence(d, master)

	// The outage lasts until commits are acknowledged again, which may need a base backup.
	routed := master.Event(event.ProxiesRouted, "")
	master.DB.Status.CommitsWait = syncrep.CommitsWait(master.DB, master.Report)
	if master.DB.Status.CommitsWait {
		routed.Why = "commits wait for a synchronous standby"
		routed.Evidence = &event.Evidence{CommitsWait: true}
	}
	d.emit(routed)
	return true
}

// recordOutageEnd records, for the history, the end of an outage that outlasted the fence.
func recordOutageEnd(d *draft) {
	master := d.data.Master()
	if master == nil || !master.Status.CommitsWait || !d.data.IsMasterRouted() {
		return
	}
	if !syncrep.CommitsWait(master, d.detector.State.Report(master)) {
		master.Status.CommitsWait = false
		d.emit(dbEvent(event.CommitsAcknowledged, master, ""))
	}
}

// updateEnabledProxies enables the live proxies and no others, and reports whether that changes the route. Only an
// enabled proxy forwards clients, so a fence knows for which proxies it must wait.
func updateEnabledProxies(d *draft) bool {
	if d.detector.StoreRejectsWrites() {
		return false // no proxy can send a heartbeat
	}
	enabled := liveProxies(d)
	if cluster.SameSet(enabled, d.data.Proxy.Spec.EnabledProxies) {
		return false
	}

	d.data.Proxy.Spec.EnabledProxies = enabled
	bumpRoute(d)
	d.emit(event.Event{Level: event.Info, Message: "enabled proxies changed", Why: fmt.Sprint(enabled)})
	return true
}

// liveProxies returns the proxies that should be enabled. A proxy is added when it was seen alive, and
// stays until it has been silent for its proxyTimeout.
func liveProxies(d *draft) []string {
	var uids []string
	proxies := d.detector.State.Proxies
	for _, uid := range cluster.SortedKeys(proxies) {
		p := proxies[uid]
		// A proxy of 0.17 that was removed from the list may still have a key. Without a recent heartbeat, that key must not
		// enable it again.
		recent := !d.timer.Expired(p.HeartbeatAt.Add(cluster.LegacyProxyTimeout(p.Info.ProxyTimeout)))
		alive := p.HeartbeatSeen && p.Present && recent

		enabled := slices.Contains(d.data.Proxy.Spec.EnabledProxies, uid)
		if (enabled || alive) && !d.timer.Expired(d.detector.ProxyTimeoutDeadline(p)) {
			uids = append(uids, uid)
		}
	}
	return uids
}

// requestProbes asks all proxies to probe the master while it is in doubt.
func requestProbes(d *draft) {
	if d.data.Proxy != nil {
		d.data.Proxy.Status.MasterInDoubt = d.detector.MasterInDoubt() || d.detector.RemovalNeedsProbe()
	}
}
