package scenarios

import (
	"context"
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/world"
)

// In these near misses the master's keeper is partitioned from the store, so its PostgreSQL keeps
// running after the election. Only the deadlines of the proxies keep clients from it (I1 and I5).

// silenceMaster disconnects the master's keeper from the store, and has it replaced when it counts as silent. Without
// an operator it would stay, because it serves (protocol.md F2).
func silenceMaster(n *faults.Nemesis) (heal func()) {
	w, master := n.World, n.World.Master()
	reconnect := n.DisconnectFromStore(master)
	ctx, cancel := context.WithCancel(w.Context())
	w.Go(func() {
		if world.Sleep(ctx, w.Config.SilenceTimeout()) == nil && w.MasterKeeper() == master.Name {
			w.Operator.FailKeeper(master.Name)
		}
	})
	return func() {
		cancel()
		reconnect()
	}
}

// proxyPartitioned partitions a proxy shortly before the master counts as failed. Its key may be
// deleted too, which does not prove that it has stopped forwarding (protocol.md S4).
func proxyPartitioned(n *faults.Nemesis) {
	w := n.World
	master, proxy := w.Master(), n.Pick(world.Proxy)
	silenceTimeout, proxyTimeout := w.Config.SilenceTimeout(), w.Config.Spec.Settings().ProxyTimeout.Duration

	defer allowFailover(n)()
	defer silenceMaster(n)()
	w.Sleep(silenceTimeout - w.Config.SleepInterval() - n.RNG.Duration(0, proxyTimeout/2))
	defer n.DisconnectFromStore(proxy)()
	w.Sleep(10 * time.Millisecond) // until the requests in flight have arrived
	if n.RNG.Chance(60) {
		w.Operator.DeleteProxyInfo(proxy)
	}

	awaitFailover(n, master, 2*silenceTimeout)
	w.Sleep(proxyTimeout)
}

// proxyPausedInFailover resumes a proxy, with requests in its buffers, after the election
// (protocol.md P3 and C2).
func proxyPausedInFailover(n *faults.Nemesis) {
	defer allowFailover(n)()
	resume := n.Pause(n.Pick(world.Proxy))
	failOverRunningMaster(n, resume)
}

// proxySlowInFailover partitions the proxies after checks whose responses were slow (protocol.md P1).
func proxySlowInFailover(n *faults.Nemesis) {
	w := n.World
	defer allowFailover(n)()
	latency := n.RNG.Duration(time.Second, 3*time.Second)
	defer faults.SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.ProxyCommitLatency }, latency)()
	w.Sleep(n.RNG.Duration(2*latency, 4*latency))

	defer n.DisconnectFromStore(w.Processes(world.Proxy)...)()
	failOverRunningMaster(n, func() {})
}

// proxyDowngradedBeforeFailover is proxySlowInFailover with a proxy that has just been replaced by
// one of 0.17, whose deadline is later (protocol.md V1).
func proxyDowngradedBeforeFailover(n *faults.Nemesis) {
	w, name := n.World, n.Pick(world.Proxy).Name
	replace := func(legacy bool) {
		w.PinVersion(name, legacy)
		restart := n.Terminate(w.Process(name))
		restart()
	}

	replace(true)
	defer replace(false)
	proxySlowInFailover(n)
}

// proxyWatchesStallInFailover leaves the proxies to learn of the fencing from their checks
// (protocol.md P1).
func proxyWatchesStallInFailover(n *faults.Nemesis) {
	defer allowFailover(n)()
	defer faults.SetStoreFault(n, func(f *world.StoreFaults) *bool { return &f.ProxyWatchesStall }, true)()
	failOverRunningMaster(n, func() {})
}

// failOverRunningMaster replaces a master that doesn't learn of it, and calls elected afterwards.
func failOverRunningMaster(n *faults.Nemesis, elected func()) {
	w, master := n.World, n.World.Master()
	defer n.DisconnectFromStore(master)()
	w.Operator.FailKeeper(master.Name)

	awaitFailover(n, master, w.Config.RecoveryTimeout)
	elected()
	w.Sleep(2 * time.Second)
}
