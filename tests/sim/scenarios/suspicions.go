package scenarios

import (
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// The scenarios of the failure detector have these timeouts, so that a suspicion is confirmed long before a keeper
// has been silent for failInterval.
const (
	detectorSilenceTimeout = 3 * time.Second
	detectorFailInterval   = 20 * time.Second
)

var requiresDetector = requires(selected, candidate, fullReports, Requirement{
	Holds: func(w *world.World) bool { return w.Config.FailInterval() == detectorFailInterval },
	Configure: func(c *world.Config) {
		c.Spec.SilenceTimeout = world.SpecDuration(detectorSilenceTimeout)
		c.Spec.FailInterval = world.SpecDuration(detectorFailInterval)
	},
})

// With synchronous replication, a master that no standby reaches is replaced although it is alive (protocol.md F2).
var requiresAsyncDetector = append(requires(asynchronous), requiresDetector...)

// hideMaster drops the packets between the master's instance and all other keepers and proxies. Replication continues.
func hideMaster(n *faults.Nemesis, master *world.Process) (heal func()) {
	return n.World.Network.Partition(n.LinksToPostgres(master, world.Keeper, world.Proxy)...)
}

// onlyWALLeavesMaster leaves new WAL as the only sign of life (protocol.md D1).
func onlyWALLeavesMaster(n *faults.Nemesis) {
	master := n.World.Master()
	defer hideMaster(n, master)()
	defer n.Pause(master)()
	for end := time.Now().Add(2 * detectorSilenceTimeout); time.Now().Before(end); {
		master.Host.Instance.WriteWAL()
		n.World.Sleep(100 * time.Millisecond)
	}
}

// masterReconnectsLate hides the master during an outage of the store, to which its keeper returns later than
// silenceTimeout after the others (protocol.md D2). proxyTimeout must outlast the outage: otherwise no standby is
// eligible after it (S22), and a wrong suspicion causes no election.
func masterReconnectsLate(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	w.Sleep(2 * time.Second) // a keeper that begins to probe only after the outage has observed no stall of the store
	startStore := n.StopStore()
	reconnect := n.DisconnectFromStore(master)
	defer w.Network.Partition(n.HostLinks(master)...)()

	w.Sleep(9 * time.Second)
	startStore()
	w.Sleep(detectorSilenceTimeout + 500*time.Millisecond)
	reconnect()
	w.Sleep(2 * time.Second)
}

// onlyKeeperKnowsMaster leaves the refutations of the master's keeper as the only sign of life (protocol.md D3).
func onlyKeeperKnowsMaster(n *faults.Nemesis) {
	defer n.World.Network.Partition(n.HostLinks(n.World.Master())...)()
	n.World.Sleep(detectorFailInterval * 3 / 4)
}

// keeperReturnsToSuspicion stops the master's keeper until a suspicion is confirmed. Its next process is paused right
// after its first heartbeat, which may precede its refutation (protocol.md D4).
func keeperReturnsToSuspicion(n *faults.Nemesis) {
	w, previous := n.World, n.World.Master()
	restart := n.Terminate(previous)
	previous.Wait()
	w.Sleep(2 * detectorSilenceTimeout)

	fences := n.Check.Stats().Fences
	undo := faults.SetStoreFault(n, func(f *world.StoreFaults) *time.Duration { return &f.Jitter }, 500*time.Millisecond)
	restart()
	keeper := w.Process(previous.Name)
	for w.Store.State().Keepers[keeper.Name].BootUUID != keeper.ID && !n.Check.Violated() {
		w.Sleep(10 * time.Millisecond)
	}
	undo()
	defer n.Pause(keeper)()
	w.Sleep(detectorSilenceTimeout / 2)
	if n.Check.Stats().Fences > fences { // the standbys usually withdraw their suspicions before an election
		n.Check.Failf(invariants.NoNeedlessFailover, "a failover began when %s had just started", keeper.ID)
	}
}

// masterReachesOnlyStore requires that a master which nobody reaches is replaced (protocol.md F2).
func masterReachesOnlyStore(n *faults.Nemesis) {
	master := n.World.Master()
	n.World.Sleep(detectorFailInterval / 2) // it must have been healthy for this long
	defer allowFailover(n)()
	defer n.World.Network.Partition(n.HostLinks(master)...)()
	expectFailover(n, master, "its port became unreachable", detectorFailInterval+5*time.Second)
}

// onlyProxiesReachMaster requires that a master which serves clients is not replaced (protocol.md D3, F2).
func onlyProxiesReachMaster(n *faults.Nemesis) {
	master := n.World.Master()
	links := append(n.LinksToPostgres(master, world.Keeper), n.ReplicationLinks(master)...)
	defer n.World.Network.Partition(links...)()
	defer n.DisconnectFromStore(master)()
	n.World.Sleep(2 * detectorFailInterval)
}
