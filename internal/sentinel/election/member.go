package election

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/detector"
)

// State is the state of a DB in relation to the master.
type State int

const (
	// Ready means that the DB is healthy and has applied its generation.
	Ready State = iota
	// Converging means that the DB has not applied its generation yet, and still has time to.
	Converging
	// Failed means that the DB is unhealthy, or has not applied its generation in time.
	Failed
	// Initializing means that the DB has not applied its first generation, so its data is unknown.
	Initializing
	// Invalid means that the DB's data can't follow the master.
	Invalid
)

// Member is everything that is known about one DB and its keeper. Its values are computed once, by New. DB points into
// the cluster data that the pass edits, so only what is read through DB follows later changes.
type Member struct {
	UID       string
	KeeperUID string
	DB        *cluster.DB
	// Report is the keeper's last report about this DB, or nil. It may be arbitrarily old; see Liveness and
	// ReportedSinceFence.
	Report *cluster.PostgresState
	// Service says whether the DB serves. It is as old as Report.
	Service  cluster.Service
	Keeper   detector.KeeperObservation
	Observed detector.DBObservation
	// Liveness says whether the keeper is alive.
	Liveness detector.Liveness

	State State
	// IsStandby is false for the master and for former masters.
	IsStandby bool

	// Timeline and Position are where the DB's WAL ended in its last healthy report.
	Timeline uint64
	Position wal.LSN
	// ReplayPosition is from Report. It is 0 for 0.17, and until the WAL from before a start is replayed.
	ReplayPosition wal.LSN
	// LostFrom is the DB's position before a loss of WAL, until the DB is known to be in sync again; otherwise 0.
	LostFrom wal.LSN

	// Healthy is the recorded health, which stays true for failInterval after the DB's last healthy report.
	Healthy bool
	// Converged is true if the DB has applied its current generation. ConvergenceTimedOut is true only if it has not.
	Converged           bool
	ConvergenceTimedOut bool
	// ForceFailed is true if "stolonctl failkeeper" has named the keeper. The DB is then not Healthy.
	ForceFailed bool
	// DisksHealthy is false if a disk is degraded, or was within detector.DiskRecoveryInterval.
	DisksHealthy bool
	// CanBeMaster and CanBeSynchronous say what the keeper's flags and its section of the spec allow.
	CanBeMaster      bool
	CanBeSynchronous bool
	// Priority is the keeper's preference as the master.
	Priority int
	// WithholdsGrants is true if no proxy gets a grant from the keeper, so clients may be unable to reach the DB.
	WithholdsGrants bool
	// Isolated is true if tests have shown that no proxy, or too few standbys, can connect to the DB (protocol.md W7).
	Isolated bool
	// Soundness says whether the DB's machine can serve what the master's serves.
	Soundness cluster.Soundness
	// MissingSlots are the master's logical failover slots of which the DB has no copy.
	MissingSlots []string
	// MayBeLegacy is true if the keeper was never observed, or runs 0.17, which reports less and doesn't guard its
	// promotion.
	MayBeLegacy bool
	// Leaving is true if the keeper is stopping or has stopped, or an operator wants the DB replaced.
	Leaving bool
	// Streaming is true if the DB's WAL receiver is connected. A keeper of 0.17 doesn't report that, so its DB always
	// counts as streaming.
	Streaming bool
	// ReportedSinceFence is true if the keeper has reported this DB since the route last changed, and then Report is not
	// nil. An earlier report proves nothing, because the disk may have been replaced since.
	ReportedSinceFence bool

	// Forked is true if the DB was elected and replaced again, and may have created another timeline with the same number
	// as the master's. Its positions then can't be compared with those of the other DBs (protocol.md K7).
	Forked bool
	// NeedsResync is true if the keeper reports that the DB's data can't follow the master.
	NeedsResync bool
	// Diverged is true if the DB has WAL that is not in the master's history.
	Diverged bool

	// InSync is true if the master's commits wait for the DB, and the DB was seen in sync since it was listed. It then has
	// every acknowledged commit, unless it is Unverified or has a LostFrom (protocol.md S8).
	InSync bool
	// Unverified is true if the master's keeper has found that the DB may lack commits confirmed in its name (K8).
	Unverified bool
	// Flush says whether the DB's confirmations of the master's WAL advance, according to the master's report.
	Flush cluster.Stage
	// CatchingUp is true if the DB is not listed, and commits would wait longer than cluster.MaxJoinDelay for it.
	CatchingUp bool
	// CanConfirmCommits is true if commits could wait for the DB without blocking. A listed standby that has stalled
	// counts, because it may only be slow; package syncrep compares such a standby with the others. One that is CatchingUp
	// counts only if minSynchronousStandbys is above 0, so that commits can't do without a standby.
	CanConfirmCommits bool

	// Disqualifiers has the reasons why the DB can't be elected, the most fundamental first.
	Disqualifiers Reasons
	// TargetDisqualifiers has the additional reasons why the DB can't be the target of a switchover.
	TargetDisqualifiers Reasons
}

