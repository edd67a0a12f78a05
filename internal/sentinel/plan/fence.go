package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// fence removes the route, so that the proxies disconnect all clients and log why. The fence is the barrier between two
// masters: no DB is elected or routed while a proxy may still forward clients to another primary (protocol.md S2, S4).
func fence(d *draft, why string) {
	d.data.Proxy.Spec.MasterDBUID = ""
	d.data.Proxy.Status.FenceReason = why
	bumpRoute(d)
}

// endFence makes the proxies forward clients to the master.
func endFence(d *draft, master *election.Member) {
	d.data.Proxy.Spec.MasterDBUID = master.UID
	d.data.Proxy.Status.FenceReason = ""
	bumpRoute(d)
}

// bumpRoute gives the route a generation that no proxy has applied. A proxy confirms a fence by publishing its
// generation. After a restore of older cluster data, proxies may be ahead of the store, and would seem to have
// confirmed a fence that they have never seen (protocol.md S4).
func bumpRoute(d *draft) {
	proxy := d.data.Proxy
	for _, p := range d.detector.State.Proxies {
		proxy.Generation = max(proxy.Generation, p.Info.Generation)
	}
	proxy.Generation++
}

// awaitFence reports whether all proxies are fenced, and reports those that are not. It waits
// indefinitely for a running proxy that doesn't apply the route.
func awaitFence(d *draft, c *election.Cluster) bool {
	waiting := event.Event{Level: event.Info, Message: "waiting for a proxy to disconnect its clients"}
	if d.timer.Now.Sub(d.detector.State.Route.Since) > cluster.LegacyProxyTimeout(d.settings.ProxyTimeout.Duration) {
		waiting = event.Event{Code: event.FenceOverdue}
	}

	pending := unfencedProxies(c)
	for _, uid := range pending {
		waiting.Proxy = uid
		d.wait(waiting)
	}
	return len(pending) == 0
}

// unfencedProxies returns the sorted UIDs of the proxies that may still forward clients to an old
// primary. The route must be empty.
func unfencedProxies(c *election.Cluster) []string {
	var uids []string
	proxies := c.Detector.State.Proxies
	for _, uid := range cluster.SortedKeys(proxies) {
		p := proxies[uid]
		confirmed := p.Present && p.Info.Generation == c.Data.Proxy.Generation
		leaseHasExpired := c.Timer.Expired(c.Detector.FenceDeadline(p))
		if !confirmed && !leaseHasExpired && !wasFencedAtElection(c, p) {
			uids = append(uids, uid)
		}
	}
	return uids
}

// wasFencedAtElection reports whether the last election has recorded the proxy as fenced, and the route has not changed
// since. That record doesn't count for a proxy of 0.17, which can return to an older route.
func wasFencedAtElection(c *election.Cluster, p detector.ProxyObservation) bool {
	return electedUnderCurrentRoute(c) && c.Record.AllFenced && !p.MayBeLegacy()
}

// mayRouteUnfenced reports whether the master can be routed without waiting for the fence, because a proxy with an
// older route reaches no other primary. That is so in two cases:
//
//   - The master is the one from before the fence, and no other master was elected since.
//   - The master's predecessor had been shut down before the election (protocol.md S6). Another election must still
//     wait for the fence, because it could make the predecessor a primary again.
func mayRouteUnfenced(d *draft, c *election.Cluster) bool {
	return wasLastRouted(d) || (electedUnderCurrentRoute(c) && c.Record.PreviousDown())
}

// wasLastRouted reports whether clients were routed to the master, in its current generation, until the fence.
func wasLastRouted(d *draft) bool {
	return d.in.LastRoute != nil && *d.in.LastRoute == routeRecord(d.data)
}

// electedUnderCurrentRoute reports whether the route has not changed since the master's election. If so, c.Record is
// not nil.
func electedUnderCurrentRoute(c *election.Cluster) bool {
	return c.Record != nil && c.Record.Route == c.Data.Proxy.Generation
}

// updateLastRoute records, in the write of a fence, which master clients were routed to. The record stays until there
// is a route again, so that a later leader can evaluate wasLastRouted too.
func updateLastRoute(d *draft) {
	master := d.data.Master()
	switch {
	case !d.data.IsFenced():
		d.records.LastRoute = nil
	case master != nil && d.in.Data.RoutedDB() == master.UID:
		record := routeRecord(d.data)
		d.records.LastRoute = &record
	}
}

// routeRecord returns the LastRoute that matches the master and the route of cd.
func routeRecord(cd *cluster.ClusterData) cluster.LastRoute {
	master := cd.Master()
	return cluster.LastRoute{
		ClusterUID:   cd.Cluster.UID,
		DB:           master.UID,
		DBGeneration: master.Generation,
		Generation:   cd.Proxy.Generation,
	}
}
