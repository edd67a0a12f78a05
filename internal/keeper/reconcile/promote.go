package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Promote is one phase of the promotion of a running standby.
type Promote struct {
	Reason
	DB    *cluster.DB
	Phase PromotionPhase

	Slots  ChangeSlots   // for CreateSlots
	Peers  []*cluster.DB // for CatchUp
	Target *ReplayTarget // for Replay; nil if it has yet to be determined
}

// PromotionPhase is a part of a promotion.
type PromotionPhase int

// The phases of a promotion, in their order. Those with nothing to do are skipped. Afterwards, nextForPrimary lists the
// synchronous standbys and records the generation, upon which the sentinel routes the clients.
const (
	// AwaitLastWAL waits briefly until the old master has stopped sending WAL. A sentinel of 0.17 elects while clients are
	// still writing, and every DB that has their last commits would need a resync.
	AwaitLastWAL PromotionPhase = iota + 1
	// CreateSlots creates the slots of the other standbys, which connect at once. That is left to nextForPrimary if they
	// would be sent an incomplete record that keeps them from following the new timeline (K25).
	CreateSlots
	// CatchUp fetches the WAL that only other standbys have, so that they can follow (K17).
	CatchUp
	// SuspendArchiving empties archive_command. If the new primary fails before it has clients, its successor creates
	// WAL files with the same names, which the archive would reject (K18).
	SuspendArchiving
	// RestoreArchive replays the rest of a standby cluster's archive (K22).
	RestoreArchive
	// Replay waits until all WAL has been replayed, because PostgreSQL promotes wherever replay ends (K22).
	Replay
	// CreateTimeline registers the DB as a creator of the next timeline (K7), and promotes the instance.
	CreateTimeline
)

// promote returns the next step toward the promotion of a running standby. Its list of synchronous standbys must
// first be one that no standby can confirm, or empty with asynchronous replication (protocol.md K5). Its replay,
// for which the promotion waits (K22), must not be delayed. While the keeper restores the archive of a standby cluster,
// PostgreSQL must have no source of WAL but pg_wal and the fetched segments.
func promote(in Input, db *cluster.DB) Step {
	renderer := in.Renderer(db)
	applied, hasArchive := in.State.Applied, renderer.PromotesFromArchive
	if hasArchive && needsRestartForFetchedWAL(in) {
		return stop(in, Because("before promotion"))
	}
	hasSyncList := applied.HasSyncList(renderer.SyncNames(conf.Parked))
	if !hasSyncList && in.Observed.AwaitsSnapshot { // no query can confirm a reload
		return stop(in, Because("before promotion"))
	}
	hasOtherSource := hasArchive && (!applied.InstallsFetchedWAL() || applied.Recovery.PrimaryConninfo != "")
	if hasOtherSource || !hasSyncList || applied.DelaysReplay() {
		config := renderer.RenderForReload(conf.Parked, conf.AllUsers)
		return Reload{
			Reason:     Because("before promotion"),
			Run:        Run{DB: db, Mode: conf.Parked, Config: config},
			Checkpoint: needsCheckpoint(in, config),
		}
	}

	progress := in.State.Promotion.of(db)
	step := Promote{Reason: Because("elected master"), DB: db}
	switch slots := changeSlots(in.Observed.Slots, db); {
	case in.MayLackLastWAL() && in.Records.LeaderRuns017:
		step.Phase = AwaitLastWAL
	case progress.Completed < CreateSlots && !slots.IsEmpty() && in.Observed.EndBoundary == 0:
		step.Phase, step.Slots = CreateSlots, slots
	case progress.Completed < CatchUp:
		step.Phase, step.Peers = CatchUp, catchUpPeers(in, db)
	case !in.State.ArchivingSuspended && applied.Parameters[conf.ArchiveCommand] != "":
		step.Phase = SuspendArchiving
	case progress.Completed < RestoreArchive && hasArchive:
		step.Phase = RestoreArchive
	case progress.Target == nil || !progress.Target.IsReached(in.Observed):
		step.Phase, step.Target = Replay, progress.Target
	default:
		step.Phase = CreateTimeline
	}
	return step
}

// PreparesPromotion reports whether another phase of a promotion follows the step.
func PreparesPromotion(step Step) bool {
	promote, promotes := step.(Promote)
	return promotes && promote.Phase != CreateTimeline
}

