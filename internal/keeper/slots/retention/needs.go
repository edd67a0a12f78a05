package retention

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// currentNeeds returns a new list of the needs, and the master that has determined them. held is the position of the
// retention slot.
func currentNeeds(in Input, held wal.LSN) (master string, needs []cluster.WALNeed) {
	switch {
	case in.DB != nil && in.DB.UID == in.Data.Cluster.Status.Master:
		for _, c := range consumers(in) {
			needs = append(needs, updateNeed(in, lastKnownNeed(in, c, held)))
		}
		return in.DB.UID, needs
	case in.Reported.SystemID == in.Observed.ServerSystemID:
		return in.Reported.Master, slices.Clone(in.Reported.Needs)
	}
	return in.Previous.Master, slices.Clone(in.Previous.Needs)
}

// consumers returns the keepers and the additional slots. A former master's keeper counts although it has no DB. One
// that has no DB because of maxStandbysPerSender doesn't.
func consumers(in Input) []cluster.WALConsumer {
	if in.Data == nil {
		return nil
	}
	settings := in.Data.Cluster.Spec.Settings()
	hasAllStandbys := len(in.Data.HealthyStandbys()) >= int(settings.MaxStandbysPerSender)

	var all []cluster.WALConsumer
	for _, uid := range cluster.SortedKeys(in.Data.Keepers) {
		c := cluster.WALConsumer{Keeper: uid}
		_, hadNeed := in.Previous.Need(c)
		mayReturn := hadNeed && !in.Data.Keepers[uid].Status.Healthy
		if in.Data.DBOf(uid) != nil || !hasAllStandbys || mayReturn {
			all = append(all, c)
		}
	}
	for _, name := range settings.AdditionalMasterReplicationSlots {
		all = append(all, cluster.WALConsumer{Slot: conf.SlotName(name)})
	}
	return all
}

// slotName returns the slot that the consumer has if this instance is the master, or "" if it has none.
func slotName(in Input, c cluster.WALConsumer) string {
	if c.Keeper == "" || in.Data == nil {
		return c.Slot
	}
	if db := in.Data.DBOf(c.Keeper); db != nil && db != in.DB {
		return conf.SlotName(db.UID)
	}
	return ""
}

// lastKnownNeed returns what the master must assume of a consumer that confirms nothing.
func lastKnownNeed(in Input, c cluster.WALConsumer, held wal.LSN) cluster.WALNeed {
	need, isKnown := in.Previous.Need(c)
	if !isKnown {
		if c.Keeper != "" && in.Data.DBOf(c.Keeper) == nil { // it may have been the master long ago
			return cluster.WALNeed{WALConsumer: c, Position: held}
		}
		if slot, _ := postgresql.FindSlot(in.Observed.Slots, slotName(in, c)); slot.Position != 0 {
			held = min(held, slot.Position)
		}
		return cluster.WALNeed{WALConsumer: c, Position: held, Redo: held}
	}

	if isInherited := in.Previous.Master != in.DB.UID; isInherited && need.Connected && c.Keeper != "" {
		// A keeper that was ahead of this one, such as the former master, is rewound to a checkpoint that both have.
		if own, ok := in.Previous.Need(cluster.WALConsumer{Keeper: in.DB.Spec.KeeperUID}); ok {
			need.Position = min(need.Position, own.Position)
			need.Redo = min(need.Redo, own.Redo)
		}
		// The former master's report may be old, and the keeper has advanced since.
		need.Position = max(need.Position, held)
	}
	return need
}

// updateNeed applies what the consumer has confirmed to the master.
func updateNeed(in Input, need cluster.WALNeed) cluster.WALNeed {
	observed := in.Observed
	if need.Keeper == in.DB.Spec.KeeperUID {
		need.Position = observed.Position
		need.Redo = observed.Redo
		need.Connected = true
		return need
	}

	// A new slot begins at the last checkpoint, wherever its consumer is. The consumer's first reply sets the slot to
	// its own position, even to an earlier one (PhysicalConfirmReceivedLocation in walsender.c).
	name := slotName(in, need.WALConsumer)
	slot, _ := postgresql.FindSlot(observed.Slots, name)
	initial, _ := postgresql.FindSlot(in.InitialSlots, name)
	hasAdvanced := initial.Position != 0 && slot.Position > initial.Position
	hasReplied := slices.ContainsFunc(observed.Standbys, func(row postgresql.ReplicationRow) bool {
		return row.Slot == name && row.Flush != 0
	})
	need.Connected = hasReplied && slot.Active && slot.Position != 0
	if !need.Connected && !hasAdvanced {
		return need
	}

	need.Position = slot.Position
	switch {
	case need.Keeper == "":
		need.Redo = need.Position
	case need.Position > observed.Checkpoint:
		need.Redo = observed.Redo
	default: // the timelines may fork before the latest checkpoint
		need.Redo = min(need.Redo, need.Position)
	}
	return need
}
