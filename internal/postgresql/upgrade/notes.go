package upgrade

import (
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// keepsLogicalStateMajor is the first version from which pg_upgrade keeps logical slots and the state of subscriptions.
const keepsLogicalStateMajor = 17

// upgradeNotes says which replication from and to an instance the upgrade ends, apart from the cluster's own.
func upgradeNotes(o postgresql.UpgradeOptions, facts postgresql.UpgradeFacts) (notes []string) {
	add := func(text string, names []string) {
		if len(names) > 0 {
			notes = append(notes, text+": "+strings.Join(names, ", "))
		}
	}
	isOwn := func(name string) bool {
		uid, ok := conf.DBUID(name)
		return name == cluster.RetentionSlot || (ok && slices.Contains(o.DBs, uid))
	}

	if o.Master && o.From >= keepsLogicalStateMajor {
		add("pg_upgrade keeps these logical slots, but fails if one has changes that its consumer has not received",
			facts.LogicalSlots)
	} else {
		add("the upgrade drops these logical slots, and the changes that their consumers have not received",
			facts.LogicalSlots)
		add("the upgrade disables these subscriptions, and removes their slot_name until you repair them "+
			"(see doc/operations/major_upgrade.md#keeping-subscriptions)", facts.Subscriptions)
	}
	add("the upgrade drops these physical slots", slices.DeleteFunc(slices.Clone(facts.PhysicalSlots), isOwn))

	var receivers []string
	for _, name := range slices.DeleteFunc(slices.Sorted(maps.Keys(facts.Receivers)), isOwn) {
		receivers = append(receivers, name+" from "+facts.Receivers[name])
	}
	add("the upgrade disconnects these standby clusters or other WAL receivers for good, so they must be created again",
		receivers)
	return notes
}