// MayLackLastWAL reports whether the instance is an elected standby that still streams from the old master, and whose
// promotion has not begun.
func (in Input) MayLackLastWAL() bool {
	db := in.DB()
	isElected := db != nil && conf.ModeOf(in.Data, db) == conf.Primary
	return isElected && in.Observed.ReceiverUp && in.State.Promotion.of(db).Completed < AwaitLastWAL
}

// PromotionProgress is how far the promotion of a DB has got. A new generation of the DB begins it again.
type PromotionProgress struct {
	DB         string
	Generation int64
	// Completed is the last of the phases that are not repeated while the instance runs, or 0.
	Completed PromotionPhase
	// Repeated is true if the phases have begun again because the instance had stopped.
	Repeated bool
	// Target is how far the running instance must replay, or nil. It is determined once, because an old master that
	// still runs may keep sending WAL.
	Target *ReplayTarget

	// EndedEarly is the UID of the DB that was stopped because its replay ended before the target. It is started once
	// more, on its last timeline. If that doesn't help, Refused says why it stays down (protocol.md K22).
	EndedEarly string
	Refused    *Reason
}

// of returns the progress of db's current generation.
func (p PromotionProgress) of(db *cluster.DB) PromotionProgress {
	if p.DB != db.UID || p.Generation != db.Generation {
		p.DB, p.Generation = db.UID, db.Generation
		p.Completed, p.Repeated, p.Target = 0, false, nil
	}
	return p
}

// afterStop returns the progress once the instance is down. It may have less WAL afterwards, so the phases begin again.
// That happens only once, because the fetch of WAL may be what has stopped it, for example on a full volume.
func (p PromotionProgress) afterStop() PromotionProgress {
	p.Target = nil
	if p.Completed >= CatchUp && !p.Repeated {
		p.Completed, p.Repeated = 0, true
	}
	return p
}

// ReplayTarget is the timeline and position that an elected standby must have replayed before its promotion.
type ReplayTarget struct {
	Timeline uint64
	Position wal.LSN
}

// IsReached reports whether the observed standby may be promoted.
func (t ReplayTarget) IsReached(o postgresql.Observation) bool {
	return o.TimelineID >= t.Timeline && o.Replayed >= t.Position
}

// PromotionAdvanced means that a phase is complete. Target is nil unless it has been determined since.
func PromotionAdvanced(db *cluster.DB, completed PromotionPhase, target *ReplayTarget) Result {
	return func(s *State) {
		s.Promotion = s.Promotion.of(db)
		s.Promotion.Completed, s.Promotion.Target = max(s.Promotion.Completed, completed), target
	}
}

// ReplayEndedEarly means that the elected DB with that UID was stopped, because it can't reach its ReplayTarget.
func ReplayEndedEarly(db string, reason Reason) Result {
	return func(s *State) {
		again := s.Promotion.EndedEarly == db
		s.Promotion = PromotionProgress{EndedEarly: db}
		if again {
			s.Promotion.Refused = &reason
			s.StopCause = NotStopped // no start is due
			// The sentinel need not wait for further attempts.
			s.StartFailures = StartFailures{Count: cluster.MaxStartFailures, LastError: reason.String()}
		}
	}
}

// TimelineRegistered means that the store lists the DB as a creator of the timeline.
func TimelineRegistered(timeline uint64) Result {
	return func(s *State) { s.RegisteredTimeline = timeline }
}

// ElectedTimeline returns the timeline of the position with which db was elected. The sentinel doesn't lower that
// position until db is a primary (protocol.md K22). pg_control may name a timeline before the standby has any of
// its records, for example after a rewind.
func ElectedTimeline(db *cluster.DB) uint64 {
	for _, earlier := range db.Status.TimelinesHistory {
		if db.Status.XLogPos <= earlier.SwitchPoint {
			return earlier.TimelineID
		}
	}
	return db.Status.TimelineID
}

// catchUpPeers returns the standbys that may have more WAL than the elected db (protocol.md K17). After a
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
	return Reload{Reason: Because("to fetch WAL from keeper %v before the promotion", peer.Spec.KeeperUID), Run: run}
}

// awaitsRoute reports whether the keeper's DB is the elected master, but clients are not routed to it yet.
func awaitsRoute(cd *cluster.ClusterData, keeperUID string) bool {
	if cd == nil {
		return false
	}
	master := cd.Master()
	return master != nil && master.Spec.KeeperUID == keeperUID && !cd.IsMasterRouted()
}
