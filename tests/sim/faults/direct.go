package faults

import (
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/world"
)

func allowsDirectClients(c *world.Config) bool {
	return c.Synchronous() && allowsFailover(c) && !c.MixedVersions && !c.StandbyCluster
}

func useDirectClients(c *world.Config) { c.Spec.DirectClients = new(true) }

// ServeDirectClients starts the direct clients, if the run has any. end stops them and removes directClients from the
// spec, because the limits of the liveness checks don't include the read lease.
func ServeDirectClients(w *world.World) (end func()) {
	if !w.Config.DirectClients() {
		return func() {}
	}
	return sequence(w.StartDirectClients(), func() {
		w.Operator.UpdateSpec("remove directClients", func(spec *cluster.Spec) { spec.DirectClients = nil })
	})
}

// feignDeath makes the master look killed to everybody but the direct clients, so that it is replaced at once.
func feignDeath(n *Nemesis) (func(), time.Duration) {
	master := n.World.Master()
	if master == nil || master.Dead() {
		return nil, 0
	}
	restart := n.Kill(master)
	links := n.HostLinks(master)
	heal := n.World.Network.Reject(links...)
	n.World.Network.Reset(links...)
	return sequence(heal, restart), n.AnyDuration()
}
