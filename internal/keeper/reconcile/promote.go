package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Promote is one phase of the promotion of a running standby. From the election to the first commit, Next returns:
//
//  1. Start, if the elected standby is down (startMaster).
//  2. Reload, if the standby's configuration is unsafe for a promotion (promote).
//  3. Promote, once for each PromotionPhase. After the last phase the instance is a primary. A standby that has not
//     reached its recovery target's timeline is stopped before that phase, and begins again with 1.
//  4. Reload, ChangeSlots, MarkLostSlots and RegisterTimeline, as far as they are needed (prepareForClients).
//  5. RecordGeneration. The keeper publishes the generation, upon which the sentinel routes the clients.
//  6. Reload, to resume archiving, once the keeper has seen the route (resumesArchiving).
type Promote struct {
	Reason
	DB    *cluster.DB
	Phase PromotionPhase

	Slots   ChangeSlots   // for CreateSlots
	Markers []string      // for CreateSlots
	Peers   []*cluster.DB // for CatchUp
	Target  *ReplayTarget // for Replay; nil if it has yet to be determined
}

// PromotionPhase is a part of a promotion.
type PromotionPhase int

// The phases of a promotion, in their order. Those with nothing to do are skipped. promote chooses the phase, and the
// promoter of package execute executes it.
const (
	// AwaitLastWAL waits briefly until the old master has stopped sending WAL. It is needed only under a sentinel of 0.17,
	// which elects while clients are still writing. Every DB that has their last commits would otherwise need a resync.
	AwaitLastWAL PromotionPhase = iota + 1
	// Detach waits until the standby, which has no upstream by then, has no WAL receiver, and determines when the old
	// master's read lease ends (L10). It is needed only with directClients.
	Detach
	// CreateSlots creates the slots of the other standbys, so that they can connect at once. It is skipped if the WAL ends
	// inside a record at a segment boundary: the standbys would be sent that record, which keeps them from following the
	// new timeline (protocol.md K25). prepareForClients then creates the slots after the promotion.
	// The phase also creates the markers of lost logical slots (K40), except where an incomplete copy has the name.
	CreateSlots
	// CatchUp fetches the WAL that only other standbys have, so that they can follow (K17).
	CatchUp
	// SuspendArchiving empties archive_command. If the new primary fails before it has clients, its successor creates
	// WAL files with the same names, which the archive would reject (K18).
	SuspendArchiving
	// ReplayArchive replays the rest of a standby cluster's archive (K22).
	ReplayArchive
	// Replay waits until all WAL has been replayed, because PostgreSQL promotes wherever replay ends (K22).
	Replay
	// AwaitReadLease waits until then, or until the old master's keeper reports that all its processes have exited.
	AwaitReadLease
	// CreateTimeline registers the DB as a creator of the next timeline (K7), and promotes the instance.
	CreateTimeline
)

// promote returns the next step toward the promotion of a running standby.
func promote(in Input, db *cluster.DB) Step {
	renderer := in.Renderer(db)
	if step := configureForPromotion(in, db, renderer); step != nil {
		return step
	}

	progress, hasArchive := in.State.Promotion.of(db), renderer.PromotesFromArchive
	slots, lostSlots := changeMasterSlots(in, db), missingSlots(in)
	mayCreateSlots := (!slots.IsEmpty() || len(lostSlots) > 0) && in.Observed.EndBoundary == 0
	archives := !in.State.ArchivingSuspended && in.State.Applied.Parameters[conf.ArchiveCommand] != ""
	hasReplayedAll := progress.Target != nil && progress.Target.IsReached(in.Observed)
	// A restart is not allowed during a pause. With an archive it would not help, because the target stays "latest".
	mayRestartOnLastTimeline := !in.paused() && !hasArchive

	step := Promote{Reason: Because("elected master"), DB: db}
	switch {
	case in.MayLackLastWAL() && in.Records.LeaderRuns017:
		step.Phase = AwaitLastWAL
	case awaitsReadLease(in, db) && progress.ReadLeaseEnd.IsZero():
		return detach(in, db, step)
	case progress.Completed < CreateSlots && mayCreateSlots:
		step.Phase = CreateSlots
		step.Slots = slots
		step.Markers = lostSlots
	case progress.Completed < CatchUp:
		step.Phase = CatchUp
		step.Peers = catchUpPeers(in, db)
	case archives:
		step.Phase = SuspendArchiving
	case progress.Completed < ReplayArchive && hasArchive:
		step.Phase = ReplayArchive
	case !hasReplayedAll:
		step.Phase = Replay
		step.Target = progress.Target
	case targetsUnreachedTimeline(in) && mayRestartOnLastTimeline:
		return stop(in, Because("before promotion: it has not reached the timeline that it was following"))
	case in.Now < progress.ReadLeaseEnd:
		step.Phase = AwaitReadLease
	default:
		step.Phase = CreateTimeline
	}
	return step
}

