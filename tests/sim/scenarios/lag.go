package scenarios

import (
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// smallMaxLag is a maxStandbyLag that the clients exceed within seconds.
var smallMaxLag = Requirement{
	Holds:     func(w *world.World) bool { return w.Config.Spec.MaxStandbyLag != nil },
	Configure: func(c *world.Config) { c.Spec.MaxStandbyLag = new(uint32(4096)) },
}

// standbysLagInStoreOutage lets the master serve on grants while neither the store nor a standby learns of its WAL, and
// then kills it. It relies on I17 (protocol.md S22).
func standbysLagInStoreOutage(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	if !awaitGrants(n) {
		return
	}
	defer allowFailover(n)()

	startStore := n.StopStore()
	w.Sleep(n.RNG.Duration(time.Millisecond, 5*time.Second))
	var reconnect func()
	if n.RNG.Chance(50) {
		reconnect = disconnectStandbys(n, master)
	} else {
		reconnect = w.Network.Partition(n.ReplicationLinks(master)...) // the WAL receivers don't notice
	}
	w.Sleep(w.Config.Spec.Settings().ProxyTimeout.Duration + n.RNG.Duration(20*time.Second, 40*time.Second))

	defer n.KillHost(master)()
	reconnect()
	startStore()
	awaitFailover(n, master, 3*w.Config.SilenceTimeout())
}

// masterRolledBackInStoreOutage is like standbysLagInStoreOutage, but the master returns from a snapshot, so that
// neither it nor a standby may serve. The command that the leader then offers must restore the service.
func masterRolledBackInStoreOutage(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	if !awaitGrants(n) {
		return
	}
	defer allowFailover(n)()

	// A disk is rolled back only if the store has a later position. Sentinels that record none must not escape by that.
	rollBack := n.SnapshotDisk(master.Host)
	db, position := w.ClusterData().Master().UID, master.Host.Instance.State().Position
	if !n.Check.Await(w.Config.RecoveryTimeout, func() bool { return faults.IsDetectable(w, db, position) }) {
		n.Check.Failf(invariants.Recovery, "the store records no position of the master beyond %s (K14)", position)
	}
	startStore := n.StopStore()
	reconnect := w.Network.Partition(n.ReplicationLinks(master)...)
	w.Sleep(w.Config.Spec.Settings().ProxyTimeout.Duration + n.RNG.Duration(20*time.Second, 30*time.Second))

	rollBack(n.RNG.Duration(time.Millisecond, 100*time.Millisecond))
	reconnect()
	startStore()
	healed := time.Now()
	n.Check.Await(w.Config.RecoveryTimeout, func() bool { return n.Check.AckedSince(healed) || faults.AcceptLag(w) })
}
