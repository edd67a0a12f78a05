package disks

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// A disk is degraded after failureThreshold consecutive bad measurements, and healthy again after successThreshold
// good ones. The second number is higher, so that a disk that fails intermittently stays degraded instead of changing
// its state back and forth.
const (
	failureThreshold = 3
	successThreshold = 12
)

// diskHealth is the state of a disk according to all of its measurements. The zero value is a healthy disk.
type diskHealth struct {
	// State is "" while the disk is healthy.
	State cluster.DiskState
	use   postgresql.DiskUse
	// writeFailed reports that the test write of the latest measurement has failed, or has not returned.
	writeFailed bool
	// failures and successes count the consecutive bad and good measurements. At least one of them is 0.
	failures, successes int
}

// Next returns the health after a measurement with the given result; "" is a good one.
//
// DiskSlow and DiskHanging need no repetition, because the write has already lasted for hangTimeout. They also end
// with the first good result: when a write returns, or when the disk turns out to be only saturated.
func (h diskHealth) Next(measured cluster.DiskState) diskHealth {
	if measured == "" {
		h.failures = 0
		h.successes++
		if h.successes >= successThreshold || isWaiting(h.State) {
			h.State = ""
		}
		return h
	}

	h.failures++
	h.successes = 0
	wasDegraded := h.State != ""
	if wasDegraded || h.failures >= failureThreshold || isWaiting(measured) {
		h.State = measured
	}
	return h
}

// isWaiting reports whether the state is that of a disk whose test write has not returned.
func isWaiting(state cluster.DiskState) bool {
	return state == cluster.DiskSlow || state == cluster.DiskHanging
}

// isUnwritable returns cluster.DegradedDisk.Unwritable: whether the disk keeps the instance from serving, which can
// cause a failover (protocol.md F1). servesWrites is as for Monitor.Degraded.
func (h diskHealth) isUnwritable(servesWrites bool) bool {
	switch {
	case !h.writeFailed:
		return false
	case h.State == cluster.DiskFull:
		// Any user can fill a tablespace or the data volume, and would fill that of the next master too. So a full disk
		// counts only if it holds the data or the WAL, and clients already fail.
		return h.use == postgresql.HoldsData && !servesWrites
	case h.State == cluster.DiskFailing:
		// PostgreSQL ignores errors when it writes its log.
		return h.use != postgresql.HoldsLog
	}
	// A write that hangs blocks PostgreSQL on any disk, even on that of the log.
	return true
}

// classifyDisk returns the result of one measurement whose write succeeded; "" is a good one.
func classifyDisk(v cluster.Volume, settings cluster.Settings) cluster.DiskState {
	if v.IsFull(uint64(settings.MinFreeDiskSpace)) {
		return cluster.DiskFull
	}
	return ""
}