// configureForPromotion returns the step that makes the standby's configuration safe for a promotion. It returns nil
// once State.Applied is known, and meets three conditions:
//
//   - Its list of synchronous standbys is one that no standby can confirm, or is empty with asynchronous replication.
//     Otherwise the new primary could acknowledge commits that only it has (protocol.md K5).
//   - It doesn't delay replay, because the promotion waits until all WAL is replayed (K22).
//   - If the keeper is to replay the archive of a standby cluster, PostgreSQL has no source of WAL but pg_wal and the
//     fetched segments.
func configureForPromotion(in Input, db *cluster.DB, renderer conf.Renderer) Step {
	why := Because("before promotion")
	applied, hasArchive := in.State.Applied, renderer.PromotesFromArchive
	if hasArchive && needsRestartForFetchedWAL(in) {
		return stop(in, why)
	}

	hasSyncList := applied.HasSyncList(renderer.SyncNames(conf.Parked))
	if !hasSyncList && in.Observed.LoginsBlocked {
		// No query could confirm that a reload has put the list into force, but a start always does that.
		return stop(in, why)
	}

	readsOnlyFetchedWAL := applied.InstallsFetchedWAL() && applied.Recovery.PrimaryConninfo == ""
	hasOtherSource := hasArchive && !readsOnlyFetchedWAL
	if hasSyncList && !applied.DelaysReplay() && !hasOtherSource {
		return nil
	}

	config := renderer.RenderForReload(conf.Parked, conf.AllUsers)
	return Reload{
		Reason:     why,
		Run:        Run{DB: db, Mode: conf.Parked, Config: config},
		NeedsProof: needsProof(in, config),
	}
}

// targetsUnreachedTimeline reports whether the standby's recovery target may be a timeline of which it has replayed
// nothing. PostgreSQL would make that the parent of the new timeline, whose history would then name WAL that the
// standby has never received (StartupXLOG in xlog.c). Only a restart changes the target (protocol.md K22).
func targetsUnreachedTimeline(in Input) bool {
	return !in.State.StartedOnLastTimeline && in.Observed.LaterHistoryFile > in.Observed.TimelineID
}

// prepareForClients returns the next step that a primary needs before clients are routed to it, or nil. The same steps
// apply each later generation of the master.
func prepareForClients(in Input, db *cluster.DB) Step {
	access := conf.AllUsers
	if in.State.UsersLockedOut && (len(laggingSyncStandbys(in, db)) > 0 || mayIgnoreFirstList(in)) {
		access = conf.InternalOnly // the lockout after a start continues (protocol.md K10)
	}
	if mayBeRolledBack(in) {
		access = conf.InternalOnly
	}

	// After a promotion, the reload replaces the list that no standby can confirm with the real synchronous standbys.
	// Commits wait until each of those has replayed a record of the new timeline and confirmed them (K5).
	slots := changeMasterSlots(in, db)
	if step, needed := reload(in, db, conf.Primary, access); needed {
		// The reload normally goes first. But its proof can take minutes, during which commits may be waiting for a
		// standby that can't connect without its slot.
		slotsGoFirst := step.NeedsProof && !slots.IsEmpty()
		if !slotsGoFirst {
			return step
		}
	}
	if !slots.IsEmpty() {
		return slots
	}
	if step := markLostSlots(in, db); step != nil {
		return step
	}

	// If a keeper of 0.17 has promoted the instance, the store doesn't list this DB as a creator of its timeline. That
	// must be repaired before RecordGeneration, after which the sentinel lets standbys follow (K7).
	if timeline := in.Observed.Timeline(); timeline > 1 && in.State.RegisteredTimeline != timeline {
		return RegisterTimeline{Because("timeline %v was created by this db", timeline), timeline}
	}
	if step := restartIfNeeded(in, db); step != nil {
		return step
	}
	if in.Stored.DB.Generation != db.Generation {
		return recordGeneration(in, db)
	}
	return nil
}

// resumesArchiving reports whether the next Reload undoes SuspendArchiving: clients are routed to the new master, or
// another DB has been elected.
func resumesArchiving(in Input) bool {
	return in.State.ArchivingSuspended && !awaitsRoute(in.Data, in.Process.KeeperUID)
}

