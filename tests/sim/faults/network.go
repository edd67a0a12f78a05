package faults

import (
	"time"

	"stolon/tests/sim/world"
)

func disconnect(kind world.Kind) Injector {
	return func(n *Nemesis) (func(), time.Duration) { return n.DisconnectFromStore(n.Pick(kind)), n.AnyDuration() }
}

func disconnectKeeperAndProxy(n *Nemesis) (func(), time.Duration) {
	return n.DisconnectFromStore(n.Pick(world.Keeper), n.Pick(world.Proxy)), n.AnyDuration()
}

func partitionReplication(n *Nemesis) (func(), time.Duration) {
	return n.partition(n.Pick(world.Keeper).Host.Node, n.Pick(world.Keeper).Host.Node)
}

func partitionProxyFromPostgres(n *Nemesis) (func(), time.Duration) {
	return n.partition(n.Pick(world.Proxy).Name, n.Pick(world.Keeper).Host.Node)
}

func partitionClient(n *Nemesis) (func(), time.Duration) {
	return n.partition(world.ClientName(1+n.RNG.IntN(n.World.Config.Clients)), n.Pick(world.Proxy).Name)
}

func (n *Nemesis) partition(a, b string) (func(), time.Duration) {
	return n.World.Network.Partition(world.NewLink(a, b)), n.AnyDuration()
}

// isolateHost partitions a host from the store and the other instances. A proxy may be on its side.
func isolateHost(n *Nemesis) (func(), time.Duration) {
	keeper := n.Pick(world.Keeper)
	links := append(n.ReplicationLinks(keeper), world.NewLink(keeper.Name, world.StoreNode))
	for _, proxy := range n.World.Processes(world.Proxy) {
		if onOtherSide := n.RNG.Chance(60); onOtherSide {
			links = append(links, world.NewLink(proxy.Name, keeper.Host.Node))
		} else if n.RNG.Chance(60) {
			links = append(links, world.NewLink(proxy.Name, world.StoreNode))
		}
	}
	return n.World.Network.Partition(links...), n.AnyDuration()
}
