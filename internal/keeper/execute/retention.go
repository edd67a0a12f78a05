package keeper

import (
	"cmp"
	"context"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/monitor"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// minRetainedWAL is the WAL, in bytes, from which an inactive slot is reported however large the disk is.
	minRetainedWAL = 256 << 20
	// maxReportedSlots limits the size of the keeper's info.
	maxReportedSlots = 5
)

// retainingSlots returns cluster.Checkup.RetainingSlots. disk holds the WAL, and is zero if it is unknown.
//
// A slot fills the disk once it retains a quarter of what is still free. At a constant rate of WAL, the operator then
// has four times as long as it has taken to get there.
func retainingSlots(slots []postgresql.Slot, disk cluster.Volume) []cluster.RetainingSlot {
	var found []cluster.RetainingSlot
	for _, s := range slots {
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

// walRetention reports the replication slots that retain WAL, and requests a checkpoint when one of them has been
// dropped, by anyone. PostgreSQL removes WAL only at a checkpoint, and the disk may be full before the next one.
type walRetention struct {
	client   Client
	disks    *monitor.Disks
	log      *zap.Logger
	released mono.Signal
}

// report returns those of the slots that are reported.
func (w *walRetention) report(slots []postgresql.Slot) []cluster.RetainingSlot {
	return retainingSlots(slots, cluster.WALVolume(w.disks.Volumes()))
}

// observe compares two consecutive lists of the instance's slots.
func (w *walRetention) observe(previous, current []postgresql.Slot) {
	for _, slot := range w.report(previous) {
		if !slices.ContainsFunc(current, func(s postgresql.Slot) bool { return s.Name == slot.Name }) {
			w.released.Notify()
		}
	}
}

// run executes the checkpoints until ctx ends. One that fails is not repeated, because PostgreSQL's own follow.
func (w *walRetention) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.released:
		}

		w.log.Info("requesting a checkpoint to remove the WAL of a dropped replication slot")
		if err := w.client.Checkpoint(ctx, false); err != nil && ctx.Err() == nil {
			w.log.Warn("the checkpoint has failed, so that WAL stays until the next one", zap.Error(err))
		}
	}
}
