package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql/conf"
)

// restoreCommandReloadMajor is the first version in which a change of restore_command needs no restart.
const restoreCommandReloadMajor = 14

// promote returns the next step toward the promotion of a running standby. Its list of synchronous standbys must
// first be one that no standby can confirm, or empty with asynchronous replication (doc/protocol.md K5). Its replay,
// for which the promotion waits (K22), must not be delayed, and must include the archive of a standby cluster.
func promote(in Input, db *cluster.DB) Step {
	renderer := in.Renderer(db)
	applied, archive := in.State.Applied, renderer.ExternalArchive
	lacksArchive := archive != "" && !applied.RestoresWith(archive)
	if lacksArchive && in.Observed.MajorVersion < restoreCommandReloadMajor {
		return stop(in, Because("before promotion"))
	}
	hasSyncList := applied.HasSyncList(renderer.SyncNames(conf.Parked))
	if !hasSyncList && in.Observed.AwaitsSnapshot { // no query can confirm a reload
		return stop(in, Because("before promotion"))
	}
	if lacksArchive || !hasSyncList || applied.DelaysReplay() {
		config := renderer.RenderForReload(conf.Parked, conf.AllUsers)
		return Reload{
			Reason:     Because("before promotion"),
			Run:        Run{DB: db, Mode: conf.Parked, Config: config},
			Checkpoint: needsCheckpoint(applied, config),
		}
	}

	progress := in.State.Promotion
	caughtUp := progress.CaughtUp == ElectionOf(db)
	var slots ChangeSlots
	if !caughtUp { // only one attempt, because a slow one postpones the promotion
		slots = changeSlots(in.Observed.Slots, db)
	}
	return Promote{
		Reason:          Because("elected master"),
		DB:              db,
		MayAwaitLastWAL: !caughtUp && progress.AwaitedLastWAL != db.UID && in.Observed.ReceiverUp,
		Slots:           slots,
		CatchUp:         !caughtUp,
		Peers:           catchUpPeers(in, db),
	}
}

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

// ElectedTimeline returns the timeline of the position with which db was elected. The sentinel doesn't lower that
// position until db is a primary (doc/protocol.md K22). A standby reports a timeline as soon as it streams it, which
// may be before it has any of its records.
func ElectedTimeline(db *cluster.DB) uint64 {
	for _, earlier := range db.Status.TimelinesHistory {
		if db.Status.XLogPos <= earlier.SwitchPoint {
			return earlier.TimelineID
		}
	}
	return db.Status.TimelineID
}

// catchUpPeers returns the standbys that may have more WAL than the elected db (doc/protocol.md K17). After a
// switchover there are none, because db has replayed the old master's last record. Without a connection to db,
// their histories can't be compared with its own.
func catchUpPeers(in Input, db *cluster.DB) []*cluster.DB {
	if in.electedInSwitchover(db) || in.Observed.AwaitsSnapshot {
		return nil
	}

	var peers []*cluster.DB
	for _, uid := range cluster.SortedKeys(in.Data.DBs) {
		peer := in.Data.DBs[uid]
		hasData := peer.Status.CurrentGeneration > 0
		if peer.Spec.Role == cluster.RoleStandby && peer.Status.Healthy && hasData {
			peers = append(peers, peer)
		}
	}
	return peers
}

// FetchFrom returns the step that makes the elected db stream from a peer until its promotion.
func FetchFrom(in Input, db, peer *cluster.DB) Reload {
	run := Run{DB: db, Mode: conf.Parked, Config: in.Renderer(db).RenderForCatchUp(peer)}
	return Reload{Reason: Because("to fetch WAL from db %v before the promotion", peer.UID), Run: run}
}

// MustSuspendArchiving reports whether archive_command has to be emptied before a promotion. If the new primary
// fails before it has clients, its successor creates WAL files with the same names, which the archive would reject
// (doc/protocol.md K18).
func (s State) MustSuspendArchiving() bool {
	return !s.ArchivingSuspended && s.Applied != nil && s.Applied.Parameters[conf.ArchiveCommand] != ""
}

// awaitsRoute reports whether the keeper's DB is the elected master, but clients are not routed to it yet.
func awaitsRoute(cd *cluster.ClusterData, keeperUID string) bool {
	if cd == nil {
		return false
	}
	master := cd.Master()
	return master != nil && master.Spec.KeeperUID == keeperUID && !cd.IsMasterRouted()
}
