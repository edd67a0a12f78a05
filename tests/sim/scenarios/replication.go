package scenarios

import (
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/world"
)

// syncReplicationToggled enables synchronous replication repeatedly, sometimes while the standbys
// lag. None of them may count as in sync too early (protocol.md S8, K5 and K8).
func syncReplicationToggled(n *faults.Nemesis) {
	w := n.World
	defer w.StartWriteProbes()()

	for range 5 {
		w.Operator.SetSynchronous(false)
		w.Sleep(n.RNG.Duration(200*time.Millisecond, 600*time.Millisecond))

		heal := func() {}
		if n.RNG.Chance(50) {
			heal = w.Network.Partition(n.ReplicationLinks(w.Master())...)
			w.Sleep(n.RNG.Duration(50*time.Millisecond, 200*time.Millisecond))
		}
		w.Operator.SetSynchronous(true)
		w.Sleep(n.RNG.Duration(200*time.Millisecond, 600*time.Millisecond))
		heal()
		w.Sleep(n.RNG.Duration(200*time.Millisecond, 600*time.Millisecond))
	}
}

// masterDiskRolledBack restarts the master from a snapshot before it can be replaced. It must not
// serve without the commits that it has lost (protocol.md K14).
func masterDiskRolledBack(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	defer allowFailover(n)()

	rollBack := n.SnapshotDisk(master.Host)
	w.Sleep(n.RNG.Duration(2*time.Second, 8*time.Second))
	rollBack(n.RNG.Duration(time.Millisecond, 100*time.Millisecond))
	awaitFailover(n, master, 2*w.Config.SilenceTimeout())
}

// standbyDiskRolledBack restarts a synchronous standby from a snapshot just as the master dies. It
// must not be elected without the commits that it has lost (protocol.md K14 and S9).
func standbyDiskRolledBack(n *faults.Nemesis) {
	w := n.World
	master, standby := w.Master(), candidates(w)[0]
	defer allowFailover(n)()

	rollBack := n.SnapshotDisk(standby.Host)
	w.Sleep(n.RNG.Duration(2*time.Second, 8*time.Second))
	w.Go(func() {
		w.Sleep(time.Millisecond) // until the standby is down
		n.KillHost(master)
	})
	rollBack(n.RNG.Duration(10*time.Millisecond, 100*time.Millisecond))
	awaitFailover(n, master, 2*w.Config.SilenceTimeout())
	master.Restart()
}

// promotionNeverReported kills the master, and its successor at the instant of the promotion. The
// next master creates another timeline with the same ID (protocol.md K7). By the time that the
// successor returns, a switchover has made that timeline history.
func promotionNeverReported(n *faults.Nemesis) {
	w := n.World
	timeout := 2 * w.Config.SilenceTimeout()
	defer allowFailover(n)()
	promoting := w.Events.Next(world.OfKind(world.PromotionStarted))
	first := w.Master()
	defer n.KillHost(first)()
	if !awaitEvent(promoting, timeout) {
		return
	}

	second := w.Master()
	for deadline := time.Now().Add(timeout); !second.Host.Instance.State().Primary && time.Now().Before(deadline); {
		w.Sleep(500 * time.Microsecond)
	}
	for range 200 { // more than the next master writes, or this would look like a disk rollback
		second.Host.Instance.WriteWAL()
	}
	defer n.KillHost(second)()
	awaitFailover(n, second, timeout)

	third := w.Master()
	first.Restart()
	n.Check.Await(timeout, func() bool { return first.Host.Instance.State().Streaming })
	w.Sleep(w.Config.SleepInterval())
	w.Operator.SwitchoverTo(first.Name)
	awaitFailover(n, third, timeout)
	w.Sleep(time.Second)
}

// promotionCompletesLate lets a hung promotion complete after another standby has been elected. A
// third one may receive the start of the wrong timeline just before it switches (protocol.md K7).
func promotionCompletesLate(n *faults.Nemesis) {
	const latency = 200 * time.Millisecond

	w := n.World
	timeout := 4 * w.Config.SilenceTimeout()
	defer allowFailover(n)()
	promoting := w.Events.Next(world.OfKind(world.PromotionStarted))
	defer n.KillHost(w.Master())()
	if !awaitEvent(promoting, timeout) {
		return
	}

	w.Sleep(5 * time.Millisecond) // until PostgreSQL has the request
	hung := w.Master()
	elected := w.Events.Next(world.OfKind(world.Elected))
	completePromotion := n.FreezePostgres(hung)
	defer n.DisconnectFromStore(hung)()
	if !awaitEvent(elected, timeout) {
		completePromotion()
		return
	}

	// The third keeper takes long between sampling its instance and reconfiguring it. The new
	// master's has not registered its timeline by then.
	defer n.DisconnectFromStore(w.Master())()
	defer w.Network.Partition(world.NewLink(w.Master().Host.Node, hung.Host.Node))()
	defer faults.SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.Latency }, latency)()
	w.Sleep(n.RNG.Duration(0, 6*latency))
	completePromotion()
	w.Sleep(10 * latency)
}

// masterDiesWithinRecord leaves the standbys with the first part of a WAL record, which the next
// master discards. That must not count as lost WAL when it restarts (protocol.md K14).
func masterDiesWithinRecord(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	defer allowFailover(n)()
	repair := master.Host.Instance.HangDisk()
	w.Sleep(n.RNG.Duration(200*time.Millisecond, 2*time.Second))
	defer n.KillHost(master)()
	repair()

	w.Sleep(n.RNG.Duration(100*time.Millisecond, 1500*time.Millisecond))
	for _, keeper := range w.Processes(world.Keeper) {
		if keeper != master {
			defer n.KillHost(keeper)()
		}
	}
}
