package scenarios

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// syncStandbyStalls makes a synchronous standby stop confirming WAL while its connection stays open. Another one must
// replace it.
func syncStandbyStalls(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	expectConvergence(n, "the last stall")
	cd := w.ClusterData()
	listed := cd.Master().Spec.SynchronousStandbys
	if len(listed) == 0 {
		return
	}

	standby := w.Process(cd.DBs[rng.Pick(n.RNG, listed...)].Spec.KeeperUID)
	defer forbidResync(n)()
	if n.RNG.Chance(50) {
		defer standby.Host.Instance.HangDisk()()
	} else {
		defer w.Network.Partition(world.NewLink(master.Host.Node, standby.Host.Node))()
	}
	w.Sleep(roundTrips) // until the confirmations that were on their way have arrived
	if canCommitWithout(w, standby) {
		expectWrite(n, "a synchronous standby has stalled", stallLimit)
	}
	expectNoFailover(n, master, "a standby has stalled")
}

// standbysSlow makes each flush of every standby take longer than stallTimeout, at different moments. Once each has
// stalled, the synchronous standbys must stay the same.
func standbysSlow(n *faults.Nemesis) {
	const flushTime, rounds = 4 * time.Second, 8

	w := n.World
	defer w.StartWriteProbes()()
	for _, standby := range standbys(w) {
		offset := n.RNG.Duration(0, flushTime)
		w.Go(func() {
			w.Sleep(offset)
			for range rounds {
				repair := standby.Host.Instance.HangDisk()
				w.Sleep(flushTime)
				repair()
				w.Sleep(20 * time.Millisecond)
			}
		})
	}

	listed := func() []string { return slices.Clone(w.ClusterData().Master().Spec.SynchronousStandbys) }
	w.Sleep(3 * flushTime)
	before := listed()
	if n.Check.Await((rounds-3)*flushTime, func() bool { return !cluster.SameSet(listed(), before) }) {
		n.Check.Failf(invariants.StableSyncList, "the list changed from %v to %v while all standbys were slow",
			before, listed())
	}
	w.Sleep(2 * flushTime)
}

// masterWALHangs blocks the master's writes of WAL, while the keeper's own tests of the disk succeed. The status says
// so (I16), and the master may be replaced (protocol.md F5).
func masterWALHangs(n *faults.Nemesis) {
	defer allowFailover(n)()
	defer n.World.Master().Host.Instance.HangDisk()()
	n.World.Sleep(25 * time.Second)
}

// promotionIsSlow makes the elected standby replay for longer than convergenceTimeout. It must stay the master.
func promotionIsSlow(n *faults.Nemesis) {
	const backlog, replayTime = 30, time.Second // records, and the time for each

	w, master := n.World, n.World.Master()
	defer allowFailover(n)()
	for _, standby := range standbys(w) {
		defer standby.Host.Instance.SlowDownReplay(replayTime)()
	}
	for range backlog {
		master.Host.Instance.WriteWAL()
	}
	w.Sleep(roundTrips)

	defer n.KillHost(master)()
	expectFailover(n, master, "it died", confirmationLimit+electionLimit)
	elected := w.Master()
	if awaitFailover(n, elected, backlog*replayTime*2/3) {
		n.Check.Failf(invariants.NoNeedlessFailover, "%s was replaced while its promotion advanced", elected.Name)
	}
}

// replayIsPaused pauses the replay of all standbys before the master dies (protocol.md K21).
func replayIsPaused(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	defer allowFailover(n)()
	for _, standby := range standbys(w) {
		standby.Host.Instance.PauseReplay()
	}
	w.Sleep(2 * cluster.LeaseDuration) // a keeper that has just started delays its promotion (protocol.md L5)

	defer n.KillHost(master)()
	expectFailover(n, master, "it died", confirmationLimit+electionLimit)
	expectWrite(n, "a standby with paused replay was elected", promotionLimit)
	for _, standby := range standbys(w) {
		_ = standby.Host.Instance.Client().ResumeReplay(w.Context()) // it fails if a restart has ended the pause
	}
}
