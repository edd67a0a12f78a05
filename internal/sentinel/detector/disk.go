package detector

import (
	"slices"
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

// WorstDisk returns the most serious state among the keeper's disks, or "" if none is degraded.
func (k KeeperObservation) WorstDisk() cluster.DiskState {
	worstFirst := []cluster.DiskState{cluster.DiskStalled, cluster.DiskFailing, cluster.DiskFull, cluster.DiskSlow}
	for _, state := range worstFirst {
		if slices.ContainsFunc(k.Info.DegradedDisks, func(d cluster.DegradedDisk) bool { return d.State == state }) {
			return state
		}
	}
	return ""
}

// DiskRejectsWrites reports whether one of the keeper's disks hangs or fails.
func (k KeeperObservation) DiskRejectsWrites() bool {
	worst := k.WorstDisk()
	return worst == cluster.DiskStalled || worst == cluster.DiskFailing
}

// DescribeDisk returns the predicate of a sentence about a disk in that state, such as "is slow".
func DescribeDisk(state cluster.DiskState) string {
	return map[cluster.DiskState]string{
		cluster.DiskStalled: "hangs",
		cluster.DiskFailing: "refuses writes",
		cluster.DiskFull:    "is nearly full",
		cluster.DiskSlow:    "is slow",
	}[state]
}
