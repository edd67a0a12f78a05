package monitor

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// A disk is degraded after failureThreshold consecutive bad measurements, and healthy again after successThreshold
// good ones. So a disk that is intermittently degraded is reported once.
const (
	failureThreshold = 3
	successThreshold = 12
)

// diskHealth is the state of a disk according to all of its measurements. The zero value is a healthy disk.
type diskHealth struct {
	State cluster.DiskState
	use   postgresql.DiskUse
	// writeFailed reports that the write of the latest measurement has failed, or has not returned.
	writeFailed bool
	failures    int
	successes   int
}

// Next returns the health after a measurement with the given result; "" is a good one. A write that hangs degrades the
// disk at once, because the write has already lasted long. That state ends as soon as a write returns, or the
// disk turns out to be saturated.
func (h diskHealth) Next(measured cluster.DiskState) diskHealth {
	if measured == "" {
		h.failures = 0
		h.successes++
		if h.successes >= successThreshold || h.State == cluster.DiskHanging {
			h.State = ""
		}
		return h
	}

	h.failures++
	h.successes = 0
	if h.failures >= failureThreshold || h.State != "" || measured == cluster.DiskHanging {
		h.State = measured
	}
	return h
}

// isUnwritable reports whether the disk keeps the instance from serving (protocol.md F1). servesWrites is as for
// Disks.Degraded.
//
// Any user can fill a tablespace or the data volume, on every master, so a full disk counts only if it has the data or
// the WAL, and clients fail. PostgreSQL ignores errors of its log, but waits for a write to the log that hangs.
func (h diskHealth) isUnwritable(servesWrites bool) bool {
	switch {
	case !h.writeFailed:
		return false
	case h.State == cluster.DiskFull:
		return h.use == postgresql.HoldsData && !servesWrites
	case h.State == cluster.DiskFailing:
		return h.use != postgresql.HoldsLog
	}
	return true
}

// classifyDisk returns the result of one measurement whose write succeeded; "" is a good one.
func classifyDisk(v cluster.Volume, settings cluster.Settings) cluster.DiskState {
	if v.IsFull(uint64(settings.MinFreeDiskSpace)) {
		return cluster.DiskFull
	}
	return ""
}
