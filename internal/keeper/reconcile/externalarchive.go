package reconcile

import (
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// ExternalArchive returns what Stored.ExternalArchive must be before the next step. Every member of a standby cluster
// records the archive, and keeps the record until its data is on the timeline of a promoted master.
func (in Input) ExternalArchive() state.ExternalArchive {
	archive, db, observed := in.Stored.ExternalArchive, in.DB(), in.Observed
	if db == nil || in.Data.Master() == nil {
		return archive
	}
	master, hasData := in.Data.Master(), in.Stored.DB.Holds(db.UID) && observed.Initialized

	if conf.FollowsExternal(master) {
		settings := master.Spec.FollowConfig.ArchiveRecoverySettings
		if settings == nil {
			return state.ExternalArchive{}
		}
		return state.ExternalArchive{ClusterUID: in.Data.Cluster.UID, RestoreCommand: settings.RestoreCommand}
	}

	isPromoted := hasData && !in.needsPromotion()
	otherIsPromoted := master.UID != db.UID && master.Status.Healthy &&
		master.Status.CurrentGeneration == master.Generation
	followedPromotion := hasData && otherIsPromoted && observed.Timeline() == master.Status.TimelineID
	if archive.ClusterUID != in.Data.Cluster.UID || isPromoted || followedPromotion {
		return state.ExternalArchive{}
	}
	return archive
}