// awaitsRoute reports whether the keeper's DB is the elected master, but clients are not routed to it yet.
func awaitsRoute(cd *cluster.ClusterData, keeperUID string) bool {
	if cd == nil {
		return false
	}
	master := cd.Master()
	return master != nil && master.Spec.KeeperUID == keeperUID && !cd.IsMasterRouted()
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
	// DB and Generation identify the promotion that Completed, Repeated and Target describe. Read those through of.
	DB         string
	Generation int64
	// Completed is the last phase that has completed, or 0. It decreases only if the instance stops. SuspendArchiving and
	// Replay don't depend on it: promote chooses them whenever the state of the instance requires it.
	Completed PromotionPhase
	// Repeated is true if the phases have begun again because the instance had stopped.
	Repeated bool
	// Target is how far the running instance must replay, or nil. It is determined once, because an old master that
	// still runs may keep sending WAL.
	Target *ReplayTarget
	// ReadLeaseEnd is when the old master's read lease ends. It is zero until the phase Detach has completed.
	ReadLeaseEnd mono.Time
	// SlotsMarkedAt is when the last MarkLostSlots ended, or zero.
	SlotsMarkedAt mono.Time

	// EndedEarly is the UID of the DB that was stopped because its replay ended before the target. It is started once
	// more, on its last timeline (protocol.md K22).
	EndedEarly string
	// Refused is why that DB stays down. It is nil unless its replay has ended early a second time.
	Refused *Reason
}

// of returns the progress of db's current generation.
func (p PromotionProgress) of(db *cluster.DB) PromotionProgress {
	if p.DB != db.UID || p.Generation != db.Generation {
		return PromotionProgress{DB: db.UID, Generation: db.Generation, EndedEarly: p.EndedEarly, Refused: p.Refused}
	}
	return p
}

// afterStop returns the progress once the instance is down. The instance may have less WAL after its next start, so the
// phases begin again. They do so only once, because CatchUp may be what has stopped the instance, for example by
// filling its volume.
func (p PromotionProgress) afterStop() PromotionProgress {
	p.Target = nil
	if p.Completed >= CatchUp && !p.Repeated {
		p.Completed = 0
		p.Repeated = true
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

// PromotionAdvanced means that a phase is complete. The phase may have added WAL, so the replay target is unknown.
func PromotionAdvanced(db *cluster.DB, completed PromotionPhase) Result {
	return func(s *State) {
		s.Promotion = s.Promotion.of(db)
		s.Promotion.Completed = max(s.Promotion.Completed, completed)
		s.Promotion.Target = nil
	}
}

// ReplayTargetFound means that the phase Replay has determined how far the standby must replay.
func ReplayTargetFound(db *cluster.DB, target ReplayTarget) Result {
	return func(s *State) {
		s.Promotion = s.Promotion.of(db)
		s.Promotion.Target = &target
	}
}

// ArchivingSuspended means that the instance was reloaded with an empty archive_command.
func ArchivingSuspended(s *State) { s.ArchivingSuspended = true }

// ArchivingResumes precedes a Reload with ResumesArchiving. During the suspension, Applied has the user's
// archive_command. It now gets the empty one that is really in effect, so that a failed reload is repeated.
func ArchivingResumes(s *State) {
	s.ArchivingSuspended = false
	if s.Applied != nil {
		applied := *s.Applied
		applied.Config = conf.SuspendArchiving(applied.Config)
		s.Applied = &applied
	}
}

// ReplayEndedEarly means that the elected DB with that UID was stopped, because it can't reach its ReplayTarget.
func ReplayEndedEarly(db string, reason Reason) Result {
	return func(s *State) {
		again := s.Promotion.EndedEarly == db
		s.Promotion = PromotionProgress{EndedEarly: db}
		if again {
			s.Promotion.Refused = &reason
			s.StopCause = NotStopped // no further start is due
			// No further attempt follows, so the sentinel may elect another DB at once.
			s.StartFailures = StartFailures{Abandoned: true, LastError: reason.String()}
		}
	}
}

// TimelineRegistered means that the store lists the DB as a creator of the timeline.
func TimelineRegistered(timeline uint64) Result {
	return func(s *State) { s.RegisteredTimeline = timeline }
}

// ElectedTimeline returns the timeline of the position with which db was elected. The sentinel doesn't lower that
// position until db is a primary (protocol.md K22).
//
// A position at or before a switch point is on the earlier timeline, whichever timeline the status names. A sample
// should name only a timeline of which the standby has a record (see addStandbyPosition in postgresql/client). This is
// a safeguard: if a status named a later timeline, the promotion would wait for one that replay can't reach.
func ElectedTimeline(db *cluster.DB) uint64 {
	branch := wal.Branch{Timeline: db.Status.TimelineID, History: db.Status.TimelinesHistory}
	return branch.TimelineAt(max(db.Status.XLogPos, 1) - 1)
}

// catchUpPeers returns the standbys that may have more WAL than the elected db (protocol.md K17). After a
// switchover there are none, because db has replayed the old master's last record. None is returned either if db
// accepts no connections, because the keeper can't compare its history with theirs then.
func catchUpPeers(in Input, db *cluster.DB) []*cluster.DB {
	if in.electedInSwitchover(db) || in.Observed.LoginsBlocked {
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
