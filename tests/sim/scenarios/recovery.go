package scenarios

import (
	"fmt"
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// electedStandbyCrashes elects a standby that has made no restartpoint since the last timeline switch, and kills it
// before its promotion. Its pg_control then shows the previous timeline (protocol.md K28, K22).
func electedStandbyCrashes(n *faults.Nemesis) {
	w, former := n.World, n.World.Master()
	defer allowFailover(n)()
	w.Operator.SwitchoverTo("")
	if !awaitFailover(n, former, 10*time.Second) {
		return // it was refused
	}
	awaitRecovery(n, "a switchover")
	w.Sleep(n.RNG.Duration(time.Second, 3*time.Second))

	elected := w.Events.Next(world.OfKind(world.Elected))
	defer n.KillHost(w.Master())()
	if !awaitEvent(elected, w.Config.RecoveryTimeout) {
		n.Check.Failf(invariants.Recovery, "%s is not replaced", w.MasterKeeper())
		return
	}

	w.Sleep(n.RNG.Duration(time.Microsecond, 20*time.Millisecond))
	restart := n.KillHost(w.Master())
	restart()
	awaitPrimary(n, "the crash of the elected standby")
}

// promotedStandbyDiesBeforeItsRoute lets a new master commit for a client that bypasses the proxies. Then only the old
// master is left, which lacks that commit (protocol.md S11).
func promotedStandbyDiesBeforeItsRoute(n *faults.Nemesis) {
	w, former := n.World, n.World.Master()
	defer allowFailover(n)()
	others := standbys(w)
	elected := w.Events.Next(world.OfKind(world.Elected))
	restartFormer := n.KillHost(former)
	if !awaitEvent(elected, w.Config.RecoveryTimeout) {
		restartFormer()
		return
	}

	reconnect := n.DisconnectFromStore(w.Processes(world.Sentinel)...)
	w.Sleep(6 * time.Second) // the promotion may first wait for the end of the grants
	for _, standby := range others {
		defer n.KillHost(standby)()
	}
	restartFormer()
	w.Sleep(w.Config.RecoveryTimeout) // the last heartbeat of the new master would get it the route
	reconnect()
	w.Sleep(w.Config.RecoveryTimeout)
}

// awaitRecovery waits until the cluster has a master and all its standbys.
func awaitRecovery(n *faults.Nemesis, after string) {
	n.Check.Eventually(invariants.Recovery, after, func() error { return invariants.Healthy(n.World) })
}

// awaitPrimary waits until the elected master runs as a primary.
func awaitPrimary(n *faults.Nemesis, after string) {
	n.Check.Eventually(invariants.Recovery, after, func() error {
		if master := n.World.Master(); !master.Host.Instance.State().Primary {
			return fmt.Errorf("%s runs no primary", master.Name)
		}
		return nil
	})
}

// powerFailsDuringSavepoints kills all hosts after a checkpoint with an overflowed snapshot. The master's stays off, so
// no standby accepts connections before its promotion.
func powerFailsDuringSavepoints(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	defer allowFailover(n)()
	defer n.OverflowSnapshot(master)()
	w.Sleep(n.RNG.Duration(time.Millisecond, 2*time.Second))

	others := standbys(w)
	defer n.KillHost(master)()
	for _, standby := range others {
		n.KillHost(standby)
	}
	for _, standby := range others {
		standby.Restart()
	}
	awaitPrimary(n, "a power failure")
}