func newMember(in Input, db *cluster.DB) *Member {
	d := in.Detector
	master, keeper := d.Data.Master(), d.Data.Keepers[db.Spec.KeeperUID]
	obs, report := d.State.Keepers[db.Spec.KeeperUID], d.State.Report(db)
	_, forked := d.Records.Forked[db.UID]
	reinitializing := in.Reinit != nil && in.Reinit.Target.DBUID == db.UID

	m := &Member{
		UID:       db.UID,
		KeeperUID: db.Spec.KeeperUID,
		DB:        db,
		Report:    report,
		Service:   d.State.Assess(db),
		Keeper:    obs,
		Observed:  d.State.DBs[db.UID],
		Liveness:  d.Keeper(db.Spec.KeeperUID),
		IsStandby: db != master && !HasMasterRole(db),

		Timeline: db.Status.TimelineID,
		Position: db.Status.XLogPos,
		LostFrom: in.Progress[db.UID].LostFrom,

		Healthy:             db.Status.Healthy,
		Converged:           detector.Converged(db),
		ConvergenceTimedOut: d.ConvergenceTimedOut(db),
		ForceFailed:         keeper.Status.ForceFail,
		DisksHealthy:        d.DisksHealthy(db.Spec.KeeperUID),
		CanBeMaster:         keeper.MayBeMaster(),
		CanBeSynchronous:    keeper.MayBeSynchronous(),
		Priority:            d.Settings.Keepers[db.Spec.KeeperUID].EffectivePriority(obs.Info),
		WithholdsGrants:     d.WithholdsGrants(db.Spec.KeeperUID),
		MayBeLegacy:         obs.MayBeLegacy(),
		Leaving:             obs.Info.Draining || obs.Info.Stopping || reinitializing,
		Streaming:           obs.Info.PresumesStreaming(db),
		Forked:              forked,
	}
	if report != nil {
		m.ReplayPosition = report.ReplayPos
		m.ReportedSinceFence = obs.HeartbeatSeen && obs.HeartbeatAt >= d.State.Route.Since
		m.NeedsResync = report.NeedsResync
	}

	masterInfo := d.State.Keepers[master.Spec.KeeperUID].Info
	m.Soundness = db.Soundness(master, nil)
	m.MissingSlots = obs.Info.MissingFailoverSlots(masterInfo)
	m.relateTo(master, d.State.Report(master), &d.Settings)
	m.State = m.deriveState(keeper, master)
	return m
}

// relateTo sets the fields that depend on the master. masterReport may be nil.
func (m *Member) relateTo(master *cluster.DB, masterReport *cluster.PostgresState, settings *cluster.Settings) {
	m.Diverged = m.DB != master && m.divergesFrom(master)
	listed := master.Lists(m.UID)
	m.InSync = listed && master.KnowsInSync(m.UID)
	if masterReport != nil {
		m.Unverified = slices.Contains(masterReport.UnverifiedStandbys, m.UID)
		m.Flush = masterReport.Stages.Flush(m.UID)
		m.CatchingUp = !listed && slices.Contains(masterReport.Behind, m.UID)
	}

	connected := m.StreamsAtBothEnds() && m.Timeline == master.Status.TimelineID
	suitable := m.CanBeSynchronous && !m.Leaving && !m.Unverified
	advances := listed || m.Flush.State != cluster.Stalled
	delaysNeedlessly := m.CatchingUp && settings.MinSynchronousStandbys == 0
	m.CanConfirmCommits = connected && suitable && advances && !delaysNeedlessly
}

