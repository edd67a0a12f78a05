package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
)

// liveKeepers returns the infos of the keepers that are known to run, sorted by UID.
func liveKeepers(d *draft) []cluster.KeeperInfo {
	var infos []cluster.KeeperInfo
	observed := d.detector.State.Keepers
	for _, uid := range cluster.SortedKeys(observed) {
		if isLive(d, uid) {
			infos = append(infos, observed[uid].Info)
		}
	}
	return infos
}

func isLive(d *draft, keeperUID string) bool {
	l := d.detector.Keeper(keeperUID)
	return l == detector.Alive || l == detector.Suspect
}

// storeContradicted reports whether a keeper shows that the master has changed after the cluster data was written, and
// adds that to what the pass waits for.
//
// It means that the store was restored from a backup or swapped. Acting on such cluster data would stop the real master
// and elect a DB with older data.
func storeContradicted(d *draft) bool {
	master := d.data.Master()
	if d.data.Cluster.Status.Phase != cluster.Normal || master == nil {
		return false
	}

	var last cluster.KeeperInfo // the keeper of the last master, if that is known
	var why string
	var newestTimeline uint64
	observed, masterTimeline := d.detector.State.Keepers, master.Status.TimelineID
	if report := d.detector.State.Report(master); report != nil && (report.Primary || report.Disk.Primary) {
		masterTimeline = max(masterTimeline, timelineOf(report)) // the store may be from before its promotion
	}
	for _, uid := range cluster.SortedKeys(observed) {
		// A later generation stays evidence after its keeper has stopped.
		info, report := observed[uid].Info, observed[uid].Info.PostgresState
		if report == nil || info.Foreign != nil || (!isLive(d, uid) && !hasLaterGeneration(report, d.in.Data)) {
			continue
		}
		timeline := timelineOf(report)
		hasOtherSpec := hasLaterGeneration(report, d.in.Data) || (uid == master.Spec.KeeperUID && report.UID != master.UID)
		isLaterStandby := hasOtherSpec && !report.Disk.Primary && masterTimeline > 0 && report.Disk.Timeline > masterTimeline
		switch {
		case isLaterMaster(report, master, d.in.Data) && timeline >= timelineOf(last.PostgresState):
			last, why = info, fmt.Sprintf("keeper %s has a primary on timeline %d", uid, timeline)
		case why == "" && isLaterStandby && master.Spec.Role == cluster.RoleMaster:
			why = fmt.Sprintf("keeper %s has followed another master to timeline %d", uid, timeline)
		}
		newestTimeline = max(newestTimeline, timeline)
	}
	if why == "" {
		return false
	}

	e := event.Event{Code: event.StoreContradictsData, Why: fmt.Sprintf(
		"%s, but the store names db %s of keeper %s on timeline %d as master: was the store restored or swapped? "+
			"The sentinel changes nothing until this is resolved",
		why, master.UID, master.Spec.KeeperUID, master.Status.TimelineID)}
	if last.UID != "" && timelineOf(last.PostgresState) == newestTimeline {
		e.DB, e.Keeper = last.PostgresState.UID, last.UID
	} else {
		e.Remedy = []event.Action{{Do: "start the keeper of the last master"}}
	}
	d.wait(e)
	return true
}

// timelineOf returns the timeline of a keeper's data, or 0 for nil.
func timelineOf(report *cluster.PostgresState) uint64 {
	if report == nil {
		return 0
	}
	return max(report.TimelineID, report.Disk.Timeline)
}

// isLaterMaster reports whether the report shows a primary of the master's system that is newer than the stored cluster
// data. For a DB that the store knows, a later generation shows that. For any other, a later timeline does, but only if
// it runs: a replaced master is not started again.
func isLaterMaster(report *cluster.PostgresState, master *cluster.DB, stored *cluster.ClusterData) bool {
	if report.UID == master.UID {
		return false
	}
	runs := report.Healthy && report.Primary && report.SystemID == master.Status.SystemID
	if stored.DBs[report.UID] != nil {
		return (runs || report.Disk.Primary) && hasLaterGeneration(report, stored)
	}
	return runs && report.TimelineID > master.Status.TimelineID
}

// hasLaterGeneration reports whether the keeper has applied a generation of its DB that the store doesn't have.
func hasLaterGeneration(report *cluster.PostgresState, stored *cluster.ClusterData) bool {
	db := stored.DBs[report.UID]
	return db != nil && report.Generation > db.Generation
}

