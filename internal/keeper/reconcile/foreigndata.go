package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// HasForeignData reports whether the local data doesn't belong to the cluster in the store. Either it was created for
// another or an unknown cluster, or it has been in use although the cluster is only initializing, as after the store
// was restored from that time.
func (in Input) HasForeignData() bool {
	hasData := in.Observed.Initialized || in.Observed.Damaged != ""
	if in.Data == nil || !hasData {
		return false
	}

	status := in.Data.Cluster.Status
	db, origin := in.Stored.DB, in.Stored.Origin
	wasInUse := db.Generation > 0 && !origin.New
	isInitialMaster := status.Master == db.UID
	if status.Phase == cluster.Initializing && wasInUse && !isInitialMaster {
		return true
	}

	isKnownDB := in.Data.DBs[db.UID] != nil
	return !isKnownDB && origin.ClusterUID != in.Data.Cluster.UID
}

// HasEmptyDisk reports whether there is neither data nor a record of any. The disk is new, or not mounted.
func (in Input) HasEmptyDisk() bool {
	return in.Stored.DB.UID == "" && !in.Observed.Initialized && in.Observed.Damaged == ""
}

// checkForeignData reports whether the local data must not be replaced for db, and why: it is foreign, and no operator
// has allowed that. The store may have been wiped, restored, or swapped with another cluster's, and the data may then
// be the only copy (protocol.md K30).
func checkForeignData(in Input, db *cluster.DB) (why Reason, protected bool) {
	if !in.HasForeignData() || in.Records.DiscardAllowed {
		return Reason{}, false
	}

	clusterUID, dataDir := in.Data.Cluster.UID, in.Process.Setup.DataDir
	overInit := initOverForeignData(dataOwner(in), clusterUID, in.Process.KeeperUID, dataDir)
	switch db.Spec.InitMode {
	case cluster.InitNew:
		return overInit, true
	case cluster.InitExisting, cluster.InitPITR:
		// As in 0.17, these modes are meant for another cluster's data, so they need no permission. There are two
		// exceptions. A sentinel that keeps its initial spec, as in a pod, would repeat its restore or adoption if the store
		// lost its contents. And if the data is this cluster's own, the store was restored from the time of its
		// initialization.
		repeatsImport := in.Stored.Origin.Imported && !in.Records.InitDeliberate
		mayBeRepeated := repeatsImport || (db.Spec.InitMode == cluster.InitPITR && in.Process.InPod)
		isOwnData := in.Stored.Origin.ClusterUID == clusterUID
		return overInit, mayBeRepeated || isOwnData
	case cluster.InitResync:
		followed := conf.Followed(in.Data, db)
		if followed != nil && followed.Status.SystemID != in.Observed.SystemID {
			source := in.Data.NameOf(followed.UID)
			return resyncOverForeignData(dataOwner(in), clusterUID, source, in.Process.KeeperUID, dataDir), true
		}
	}
	return Reason{}, false
}

// explainWrongData returns why db, which should have its data already, can't run on the local data.
func explainWrongData(in Input, db *cluster.DB) Reason {
	found, keeperUID := in.Stored.DB.UID, in.Process.KeeperUID
	switch {
	case in.HasEmptyDisk():
		return dataMissing(db.UID, keeperUID)
	case found == db.UID: // the disk is from before the resync completed
		return dataMissing(db.UID, keeperUID)
	case in.HasForeignData() && in.Stored.Origin.ClusterUID != "":
		return storeSwapped(found, db.UID, dataOwner(in), in.Data.Cluster.UID, keeperUID)
	default:
		return dataSwapped(found, db.UID, keeperUID)
	}
}

// dataOwner describes the cluster of foreign data, for a message.
func dataOwner(in Input) string {
	switch uid := in.Stored.Origin.ClusterUID; uid {
	case "":
		return "an unknown cluster"
	case in.Data.Cluster.UID:
		return "an earlier life of this cluster"
	default:
		return "cluster " + uid
	}
}

// checkPrimaryIsNewer reports whether the running primary was elected after the cluster data was written, as happens
// when the store is restored from a backup. That primary has the latest commits, so it is left alone, whatever the
// cluster data says. The leading sentinel detects the situation too, and fences the proxies.
func checkPrimaryIsNewer(in Input) (why Reason, isNewer bool) {
	master := in.Data.Master()
	observed, local := in.Observed, in.Stored.DB
	if master == nil || master.UID == local.UID {
		return Reason{}, false
	}

	// The system ID alone doesn't identify the cluster: an operator may have created this one from an older backup of the
	// cluster to which the primary belongs.
	sameCluster := observed.SystemID == master.Status.SystemID && in.Stored.Origin.ClusterUID == in.Data.Cluster.UID
	wasElected := observed.Primary && !promotedManually(in)
	if !sameCluster || !wasElected {
		return Reason{}, false
	}

	// If the cluster data knows the local DB, the generations show which is newer. Otherwise only the timelines do.
	isNewer = observed.Timeline() > master.Status.TimelineID
	if db := in.Data.DBs[local.UID]; db != nil {
		isNewer = local.Generation > db.Generation
	}
	why = primaryNewer(observed.Timeline(), in.Data.NameOf(master.UID), master.Status.TimelineID, in.Process.KeeperUID)
	return why, isNewer
}
