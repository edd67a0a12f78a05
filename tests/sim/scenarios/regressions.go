package scenarios

import (
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/world"
)

// Regressions is the lane of the combinations of disturbances that have caused a needless failover. The other lanes
// produce each only once in hundreds of hours. They would overlap with it, so "all" doesn't include it.
const Regressions = "regressions"

// pauseAsDelayBegins pauses the master's machine before any standby has measured the longer round trip.
func pauseAsDelayBegins(n disturber) {
	w, master := n.World, n.World.Master()
	delay := n.RNG.Duration(300*time.Millisecond, 500*time.Millisecond)
	undo := w.Network.Degrade(world.Degradation{A: master.Machine(), Delay: delay})

	// silenceTimeout counts from the first suspicion, 500 ms from now at the earliest. It must cover the pause, which is
	// 1 s shorter, and the round trip of the refutation (protocol.md D2).
	w.Sleep(n.RNG.Duration(0, 1450*time.Millisecond-2*delay))
	pauseMachineOf(n, master, silenceTimeout(n)-time.Second)
	hold(n, 5*time.Second, 10*time.Second, undo)
}

// restartBeforeSlowWrites kills the master's keeper about when the sentinels begin to take its silence for a lost link.
// The store's writes are slow when the link returns.
func restartBeforeSlowWrites(n disturber) {
	defer n.excludeRestart()()
	failInterval := n.World.Config.FailInterval()
	restartDisconnected(n, n.RNG.Duration(failInterval/4, 3*failInterval/4))

	latency := n.RNG.Duration(time.Second, 2*time.Second)
	hold(n, 10*time.Second, 20*time.Second, faults.SetStoreFault(n.Nemesis, storeWriteLatency, latency))
}
