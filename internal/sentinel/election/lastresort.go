package election

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// LastResort returns how an operator can continue without a candidate. loss is empty or a sentence,
// with a leading full stop, about the WAL that this would lose. There is no last resort while the
// master runs. A standby cluster's data exists elsewhere, so its only last resort is a ForcedSuccessor.
func LastResort(c *Cluster) (loss string, remedy []event.Action) {
	master := c.Master
	if c.MasterLostCommits() || c.MasterRanAfterReset {
		return chooseBetweenHistories(c)
	}
	if forced := c.ForcedSuccessor(); forced != nil {
		force := event.ForceFailover(master.KeeperUID, forced.KeeperUID, forced.Soundness.Repair())
		return "", append(repairOrStart(c), force)
	}
	if master.Healthy || master.ForceFailed || c.Settings.Role != cluster.RoleMaster {
		return "", nil
	}

	newest, doubt := newestData(c)
	if newest == nil {
		return doubt, startAbsentKeepers(c)
	}

	condition := "if the master is gone for good"
	if c.Synchronous() {
		condition = "if none of these keepers can return"
	}
	loss = fmt.Sprintf(". The data of keeper %s ends at %s, and the master was last seen at %s",
		newest.keeper, newest.Position, c.LastKnownPosition())
	lose := adopt(c, newest.keeper, "continue with this data and lose all later commits, "+condition)
	return loss, append(repairOrStart(c), lose)
}

// repairOrStart returns the action that precedes a last resort.
func repairOrStart(c *Cluster) []event.Action {
	if remedy := startAbsentKeepers(c); len(remedy) > 0 {
		return remedy
	}
	return []event.Action{{Do: "repair the master on keeper " + c.Master.KeeperUID}}
}

// chooseBetweenHistories is LastResort for a master that lacks acknowledged commits, and may have others of its own.
// Until an operator chooses, no data is replaced by a base backup, because it may be the only data with these commits.
func chooseBetweenHistories(c *Cluster) (loss string, remedy []event.Action) {
	remedy = append(startAbsentKeepers(c),
		event.Action{Do: "copy the data directories of the master and of a standby, to rescue the commits of either"})

	newest, doubt := newestData(c)
	if newest != nil {
		remedy = append(remedy, adopt(c, newest.keeper, fmt.Sprintf(
			"continue with the data of keeper %s, which ends at %s, without the commits that only the master has",
			newest.keeper, newest.Position)))
	}
	return doubt, append(remedy,
		adopt(c, c.Master.KeeperUID, "continue with the master's data, without the commits that it has lost"))
}

func adopt(c *Cluster, keeper, do string) event.Action {
	if !c.Data.Keepers[keeper].MayBeMaster() {
		do += " (first allow " + keeper + " to be the master, with canBeMaster or --can-be-master)"
	}
	if m := c.MemberOf(keeper); m != nil && !m.IsSound() {
		do += " (afterwards, " + m.Soundness.Repair() + ")"
	}
	return event.Action{Do: do, Command: event.AdoptCommand(keeper), LastResort: true}
}

// startAbsentKeepers returns the action that loses nothing, or none if all keepers run.
func startAbsentKeepers(c *Cluster) []event.Action {
	absent := slices.DeleteFunc(cluster.SortedKeys(c.Data.Keepers), func(uid string) bool {
		return c.Data.Keepers[uid].IsRunning()
	})
	if len(absent) == 0 {
		return nil
	}
	const start = "start the keepers that are down, which may have newer data: "
	return []event.Action{{Do: start + strings.Join(absent, ", ")}}
}

// heldData is the data of a running keeper other than the master's.
type heldData struct {
	keeper string
	cluster.DataEnd
}

// newestData returns the data that has the most of the master's history. If there is none, or if that can't be
// determined, it returns nil, and in the latter case a sentence with a leading full stop that says why.
//
// Every running keeper counts, and not only the members. An earlier master that has returned has no DB until there is
// a master to follow, although it may have far more than a standby that was cut off.
func newestData(c *Cluster) (newest *heldData, doubt string) {
	var held []heldData
	var unknown []string
	for _, uid := range keepersByPreference(c) {
		switch end := dataEndOf(c, uid); {
		case end == nil:
			unknown = append(unknown, uid)
		case end.Position != 0 && end.SystemID == c.Master.DB.Status.SystemID:
			held = append(held, heldData{uid, *end})
		}
	}
	if len(unknown) > 0 {
		return nil, ". It is not known where the data of " + strings.Join(unknown, ", ") + " ends, and so which is the newest"
	}
	if len(held) == 0 {
		return nil, ""
	}

	// Within one history, a later timeline has all that the cluster has kept of the earlier ones.
	best := slices.MaxFunc(held, func(a, b heldData) int {
		return cmp.Or(cmp.Compare(a.Timeline, b.Timeline), cmp.Compare(a.Position, b.Position))
	})
	if len(held) > 1 && mayHaveOwnHistory(c, best) {
		return nil, fmt.Sprintf(". The data of keeper %s may be on another timeline than the master's, "+
			"so it is not known which data is the newest", best.keeper)
	}
	return &best, ""
}

// keepersByPreference returns the running keepers other than the master's, in the order that breaks ties between them.
func keepersByPreference(c *Cluster) []string {
	members := slices.Clone(c.Members)
	SortByProgress(members)
	var uids []string
	for _, m := range members {
		uids = append(uids, m.KeeperUID)
	}
	for _, uid := range cluster.SortedKeys(c.Data.Keepers) {
		if c.Data.DBOf(uid) == nil {
			uids = append(uids, uid)
		}
	}

	keepers := c.Data.Keepers
	uids = slices.DeleteFunc(uids, func(uid string) bool { return uid == c.Master.KeeperUID || !keepers[uid].IsRunning() })
	slices.SortStableFunc(uids, func(a, b string) int {
		return trueFirst(keepers[a].MayBeMaster(), keepers[b].MayBeMaster())
	})
	return uids
}

// dataEndOf returns where the keeper's data ends, or nil if that is unknown.
func dataEndOf(c *Cluster, keeper string) *cluster.DataEnd {
	m := c.MemberOf(keeper)
	if m == nil || !m.ReportedHealthy() {
		return c.Detector.State.Keepers[keeper].Info.DataEnd
	}
	if c.positionPending(m) {
		return nil
	}
	return &cluster.DataEnd{SystemID: m.DB.Status.SystemID, Timeline: m.Timeline, Position: m.Position, Primary: m.Forked}
}

// mayHaveOwnHistory reports whether the data may be on a timeline that the master's history lacks, or has only by its
// number (protocol.md K7).
func mayHaveOwnHistory(c *Cluster, data heldData) bool {
	master := branchOf(c.Master.DB)
	if left, known := master.Left(data.Timeline); known && left == 0 {
		return true
	}

	created := master.Timeline // by the master's promotion
	if !c.masterSeenPromoted() {
		created++
	}
	return data.Primary && data.Timeline >= created
}
