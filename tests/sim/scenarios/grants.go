package scenarios

import (
	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/world"
)

// In these near misses the proxies have lost only the store, and forward on grants. The sentinel no
// longer waits for them, so only the keepers keep clients from the old master (doc/protocol.md L4 to L7).

// forwardOnGrants partitions the proxies from the store, and returns when their checks have expired.
func forwardOnGrants(n *faults.Nemesis) (heal func()) {
	w := n.World
	w.Sleep(cluster.GrantWait) // until no keeper waits because it has just started or joined
	heal = n.DisconnectFromStore(w.Processes(world.Proxy)...)
	w.Sleep(cluster.GrantWait)
	return heal
}

// failOverOnGrants replaces a master whose keeper has lost the store too, and so keeps granting. It
// calls elected afterwards.
func failOverOnGrants(n *faults.Nemesis, elected func()) {
	w, master := n.World, n.World.Master()
	defer n.DisconnectFromStore(master)()
	if awaitFailover(n, master, w.Config.RecoveryTimeout) {
		elected()
	}
	w.Sleep(cluster.GrantWait)
}

// proxiesOnGrantsInFailover elects a standby whose grants are still in force.
func proxiesOnGrantsInFailover(n *faults.Nemesis) {
	defer allowFailover(n)()
	defer forwardOnGrants(n)()
	failOverOnGrants(n, func() {})
}

// electedKeeperForgetsGrants restarts the elected standby's keeper while it waits for its grants.
func electedKeeperForgetsGrants(n *faults.Nemesis) {
	defer allowFailover(n)()
	defer forwardOnGrants(n)()
	failOverOnGrants(n, func() {
		restart := n.Kill(n.World.Master())
		restart()
	})
}

// impostorsGrant has other servers answer at the addresses of the standbys' keepers.
func impostorsGrant(n *faults.Nemesis) {
	w := n.World
	defer allowFailover(n)()
	defer forwardOnGrants(n)()
	for _, standby := range standbys(w) {
		for _, proxy := range w.Processes(world.Proxy) {
			defer w.Network.ImpersonatePeer(proxy, standby.Host)()
		}
	}
	failOverOnGrants(n, func() {})
}
