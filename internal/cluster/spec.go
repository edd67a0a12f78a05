package cluster

// Spec is the cluster specification as the user wrote it; specTable describes its fields. Unset
// fields stay unset: Settings applies the defaults on each read, so a later version can change them.
// The order and the JSON names of the fields are part of the stored format.
type Spec struct {
	SleepInterval                    *Duration         `json:"sleepInterval,omitempty"`
	RequestTimeout                   *Duration         `json:"requestTimeout,omitempty"`
	ConvergenceTimeout               *Duration         `json:"convergenceTimeout,omitempty"`
	InitTimeout                      *Duration         `json:"initTimeout,omitempty"`
	SyncTimeout                      *Duration         `json:"syncTimeout,omitempty"`
	DBWaitReadyTimeout               *Duration         `json:"dbWaitReadyTimeout,omitempty"`
	FailInterval                     *Duration         `json:"failInterval,omitempty"`
	DeadKeeperRemovalInterval        *Duration         `json:"deadKeeperRemovalInterval,omitempty"`
	ProxyCheckInterval               *Duration         `json:"proxyCheckInterval,omitempty"`
	ProxyTimeout                     *Duration         `json:"proxyTimeout,omitempty"`
	MaxStandbys                      *uint16           `json:"maxStandbys,omitempty"`
	MaxStandbysPerSender             *uint16           `json:"maxStandbysPerSender,omitempty"`
	MaxStandbyLag                    *uint32           `json:"maxStandbyLag,omitempty"`
	SynchronousReplication           *bool             `json:"synchronousReplication,omitempty"`
	MinSynchronousStandbys           *uint16           `json:"minSynchronousStandbys,omitempty"`
	MaxSynchronousStandbys           *uint16           `json:"maxSynchronousStandbys,omitempty"`
	AdditionalWalSenders             *uint16           `json:"additionalWalSenders"`
	AdditionalMasterReplicationSlots []string          `json:"additionalMasterReplicationSlots"`
	UsePgrewind                      *bool             `json:"usePgrewind,omitempty"`
	InitMode                         *InitMode         `json:"initMode,omitempty"`
	MergePgParameters                *bool             `json:"mergePgParameters,omitempty"`
	Role                             *Role             `json:"role,omitempty"`
	NewConfig                        *NewConfig        `json:"newConfig,omitempty"`
	PITRConfig                       *PITRConfig       `json:"pitrConfig,omitempty"`
	ExistingConfig                   *ExistingConfig   `json:"existingConfig,omitempty"`
	StandbyConfig                    *StandbyConfig    `json:"standbyConfig,omitempty"`
	DefaultSUReplAccessMode          *SUReplAccessMode `json:"defaultSUReplAccessMode,omitempty"`
	PGParameters                     map[string]string `json:"pgParameters,omitempty"`
	PGHBA                            []string          `json:"pgHBA"` // nil: the two default lines; empty: none
	AutomaticPgRestart               *bool             `json:"automaticPgRestart"`

	// Extensions: 0.17 drops these fields when it writes the cluster data. See SpecExtensions.

	SyncLogicalSlots         *bool         `json:"syncLogicalSlots,omitempty"`
	SyncLogicalSlotsOnDemand *bool         `json:"syncLogicalSlotsOnDemand,omitempty"`
	FastFailover             *bool         `json:"fastFailover,omitempty"`
	LeaseGrants              *bool         `json:"leaseGrants,omitempty"`
	DirectClients            *bool         `json:"directClients,omitempty"`
	SilenceTimeout           *Duration     `json:"silenceTimeout,omitempty"`
	MinFreeDiskSpace         *uint16       `json:"minFreeDiskSpace,omitempty"`
	MaxBaseBackupRate        *uint32       `json:"maxBaseBackupRate,omitempty"`
	MaxRetainedWal           *uint32       `json:"maxRetainedWal,omitempty"`
	ResyncConfig             *ResyncConfig `json:"resyncConfig,omitempty"`
	PGIdent                  []string      `json:"pgIdent,omitzero"` // nil: the operator's file; empty: no maps

	Keepers map[string]KeeperSettings `json:"keepers,omitempty"` // by UID
}

