package status

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// RetainedWAL is the WAL that is kept for a consumer that doesn't stream from the master.
type RetainedWAL struct {
	cluster.WALConsumer
	Bytes uint64 `json:"bytes"`
	// On has the keepers whose instances retain it, and GivenUp says when others ceased to.
	On      []string             `json:"on,omitempty"`
	GivenUp map[string]time.Time `json:"givenUp,omitempty"`
	// Partial reports that the keeper may need pg_rewind, and that the master may lack older WAL which that requires.
	Partial bool `json:"partial,omitempty"`
}

// retainedWAL returns Status.RetainedWAL.
func (b *builder) retainedWAL() []RetainedWAL {
	master := b.Keepers[b.status.Master]
	end := valueOrZero(master.PostgresState).XLogPos

	var all []RetainedWAL
	for _, need := range master.Retention.Needs {
		if need.Connected {
			continue
		}
		r := RetainedWAL{
			WALConsumer: need.WALConsumer, Bytes: wal.Lag(need.Position, end), GivenUp: map[string]time.Time{},
		}
		mayNeedRewind := need.Keeper != "" && b.Data.DBOf(need.Keeper) == nil
		r.Partial = mayNeedRewind && need.Redo < master.Retention.Position
		for _, k := range b.status.presentKeepers() {
			switch own, _ := b.Keepers[k.UID].Retention.Need(need.WALConsumer); {
			case k.UID == need.Keeper || b.Data.DBOf(k.UID) == nil:
			case own.Retained:
				r.On = append(r.On, k.UID)
			case own.IsAbandoned():
				r.GivenUp[k.UID] = own.GivenUp
			}
		}
		all = append(all, r)
	}
	return all
}

func (r RetainedWAL) note() string {
	if len(r.On) == 0 {
		return fmt.Sprintf("No instance retains the WAL for %s.", r.Name())
	}
	note := fmt.Sprintf("WAL for %s (%s) is retained on %s.", r.Name(), FormatBytes(r.Bytes), commaList(r.On))
	if r.Partial {
		note += " It may not suffice for pg_rewind."
	}
	return note
}

// abandonedConsumers reports the consumers whose WAL an instance has given up.
func abandonedConsumers(b *builder) []event.Problem {
	var problems []event.Problem
	for _, r := range b.status.RetainedWAL {
		var when []string
		for _, uid := range cluster.SortedKeys(r.GivenUp) {
			when = append(when, uid+" at "+r.GivenUp[uid].UTC().Format("2006-01-02 15:04 MST"))
		}
		if len(when) == 0 {
			continue
		}

		remedy := "start that keeper, which may then need a base backup, or remove it"
		if r.Slot != "" {
			remedy = "start its client before the master changes, or remove it from additionalMasterReplicationSlots"
		}
		problems = append(problems, event.WALGivenUp.Problem(r.Name(), commaList(when)).With(event.Action{Do: remedy}))
	}
	return problems
}

// checkRetention advises maxRetainedWal, unless the cluster spec explicitly sets it to 0, and reports the instances on
// which it has no effect.
func checkRetention(f Facts) []event.Problem {
	if f.Data.Cluster.Spec.MaxRetainedWal == nil && len(f.Data.DBs) > 1 {
		size := uint64(8 << 30)
		if disk := cluster.WALVolume(f.checkup(f.Status.Master).Volumes); disk.Total > 0 {
			size = min(size, max(disk.Free/3, cluster.DefaultSegmentSize))
		}
		remedy := patchSpec("set it to what each disk can spare, in MiB", fmt.Sprintf(`{"maxRetainedWal": %d}`, size>>20))
		return []event.Problem{event.NoWALRetention.Problem("maxRetainedWal is not set").With(remedy)}
	}

	for _, k := range f.Status.presentKeepers() {
		if f.Keepers[k.UID].Retention.NoFreeSlot {
			remedy := patchSpec("allow more slots, which requires a restart",
				fmt.Sprintf(`{"maxStandbys": %d}`, f.settings().MaxStandbys+5))
			cause := "keeper " + k.UID + " has too few free replication slots for maxRetainedWal"
			return []event.Problem{event.NoWALRetention.Problem(cause).With(remedy)}
		}
	}
	return nil
}
