package faults

import (
	"time"

	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// failDuringTransition waits for the next transition of the cluster, and then hits the new master
// or the previous one.
func failDuringTransition(n *Nemesis) (func(), time.Duration) {
	actions := []func(keeper *world.Process) (undo func()){
		func(keeper *world.Process) func() { return n.DisconnectFromStore(keeper) },
		func(keeper *world.Process) func() { return n.World.Network.Partition(n.ReplicationLinks(keeper)...) },
		func(keeper *world.Process) func() { n.KillPostgres(keeper, false); return func() {} },
		n.KillHost,
		n.Pause,
		n.FreezePostgres,
	}
	action := rng.Pick(n.RNG, actions...)
	delay := n.RNG.Duration(100*time.Microsecond, 5*time.Millisecond)
	hitsPrevious := false

	if n.RNG.IntN(len(actions)+1) == 0 {
		// The new master does what it was told, and dies before it can report that.
		lifetime := n.RNG.Duration(20*time.Millisecond, 2*time.Second)
		action = func(keeper *world.Process) func() {
			heal := n.DisconnectFromStore(keeper)
			n.World.Sleep(lifetime)
			return sequence(heal, n.KillHost(keeper))
		}
	} else {
		hitsPrevious = n.RNG.Chance(30)
		if n.RNG.Chance(50) {
			delay = n.RNG.Duration(time.Millisecond, 1500*time.Millisecond)
		}
	}

	duration := n.AnyDuration()
	n.onEvent(world.Event.IsTransition, func(event world.Event) {
		victim := n.World.Process(event.Keeper)
		if hitsPrevious {
			victim = n.World.Process(event.Previous)
		}
		if !n.sleep(delay) {
			return
		}

		n.World.Trace.Printf("fault: hit %s, %s after the %s", victim.ID, delay, event.Kind)
		undo := action(victim)
		if !n.sleep(duration) {
			n.World.Sleep(delay)
		}
		undo()
	})
	return nil, 0
}

// failTwice kills the master, and its successor just after the election. The first one returns long
// before the second (protocol.md S11).
func failTwice(n *Nemesis) (func(), time.Duration) {
	delay := n.RNG.Duration(time.Millisecond, 1500*time.Millisecond)
	return n.killMasterThen(func(successor string) {
		n.World.Sleep(delay)
		restart := n.KillHost(n.World.Process(successor))
		if !n.sleep(3 * n.World.Config.SilenceTimeout()) {
			n.World.Sleep(delay)
		}
		restart()
	})
}

// hangPromotion kills the master and freezes its successor before the promotion, usually until the
// first one is back and has been elected again (protocol.md K7).
func hangPromotion(n *Nemesis) (func(), time.Duration) {
	timeout := n.World.Config.SilenceTimeout()
	duration := n.RNG.Duration(timeout, 3*timeout)
	return n.killMasterThen(func(successor string) {
		resume := n.FreezePostgres(n.World.Process(successor))
		n.sleep(duration)
		resume()
	})
}

// killMasterThen kills the master's host briefly, and calls f after the next election.
func (n *Nemesis) killMasterThen(f func(successor string)) (func(), time.Duration) {
	master := n.World.Master()
	if master == nil || master.Dead() {
		return nil, 0
	}
	n.onEvent(world.OfKind(world.Elected), func(event world.Event) { f(event.Keeper) })
	return n.KillHost(master), n.shortDuration()
}
