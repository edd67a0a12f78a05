package invariants

import (
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/world"
)

// inFlight is how long after a fault an earlier commit may still be acknowledged.
const inFlight = 200 * time.Millisecond

// service is what decides whether the master may be replaced (I9, I19).
type service struct {
	crashes map[string][]time.Time // of each keeper's instance
	// resumed has the time of the first commit after each keeper's last crash.
	resumed map[string]time.Time
	// restartDelayed reports whether the store has delayed the current restart of the master's keeper. It is nil
	// outside of such a restart.
	restartDelayed func() bool
	// delayedAtFence is true if the master was down for that reason when it was last fenced.
	delayedAtFence bool
	// observable reports whether evidence of a master's service can reach the leader. It is nil if that is unknown.
	observable func(master *world.Host) bool
	faultAt    time.Time // of the latest fault, while observable is set
}

// ExpectServiceKept checks I19 until end is called. It must be called again after each fault.
func (c *Checker) ExpectServiceKept(observable func(master *world.Host) bool) (end func()) {
	set := func(observable func(*world.Host) bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.service.observable, c.service.faultAt = observable, time.Now()
	}
	set(observable)
	return func() { set(nil) }
}

// MasterRestarts tells the checker that the master's keeper restarts until end is called. The master may be replaced if
// it is down and delayed returns true, because a restart can't be announced or completed without the store (K2).
func (c *Checker) MasterRestarts(delayed func() bool) (end func()) {
	set := func(delayed func() bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.service.restartDelayed = delayed
	}
	set(delayed)
	return func() { set(nil) }
}

// PostgresCrashed tells the checker that the instance of a running keeper was killed.
func (c *Checker) PostgresCrashed(keeper string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.service.crashes[keeper] = append(c.service.crashes[keeper], time.Now())
	delete(c.service.resumed, keeper)
}

// acknowledged records that a client's commit has been acknowledged.
func (s *service) acknowledged() {
	for keeper, crashes := range s.crashes {
		if s.resumed[keeper].IsZero() && time.Since(crashes[len(crashes)-1]) >= inFlight {
			s.resumed[keeper] = time.Now()
		}
	}
}

// MayMoveForCrashes reports whether the crashes of the keeper's instance justify another master (protocol.md F2).
func (c *Checker) MayMoveForCrashes(keeper string) bool {
	synchronous := c.w.ClusterData().Cluster.Spec.Settings().Synchronous()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.service.mayMove(keeper, synchronous)
}

// mayMove counts a synchronous master as crashed until it has committed again, which a store outage delays (K2).
func (s *service) mayMove(keeper string, synchronous bool) bool {
	const failoverTime = 20 * time.Second // in a slow store

	crashes := s.crashes[keeper]
	if len(crashes) == 0 || s.delayedAtFence {
		return s.delayedAtFence
	}
	justCrashed := time.Since(crashes[len(crashes)-1]) < failoverTime || s.resumed[keeper].IsZero()
	return len(crashes) >= cluster.RepeatedCrashes || (synchronous && justCrashed)
}

// checkFence checks a change of the cluster data that removes the route (I19). The caller holds mu.
func (c *Checker) checkFence(ch world.Change) {
	const recent = time.Second
	// A slow store may still have the report of a crash recovery for that long after the first commit, as with
	// "-seed 202701040001 -disturbances all". That excuses a fence, but no election.
	const reportTime = 10 * time.Second

	master := ch.After.Master()
	if master == nil {
		return
	}
	keeper, lastAck := master.Spec.KeeperUID, c.durability.lastAck
	delayed := c.service.restartDelayed != nil && c.service.restartDelayed()
	c.service.delayedAtFence = delayed && !c.w.Host(keeper).Instance.State().AdmitsUsers
	synchronous := master.Spec.SynchronousReplication
	if c.service.mayMove(keeper, synchronous) || (synchronous && time.Since(c.service.resumed[keeper]) < reportTime) {
		return
	}

	serves := time.Since(lastAck) < recent && lastAck.Sub(c.service.faultAt) > inFlight
	switch {
	case c.w.Config.Profile == world.Disturbances:
		c.Failf(ServingMasterStays, "%s was fenced although it had not failed", keeper)
	case c.service.observable != nil && serves && c.service.observable(c.w.Host(keeper)):
		c.Failf(ServingMasterStays, "%s was fenced %s after it had acknowledged a commit", keeper, time.Since(lastAck))
	}
}
