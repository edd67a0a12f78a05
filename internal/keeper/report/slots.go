package report

import (
	"cmp"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

const (
	// minRetainedWAL is the WAL, in bytes, from which an inactive slot is reported however large the disk is.
	minRetainedWAL = 256 << 20
	// maxReportedSlots limits the size of the keeper's info.
	maxReportedSlots = 5
)

// RetainingSlots returns cluster.Checkup.RetainingSlots. disk holds the WAL, and is zero if it is unknown.
//
// A slot fills the disk once it retains a quarter of what is still free. At a constant rate of WAL, the operator then
// has four times as long as it has taken to get there.
func RetainingSlots(slots []postgresql.Slot, disk cluster.Volume) []cluster.RetainingSlot {
	var found []cluster.RetainingSlot
	for _, s := range slots {
		if s.Name == cluster.RetentionSlot { // the keeper limits it
			continue
		}
		isLarge := disk.Total > 0 && s.Retained > disk.Free/4
		endsInTime := s.Limited && s.SafeSize < disk.Free/2 // only a checkpoint enforces the limit
		fillsDisk := isLarge && !endsInTime
		if fillsDisk || (!s.Active && s.Retained >= minRetainedWAL) {
			found = append(found,
				cluster.RetainingSlot{Name: s.Name, Active: s.Active, Retained: s.Retained, FillsDisk: fillsDisk})
		}
	}
	slices.SortStableFunc(found, func(a, b cluster.RetainingSlot) int { return cmp.Compare(b.Retained, a.Retained) })
	return found[:min(len(found), maxReportedSlots)]
}

// failoverSlots returns cluster.KeeperInfo.FailoverSlots.
func failoverSlots(slots []postgresql.Slot, settings cluster.Settings) (names []string) {
	for _, s := range slots {
		if settings.SyncLogicalSlots && s.Failover && !s.Lost {
			names = append(names, s.Name)
		}
	}
	return names
}
