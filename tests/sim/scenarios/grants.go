package scenarios

import (
	"errors"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// In these near misses the proxies have lost only the store, and forward on grants. The sentinel no longer waits for
// them, so only the keepers keep clients from the old master (protocol.md L4 and L5).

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
	defer silenceMaster(n)()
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

// electedDBRoutedEarly is electedKeeperForgetsGrants with a route to the elected DB before its promotion, which a
// sentinel of 0.17 may write. The scenario writes it itself, because the invariants are suspended beside that sentinel.
func electedDBRoutedEarly(n *faults.Nemesis) {
	defer allowFailover(n)()
	defer forwardOnGrants(n)()
	failOverOnGrants(n, func() {
		restart := n.Kill(n.World.Master())
		n.World.Operator.Update("route to the elected db", func(cd *cluster.ClusterData) {
			cd.Proxy.Spec.MasterDBUID = cd.Cluster.Status.Master
			cd.Proxy.Generation++
		})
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

// newDBElectedDuringLease elects a DB that no proxy has asked for a grant, as soon as it has joined.
func newDBElectedDuringLease(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	defer allowFailover(n)()
	w.Operator.UpdateSpec("one standby", func(s *cluster.Spec) { s.MaxStandbysPerSender = new(uint16(1)) })
	defer w.Operator.UpdateSpec("all standbys", func(s *cluster.Spec) { s.MaxStandbysPerSender = nil })
	n.Check.Eventually(invariants.Recovery, "maxStandbysPerSender 1", func() error {
		if len(standbys(w)) > 1 {
			return errors.New("every keeper has a DB")
		}
		return nil
	})
	defer forwardOnGrants(n)()

	replaced := standbys(w)[0]
	defer n.Kill(replaced)()
	w.Operator.RemoveKeeper(replaced.Name)
	hasJoined := func(p *world.Process) bool {
		db := w.ClusterData().DBOf(p.Name)
		return p != replaced && db.Status.CurrentGeneration == db.Generation
	}
	n.Check.Eventually(invariants.Recovery, "the removal of the standby", func() error {
		if !slices.ContainsFunc(standbys(w), hasJoined) {
			return errors.New("no other DB has joined")
		}
		return nil
	})

	defer n.DisconnectFromStore(master)()
	w.Operator.FailKeeper(master.Name)
	awaitFailover(n, master, w.Config.RecoveryTimeout)
	w.Sleep(cluster.GrantWait + time.Second)
}
