package scenarios

import (
	"context"
	"fmt"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// longProxyTimeout separates the end of a short lease from the disconnection of clients.
var longProxyTimeout = Requirement{
	Holds:     func(w *world.World) bool { return w.Config.Spec.Settings().ProxyTimeout.Duration >= 12*time.Second },
	Configure: func(c *world.Config) { c.Spec.ProxyTimeout = world.SpecDuration(12 * time.Second) },
}

// awaitGrants reports whether every proxy has published that all keepers grant its lease.
func awaitGrants(n *faults.Nemesis) bool {
	w := n.World
	return n.Check.Await(10*time.Second, func() bool {
		proxies := w.Store.State().Proxies
		for _, p := range w.Processes(world.Proxy) {
			info := proxies[p.UID]
			if info.LeaseMode != cluster.LeaseShort || len(info.Withheld) > 0 {
				return false
			}
		}
		return true
	})
}

// expectService requires until end is called that each proxy keeps a session open, and answers its
// queries within maxPause. With logins it must also accept new sessions.
func expectService(n *faults.Nemesis, id invariants.ID, maxPause time.Duration, logins bool) (end func()) {
	ctx, cancel := context.WithCancel(n.World.Context())
	var clients sync.WaitGroup
	for _, proxy := range n.World.Processes(world.Proxy) {
		clients.Go(func() {
			if err := n.World.ReadUntilDone(ctx, proxy.Name, maxPause, logins); err != nil {
				n.Check.Failf(id, "a client of %s was interrupted: %v", proxy.ID, err)
			}
		})
	}
	n.World.Sleep(100 * time.Millisecond) // until the sessions are open
	return func() {
		cancel()
		clients.Wait()
	}
}

// storeOutage outlasts proxyTimeout and the keys of the proxies (protocol.md L3). The proxies may
// reach the store last, when the sentinel has removed them from enabledProxies.
func storeOutage(n *faults.Nemesis) {
	w := n.World
	if !awaitGrants(n) {
		return
	}
	defer expectService(n, invariants.ServiceWithoutStore, time.Second, true)()

	healProxies := n.DisconnectFromStore(w.Processes(world.Proxy)...)
	healOthers := n.DisconnectFromStore(w.Processes(world.Keeper, world.Sentinel)...)
	w.Sleep(n.RNG.Duration(5*time.Second, 35*time.Second))
	healOthers()
	if n.RNG.Chance(50) {
		w.Sleep(15 * time.Second)
	}
	healProxies()
	w.Sleep(5 * time.Second)
}

// leaseExpiresBriefly keeps the store and a keeper from renewing the leases, for less than proxyTimeout
// (protocol.md L8).
func leaseExpiresBriefly(n *faults.Nemesis) {
	w := n.World
	if !awaitGrants(n) {
		return
	}
	defer expectService(n, invariants.SessionsOutliveLease, 10*time.Second, false)()

	defer n.DisconnectFromStore(w.Processes(world.Proxy)...)()
	resume := n.Pause(standbys(w)[0])
	w.Sleep(n.RNG.Duration(4*time.Second, 7*time.Second))
	resume()
	w.Sleep(2 * time.Second)
}

// addressTaken gives the address of a dead master to a server of another cluster (protocol.md P12).
func addressTaken(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	defer allowFailover(n)()

	var restart func()
	giveBack, err := w.GiveAddressAway(master.Host, func() { restart = n.KillHost(master) })
	if err != nil {
		n.Check.Failed(fmt.Errorf("start another server: %w", err))
		return
	}
	defer restart()
	defer giveBack()
	w.Sleep(15 * time.Second)
}
