// Package retention decides how much WAL an instance retains, so that the other keepers and the clients of the
// additional slots can continue after a change of master (protocol.md K35). It is pure.
//
// The master determines what each consumer needs (needs.go), and the standbys copy that from its keeper's info. Each
// instance keeps its cluster.RetentionSlot at the oldest need that is within its limit. Start with Next.
//
// The members' own slots are not copied to the standbys instead. K14 and K25 draw conclusions from those slots, and a
// slot that was streamed from may have an xmin, which stops vacuum.
package retention

import (
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// Input is what Next decides on.
type Input struct {
	Now time.Time
	// Data is the last known cluster data. It is nil if the keeper has read none since its start.
	Data *cluster.ClusterData
	// DB is the DB whose complete data the instance has, or nil.
	DB *cluster.DB
	// Observed has a sample, and Slots that were listed after it.
	Observed postgresql.Observation
	// InitialSlots has the slots as the keeper first saw them. Only its consumer can have advanced one since.
	InitialSlots []postgresql.Slot
	// FreeSlots is how many more slots max_replication_slots allows.
	FreeSlots int
	// Disk holds the WAL. It is zero if it is unknown.
	Disk cluster.Volume
	// Previous is the result of the last decision, and Reported that of the master's keeper, or zero.
	Previous, Reported cluster.Retention
}

// Decision has the changes of the retention slot, in their order, and their result.
type Decision struct {
	Drop, Create bool
	AdvanceTo    wal.LSN // 0 if the slot stays
	// Checkpoint reports that the WAL of an absent consumer is released. Only a checkpoint removes it.
	Checkpoint bool
	Retention  cluster.Retention
}

// Limit returns maxRetainedWal in bytes. Without cluster data, the previous limit applies.
func Limit(cd *cluster.ClusterData, previous cluster.Retention) uint64 {
	if cd == nil {
		return previous.Limit
	}
	return uint64(cd.Cluster.Spec.Settings().MaxRetainedWal) << 20
}

// Next returns what to do with the retention slot.
func Next(in Input) Decision {
	slot, exists := postgresql.FindSlot(in.Observed.Slots, cluster.RetentionSlot)
	limit := Limit(in.Data, in.Previous)
	if limit == 0 && in.Previous.Limit != 0 {
		// A write by 0.17 removes the field until the leader restores it, so only the next decision drops the slot.
		in.Previous.Limit = 0
		return Decision{Retention: in.Previous}
	}
	if limit == 0 {
		return Decision{Drop: exists, Checkpoint: slot.Retained > 0}
	}

	if in.Previous.SystemID != in.Observed.ServerSystemID { // as after a major upgrade
		in.Previous = cluster.Retention{}
	}
	isValid, hasRoom := exists && !slot.Lost, leavesFreeSlot(in, exists)
	if !isValid {
		slot.Position = in.Observed.Redo // where a new slot begins
	}

	d := Decision{
		Drop:      exists && (slot.Lost || !hasRoom),
		Create:    !isValid && hasRoom && in.DB != nil,
		Retention: cluster.Retention{Limit: limit, SystemID: in.Observed.ServerSystemID, NoFreeSlot: !hasRoom},
	}
	d.Retention.Master, d.Retention.Needs = currentNeeds(in, slot.Position)

	floor := oldestAllowed(in, limit)
	var held []wal.LSN
	for i := range d.Retention.Needs {
		need := &d.Retention.Needs[i]
		previous, _ := in.Previous.Need(need.WALConsumer)

		// A slot can't move backwards, but it waits for a consumer that may still catch up with it.
		isCovered := covers(in, slot.Position, need.Position)
		isHeld := hasRoom && need.Position >= floor && (isCovered || need.Connected || previous.GivenUp.IsZero())
		if isHeld {
			held = append(held, need.Redo)
		}
		need.Retained = (isHeld && isCovered) || isInOwnSlot(in, *need)
		need.GivenUp = givenUpAt(previous, need.Retained, in.Now)
	}

	if target := targetOf(in, held, floor); isValid && hasRoom && target > slot.Position {
		d.AdvanceTo = target
	}
	d.Retention.Position = max(slot.Position, d.AdvanceTo)
	d.Checkpoint = slices.ContainsFunc(in.Previous.Needs, func(previous cluster.WALNeed) bool {
		need, _ := d.Retention.Need(previous.WALConsumer)
		return previous.Retained && !previous.Connected && !need.Retained
	})
	return d
}

// targetOf returns where the slot belongs, given the positions that it should hold. Without any, as under a master of
// 0.17, that is the instance's own redo point, which suffices to rewind the master.
func targetOf(in Input, held []wal.LSN, floor wal.LSN) wal.LSN {
	target := in.Observed.Redo
	if len(held) > 0 {
		target = slices.Min(held)
	}
	target = max(target, floor)
	if !in.Observed.Primary {
		target = min(target, in.Observed.Replayed)
	}
	return target
}

// oldestAllowed returns the position before which the slot must retain nothing. Beside the limit, it retains no more
// than is still free above minFreeDiskSpace, so it takes at most half of the space that it could.
func oldestAllowed(in Input, limit uint64) wal.LSN {
	if in.Disk.Total > 0 {
		var spec *cluster.Spec
		if in.Data != nil {
			spec = in.Data.Cluster.Spec
		}
		reserved := in.Disk.Total / 100 * uint64(spec.Settings().MinFreeDiskSpace)
		limit = min(limit, in.Disk.Free-min(reserved, in.Disk.Free))
	}
	return in.Observed.Position - min(wal.LSN(limit), in.Observed.Position)
}

// leavesFreeSlot reports whether a user can still create a slot if the instance has the retention slot, and all the
// slots that it needs as the master.
func leavesFreeSlot(in Input, exists bool) bool {
	free := in.FreeSlots
	if in.Data != nil { // PostgreSQL would not start with more slots than a lowered maxStandbys allows
		free = min(free, int(in.Data.Cluster.Spec.Settings().MaxStandbys)-len(in.Observed.Slots))
	}
	if !exists {
		free--
	}
	for _, c := range consumers(in) {
		name := slotName(in, c)
		if _, isCreated := postgresql.FindSlot(in.Observed.Slots, name); name != "" && !isCreated {
			free--
		}
	}
	return free > 0
}

// covers reports whether a slot at slotPosition retains the segment that has the position.
func covers(in Input, slotPosition, position wal.LSN) bool {
	size := wal.LSN(max(in.Observed.SegmentSize, 1))
	return slotPosition/size <= position/size
}

// isInOwnSlot reports whether the consumer's own slot retains its WAL. The limit doesn't apply to that slot.
func isInOwnSlot(in Input, need cluster.WALNeed) bool {
	slot, _ := postgresql.FindSlot(in.Observed.Slots, slotName(in, need.WALConsumer))
	return slot.Position != 0 && covers(in, slot.Position, need.Position)
}

// givenUpAt returns cluster.WALNeed.GivenUp.
func givenUpAt(previous cluster.WALNeed, isRetained bool, now time.Time) time.Time {
	switch {
	case isRetained:
		return time.Time{}
	case previous.Retained:
		return cluster.Published(now)
	}
	return previous.GivenUp
}
