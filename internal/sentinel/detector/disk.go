package detector

import "time"

// DiskRecoveryInterval is how long a keeper's disks count as degraded after they have recovered.
const DiskRecoveryInterval = time.Hour

// DisksHealthy reports whether no disk of the keeper is degraded, or was within DiskRecoveryInterval.
func (d *Detector) DisksHealthy(keeperUID string) bool {
	degraded := d.State.Keepers[keeperUID].DiskDegraded
	return !degraded.Active && (degraded.Since.IsZero() || d.Timer.Expired(degraded.Since.Add(DiskRecoveryInterval)))
}
