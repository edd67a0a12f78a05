package reconcile

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Input is everything from which a step is decided.
type Input struct {
	Now     mono.Time
	Process Process

	// Data is the validated cluster data, or nil if there is none.
	Data *cluster.ClusterData
	// Switchover is the switchover in progress, or nil.
	Switchover *cluster.Switchover
	// PauseID identifies the pause of the cluster. It is "" if the cluster is not paused.
	PauseID    string
	Operations cluster.Operations
	Records    Records
	// UpToDateAt is when the store last accepted a heartbeat, or zero.
	UpToDateAt mono.Time

	// Observed is the monitor's latest observation of the instance.
	Observed postgresql.Observation
	// Stored is what the keeper has on disk, and State what this process has in memory.
	Stored state.State
	State  State
}

// Process describes the keeper process.
type Process struct {
	KeeperUID string
	BootUUID  string
	// Registered reports that the cluster data has contained BootUUID at some time.
	Registered bool
	// ShuttingDown reports that the keeper only waits for a switchover, or for the replacement of its standby,
	// before it exits.
	ShuttingDown bool
	// InPod reports that the keeper runs on Kubernetes.
	InPod bool
	// PasswordsVersion increases whenever the password files change.
	PasswordsVersion int
	Setup            conf.Setup
}

// Records holds what is read from the store only before an action, and only if the action can depend on it. The
// executor first calls Next with the zero value. If that returns an action, it reads the records and calls Next again.
type Records struct {
	// Followed is the latest report of the followed DB's keeper, or nil. It matters before a resync.
	Followed *cluster.PostgresState
	// FollowedNow is the answer of the followed DB itself, which is asked only if the data SeemsAhead.
	FollowedNow postgresql.Identity
	// AmbiguousTimeline reports that two DBs may have created a timeline that both the local data and the followed
	// DB are on, so that one number may stand for two histories (protocol.md K7). It matters before a resync,
	// and before a standby follows another DB.
	AmbiguousTimeline bool
	// TimelineUndecided is not nil if AmbiguousTimeline can't be determined until the followed DB has been promoted. It is
	// the reason with which the keeper waits.
	TimelineUndecided *Reason
	// LeaderRuns017 reports that a sentinel of 0.17 leads. It matters if MayLackLastWAL is true.
	LeaderRuns017 bool
	// RestartNeedsTurn reports that the instance may restart only when the leading sentinel gives it the turn. It matters
	// if WantsRestart is true. It is false if a sentinel of 0.17 is known to lead, because that assigns no turns. It is
	// also false before the read, so that Next returns the Restart, which causes the read.
	RestartNeedsTurn bool
	// DiscardAllowed reports that an operator allows this cluster to replace the local data of another cluster.
	DiscardAllowed bool
	// InitDeliberate is cluster.InitRecord.IsDeliberate. It is read together with DiscardAllowed.
	InitDeliberate bool
	// ResyncForced reports that an operator wants the DB to be created from a base backup (protocol.md S19).
	ResyncForced bool
}

// DB returns the DB that is assigned to the keeper, or nil.
func (in Input) DB() *cluster.DB {
	if in.Data == nil {
		return nil
	}
	return in.Data.DBOf(in.Process.KeeperUID)
}

// HasCompleteBackup reports whether the data directory is the finished base backup of the resync in progress.
func (in Input) HasCompleteBackup() bool { return in.Stored.IsCompleteBackup(in.Observed.BackupID) }

// HasRestoredData reports whether the data is from an unfinished restore or initdb. It may be of any cluster or
// timeline, and has nothing that must be kept.
func (in Input) HasRestoredData() bool {
	return in.Observed.Incomplete || in.Stored.IsRestoredBackup(in.Observed.BackupID, in.Observed.StandbySignal)
}

func (in Input) paused() bool { return in.PauseID != "" }

