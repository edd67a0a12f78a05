package monitor

import "stolon/internal/cluster"

// A disk is degraded after failureThreshold consecutive bad measurements, and healthy again after successThreshold
// good ones. So a disk that is intermittently degraded is reported once.
const (
	failureThreshold = 3
	successThreshold = 12
)

// diskHealth is the state of a disk according to all of its measurements. The zero value is a healthy disk.
type diskHealth struct {
	State cluster.DiskState
	// Unwritable reports that the write of the latest measurement has failed, or has not returned.
	Unwritable bool
	failures   int
	successes  int
}

// Next returns the health after a measurement with the given result; "" is a good one. A write that hangs degrades
// the disk at once, because it has already lasted long, and only until a write returns.
func (h diskHealth) Next(measured cluster.DiskState) diskHealth {
	if measured == "" {
		h.failures = 0
		h.successes++
		if h.successes >= successThreshold || h.State == cluster.DiskStalled {
			h.State = ""
		}
		return h
	}

	h.failures++
	h.successes = 0
	if h.failures >= failureThreshold || h.State != "" || measured == cluster.DiskStalled {
		h.State = measured
	}
	return h
}

// classifyDisk returns the result of one measurement whose write succeeded; "" is a good one.
func classifyDisk(v cluster.Volume, settings cluster.Settings) cluster.DiskState {
	if v.Free < v.Total/100*uint64(settings.MinFreeDiskSpace) {
		return cluster.DiskFull
	}
	return ""
}
