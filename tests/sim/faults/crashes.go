package faults

import (
	"time"

	"stolon/tests/sim/world"
)

func kill(kind world.Kind) Injector {
	return func(n *Nemesis) (func(), time.Duration) { return n.Kill(n.Pick(kind)), n.profileDuration() }
}

func terminate(kind world.Kind) Injector {
	return func(n *Nemesis) (func(), time.Duration) { return n.Terminate(n.Pick(kind)), n.profileDuration() }
}

func pause(kind world.Kind) Injector {
	return func(n *Nemesis) (func(), time.Duration) {
		if kind == world.Keeper {
			return n.Pause(n.Pick(kind)), n.profileDuration()
		}
		return n.Pause(n.Pick(kind)), n.AnyDuration() // this never justifies a failover
	}
}

func killHost(n *Nemesis) (func(), time.Duration) {
	return n.KillHost(n.Pick(world.Keeper)), n.AnyDuration()
}

func killKeeperAndPostmaster(n *Nemesis) (func(), time.Duration) {
	keeper := n.Pick(world.Keeper)
	restart := n.Kill(keeper)
	n.KillPostgres(keeper, false)
	return restart, n.AnyDuration()
}

func killPostgres(n *Nemesis) (func(), time.Duration) {
	n.KillPostgres(n.Pick(world.Keeper), n.RNG.Chance(50))
	return nil, 0
}

func freezePostgres(n *Nemesis) (func(), time.Duration) {
	return n.FreezePostgres(n.Pick(world.Keeper)), n.profileDuration()
}

func freezeHost(n *Nemesis) (func(), time.Duration) {
	keeper := n.Pick(world.Keeper)
	d := n.profileDuration()
	if n.World.Config.Profile == world.Transient {
		d = n.BelowSilenceTimeout(d)
	}
	return sequence(n.Pause(keeper), n.FreezePostgres(keeper)), d
}

func breakPostgres(n *Nemesis) (func(), time.Duration) {
	return n.BreakPostgres(n.Pick(world.Keeper)), n.AnyDuration()
}

func hangPostmaster(n *Nemesis) (func(), time.Duration) {
	return n.HangPostmaster(n.Pick(world.Keeper)), 2 * n.AnyDuration()
}

func overflowSnapshot(n *Nemesis) (func(), time.Duration) {
	master := n.World.Master()
	if master == nil {
		return nil, 0
	}
	return n.OverflowSnapshot(master), 3 * n.AnyDuration()
}

// killMachine kills one process of each kind at once (protocol.md S4).
func killMachine(n *Nemesis) (func(), time.Duration) {
	return sequence(
		n.KillHost(n.Pick(world.Keeper)),
		n.Kill(n.Pick(world.Proxy)),
		n.Kill(n.Pick(world.Sentinel)),
	), n.AnyDuration()
}

// partialCrash kills the master's keeper and postmaster, but its backends hang and later finish
// their commits. Meanwhile a proxy that forwards to them is unreachable (protocol.md S2).
func partialCrash(n *Nemesis) (func(), time.Duration) {
	master, proxy := n.World.Master(), n.Pick(world.Proxy)
	if master == nil || master.Dead() {
		return nil, 0
	}

	links := []world.Link{world.NewLink(proxy.Name, world.StoreNode)}
	for _, sentinel := range n.World.Processes(world.Sentinel) {
		links = append(links, world.NewLink(proxy.Name, sentinel.Name))
	}
	heal := n.World.Network.Partition(links...)
	restart := n.Kill(master)
	n.KillPostgres(master, false)
	resume := n.FreezePostgres(master)
	n.undoAfter(n.RNG.Duration(100*time.Millisecond, 2500*time.Millisecond), resume)
	return sequence(resume, heal, restart), n.AnyDuration()
}

// failContainer kills a keeper's container, or partitions it, which looks almost the same.
func failContainer(n *Nemesis) (func(), time.Duration) {
	keeper := n.Pick(world.Keeper)
	switch {
	case keeper.Dead():
		return nil, 0
	case n.RNG.Chance(30):
		links := append(n.HostLinks(keeper), world.NewLink(keeper.Name, world.StoreNode))
		return n.World.Network.Partition(links...), n.AnyDuration()
	default:
		return n.KillContainer(keeper), n.AnyDuration()
	}
}

// changeAddress restarts a host with a new IP address, or two hosts with each other's.
func changeAddress(n *Nemesis) (func(), time.Duration) {
	a, b := n.Pick(world.Keeper), n.Pick(world.Keeper)
	restart := n.KillHost(a)
	if a.Host != b.Host && n.RNG.Chance(50) {
		restart = sequence(restart, n.KillHost(b))
		n.World.Trace.Printf("fault: %s and %s swap their addresses", a.Name, b.Name)
		n.World.Network.SwapAddresses(a.Host, b.Host)
	} else {
		n.World.Trace.Printf("fault: %s gets a new address", a.Name)
		n.World.Network.ChangeAddress(a.Host)
	}
	return restart, n.shortDuration()
}
