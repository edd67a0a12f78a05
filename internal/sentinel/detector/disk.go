package detector

import (
	"time"

	"stolon/internal/cluster"
)

// DiskRecoveryInterval is how long a keeper's disks count as degraded after they have recovered.
const DiskRecoveryInterval = time.Hour

// DisksHealthy reports whether no disk of the keeper is degraded, or was within DiskRecoveryInterval.
func (d *Detector) DisksHealthy(keeperUID string) bool {
	degraded := d.State.Keepers[keeperUID].DiskDegraded
	if degraded.Active {
		return false
	}
	return degraded.Since.IsZero() || d.Timer.Expired(degraded.Since.Add(DiskRecoveryInterval))
}

// describeDisk returns the predicate of a sentence about a disk in that state, such as "hangs".
func describeDisk(state cluster.DiskState) string {
	return map[cluster.DiskState]string{
		cluster.DiskStalled: "hangs",
		cluster.DiskFailing: "refuses writes",
		cluster.DiskFull:    "is nearly full",
	}[state]
}
