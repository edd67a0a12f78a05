package slots

import (
	"cmp"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/postgresql"
)

const (
	// minRetainedWAL is the WAL, in bytes, from which an inactive slot is reported however large the disk is.
	minRetainedWAL = 256 << 20
	// maxReportedSlots limits the size of the keeper's info.
	maxReportedSlots = 5
)

// Listing has the instance's replication slots as they were last listed.
type Listing struct {
	Slots []postgresql.Slot
	// Logical is cluster.KeeperInfo.LogicalSlots.
	Logical *cluster.LogicalSlots
}

// Synced returns cluster.KeeperInfo.SyncedSlots.
func (l Listing) Synced() []string { return postgresql.SyncedSlots(l.Slots) }

// Retaining returns cluster.Checkup.RetainingSlots. disk holds the WAL, and is zero if it is unknown.
//
// A slot fills the disk once it retains a quarter of what is still free. At a constant rate of WAL, the operator then
// has four times as long as it has taken to get there.
func (l Listing) Retaining(disk cluster.Volume) []cluster.RetainingSlot {
	var found []cluster.RetainingSlot
	for _, s := range l.Slots {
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

// Failover returns cluster.KeeperInfo.FailoverSlots.
func (l Listing) Failover(settings cluster.Settings) (names []string) {
	for _, s := range l.Slots {
		if settings.SyncLogicalSlots && s.Failover && !s.Lost {
			names = append(names, s.Name)
		}
	}
	return names
}

// Problems returns the problems of the master's logical slots.
func (l Listing) Problems(s snapshot.Snapshot) []event.Problem {
	logical := l.Logical
	if logical == nil || s.MasterDB() == nil {
		return nil
	}

	var problems []event.Problem
	for _, name := range logical.In(cluster.SlotMarked, cluster.SlotMissing, cluster.SlotInvalidated) {
		problems = append(problems, lostSlotProblem(name, logical.States[name]))
	}
	if !reconcile.SynchronizesSlots(s.Cluster.Data, s.Instance) || len(s.Cluster.Data.DBs) < 2 {
		return problems
	}
	for _, slot := range l.Slots {
		if slot.LacksFailover() && slot.Active {
			interval := s.Cluster.Settings().SleepInterval.Duration
			problems = append(problems, event.SlotWithoutFailover.Problem(slot.Name).With(event.Action{
				Do: "stop its consumer, or disable its subscription, for " + (2 * interval).String() +
					"; the keeper then sets the option",
			}))
		}
	}
	return problems
}

func lostSlotProblem(name string, state cluster.SlotState) event.Problem {
	acknowledge := event.Action{
		Do: "acknowledge the gap, after which the slot can be created again and its consumer may need a new copy " +
			"of the data, run this SQL on the master",
		Command: "select pg_catalog.pg_drop_replication_slot('" + name + "')", // a slot's name needs no escaping
	}
	switch state {
	case cluster.SlotInvalidated:
		return event.SlotLost.Problem(name, "has been invalidated by PostgreSQL").With(acknowledge)
	case cluster.SlotMissing:
		return event.SlotLost.Problem(name, "was lost with an earlier master, and has no marker").With(event.Action{
			Do: "stop its consumer; if all replication slots are in use, drop one or raise maxStandbys",
		})
	default:
		return event.SlotLost.Problem(name, "was lost with an earlier master").With(acknowledge)
	}
}
