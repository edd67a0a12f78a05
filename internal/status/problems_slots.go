package status

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// slotPrefix begins the names of the replication slots that keepers create.
const slotPrefix = "stolon_"

// slotProblems reports the replication slots that threaten to fill the keeper's disk. "stolonctl doctor" reports the
// other slots that retain WAL, in checkInactiveSlots.
func slotProblems(b *builder, k Keeper) []event.Problem {
	if k.IsAbsent() {
		return nil
	}
	checkup := valueOrZero(b.Keepers[k.UID].Checkup)
	free := ""
	if disk := cluster.WALVolume(checkup.Volumes); disk.Total > 0 {
		free = fmt.Sprintf(" at %s, which has %s free", disk.Path, FormatBytes(disk.Free))
	}

	var problems []event.Problem
	for _, slot := range checkup.RetainingSlots {
		if threatensDisk(b.Data, b.status, slot) {
			cause, remedy := explainSlot(b.Data, b.status, k, slot)
			p := event.SlotFillsDisk.Problem(slot.Name, k.UID, FormatBytes(slot.Retained), cause, free)
			problems = append(problems, p.With(remedy...))
		}
	}
	return problems
}

// successorWithoutSlots reports the logical failover slots that a failover would lose now.
func successorWithoutSlots(b *builder) []event.Problem {
	successor := b.status.Failover.Successor
	missing := b.Keepers[successor].MissingFailoverSlots(b.Keepers[b.status.Master])
	if successor == "" || len(missing) == 0 {
		return nil
	}
	remedy := event.Action{Do: "let the consumers of these slots run, because a copy is complete only after they advance"}
	return []event.Problem{event.SlotNotSynced.Problem(successor, commaList(missing)).With(remedy)}
}

// threatensDisk reports whether "stolonctl status" lists the slot. The slot of an absent keeper is a consequence of
// that keeper's failure, so it is listed however much space is left.
func threatensDisk(cd *cluster.ClusterData, st Status, slot cluster.RetainingSlot) bool {
	return slot.FillsDisk || slotUser(cd, st, slot.Name).IsAbsent()
}

// slotUser returns the keeper whose standby uses the slot, or the zero value if the slot belongs to no standby.
func slotUser(cd *cluster.ClusterData, st Status, slot string) Keeper {
	if uid, isOurs := strings.CutPrefix(slot, slotPrefix); isOurs {
		return st.Keeper(cd.KeeperOf(uid))
	}
	return Keeper{}
}

// explainSlot returns why a slot on the instance of the keeper host retains WAL, as a clause, and the remedy.
func explainSlot(
	cd *cluster.ClusterData, st Status, host Keeper, slot cluster.RetainingSlot,
) (cause string, remedy []event.Action) {
	user := slotUser(cd, st, slot.Name)
	switch {
	case user.IsAbsent():
		const drop = "free the space, remove that keeper; if it returns, it may need a base backup"
		remedy = append([]event.Action{user.onHost("start that keeper again")}, removeKeeper(cd, user.UID, drop)...)
		return fmt.Sprintf("keeper %s is %s", user.UID, user.State), remedy
	case user.UID != "":
		return fmt.Sprintf("the standby of keeper %s has not received that WAL", user.UID), []event.Action{
			{Do: "let that standby catch up; if it can't, stop its keeper, and status then shows how to remove it"},
		}
	case slot.Active:
		return "its client has not confirmed that WAL", []event.Action{
			{Do: "let that client catch up; if it can't, stop it, and status then shows how to drop the slot"},
		}
	}
	return "no client uses it", []event.Action{{Do: "start its client"}, dropSlot(cd, host.UID, slot.Name)}
}

// dropSlot returns the action that drops a slot that belongs to no standby. It uses SQL only for slots that stolon
// doesn't manage, because the keeper would create the others again.
func dropSlot(cd *cluster.ClusterData, keeper, slot string) event.Action {
	additional := cd.Cluster.Spec.AdditionalMasterReplicationSlots
	others := slices.DeleteFunc(append([]string{}, additional...), func(name string) bool {
		return slotPrefix+name == slot
	})

	drop := event.Action{
		Do:      "drop the slot if its client no longer needs that WAL, run this SQL on keeper " + keeper,
		Command: "select pg_drop_replication_slot(" + sqlString(slot) + ")",
	}
	if len(others) < len(additional) {
		list, _ := json.Marshal(others) // can't fail for strings
		drop = patchSpec("drop the slot, if its client no longer needs that WAL",
			fmt.Sprintf(`{"additionalMasterReplicationSlots": %s}`, list))
	}
	drop.LastResort = true
	return drop
}
