// Package state defines what a keeper must remember across restarts. It is pure; package statefile stores it.
//
// Start with State, and then read changes.go, which has the transitions.
package state

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// FileName is the file in the keeper's data directory that has the JSON of State.
const FileName = "localstate"

// State is everything that outlives the keeper process. Its maps and slices are never modified, only replaced.
//
// Keeper and DB are stored in the files of 0.17. A keeper of 0.17 may have replaced the data since the rest was
// written, which is why a record that depends on the data names its DB.
type State struct {
	Keeper Keeper `json:"-"`
	DB     DB     `json:"-"`

	// DataDirID distinguishes the data directory from others that have, or had, the same keeper UID.
	DataDirID string `json:"dataDirID,omitempty"`
	// LockedOutDB is the UID of a primary that admits no users until its synchronous standbys have caught up, or "". It
	// is stored so that the lockout continues if the keeper is killed meanwhile (protocol.md K10).
	LockedOutDB string `json:"lockedOutDB,omitempty"`
	// Upgrading is the ID of the upgrade for which pg_upgrade was begun, until its result is installed or undone.
	Upgrading string `json:"upgrading,omitempty"`
	// PrimaryTimeline is the timeline on which the data was found shut down as a primary, or 0. pg_control shows that
	// only until the data is started as a standby (protocol.md K47).
	PrimaryTimeline uint64 `json:"primaryTimeline,omitempty"`

	Promotion       Promotion       `json:"promotion,omitzero"`
	Followed        Followed        `json:"followed,omitzero"`
	Crash           Crash           `json:"crash,omitzero"`
	Leftovers       Leftovers       `json:"leftovers,omitzero"`
	Rejoin          Rejoin          `json:"rejoin,omitzero"`
	Restored        Restored        `json:"restored,omitzero"`
	Origin          Origin          `json:"origin,omitzero"`
	LastGood        conf.LastGood   `json:"lastGood,omitzero"`
	Reached         Reached         `json:"reached,omitzero"`
	WALReset        WALReset        `json:"walReset,omitzero"`
	MasterSlots     MasterSlots     `json:"masterSlots,omitzero"`
	ExternalArchive ExternalArchive `json:"externalArchive,omitzero"`
	// Retention says for whom the instance retains WAL, and how much. It is stored because the keeper must enforce the
	// limit even if it starts without the store, and because the slots of a new master don't show how far an absent
	// consumer had got (protocol.md K35).
	Retention cluster.Retention `json:"retention,omitzero"`
	// MasterPosition is the master's position as this keeper last read it. It is zero unless that position is current.
	MasterPosition MasterPosition `json:"masterPosition,omitzero"`
	// SyncListCheckpointer is the process ID of a checkpointer that has put a list of synchronous standbys into force,
	// and has been given no empty list since; otherwise it is 0. It spares the keeper's next process the checkpoints that
	// would prove this again (protocol.md K29).
	SyncListCheckpointer int `json:"syncListCheckpointer,omitempty"`
}

// Keeper identifies the keeper that owns the data directory. Its JSON format is that of 0.17.
type Keeper struct {
	UID        string
	ClusterUID string
}

// DB identifies the DB whose data is in the data directory. Its JSON format is that of 0.17.
type DB struct {
	UID string
	// Generation is the last generation of the DB that was applied, or 0.
	Generation int64
	// Initializing reports that an initialization, restore or resync is incomplete.
	Initializing bool
	// InitPGParameters are the parameters that the data had when it was initialized or adopted.
	InitPGParameters map[string]string
}

// Holds reports whether the data directory has the complete data of the DB with that UID.
func (d DB) Holds(dbUID string) bool { return d.UID == dbUID && !d.Initializing }

// InitParametersOf returns InitPGParameters if they belong to the DB with that UID, and otherwise nil.
func (d DB) InitParametersOf(dbUID string) map[string]string {
	if d.UID != dbUID {
		return nil
	}
	return d.InitPGParameters
}

