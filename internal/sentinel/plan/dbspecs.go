package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/sentinel/election"
)

// copySettings copies the cluster's settings to the spec of each DB.
func copySettings(d *draft) {
	// The rollback of an upgrade replaces all DBs in the draft, so only the input still shows whether they have used
	// pgIdent.
	hadIdent := hasUsedPGIdent(d.in.Data)

	for _, db := range d.data.DBs {
		spec := db.Spec
		spec.RequestTimeout = d.settings.RequestTimeout
		spec.SetRestartSettings(d.settings.RestartSettings())
		spec.PGParameters = d.settings.ForKeeper(spec.KeeperUID).PGParameters
		spec.PGHBA = d.settings.PGHBA
		spec.PGIdent = d.settings.PGIdent
		spec.PGIdentRemoved = hadIdent && d.settings.PGIdent == nil
		spec.AdditionalReplicationSlots = nil
		if election.HasMasterRole(db) {
			spec.AdditionalReplicationSlots = d.settings.AdditionalMasterReplicationSlots
		}
	}
}

// hasUsedPGIdent reports whether the spec of a DB has pgIdent, or records its removal.
func hasUsedPGIdent(cd *cluster.ClusterData) bool {
	for _, db := range cd.DBs {
		if db != nil && db.Spec != nil && (db.Spec.PGIdent != nil || db.Spec.PGIdentRemoved) {
			return true
		}
	}
	return false
}

// updateFollowers lists the DBs that follow the master in its spec.
func updateFollowers(cd *cluster.ClusterData) {
	master := cd.Master()
	if master == nil || cd.Cluster.Status.Phase != cluster.Normal {
		return
	}

	master.Spec.Followers = []string{}
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		f := cd.DBs[uid].Spec.FollowConfig
		followsMaster := f != nil && f.Type == cluster.FollowInternal && f.DBUID == master.UID
		if followsMaster && uid != master.UID {
			master.Spec.Followers = append(master.Spec.Followers, uid)
		}
	}
}

// bumpGenerations increases the generation of every DB whose spec has changed. An elected DB always gets a new
// generation: a former master may have the same spec as before, but must show that it is a primary again.
func bumpGenerations(d *draft) {
	for uid, db := range d.data.DBs {
		stored := d.in.Data.DBs[uid]
		if stored == nil || db.Generation != stored.Generation {
			continue // the DB is new, or a step has already given it a new generation
		}

		elected := d.elected != nil && d.elected.DB == uid
		mustProveSync := d.wal.syncStandbyLost && uid == d.data.Cluster.Status.Master
		if elected || mustProveSync || !equalJSON(db.Spec, stored.Spec) {
			db.Generation++
		}
	}
}
