package reconcile

import (
	"maps"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

// MarkLostSlots creates a marker for each logical slot of an earlier master that the primary lacks (protocol.md K40).
type MarkLostSlots struct {
	Reason
	DB    *cluster.DB
	Names []string
}

// Traits implements Step.
func (MarkLostSlots) Traits() Traits { return Traits{DuringPause: true, Name: "slots"} }

// LogicalSlots returns the record in the cluster data, updated with the slots of the observed instance. On a standby,
// that is the record as it would be after a promotion.
func LogicalSlots(cd *cluster.ClusterData, o postgresql.Observation) cluster.LogicalSlots {
	recorded := cd.Cluster.Status.LogicalSlots
	next := cluster.LogicalSlots{States: map[string]cluster.SlotState{}}
	if o.Primary {
		next.Primary = cluster.PrimaryID{DB: o.DBUID, SystemID: o.ServerSystemID, Timeline: o.TimelineID}
	}

	isFull := len(o.Slots) >= int(cd.Cluster.Spec.Settings().MaxStandbys)
	for name, state := range recorded.States {
		_, exists := postgresql.FindSlot(o.Slots, name)
		isInherited := recorded.Primary != next.Primary || state == cluster.SlotMissing
		switch {
		case exists && (isInherited || state == cluster.SlotMarked):
			next.States[name] = cluster.SlotMarked // unless it is a logical slot
		case isInherited, state == cluster.SlotMarked && isFull: // the marker has made room for a standby's slot
			next.States[name] = cluster.SlotMissing
		}
		// Otherwise a user has dropped the slot or its marker on this primary.
	}

	for _, slot := range o.Slots {
		if slot.HasConsumer() && slot.Lost {
			next.States[slot.Name] = cluster.SlotInvalidated
		} else if slot.HasConsumer() {
			next.States[slot.Name] = cluster.SlotValid
		}
	}
	return next
}

// missingSlots returns the logical slots for which the instance needs a marker as the master. If its slots are unknown,
// the result may include some that exist, but none that a user has dropped.
func missingSlots(in Input) []string {
	if in.Data.Cluster.Status.LogicalSlots.IsZero() {
		return nil
	}
	return LogicalSlots(in.Data, in.Observed).In(cluster.SlotMissing)
}

// markLostSlots returns the step that creates the primary's missing markers, or nil. A marker for which there is no
// room must not keep clients out, so the step is repeated only once in a sleepInterval.
func markLostSlots(in Input, db *cluster.DB) Step {
	names, last := missingSlots(in), in.State.Promotion.of(db).SlotsMarkedAt
	isDue := last.IsZero() || in.Now.Sub(last) >= in.Data.Cluster.Spec.Settings().SleepInterval.Duration
	if len(names) == 0 || !isDue {
		return nil
	}
	return MarkLostSlots{Because("the logical slots %v were lost with an earlier master", names), db, names}
}

// SlotsMarked means that a MarkLostSlots has ended, with or without success.
func SlotsMarked(db *cluster.DB, at mono.Time) Result {
	return func(s *State) {
		s.Promotion = s.Promotion.of(db)
		s.Promotion.SlotsMarkedAt = at
	}
}

// markers returns the names of the instance's slots that stand for a lost logical slot.
func markers(in Input) []string {
	var names []string
	for _, slot := range in.Observed.Slots {
		isUnused := !slot.Logical && !slot.Active && slot.Position == 0
		if isUnused && in.Data.Cluster.Status.LogicalSlots.Has(slot.Name) {
			names = append(names, slot.Name)
		}
	}
	return names
}

// changeMasterSlots is changeSlots for the master. Markers stay, whatever their names, unless stolon's own slots need
// the room. No consumer can create a slot then.
func changeMasterSlots(in Input, db *cluster.DB) ChangeSlots {
	step, marked := changeSlots(in.Observed.Slots, db), markers(in)
	step.Drop = slices.DeleteFunc(step.Drop, func(name string) bool { return slices.Contains(marked, name) })

	room := int(db.Spec.MaxStandbys) - len(in.Observed.Slots) + len(step.Drop)
	if lacking := min(len(step.Create)-room, len(step.Create), len(marked)); lacking > 0 {
		step.Drop = append(step.Drop, marked[:lacking]...)
	}
	return step
}

// changeStandbySlots is changeSlots for a standby. That has markers only if it was elected, and replaced before its
// promotion. They would keep it from synchronizing slots with the same names.
func changeStandbySlots(in Input, db *cluster.DB) ChangeSlots {
	step := changeSlots(in.Observed.Slots, db)
	for _, name := range markers(in) {
		if !slices.Contains(step.Drop, name) {
			step.Drop = append(step.Drop, name)
		}
	}
	return step
}

// maxSlotDisconnections limits the attempts to set the option failover that disconnect a consumer and then fail.
const maxSlotDisconnections = 3

// SlotsToMakeFailover returns the primary's logical slots on which the keeper sets the option failover now. That
// disconnects the consumer of an active slot, which is worth it only if a standby can copy the slot.
func SlotsToMakeFailover(in Input) []string {
	if !SynchronizesSlots(in.Data, in.Observed) {
		return nil
	}
	var names []string
	for _, slot := range in.Observed.Slots {
		mayDisconnect := len(in.Data.DBs) > 1 && in.State.Maintenance.SlotFailures[slot.Name] < maxSlotDisconnections
		if slot.LacksFailover() && (!slot.Active || mayDisconnect) {
			names = append(names, slot.Name)
		}
	}
	return names
}

// SlotFailoverNotSet means that an attempt to set the option failover has failed.
func SlotFailoverNotSet(name string) Result {
	return func(s *State) {
		failures := map[string]int{}
		maps.Copy(failures, s.Maintenance.SlotFailures)
		failures[name]++
		s.Maintenance.SlotFailures = failures
	}
}

// SynchronizesSlots reports whether the instance is a primary whose logical slots should all be copied to its standbys.
// cd may be nil.
func SynchronizesSlots(cd *cluster.ClusterData, o postgresql.Observation) bool {
	return cd != nil && o.Primary && o.MajorVersion >= postgresql.SlotSyncMajor &&
		cd.Cluster.Spec.Settings().SyncLogicalSlots
}