// DataPhase says how far the data directory has got with becoming State.DB.
//
//	Provisioned -> Rejoining -> Provisioned                the data could follow as it was
//	Provisioned -> Rejoining -> Rewriting -> Provisioned   it was rewound
//	Provisioned -> Rewriting -> Provisioned                it was initialized or restored
//
// A base backup is written to another directory, so it completes from either phase.
type DataPhase int

// The phases of the data directory.
const (
	// Provisioned means that no initialization, restore or resync is in progress.
	Provisioned DataPhase = iota
	// Rejoining means that a resync has begun, and that the data of the previous DB is still intact.
	Rejoining
	// Rewriting means that the data may be partly modified, and is of no use until the operation completes.
	Rewriting
)

// DataPhase returns the phase of the data directory.
func (s State) DataPhase() DataPhase {
	switch {
	case !s.DB.Initializing:
		return Provisioned
	case s.Rejoin.IntactFor != "" && s.Rejoin.IntactFor == s.DB.UID:
		return Rejoining
	default:
		return Rewriting
	}
}

// Origin identifies the cluster that the data was created for, or that it was last seen to belong to.
type Origin struct {
	// ClusterUID is "" if the cluster is unknown.
	ClusterUID string `json:"clusterUID"`
	// New reports that the cluster was initializing then, and has not been seen to finish. Data that this keeper
	// created for it may be created again.
	New bool `json:"new,omitempty"`
	// Imported reports that the cluster was created by a restore or an adoption, and has finished initializing. A
	// repetition of that would discard what it has written since (protocol.md K30).
	Imported bool `json:"imported,omitempty"`
	// Previous lists the earlier clusters, oldest first. An operator's permission to discard data for a new cluster
	// applies once, and not again after a return to the old cluster.
	Previous []string `json:"before,omitempty"`
}

// UsedIn returns the origin of the data once it is used in the cluster. cd may be nil.
func (o Origin) UsedIn(cd *cluster.ClusterData) Origin {
	if cd == nil {
		return o
	}

	initializing := cd.Cluster.Status.Phase == cluster.Initializing
	imported := !initializing && cd.Cluster.Spec.ImportsData()
	if o.ClusterUID == cd.Cluster.UID {
		o.New = o.New && initializing
		o.Imported = o.Imported || imported
		return o
	}

	previous := o.Previous
	if o.ClusterUID != "" && !slices.Contains(previous, o.ClusterUID) {
		previous = append(slices.Clone(previous), o.ClusterUID)
	}
	return Origin{ClusterUID: cd.Cluster.UID, New: initializing, Imported: imported, Previous: previous}
}

// Promotion is the last promotion of the data. It is recorded beforehand, because from then on the data may have a
// timeline of its own (protocol.md K7).
type Promotion struct {
	// DB is the UID of the DB that was promoted, or "" if the data has never been promoted.
	DB string `json:"db"`
	// Timeline and Position are where the standby's WAL ended before the promotion.
	Timeline uint64  `json:"timeline"`
	Position wal.LSN `json:"position"`
	// Created is the new timeline. It is the expected one until the primary reports another.
	Created uint64 `json:"created"`
	// StaleSenders reports that WAL senders from before the promotion may still be connected. They could confirm WAL
	// that the promotion discarded.
	StaleSenders bool `json:"staleSenders,omitempty"`
}

// Followed records how the data last ran.
type Followed struct {
	// DB is the UID of the DB that the data was last configured to follow, or "" if that is unknown.
	DB string `json:"db"`
	// Standby reports that the data last ran as a standby, and that the keeper has not promoted it since. If such data
	// lacks standby.signal, someone else has promoted it.
	Standby bool `json:"standby,omitempty"`
	// PrimaryDB is the UID of the data's own DB if the keeper has last configured it as a primary, and otherwise "". If it
	// is set, DB is "" and Standby is false.
	PrimaryDB string `json:"primaryDB,omitempty"`
}