// deriveState returns the member's State. The member's other fields must be set.
func (m *Member) deriveState(keeper *cluster.Keeper, master *cluster.DB) State {
	failed := !keeper.Status.Healthy || m.ForceFailed || m.ConvergenceTimedOut
	initializing := m.DB.Status.CurrentGeneration == 0
	switch {
	case m.NeedsResync && m.DB != master: // a DB may need a resync before it has applied its first generation
		return Invalid
	case m.Diverged && !initializing: // before its first generation, the DB's data is unknown
		return Invalid
	case failed:
		return Failed
	case initializing:
		return Initializing
	case !m.Converged:
		return Converging
	case !m.Healthy:
		return Failed
	}
	return Ready
}

// divergesFrom reports whether the member belongs to another system than the master, or has WAL that is not in the
// master's history.
func (m *Member) divergesFrom(master *cluster.DB) bool {
	own, masters := m.DB.Status.SystemID, master.Status.SystemID
	if own != "" && masters != "" && own != masters {
		return true
	}

	branch := branchOf(m.DB)
	if last := m.Observed.LastHealthy; last != nil && !last.Primary && last.ReplayPos != 0 {
		// A standby's position includes WAL that it has received but not replayed. That may be an incomplete record, which
		// PostgreSQL discards, or may come from the previous master. So only the replayed WAL is compared (protocol.md S9).
		branch.Position = min(branch.Position, last.ReplayPos)
	}

	// In a standby cluster, new timelines come from the external primary. A standby may report one before the master does,
	// and has not diverged if the master's position is still before that fork.
	left, hasLeft := branch.Left(master.Status.TimelineID)
	if master.Spec.Role == cluster.RoleStandby && hasLeft && left >= master.Status.XLogPos {
		return false
	}
	return wal.Diverged(branchOf(master), branch)
}

func branchOf(db *cluster.DB) wal.Branch {
	return wal.Branch{Timeline: db.Status.TimelineID, Position: db.Status.XLogPos, History: db.Status.TimelinesHistory}
}

// ReportedHealthy reports whether the last report says that the DB is healthy. Unlike Healthy, it
// doesn't allow for failInterval.
func (m *Member) ReportedHealthy() bool { return m.Service.IsSampled() }

// ProvenToStream reports whether the last report shows a healthy standby with a WAL receiver. Unlike Streaming, it is
// false for a keeper of 0.17.
func (m *Member) ProvenToStream() bool { return m.ReportedHealthy() && m.Report.ReceiverUp }

// StreamsAtBothEnds reports whether the member is Streaming, and the master's report doesn't contradict that.
func (m *Member) StreamsAtBothEnds() bool { return m.Streaming && !m.Observed.NoSender.Active }

// HasFinalPosition reports whether, according to its last report, the member will get no more WAL: it has no upstream,
// and has read the WAL that it had at its start. Its replay may still lag behind that position.
func (m *Member) HasFinalPosition() bool {
	return m.ReportedHealthy() && !m.Streaming && m.ReplayPosition != 0
}

// IsSound reports whether no difference between the member's machine and the master's is known.
func (m *Member) IsSound() bool { return m.Soundness.Severity() == cluster.Sound }

// GivesWrongResults reports whether only an operator may make the member the master (protocol.md S28).
func (m *Member) GivesWrongResults() bool { return m.Soundness.Severity() == cluster.GivesWrongResults }

// SupportsSwitchover reports whether the member's keeper is known to run and to support switchovers.
func (m *Member) SupportsSwitchover() bool {
	return m.Keeper.HeartbeatSeen && !m.Keeper.Info.Stopping && m.Keeper.Info.Protocol.IsExtended()
}

// SwitchoverProgress returns what the member's keeper has done for this attempt of the switchover, or nil.
func (m *Member) SwitchoverProgress(sw *cluster.Switchover) *cluster.SwitchoverProgress {
	if progress := m.Keeper.Info.SwitchoverProgress; progress != nil && progress.Attempt == sw.Attempt {
		return progress
	}
	return nil
}

// Event returns an event about the member.
func (m *Member) Event(code event.Code, why string) event.Event {
	return event.Event{Code: code, DB: m.UID, Keeper: m.KeeperUID, Why: why}
}

// Notice returns an event about the member that is only logged.
func (m *Member) Notice(level event.Severity, message, why string) event.Event {
	return event.Event{Level: level, Message: message, DB: m.UID, Keeper: m.KeeperUID, Why: why}
}

// HasMasterRole reports whether the DB is or was a master, of a standby cluster too.
func HasMasterRole(db *cluster.DB) bool {
	follow := db.Spec.FollowConfig
	return db.Spec.Role == cluster.RoleMaster || (follow != nil && follow.Type == cluster.FollowExternal)
}
