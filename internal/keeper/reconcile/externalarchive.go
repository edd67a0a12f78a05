package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// ExternalArchive returns what Stored.ExternalArchive must be before the next step.
//
// The promotion of a standby cluster must replay the rest of the external primary's archive, but it removes the
// restore_command from the cluster data. If the master fails then, any member may have to complete that promotion. So
// every member records the command, and keeps it until its data is on the timeline of a promoted master
// (protocol.md K22).
func (in Input) ExternalArchive() state.ExternalArchive {
	recorded, db := in.Stored.ExternalArchive, in.DB()
	if db == nil || in.Data.Master() == nil {
		return recorded
	}

	if master := in.Data.Master(); conf.FollowsExternal(master) {
		settings := master.Spec.FollowConfig.ArchiveRecoverySettings
		if settings == nil {
			return state.ExternalArchive{}
		}
		return state.ExternalArchive{ClusterUID: in.Data.Cluster.UID, RestoreCommand: settings.RestoreCommand}
	}

	if recorded.ClusterUID != in.Data.Cluster.UID || isPastPromotion(in, db) {
		return state.ExternalArchive{}
	}
	return recorded
}

// isPastPromotion reports whether the data of db has been promoted, or has followed the master onto the timeline of
// that master's promotion. The cluster must have a master.
func isPastPromotion(in Input, db *cluster.DB) bool {
	if !in.Stored.DB.Holds(db.UID) || !in.Observed.Initialized {
		return false
	}
	if !in.needsPromotion() {
		return true
	}

	master := in.Data.Master()
	masterIsPromoted := master.Status.Healthy && master.Status.CurrentGeneration == master.Generation
	return master.UID != db.UID && masterIsPromoted && in.Observed.Timeline() == master.Status.TimelineID
}
