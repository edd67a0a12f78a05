package invariants

import (
	"context"
	"time"

	"stolon/internal/sentinel/detector"
	"stolon/internal/status"
	"stolon/internal/status/live"
	"stolon/tests/sim/world"
)

const (
	// maxUnreportedOutage is how long clients may fail while the cluster is shown as healthy.
	maxUnreportedOutage = 15 * time.Second
	// clientRecovery is how long the clients may need for their next commit after the cluster has recovered. They
	// may be waiting for a timeout.
	clientRecovery = 6 * time.Second
)

// WatchStatus checks I16 from the first acknowledged write until the world ends. A status that has been healthy for
// less than clientRecovery may be right although no client has committed yet.
func (c *Checker) WatchStatus() {
	var healthySince time.Time
	for delay := time.Second; world.Sleep(c.w.Context(), delay) == nil; {
		outage := c.outage()
		delay = time.Second - outage%time.Second

		// The status can't show a fault before a report of it is in the store (protocol.md C9).
		faults := c.w.Store.Faults()
		reportDelay := detector.ReportCalls * 2 * (faults.Latency + faults.Jitter)

		switch {
		case outage < maxUnreportedOutage+reportDelay-clientRecovery || !c.isShownHealthy():
			healthySince = time.Time{}
		case healthySince.IsZero():
			healthySince = time.Now()
		case time.Since(healthySince) >= clientRecovery:
			c.Failf(HonestStatus, "the status is healthy, but no write was acknowledged for %s", outage)
		}
	}
}

// outage returns the time since the last acknowledged write, or 0 before the first.
func (c *Checker) outage() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stats.Acks == 0 {
		return 0
	}
	return time.Since(c.durability.lastAck)
}

// isShownHealthy reports whether "stolonctl status" would say that clients can write, and that nothing is wrong.
func (c *Checker) isShownHealthy() bool {
	// The command waits for a write if every heartbeat seems late, and then doesn't blame its own clock.
	opts := live.LoadOptions{Now: time.Now(), SinceLastWrite: maxUnreportedOutage}
	snapshot, err := live.Load(c.w.Context(), knownLeader(c.w.Store.Leader()), c.w.Store.State(), opts)
	return err == nil && snapshot.Status.Condition == status.Healthy && !snapshot.Status.StandbyCluster
}

// knownLeader is a live.Election that needs no request to the store.
type knownLeader string

func (l knownLeader) LeaderUID(context.Context) (string, error) { return string(l), nil }
