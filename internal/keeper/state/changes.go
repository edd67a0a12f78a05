package state

import (
	"stolon/internal/cluster"
)

// A Change is a transition of the State, for statefile.Store.Update. This file has those that must happen in a certain
// order to survive a crash: the keeper's identity, the DB that the data belongs to, promotions, crashes, resyncs and
// upgrades.
//
// The other fields each have one writer: reconcile.Run.Record and reconcile.RecordConverged for how the instance is
// configured, and execute's lostWALDetector for Reached.
type Change = func(*State)

// Identified records that the data directory belongs to the keeper.
func Identified(keeperUID, dataDirID string) Change {
	return func(s *State) {
		s.Keeper.UID = keeperUID
		s.DataDirID = dataDirID
		if s.Origin.ClusterUID == "" && s.DB.UID != "" {
			s.Origin.ClusterUID = s.Keeper.ClusterUID // 0.17 records only Keeper.ClusterUID
		}
	}
}

// ClusterSeen records the UID of the cluster in the store.
func ClusterSeen(clusterUID string) Change {
	return func(s *State) { s.Keeper.ClusterUID = clusterUID }
}

// MasterPositionSeen records the master's position, as a standby's keeper has probed it.
func MasterPositionSeen(p MasterPosition) Change {
	return func(s *State) { s.MasterPosition = p }
}

// GenerationApplied records that the instance has the configuration of the generation.
func GenerationApplied(generation int64) Change {
	return func(s *State) {
		s.DB.Generation = generation
		s.DB.Initializing = false
	}
}

// UsersAdmitted ends the lockout of a primary that was started (protocol.md K10).
func UsersAdmitted(s *State) { s.LockedOutDB = "" }

// MasterSlotsDropped records that the data has no replication slots from its time as master.
func MasterSlotsDropped(s *State) { s.MasterSlots = MasterSlots{} }

// InitBegun precedes initdb. Until Initialized, the data directory is of no use.
func InitBegun(dbUID string) Change {
	return func(s *State) { s.DB = DB{UID: dbUID, Initializing: true} }
}

// HistoryDiscarded records that the data was never promoted, has followed no DB, and has not crashed.
func HistoryDiscarded(s *State) {
	s.Promotion = Promotion{}
	s.Followed = Followed{}
	s.PrimaryTimeline = 0
	s.Leftovers = Leftovers{}
	CrashCleared(s)
}

// PITRBegun precedes each attempt at a point-in-time recovery. It keeps the progress of earlier attempts for the DB.
func PITRBegun(dbUID string) Change {
	return func(s *State) {
		s.Restored = s.RestoredFor(dbUID)
		InitBegun(dbUID)(s)
	}
}

// PITRDataSetAside records that the previous data has been set aside.
func PITRDataSetAside(s *State) { s.Restored.Phase = OldDataSetAside }

// PITRBackupRestored records that the restore command has succeeded.
func PITRBackupRestored(s *State) { s.Restored.Phase = BackupRestored }

// PITREnded follows Initialized, and discards the progress of the point-in-time recovery.
func PITREnded(s *State) { s.Restored = Restored{} }

// Initialized records that the data directory is the DB's after initdb, an adoption or a point-in-time recovery.
// parameters become DB.InitPGParameters.
func Initialized(dbUID string, parameters map[string]string) Change {
	return func(s *State) {
		HistoryDiscarded(s)
		s.Rejoin.Forced = false
		s.DB = DB{UID: dbUID, InitPGParameters: parameters}
	}
}

// PromotionBegun precedes the request for a promotion (protocol.md K7).
func PromotionBegun(p Promotion) Change {
	return func(s *State) {
		s.Promotion = p
		s.Followed.Standby = false
	}
}

// TimelineCreated records the timeline that the primary with that DB UID turns out to be on.
func TimelineCreated(dbUID string, timeline uint64) Change {
	return func(s *State) {
		if s.Promotion.DB != dbUID {
			s.Promotion = Promotion{DB: dbUID}
		}
		s.Promotion.Created = timeline
	}
}

// StaleSendersTerminated records that no WAL sender from before the promotion is left.
func StaleSendersTerminated(s *State) { s.Promotion.StaleSenders = false }

// CrashRecorded records where the WAL of a crashed primary ends, before a recovery adds to it. If that end is recorded
// already, its redo point is kept, because an earlier recovery has moved the one in pg_control.
func CrashRecorded(crash Crash) Change {
	return func(s *State) {
		sameEnd := s.Crash.Timeline == crash.Timeline && s.Crash.End == crash.End
		if sameEnd {
			s.Crash.Phase = crash.Phase
		} else {
			s.Crash = crash
		}
		s.MasterSlots = MasterSlots{Present: true, DB: s.DB.UID}
	}
}