// freeze discards the draft and only fences the proxies. The master that the store names would otherwise accept writes
// beside the real master.
func freeze(d *draft) Decision {
	decision := Decision{Waiting: d.out.Waiting, Wake: nextWake(d)}
	if d.in.Data.IsFenced() {
		return decision
	}

	const why = "store and data contradict each other"
	d.data = d.in.Data.Clone()
	fence(d, why)
	setChangeTimes(d.data, d.in.Data, d.timer.Wall)

	decision.Data = d.data
	decision.Records = d.in.Records.Clone()
	decision.Events = []event.Event{{Code: event.ProxiesFenced, Why: why}}
	return decision
}

// hasForeignData reports whether a keeper holds data that prevents the initialization, and adds that to what the pass
// waits for.
func hasForeignData(d *draft, mode cluster.InitMode) bool {
	holders := slices.DeleteFunc(liveKeepers(d), func(info cluster.KeeperInfo) bool {
		return !preventsInitialization(d, info, mode)
	})
	if len(holders) == 0 {
		return false
	}

	var names []string
	for _, info := range holders {
		names = append(names, info.UID)
	}
	newest := slices.MaxFunc(holders, func(a, b cluster.KeeperInfo) int { return compareForeign(a.Foreign, b.Foreign) })
	remedy := keepRoleOfData(newest, d.settings.Role)
	d.wait(event.Event{Code: event.ForeignData, Keeper: newest.UID, Remedy: remedy, Why: fmt.Sprintf(
		"so no new database is created. Was the store wiped or swapped? Keepers with data: %s; "+
			"that of keeper %s looks newest, on timeline %d",
		strings.Join(names, " "), newest.UID, newest.Foreign.TimelineID)})
	return true
}

// preventsInitialization reports whether the keeper has data that a new cluster would replace, and that no operator has
// allowed to be discarded. The cluster may only seem new because the store was wiped (protocol.md K30).
//
// With initMode "new", any data counts. A spec that restores or adopts data is meant to replace or use another
// cluster's data, so then only the data of this cluster counts, which has been in use. But sentinels keep their initial
// spec, and would repeat it after a loss of the cluster data. So data that came from a restore or an adoption counts
// too, and for a restore so does any data in a pod.
func preventsInitialization(d *draft, info cluster.KeeperInfo, mode cluster.InitMode) bool {
	foreign, clusterUID := info.Foreign, d.data.Cluster.UID
	if foreign == nil {
		return false
	}

	mayBeRepeated := info.ImportedData && !d.in.Init.IsDeliberate(clusterUID)
	anyDataCounts := mode == cluster.InitNew || mayBeRepeated || (mode == cluster.InitPITR && foreign.InPod)
	if !anyDataCounts && foreign.ClusterUID != clusterUID {
		return false
	}
	data := cluster.DataIdentity{KeeperUID: info.UID, ClusterUID: foreign.ClusterUID, SystemID: foreign.SystemID}
	return !d.in.Init.AllowsDiscard(clusterUID, data)
}

// keepRoleOfData returns what to do first if adopting the newest data with the spec's role would promote or demote it.
func keepRoleOfData(newest cluster.KeeperInfo, role cluster.Role) []event.Action {
	adoptWith := func(fields string) string {
		return strings.TrimSuffix(event.AdoptCommand(newest.UID), "}'") + "," + fields + "}'"
	}
	switch {
	case newest.Foreign.Standby && role == cluster.RoleMaster:
		return []event.Action{
			{Do: "start the keeper of the last master, because the newest data is a standby's"},
			{
				Do:         "continue as a standby cluster, if this was one, fill in its standbyConfig",
				Command:    adoptWith(`"role":"standby","standbyConfig":{...}`),
				LastResort: true,
			},
		}
	case !newest.Foreign.Standby && role == cluster.RoleStandby:
		return []event.Action{{
			Do:         "continue as a primary cluster, as the data is",
			Command:    adoptWith(`"role":"master"`),
			LastResort: true,
		}}
	}
	return nil
}

// compareForeign orders data directories by age. At the same checkpoint, a primary's is the newer one.
func compareForeign(a, b *cluster.ForeignData) int {
	order := cmp.Or(cmp.Compare(a.TimelineID, b.TimelineID), cmp.Compare(a.Checkpoint, b.Checkpoint))
	switch {
	case order != 0 || a.Standby == b.Standby:
		return order
	case a.Standby:
		return -1
	}
	return 1
}
