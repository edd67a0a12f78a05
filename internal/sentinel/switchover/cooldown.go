package switchover

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// After an automatic switchover, Records.Planned keeps the next one from following soon, so that the
// master doesn't move back and forth (doc/protocol.md S20).
const (
	// cooldownInterval follows a switchover that has disconnected clients.
	cooldownInterval = 24 * time.Hour
	// retryInterval follows one that has ended before that.
	retryInterval = 15 * time.Minute
	// markTimeout is how long after MarkFailed a keeper's mark is attributed to its disk.
	markTimeout = time.Minute
)

// isAutomatic reports whether no operator has asked for a switchover with that cause.
func isAutomatic(cause cluster.SwitchoverCause) bool {
	return cause != "" && cause != cluster.CauseScheduled
}

// activeCooldown returns planned until its cooldown has expired, and then nil.
func activeCooldown(c *election.Cluster, planned *cluster.PlannedSwitchover) *cluster.PlannedSwitchover {
	if planned == nil || planned.ClusterUID != c.Data.Cluster.UID {
		return nil
	}

	interval := retryInterval
	if planned.Disconnected {
		interval = cooldownInterval
	}
	if c.Timer.Expired(c.Detector.State.Planned.Since.Add(interval)) {
		return nil
	}
	return planned
}

// mayLeaveDisk reports whether the cooldown, which may be nil, allows the master to leave a degraded
// disk. If the disk rejects writes, no client can write, so a shorter interval applies.
func mayLeaveDisk(c *election.Cluster, cooldown *cluster.PlannedSwitchover, rejectsWrites bool) bool {
	switch {
	case cooldown == nil || cooldown.Cause == "": // an operator's switchover only suspends the failback
		return true
	case !rejectsWrites:
		return false
	}
	return !cooldown.Disconnected || c.Timer.Expired(c.Detector.State.Planned.Since.Add(retryInterval))
}

// recordDisconnect records that clients are disconnected for the switchover, so it is not repeated.
func recordDisconnect(records *cluster.Records, sw *cluster.Switchover) {
	if sw.Cause == cluster.CauseScheduled {
		records.Scheduled = nil
	}
	if records.Planned != nil && records.Planned.ID == sw.ID {
		planned := *records.Planned
		planned.Disconnected = true
		records.Planned = &planned
	}
}

// suspendFailback starts a cooldown after an operator's switchover, so that the failback doesn't undo it.
// This is written with the election, because the sentinel may no longer lead when the switchover ends.
func suspendFailback(c *election.Cluster, records *cluster.Records, sw *cluster.Switchover) {
	if c.Settings.FailbackWindow != "" && !isAutomatic(sw.Cause) && !FailedForDisk(c.Detector, c.Master.KeeperUID) {
		records.Planned = &cluster.PlannedSwitchover{ID: sw.ID, ClusterUID: sw.ClusterUID, Disconnected: true}
	}
}

// FailedForDisk reports whether a sentinel, and not an operator, has just marked the keeper as failed.
func FailedForDisk(d *detector.Detector, keeperUID string) bool {
	planned := d.Records.Planned
	if planned == nil || !planned.Failed || planned.Keeper != keeperUID {
		return false
	}
	return d.Timer.Now <= d.State.Planned.Since.Add(markTimeout)
}

// ExplainForceFail returns why the master's keeper is marked as failed.
func ExplainForceFail(d *detector.Detector, keeperUID string) string {
	if FailedForDisk(d, keeperUID) {
		return "the master was failed because of its disk"
	}
	return "the master was failed by an operator"
}
