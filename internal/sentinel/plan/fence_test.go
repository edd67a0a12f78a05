package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/fixture"
)

const (
	// fenceDeadline is the timeout of the fixture's proxy with its margin, and legacyDeadline that of 0.17.
	fenceDeadline  = 15750 * time.Millisecond
	legacyDeadline = 30 * time.Second
)

// secondRoute makes the fence generation 2 of the route, which the fixture's proxy has not applied.
func secondRoute(f *fixture.Cluster) { f.Data.Proxy.Generation = 2 }

func legacyProxy(f *fixture.Cluster) { f.Proxy().Info.Protocol = cluster.LegacyProtocol }

func proxyHeartbeat(afterFence time.Duration) fixture.Edit {
	return func(f *fixture.Cluster) { f.Proxy().HeartbeatAt = fixture.FencedAt.Add(afterFence) }
}

func electedUnder(route int64, edit func(*cluster.ElectionRecord)) fixture.Edit {
	return fixture.All(fixture.Elected, func(f *fixture.Cluster) {
		f.Records.Election.Route = route
		edit(f.Records.Election)
	})
}

// protocol.md S4
func TestUnfencedProxies(t *testing.T) {
	acknowledged := func(f *fixture.Cluster) { f.Proxy().Info.Generation = 2 }
	timeout := func(d time.Duration) fixture.Edit {
		return func(f *fixture.Cluster) { f.Proxy().Info.ProxyTimeout = d }
	}
	allFenced := func(r *cluster.ElectionRecord) { r.AllFenced = true }

	p := check(t, func(d *draft) bool { return len(unfencedProxies(d.members())) > 0 }, secondRoute, fixture.WithProxy)
	p.True("old route")
	p.False("acknowledged", acknowledged)
	p.True("acknowledged, but its key has expired", acknowledged, func(f *fixture.Cluster) { f.Proxy().Present = false })
	p.True("at its deadline", fixture.After(fenceDeadline))
	p.False("after its deadline", fixture.After(fenceDeadline+1))
	p.True("short timeout with the minimum margin", timeout(time.Second), fixture.After(1500*time.Millisecond))
	p.False("after that margin", timeout(time.Second), fixture.After(1500*time.Millisecond+1))

	p.True("the master is suspected", fixture.Suspected("m"))

	p.False("fenced at the last election", electedUnder(2, allFenced))
	p.True("not fenced at the last election", electedUnder(2, func(*cluster.ElectionRecord) {}))
	p.True("fenced under another route", electedUnder(1, allFenced))
	p.True("0.17, fenced at the last election", legacyProxy, electedUnder(2, allFenced))

	p.True("0.17 at its deadline", legacyProxy, fixture.After(legacyDeadline))
	p.False("0.17 after its deadline", legacyProxy, fixture.After(legacyDeadline+1))
	p.True("0.17 counts from the fence", legacyProxy, proxyHeartbeat(-time.Minute), fixture.After(legacyDeadline))
	p.True("0.17 with a later heartbeat", legacyProxy, proxyHeartbeat(1), fixture.After(legacyDeadline+1))
	p.True("0.17 with a short timeout", legacyProxy, timeout(4*time.Second), fixture.After(14*time.Second))
	p.True("enabled, never observed", fixture.After(legacyDeadline), func(f *fixture.Cluster) {
		*f.Proxy() = detector.ProxyObservation{}
	})
}

func TestOverdueFenceIsAProblem(t *testing.T) {
	overdue := func(d *draft) bool { return !awaitFence(d, d.members()) && hasCode(d.out.Waiting, event.FenceOverdue) }

	p := check(t, overdue, secondRoute, proxyHeartbeat(legacyDeadline))
	p.False("in time", fixture.After(legacyDeadline))
	p.True("overdue", fixture.After(legacyDeadline+1))
}

// routesTo reports whether updateRoute writes generation 3 of the route, with that DB.
func routesTo(uid string) func(*draft) bool {
	return func(d *draft) bool {
		return updateRoute(d, d.members()) && d.data.RoutedDB() == uid && d.data.Proxy.Generation == 3
	}
}

func TestMasterIsRouted(t *testing.T) {
	previousDown := func(r *cluster.ElectionRecord) { r.PreviousKeeper = "keeper1" }

	p := check(t, routesTo("m"), secondRoute)
	p.True("serving")
	p.False("not serving", fixture.ReportedUnhealthy("m"))

	p = check(t, routesTo("m"), secondRoute, fixture.WithProxy)
	p.False("a proxy is not fenced")
	p.True("the predecessor was shut down", electedUnder(2, previousDown))
	p.False("the predecessor was shut down under another route", electedUnder(1, previousDown))
	p.False("the predecessor was not shut down", electedUnder(2, func(*cluster.ElectionRecord) {}))
	p.True("the master from before the fence", func(f *fixture.Cluster) { f.Records.LastRoute = new(routeRecord(f.Data)) })

	check(t, routesTo(""), secondRoute).True("a route to another DB is fenced first", fixture.RoutedTo("a"))
}

func TestEnabledProxies(t *testing.T) {
	enabled := func(f *fixture.Cluster) { f.Data.Proxy.Spec.EnabledProxies = []string{"p"} }
	noHeartbeat := func(f *fixture.Cluster) { f.Proxy().HeartbeatSeen = false }
	noKey := func(f *fixture.Cluster) { f.Proxy().Present = false }
	enables := func(d *draft) bool {
		return routesTo("m")(d) && slices.Equal(d.data.Proxy.Spec.EnabledProxies, []string{"p"})
	}

	p := check(t, enables, secondRoute, fixture.WithProxy, fixture.RoutedTo("m"), fixture.After(0))
	p.True("new proxy")
	p.False("store outage", func(f *fixture.Cluster) { f.State.Store.LastWrite = 1 })
	p.False("already enabled", enabled)
	p.False("info of unknown age", noHeartbeat)
	p.False("no key", noKey)
	p.False("timed out", fixture.After(fenceDeadline+1))
	p.True("0.17 at its deadline", legacyProxy, proxyHeartbeat(-legacyDeadline))
	p.False("0.17 after its deadline", legacyProxy, proxyHeartbeat(-legacyDeadline-1))

	p = check(t, func(d *draft) bool { return len(liveProxies(d)) == 1 }, enabled, noHeartbeat, noKey)
	p.True("an enabled proxy stays")
	p.False("until its deadline", fixture.After(fenceDeadline+1))
}

func TestLastRouteRecord(t *testing.T) {
	recorded := func(d *draft) bool {
		updateLastRoute(d)
		return d.records.LastRoute != nil
	}

	p := check(t, recorded, storedRoute("m"))
	p.True("fenced in this pass")
	p.False("fenced before", storedRoute(""))
	p.False("routed to another DB before", storedRoute("a"))
	p.False("no proxy object before", noStoredProxy)
	p.False("no master", fixture.MasterIs(""))
	p.False("still routed", fixture.RoutedTo("m"))

	p = check(t, recorded, func(f *fixture.Cluster) { f.Records.LastRoute = &cluster.LastRoute{} })
	p.True("kept while fenced")
	p.False("deleted with the next route", fixture.RoutedTo("m"))
}
