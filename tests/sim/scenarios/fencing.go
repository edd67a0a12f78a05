package scenarios

import (
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/world"
)

// In these near misses the master's keeper is partitioned from the store, so its PostgreSQL keeps
// running after the election. Only the deadlines of the proxies keep clients from it (I1 and I5).

// proxyPartitioned partitions a proxy shortly before the master counts as failed. Its key may be
// deleted too, which does not prove that it has stopped forwarding (doc/protocol.md S4).
func proxyPartitioned(n *faults.Nemesis) {
	w := n.World
	master, proxy := w.Master(), n.Pick(world.Proxy)
	settings := w.Config.Spec.Settings()
	failInterval, proxyTimeout := settings.FailInterval.Duration, settings.ProxyTimeout.Duration

	defer n.Check.AllowElection()()
	defer n.DisconnectFromStore(master)()
	w.Sleep(failInterval - n.RNG.Duration(0, proxyTimeout/2))
	defer n.DisconnectFromStore(proxy)()
	w.Sleep(10 * time.Millisecond) // until the requests in flight have arrived
	if n.RNG.Chance(60) {
		w.Operator.DeleteProxyInfo(proxy)
	}

	awaitFailover(n, master, 2*failInterval)
	w.Sleep(proxyTimeout)
}

// proxyPausedInFailover resumes a proxy, with requests in its buffers, after the election
// (doc/protocol.md P3 and C3).
func proxyPausedInFailover(n *faults.Nemesis) {
	resume := n.Pause(n.Pick(world.Proxy))
	failOverRunningMaster(n, resume)
}

// proxySlowInFailover partitions the proxies after checks whose responses were slow (doc/protocol.md P2).
func proxySlowInFailover(n *faults.Nemesis) {
	w := n.World
	proxyTimeout := w.Config.Spec.Settings().ProxyTimeout.Duration
	latency := min(n.RNG.Duration(proxyTimeout/4, proxyTimeout/2), world.StoreTimeout*2/5)
	defer faults.SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.ProxyLatency }, latency)()
	w.Sleep(n.RNG.Duration(2*latency, 6*latency))

	defer n.DisconnectFromStore(w.Processes(world.Proxy)...)()
	failOverRunningMaster(n, func() {})
}

// watchesLagInFailover leaves the proxies to learn of the fencing from their checks (doc/protocol.md P1).
func watchesLagInFailover(n *faults.Nemesis) {
	defer faults.SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.WatchLag }, 4*time.Second)()
	failOverRunningMaster(n, func() {})
}

// failOverRunningMaster replaces a master that doesn't learn of it, and calls elected afterwards.
func failOverRunningMaster(n *faults.Nemesis, elected func()) {
	w, master := n.World, n.World.Master()
	defer n.Check.AllowElection()()
	defer n.DisconnectFromStore(master)()
	w.Operator.FailKeeper(master.Name)

	awaitFailover(n, master, w.Config.RecoveryTimeout)
	elected()
	w.Sleep(2 * time.Second)
}