// CrashPresumed records that nothing shows how the primary was shut down, so that it counts as crashed.
func CrashPresumed(s *State) {
	if s.Crash.Phase == NoCrash {
		s.Crash.Phase = Crashed
	}
}

// RecoveryInPlaceBegun precedes the start of crashed data as a primary. That writes further WAL, so a recorded end no
// longer applies.
func RecoveryInPlaceBegun(s *State) { s.Crash = Crash{Phase: RecoveredInPlace} }

// CrashCleared records that the data no longer counts as crashed.
func CrashCleared(s *State) { s.Crash = Crash{} }

// CrashRecoveryBegun precedes a crash recovery, which removes standby.signal. Without this change, the missing file
// would look like a manual promotion.
func CrashRecoveryBegun(s *State) { s.Followed.Standby = false }

// ResyncBegun precedes each attempt to make the data that of the DB. An earlier attempt may have modified the data,
// even one for another DB, so what it has done carries over to this DB. keepOldData and forced become the fields of
// Rejoin with these names.
func ResyncBegun(dbUID string, keepOldData, forced bool) Change {
	return func(s *State) {
		rejoin := Rejoin{KeepOldData: keepOldData, Forced: forced}
		if s.DataPhase() != Rewriting {
			rejoin.IntactFor = dbUID
		}
		if s.IsRewound() {
			rejoin.Rewound = dbUID
			rejoin.RewindSource = s.Rejoin.RewindSource
		}
		if s.IsRestoring() {
			s.Restored.DB = dbUID
		}
		s.Rejoin = rejoin
		s.DB = DB{UID: dbUID, Initializing: true}
	}
}

// RewindBegun precedes pg_rewind. The data is no longer intact: its DataPhase is Rewriting.
func RewindBegun(s *State) { s.Rejoin = Rejoin{} }

// RewindNotStarted undoes RewindBegun if pg_rewind has not connected to its source, and so has changed nothing.
func RewindNotStarted(s *State) { s.Rejoin.IntactFor = s.DB.UID }

// RewindCompleted records that pg_rewind has succeeded, with the DB of that UID as its source.
func RewindCompleted(source string) Change {
	return func(s *State) {
		s.Rejoin.Rewound = s.DB.UID
		s.Rejoin.RewindSource = source
		CrashCleared(s)
	}
}

// ResyncFromBackupBegun precedes the restore command of a resync. The data is no longer intact: its DataPhase is
// Rewriting.
func ResyncFromBackupBegun(backupID string) Change {
	return func(s *State) {
		s.Rejoin.IntactFor = ""
		s.Rejoin.Rewound = ""
		CrashCleared(s)
		s.Restored = Restored{DB: s.DB.UID, BackupID: backupID}
	}
}

// BaseBackupBegun precedes pg_basebackup from the DB with the UID source. The backup is written to another directory,
// so the DataPhase doesn't change.
func BaseBackupBegun(backupID, source string) Change {
	return func(s *State) {
		s.Rejoin.BackupID = backupID
		s.Rejoin.BackupSource = source
	}
}

// ResyncCompleted records that the data is the DB's. followed is what the data follows in its new configuration.
func ResyncCompleted(followed Followed) Change {
	return func(s *State) {
		s.Promotion = Promotion{}
		s.Followed = followed
		s.PrimaryTimeline = 0
		s.Leftovers = Leftovers{}
		CrashCleared(s)
		s.DB.Initializing = false
		if source := s.Rejoin.BackupSource; source != "" {
			s.Followed.DB = source // another DB may have been elected while this keeper was down
		}
	}
}

// ResyncEnded discards the progress of the resync. It must be a separate update after ResyncCompleted: until the data
// is the DB's, Rejoin is the only record that a base backup is complete.
func ResyncEnded(s *State) {
	s.Rejoin = Rejoin{}
	s.Restored = Restored{}
}

// UpgradeBegun precedes pg_upgrade for the upgrade with that ID.
func UpgradeBegun(id string) Change { return func(s *State) { s.Upgrading = id } }

// UpgradeUndone records that the data is in its place again after UpgradeBegun.
func UpgradeUndone(s *State) { s.Upgrading = "" }

// DataExchanged records that the data directory has another major version. dbUID is "" unless the data is the master's.
func DataExchanged(dbUID string) Change { return func(s *State) { s.DB = DB{UID: dbUID} } }

// VersionSwitched is the commit point of an exchange of the data, and discards all that was recorded about the previous
// data. It must be a separate update after DataExchanged, because a single update would write Origin before DB.
func VersionSwitched(cd *cluster.ClusterData) Change {
	return func(s *State) {
		*s = State{Keeper: s.Keeper, DB: s.DB, DataDirID: s.DataDirID, Origin: s.Origin.UsedIn(cd)}
	}
}