// RanAsPrimary reports whether the keeper has last configured the present data as a primary.
func (s State) RanAsPrimary() bool { return s.DB.UID != "" && s.Followed.PrimaryDB == s.DB.UID }

// Crash records that the data ran as a primary and was not shut down cleanly. Such data may have files that no WAL
// describes, so it must not follow another DB as it is (protocol.md K34). pg_control shows the crash only until crash
// recovery has run, which is why the keeper needs a record of its own.
//
// Unlike other records it names no DB, because it must outlast the assignment of a new one. Only the functions in
// changes.go write it.
type Crash struct {
	Phase CrashPhase `json:"phase,omitempty"`
	// Timeline and End are where the WAL ended, and Redo is where its recovery begins. They are 0 in the phase NoCrash, if
	// the WAL has not been read or is unreadable, and after each start of the data as a primary.
	Timeline uint64  `json:"timeline,omitempty"`
	End      wal.LSN `json:"end,omitempty"`
	Redo     wal.LSN `json:"redo,omitempty"`
}

// Happened reports whether a crash is recorded.
func (c Crash) Happened() bool { return c.Phase != NoCrash }

// CrashPhase says what has happened to the data since it crashed as a primary.
//
//	NoCrash -> Crashed                       CrashRecorded or CrashPresumed
//	NoCrash | Crashed -> RecoveredInPlace    RecoveryInPlaceBegun: it is started as a primary again
//	RecoveredInPlace -> Crashed              CrashRecorded: it was replaced before it served clients, and is resynced
//	Crashed | RecoveredInPlace -> NoCrash    CrashCleared: it serves as the master again, or was rewound or replaced
type CrashPhase string

// The phases of a Crash.
const (
	// NoCrash means that no crash is recorded. pg_control may still show one that the keeper has yet to record.
	NoCrash CrashPhase = ""
	// Crashed means that Crash.End, if it is known, is where the data's own transactions end. Any later WAL has only the
	// checkpoints of crash recovery.
	Crashed CrashPhase = "crashed"
	// RecoveredInPlace means that the data was started as a primary after the crash. Its standbys may have received the
	// checkpoints of that recovery, and Crash.End may include them.
	RecoveredInPlace CrashPhase = "recoveredInPlace"
)

// ExternalArchive is the archive of a standby cluster's external primary. The cluster data loses it when the cluster is
// promoted, but whichever member completes the promotion must replay the rest of it (protocol.md K22).
type ExternalArchive struct {
	ClusterUID     string `json:"clusterUID"`
	RestoreCommand string `json:"restoreCommand"`
}

// Rejoin is the progress of a resync. It is written before State.DB, so after a crash it may be ahead of that. This is
// why IntactFor and Rewound name a DB instead of being flags: they count only while State.DB is that DB, and is
// initializing.
type Rejoin struct {
	// IntactFor is the UID of the DB that the data is to become, as long as the data of the previous DB is intact.
	// Read it through State.DataPhase. ResyncBegun sets it; RewindBegun and ResyncFromBackupBegun clear it.
	IntactFor string `json:"db"`
	// BackupID identifies the base backup that is being taken. A data directory with that ID is the complete backup.
	BackupID string `json:"backupID,omitempty"`
	// BackupSource is the UID of the DB from which that base backup is taken.
	BackupSource string `json:"backupSource,omitempty"`
	// Rewound is the UID of the DB that the data is to become, once pg_rewind has discarded its own transactions.
	Rewound string `json:"rewound,omitempty"`
	// RewindSource is the UID of the DB to which pg_rewind has rewound the data.
	RewindSource string `json:"rewindSource,omitempty"`
	// KeepOldData reports that the data may have transactions that exist nowhere else, wherever its WAL ends: its disk
	// was restored to an earlier state, or it was promoted manually.
	KeepOldData bool `json:"diskRolledBack,omitempty"`
	// Forced reports that an operator requested a base backup. That applies to each DB that the data is to become,
	// until a backup has completed.
	Forced bool `json:"forced,omitempty"`
}