// switchoverOf returns the switchover in which db hands the master role over, or nil.
func (in Input) switchoverOf(db *cluster.DB) *cluster.Switchover {
	sw := in.Switchover
	if sw == nil || sw.ClusterUID != in.Data.Cluster.UID || sw.Master != db.UID {
		return nil
	}
	return sw
}

// PendingOperation returns the operation of that kind if it is for this instance and has no result yet.
func (in Input) PendingOperation(kind cluster.OperationKind) (cluster.Operation, bool) {
	op, exists := in.Operations[kind]
	if !exists || in.Data == nil {
		return cluster.Operation{}, false
	}

	self := cluster.OperationTarget{
		ClusterUID: in.Data.Cluster.UID,
		DBUID:      in.Stored.DB.UID,
	}
	if !op.IsFor(self) || in.State.Results.Has(op) {
		return cluster.Operation{}, false
	}
	return op, true
}

func (in Input) isRequested(kind cluster.OperationKind) bool {
	_, pending := in.PendingOperation(kind)
	return pending
}

// noReceiverTimeout is how long a standby is without a WAL receiver before it retries less often.
const noReceiverTimeout = time.Minute

// Renderer returns the renderer of db's configuration.
func (in Input) Renderer(db *cluster.DB) conf.Renderer {
	since := in.State.NoReceiverSince
	noReceiverForLong := !since.IsZero() && in.Now.Sub(since) > noReceiverTimeout

	r := conf.Renderer{
		Data:              in.Data,
		DB:                db,
		Switchover:        in.switchoverOf(db),
		Setup:             in.Process.Setup,
		Instance:          in.Observed,
		Timeline:          in.Observed.Timeline(),
		NoReceiverForLong: in.Observed.Queried && noReceiverForLong,
		RestoreStalled:    in.State.RestoreStalled,
		AwaitsFork:        awaitsFork(in, db),
		CrashedAsPrimary:  in.hasCrashedAsPrimary(),
		InitParameters:    in.Stored.DB.InitParametersOf(db.UID),
		Applied:           in.State.Applied,
		LastGood:          in.State.LastGood,
		Rejected:          in.State.Rejected,
		RunningHBA:        in.State.RunningHBA,
		IdentErrors:       in.State.IdentErrors,
	}
	// A running standby uses the values of pg_control, so that a lowered limit becomes pending_restart.
	if !in.Observed.Running && in.State.StandbyMinimums != nil {
		r.Instance.StandbyMinimums = in.State.StandbyMinimums
	}
	r.PromotesFromArchive = in.ExternalArchive().RestoreCommand != "" && conf.ModeOf(in.Data, db) == conf.Primary
	if promotion := in.Stored.Promotion; promotion.DB == in.Stored.DB.UID {
		// After a promotion, pg_control names the previous timeline until the next checkpoint.
		r.Timeline = max(r.Timeline, promotion.Created)
	}
	return r
}

// NeedsStandbyMinimums reports whether the next step can depend on Observed.StandbyMinimums.
func (in Input) NeedsStandbyMinimums() bool {
	db := in.DB()
	switch {
	case db == nil:
		return false
	case in.Observed.StandbySignal:
		return in.Renderer(db).MayLowerLimits()
	default:
		// A former primary is about to start as a standby. It may have run with higher values than those in its
		// configuration, and its recovery then needs those.
		return !in.Observed.Running && conf.ModeOf(in.Data, db) != conf.Primary
	}
}

// FollowedReport returns the most recent status of the followed DB: its keeper's report if that is usable, and
// otherwise what the sentinel has recorded. Only the fields about WAL are set.
func (in Input) FollowedReport(followed *cluster.DB) cluster.PostgresState {
	if report := in.Records.Followed; report.IsAbout(followed) && report.Healthy {
		return *report
	}
	return cluster.PostgresState{
		TimelineID:       followed.Status.TimelineID,
		XLogPos:          followed.Status.XLogPos,
		TimelinesHistory: followed.Status.TimelinesHistory,
		OlderWalFile:     followed.Status.OlderWalFile,
	}
}
