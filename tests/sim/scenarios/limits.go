package scenarios

import (
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/world"
)

// The timeouts that protocol.md states. They are repeated here on purpose: a liveness check
// must fail if the code waits longer than the protocol says.
const (
	probeInterval        = 250 * time.Millisecond // D1
	firstSuspicionDelay  = 500 * time.Millisecond // D2
	exitedGap            = 50 * time.Millisecond  // D2: between the suspicions against a master that has exited
	silentStandbyTimeout = 500 * time.Millisecond // S9: for a standby that may have died with the master
	finalPositionTimeout = 300 * time.Millisecond // S9: for standbys that still receive WAL
	followerTimeout      = 100 * time.Millisecond // S10: for the reports of the other standbys
	peerTimeout          = time.Second            // K17: for the final positions of the other standbys
	stallTimeout         = 2 * time.Second        // before a standby that confirms nothing is replaced
	stallPollInterval    = 500 * time.Millisecond
	crashRecoveryTimeout = 500 * time.Millisecond // F2: before a crashed synchronous master is replaced
	deposeTimeout        = 300 * time.Millisecond
	missingTimeout       = 300 * time.Millisecond // before a disconnected standby is replaced
)

// The longest delays of the simulated world.
const (
	// roundTrips covers the messages of one step of the protocol, each of which takes milliseconds.
	roundTrips = 200 * time.Millisecond

	pgPromotion        = 300 * time.Millisecond
	pgShutdown         = 100 * time.Millisecond
	pgCheckpoint       = 300 * time.Millisecond
	pgBusyCheckpointer = 3 * time.Second // until it applies a reload
	pgReplay           = 500 * time.Millisecond
	pgReceiverRetry    = 550 * time.Millisecond
	pgStart            = world.MaxRecoveryTime + 400*time.Millisecond + pgReplay
)

// The limits of the liveness checks (I13).
const (
	// electionLimit is from the fencing of a master to the next election.
	electionLimit = finalPositionTimeout + followerTimeout + roundTrips
	// confirmationLimit is from the death of a master to its fencing.
	confirmationLimit = 2*exitedGap + 2*roundTrips
	// suspicionSlack is what the probes and writes of three suspicions add to silenceTimeout.
	suspicionSlack = firstSuspicionDelay + 2*probeInterval + 2*roundTrips
	// deposeLimit is from a decision that the leader doesn't write to the next leader.
	deposeLimit = deposeTimeout + roundTrips
	// switchoverLimit is from the request of a switchover to the election. The drain is one of its steps.
	switchoverLimit = 2*pgCheckpoint + pgShutdown + pgReplay + pgReceiverRetry + 3*roundTrips

	// writeLimit is the time to the first write if nothing is in its way.
	writeLimit = world.WriteProbeInterval + roundTrips
	// promotionLimit is from an election to the first write.
	promotionLimit = peerTimeout + pgPromotion + pgReceiverRetry + writeLimit
	// syncChangeLimit is from the loss of a synchronous standby to the first write.
	syncChangeLimit = missingTimeout + 2*pgCheckpoint + writeLimit
	// stallLimit is from the last confirmation of a synchronous standby that stays connected to the first write.
	stallLimit = 2*stallPollInterval + stallTimeout + 2*roundTrips + writeLimit
	// syncToggleLimit is from a change of synchronousReplication to the first write. Commits wait
	// until the checkpointer has noticed that the list is empty.
	syncToggleLimit = pgBusyCheckpointer + writeLimit
	// restartLimit is from the death of an instance to the first write after its restart.
	restartLimit = pgStart + pgReceiverRetry + writeLimit
	// rejoinLimit is from an election to the first write if the former master must first become a
	// standby: it recovers, is rewound or resynced, and starts again.
	rejoinLimit = promotionLimit + pgStart + restartLimit
)

// coldStartLimit is from the restart of all processes to the first write. The session of the former
// leader has to expire, and the new one may replace the master before that has started.
func coldStartLimit(c *world.Config) time.Duration {
	limit := cluster.LeaderSessionTTL + c.SleepInterval() + restartLimit
	if c.FailInterval() < pgStart+roundTrips {
		limit += rejoinLimit
	}
	return limit
}
