package reconcile

import (
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// ExternalArchive returns what Stored.ExternalArchive must be before the next step. Every member of a standby cluster
// records it, and keeps it until its data is on a timeline that the cluster may have created. The archive may have
// another timeline with that number.
func (in Input) ExternalArchive() state.ExternalArchive {
	archive, db, observed := in.Stored.ExternalArchive, in.DB(), in.Observed
	if db == nil || in.Data.Master() == nil {
		return archive
	}
	master, hasData := in.Data.Master(), in.Stored.DB.Holds(db.UID) && observed.Initialized
	isMaster := hasData && db.UID == master.UID

	if conf.FollowsExternal(master) {
		settings := master.Spec.FollowConfig.ArchiveRecoverySettings
		if settings == nil {
			return state.ExternalArchive{}
		}
		return state.ExternalArchive{
			ClusterUID:     in.Data.Cluster.UID,
			RestoreCommand: settings.RestoreCommand,
			Timeline:       master.Status.TimelineID,
			Master:         isMaster,
		}
	}

	isPromoted := hasData && !observed.StandbySignal
	followedPromotion := hasData && !archive.Master && max(observed.Timeline(), observed.LaterTimeline) > archive.Timeline
	switch {
	case archive.ClusterUID != in.Data.Cluster.UID, isPromoted, followedPromotion:
		return state.ExternalArchive{}
	case !isMaster:
		archive.Master = false
	case observed.Sampled || !observed.Running: // otherwise its timeline is unknown
		archive.Master = true
	}
	return archive
}