// Restored is the progress of restoring a DB from a backup, by a point-in-time recovery or by a resync.
type Restored struct {
	// DB is the UID of the DB that is being restored. The other fields are void for any other DB.
	DB string `json:"db"`
	// Phase is the progress of a point-in-time recovery. A resync doesn't use it.
	Phase PITRPhase `json:"phase,omitempty"`
	// BackupID identifies the backup that a resync has restored. A point-in-time recovery doesn't use it.
	BackupID string `json:"backup,omitempty"`
}

// PITRPhase says how far a point-in-time recovery has got, so that another attempt continues there.
//
//	KeepsOldData -> OldDataSetAside -> BackupRestored
type PITRPhase string

// The phases of a point-in-time recovery.
const (
	// KeepsOldData means that the data directory may still hold the previous data, which must be set aside first.
	KeepsOldData PITRPhase = ""
	// OldDataSetAside means that whatever the data directory holds is from this recovery, and may be replaced.
	OldDataSetAside PITRPhase = "oldDataSetAside"
	// BackupRestored means that the restore command has succeeded, so that it normally need not run again.
	BackupRestored PITRPhase = "backupRestored"
)

// Reached is the last replay position that was published for the data. Data that ends before that position at a later
// start has lost WAL (protocol.md K14).
type Reached struct {
	// DB is the UID of the DB that has reached Position. The record is void for any other DB.
	DB       string  `json:"db"`
	Position wal.LSN `json:"position"`
	// LostWAL is a published position that the data no longer reached at a later start, or 0. It is reported as
	// cluster.PostgresState.LostWAL until a sentinel has recorded the loss.
	LostWAL wal.LSN `json:"lost,omitempty"`
	// Losses is how many losses the sentinels had recorded for the DB at that start. It is 0 unless LostWAL is set.
	Losses int `json:"losses,omitempty"`
}

// MasterPosition is the position that the keeper of a standby last read from its master (protocol.md S22).
type MasterPosition struct {
	DB       string  `json:"db"`
	Position wal.LSN `json:"position"`
}

// MasterSlots records that the replication slots in the data directory are from its time as master. The step
// reconcile.DropMasterSlots removes those slots.
type MasterSlots struct {
	Present bool `json:"present,omitempty"`
	// DB is what State.DB.UID was then. The record is void under any other UID, because a keeper of 0.17 may have
	// replaced the data since.
	DB string `json:"db,omitempty"`
}

// HasMasterSlots reports whether State.MasterSlots applies to the present data.
func (s State) HasMasterSlots() bool { return s.MasterSlots.Present && s.MasterSlots.DB == s.DB.UID }

// IsCompleteBackup reports whether a data directory with that backup ID is the result of the resync in progress.
func (s State) IsCompleteBackup(backupID string) bool {
	return s.DB.Initializing && backupID != "" && backupID == s.Rejoin.BackupID
}

// RestoredFor returns the progress of the point-in-time recovery for the DB with that UID.
func (s State) RestoredFor(dbUID string) Restored {
	if s.Restored.DB != dbUID {
		return Restored{DB: dbUID}
	}
	return s.Restored
}

// IsRewound reports whether the resync in progress has rewound the data.
func (s State) IsRewound() bool {
	return s.DB.Initializing && s.Rejoin.Rewound != "" && s.Rejoin.Rewound == s.DB.UID
}

// IsRestoring reports whether the resync in progress has begun to restore a backup.
func (s State) IsRestoring() bool {
	return s.DB.Initializing && s.Restored.DB == s.DB.UID && s.Restored.BackupID != ""
}

// IsRestoredBackup reports whether a data directory with that backup ID is what the resync in progress has restored,
// and so has no transactions of its own. If it lacks standby.signal, an operator has promoted it, and it may have some.
func (s State) IsRestoredBackup(backupID string, standbySignal bool) bool {
	return s.IsRestoring() && backupID == s.Restored.BackupID && standbySignal
}
