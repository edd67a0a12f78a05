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

	// silenceTimeout counts from the first suspicion, about 500 ms from now at the earliest (protocol.md D2). The master
	// may not see that suspicion in time, because TCP backs off during the pause. So the timeout must also cover the
	// interval between a standby's probes, and the two round trips of a probe on a new connection.
	timeout := silenceTimeout(n)
	probeInterval, roundTrip := timeout/12, 2*delay
	end := time.Now().Add(450*time.Millisecond + timeout - probeInterval - 2*roundTrip)

	w.Sleep(n.RNG.Duration(0, time.Second))
	pauseMachineOf(n, master, time.Until(end))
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