// Settings is a Spec with its defaults applied. It has the same fields in the same order; those
// that have a default are not pointers. It shares maps and nested objects with its Spec.
type Settings struct {
	SleepInterval                    Duration
	RequestTimeout                   Duration
	ConvergenceTimeout               Duration // 0: no limit
	InitTimeout                      Duration // 0: no limit
	SyncTimeout                      Duration // 0: no limit
	DBWaitReadyTimeout               Duration
	FailInterval                     Duration
	DeadKeeperRemovalInterval        Duration
	ProxyCheckInterval               Duration
	ProxyTimeout                     Duration
	MaxStandbys                      uint16
	MaxStandbysPerSender             uint16
	MaxStandbyLag                    uint32 // bytes
	SynchronousReplication           bool
	MinSynchronousStandbys           uint16
	MaxSynchronousStandbys           uint16
	AdditionalWalSenders             uint16
	AdditionalMasterReplicationSlots []string
	UsePgrewind                      bool
	InitMode                         *InitMode
	MergePgParameters                bool
	Role                             Role
	NewConfig                        *NewConfig
	PITRConfig                       *PITRConfig
	ExistingConfig                   *ExistingConfig
	StandbyConfig                    *StandbyConfig
	DefaultSUReplAccessMode          SUReplAccessMode
	PGParameters                     map[string]string // names in lower case
	PGHBA                            []string
	AutomaticPgRestart               bool
	SyncLogicalSlots                 bool
	SyncLogicalSlotsOnDemand         bool
	FastFailover                     bool
	LeaseGrants                      bool
	DirectClients                    bool
	SilenceTimeout                   Duration // 0: see EffectiveSilenceTimeout
	MinFreeDiskSpace                 uint16   // percent
	MaxBaseBackupRate                uint32   // MiB/s; 0: no limit
	MaxRetainedWal                   uint32   // MiB; 0: no retention slot
	ResyncConfig                     *ResyncConfig
	PGIdent                          []string
	Keepers                          map[string]KeeperSettings
}

// Synchronous reports whether synchronous replication is in effect. A standby cluster ignores
// synchronousReplication.
func (s Settings) Synchronous() bool {
	return s.SynchronousReplication && s.Role == RoleMaster
}

// SUReplAccessMode selects the addresses from which pg_hba.conf admits the superuser and the
// replication user.
type SUReplAccessMode string

// Access modes: from any address, or only from those of the cluster's keepers.
const (
	AccessAll    SUReplAccessMode = "all"
	AccessStrict SUReplAccessMode = "strict"
)

// NewConfig holds the options of initdb.
type NewConfig struct {
	Locale        string `json:"locale,omitempty"`
	Encoding      string `json:"encoding,omitempty"`
	DataChecksums *bool  `json:"dataChecksums,omitempty"`
}

// WantsChecksums reports whether initdb is asked for data checksums, which is the default.
func (c NewConfig) WantsChecksums() bool { return c.DataChecksums == nil || *c.DataChecksums }

// PITRConfig describes how a cluster is restored from a backup.
type PITRConfig struct {
	DataRestoreCommand      string                   `json:"dataRestoreCommand,omitempty"`
	ArchiveRecoverySettings *ArchiveRecoverySettings `json:"archiveRecoverySettings,omitempty"`
	RecoveryTargetSettings  *RecoveryTargetSettings  `json:"recoveryTargetSettings,omitempty"`
}

// ResyncConfig describes how a new or rebuilt standby is restored from the cluster's own backups.
type ResyncConfig struct {
	DataRestoreCommand string `json:"dataRestoreCommand,omitempty"`
	RestoreCommand     string `json:"restoreCommand,omitempty"`
}

// ArchiveRecoverySettings specifies where recovery finds archived WAL.
type ArchiveRecoverySettings struct {
	RestoreCommand string `json:"restoreCommand,omitempty"`
}

// RecoveryTargetSettings specifies the recovery target.
type RecoveryTargetSettings struct {
	RecoveryTarget         string `json:"recoveryTarget,omitempty"`
	RecoveryTargetLsn      string `json:"recoveryTargetLsn,omitempty"`
	RecoveryTargetName     string `json:"recoveryTargetName,omitempty"`
	RecoveryTargetTime     string `json:"recoveryTargetTime,omitempty"`
	RecoveryTargetXid      string `json:"recoveryTargetXid,omitempty"`
	RecoveryTargetTimeline string `json:"recoveryTargetTimeline,omitempty"`
}

// ExistingConfig names the keeper whose data directory the cluster adopts.
type ExistingConfig struct {
	KeeperUID string `json:"keeperUID,omitempty"`
}

// StandbyConfig specifies the upstream of a standby cluster.
type StandbyConfig struct {
	StandbySettings         *StandbySettings         `json:"standbySettings,omitempty"`
	ArchiveRecoverySettings *ArchiveRecoverySettings `json:"archiveRecoverySettings,omitempty"`
}

// StandbySettings configures streaming replication from an external primary.
type StandbySettings struct {
	PrimaryConninfo       string `json:"primaryConninfo,omitempty"`
	PrimarySlotName       string `json:"primarySlotName,omitempty"`
	RecoveryMinApplyDelay string `json:"recoveryMinApplyDelay,omitempty"`
}

// Conninfo returns PrimaryConninfo, or "" if s is nil.
func (s *StandbySettings) Conninfo() string {
	if s == nil {
		return ""
	}
	return s.PrimaryConninfo
}
