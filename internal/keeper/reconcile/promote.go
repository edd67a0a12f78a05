package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/postgresql/conf"
)

// promote returns the next step toward the promotion of a running standby. Its list of synchronous standbys must
// first be one that no standby can confirm, or empty with asynchronous replication (doc/protocol.md K5). Its replay,
// for which the promotion waits (K22), must not be delayed.
func promote(in Input, db *cluster.DB) Step {
	renderer := in.Renderer(db)
	if !in.State.Applied.HasSyncList(renderer.SyncNames(pgconfig.Parked)) || in.State.Applied.DelaysReplay() {
		config := renderer.RenderForReload(pgconfig.Parked, pgconfig.AllUsers)
		if applied := in.State.Applied; applied != nil && applied.Recovery != nil {
			// The promotion of a standby cluster replays the rest of its archive (doc/protocol.md K21).
			config.Recovery.RestoreCommand = applied.Recovery.RestoreCommand
		}
		return Reload{
			Reason:     Because(event.BeforePromotion),
			Run:        Run{DB: db, Mode: pgconfig.Parked, Config: config},
			Checkpoint: needsCheckpoint(in.State.Applied, config),
		}
	}

	progress := in.State.Promotion
	caughtUp := progress.CaughtUp == ElectionOf(db)
	return Promote{
		Reason:          Because(event.Elected),
		DB:              db,
		MayAwaitLastWAL: !caughtUp && progress.AwaitedLastWAL != db.UID && in.Observed.ReceiverUp,
		Slots:           changeSlots(in.Observed.Slots, db),
		CatchUp:         !caughtUp,
		Peers:           catchUpPeers(in, db),
	}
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
// switchover there are none, because db has replayed the old master's last record.
func catchUpPeers(in Input, db *cluster.DB) []*cluster.DB {
	if in.electedInSwitchover(db) {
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
	run := Run{DB: db, Mode: pgconfig.Parked, Config: in.Renderer(db).RenderForCatchUp(peer)}
	return Reload{Reason: Because(event.FetchesWAL, peer.UID), Run: run}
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
