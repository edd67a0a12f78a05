package scenarios

import (
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// slowStoreLimit is how long clients may wait after a fault while the store is slow.
const slowStoreLimit = 60 * world.StoreTimeout

var requiresSlowStore = requires(selected, candidate, twoStandbys, Requirement{
	Holds:     func(w *world.World) bool { return w.Config.Spec.SleepInterval == nil },
	Configure: (*world.Config).UseDefaultIntervals,
})

// withSlowStore returns a scenario that injects a fault while each call to the store takes up to nine tenths of its
// timeout. Writes must resume while the store is still slow (protocol.md C9).
func withSlowStore(inject func(*faults.Nemesis) (undo func())) func(*faults.Nemesis) {
	return func(n *faults.Nemesis) {
		awaitMasterPosition(n)

		roundTrip := n.RNG.Duration(time.Second, world.StoreTimeout*9/10)
		n.World.Trace.Printf("each call to the store takes %s", roundTrip)
		speedUp := faults.SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.Latency }, roundTrip/2)
		n.World.Sleep(n.RNG.Duration(0, n.World.Config.FailInterval()))

		undo := inject(n)
		expectWrite(n, "a fault while the store is slow", slowStoreLimit)
		speedUp()
		undo()
	}
}

// awaitMasterPosition waits until the keeper of a standby has read the master's position, which a new one does after a
// second. Without that, an asynchronous failover may need an operator while the store is slow (protocol.md S22).
func awaitMasterPosition(n *faults.Nemesis) {
	isPublished := func() bool {
		for _, info := range n.World.Store.State().Keepers {
			if info.MasterPosition != nil {
				return true
			}
		}
		return false
	}
	if !n.Check.Await(n.World.Config.FailInterval(), isPublished) {
		n.Check.Failf(invariants.BoundedOutage, "no keeper has published the master's position")
	}
}

// replaceMaster expects that the fault, which it undoes later, leads to another master.
func replaceMaster(n *faults.Nemesis, fault func(master *world.Process) (undo func())) (undo func()) {
	master, endFailover := n.World.Master(), allowFailover(n)
	undoFault := fault(master)
	expectFailover(n, master, "a fault while the store is slow", slowStoreLimit)
	return func() {
		undoFault()
		endFailover()
	}
}

func killMaster(n *faults.Nemesis) (undo func()) { return replaceMaster(n, n.KillHost) }

// hangMaster causes a failover after failInterval, because the master's keeper refutes every suspicion.
func hangMaster(n *faults.Nemesis) (undo func()) { return replaceMaster(n, n.FreezePostgres) }

// killMasterAndLeader restarts the sentinels, so that they have to join the election while the store is slow.
func killMasterAndLeader(n *faults.Nemesis) (undo func()) {
	for _, sentinel := range n.World.Processes(world.Sentinel) {
		restart := n.Kill(sentinel)
		restart()
	}
	return killMaster(n)
}

func switchOverSlowly(n *faults.Nemesis) (undo func()) {
	return replaceMaster(n, func(*world.Process) func() {
		n.World.Operator.Switchover(cluster.OperationArgs{Timeout: time.Minute}, slowStoreLimit)
		return func() {}
	})
}

// restartMasterKeeper must cause no failover, so the keeper must announce its shutdown.
func restartMasterKeeper(n *faults.Nemesis) (undo func()) {
	master := n.World.Master()
	restart := n.Terminate(master)
	master.Wait()
	if !n.World.Store.State().Keepers[master.Name].Stopping {
		n.Check.Failf(invariants.BoundedOutage, "%s has not announced its shutdown", master.Name)
	}
	restart()
	return func() {}
}
