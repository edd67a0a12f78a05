package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Run describes how an instance is to run.
type Run struct {
	DB     *cluster.DB
	Mode   conf.Mode
	Config conf.Config
	// UsersLockedOut reports that Config admits no users until the synchronous standbys have caught up
	// (protocol.md K10).
	UsersLockedOut bool
	// ForeignArchive reports that the data has the archive settings of another cluster, which are not inherited.
	ForeignArchive bool
	// UpstreamHistory is the timeline history of a standby's upstream. Before a start, the keeper removes an incomplete
	// record that begins at one of its forks (protocol.md K25).
	UpstreamHistory []cluster.TimelineHistory
	// WithoutStore reports that the instance is started although the store has not answered. Only the function
	// WithoutStore sets it.
	WithoutStore bool
}

func (r Run) run() Run { return r }

// RunOf returns how the instance runs after the step, if the step configures it.
func RunOf(step Step) (Run, bool) {
	if s, ok := step.(interface{ run() Run }); ok {
		return s.run(), true
	}
	return Run{}, false
}

// Followed returns what the data follows once it runs like this.
func (r Run) Followed(previous state.Followed) state.Followed {
	recovery := r.Config.Recovery
	hasNoUpstream := recovery != nil && recovery.PrimaryConninfo == ""
	isParked := recovery != nil && r.Mode == conf.Parked
	switch {
	case hasNoUpstream, isParked:
		// The standby has no source, or is parked and fetches WAL from a peer with the same history (FetchFrom). In both
		// cases its WAL is still that of the DB that it has followed before.
		return state.Followed{DB: previous.DB, Standby: recovery.Standby}
	case r.Mode == conf.Standby && r.DB.Spec.FollowConfig != nil:
		return state.Followed{DB: r.DB.Spec.FollowConfig.DBUID, Standby: true}
	case r.Mode == conf.Primary:
		return state.Followed{PrimaryDB: r.DB.UID}
	default:
		return state.Followed{}
	}
}

// Record updates what must be on disk before the instance gets the configuration. standbySignal is whether the data
// directory has that file beforehand.
func (r Run) Record(stored *state.State, standbySignal bool) {
	stored.Followed = r.Followed(stored.Followed)

	// The slots that users have created on a master must be dropped before its data follows another DB (dropMasterSlots).
	// A keeper of 0.17 may have run that master, and has recorded nothing. But a former primary is always parked first,
	// or passes RecordCrash, so its slots are marked there. The master of a standby cluster is never a primary, so its
	// slots are marked while it leads.
	wasPrimary := r.Mode == conf.Parked && !standbySignal
	leadsStandbyCluster := r.Mode == conf.Standby && conf.FollowsExternal(r.DB)
	if wasPrimary || leadsStandbyCluster {
		stored.MasterSlots = state.MasterSlots{Present: true, DB: stored.DB.UID}
	}
}

// RecordStart updates what must be on disk before the instance is started.
func RecordStart(stored *state.State, in Input, run Run) {
	run.Record(stored, in.Observed.StandbySignal)

	if o := in.Observed; run.Mode != conf.Primary && o.State == postgresql.ShutDown && !o.StandbySignal {
		stored.PrimaryTimeline = o.CheckpointTimeline
	}

	// If the keeper is killed during a lockout, its next process must continue the lockout (protocol.md K10).
	stored.LockedOutDB = ""
	if run.UsersLockedOut && run.DB.Spec.SynchronousReplication {
		stored.LockedOutDB = run.DB.UID
	}

	switch {
	case !in.hasCrashedAsPrimary():
		state.CrashCleared(stored)
	case run.Mode == conf.Primary:
		// The data still counts as crashed, in case it is replaced before it serves clients again (protocol.md K34).
		state.RecoveryInPlaceBegun(stored)
	}
}

// StartsMaster reports whether the instance is started as the master, possibly to be promoted. A master must not
// start if it has lost WAL (protocol.md K14). That includes a start as a standby: a master whose disk was restored from
// before its promotion would be promoted again, and create a second timeline with the same number. cd may be nil.
func (r Run) StartsMaster(cd *cluster.ClusterData) bool {
	if r.Mode == conf.Primary {
		return true
	}
	if cd == nil {
		return false
	}
	db := cd.DBs[r.DB.UID]
	return db != nil && conf.ModeOf(cd, db) == conf.Primary
}
