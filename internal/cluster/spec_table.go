package cluster

import (
	"math"
	"time"
)

// DefaultMaxStandbyLag is the default of maxStandbyLag, in bytes. It is 0.17's value (whose
// documentation says 1 MiB), because sentinels of both versions must agree on it.
const DefaultMaxStandbyLag = 1024 * 1204

const defaultFailInterval = 20 * time.Second

// The ranges exclude only values that can't work, so that a spec that worked with 0.17 still does:
// a sleepInterval of 1ns overloads the store, and a failInterval of 292 years overflows the clock.
const (
	minInterval = 100 * time.Millisecond
	day         = 24 * time.Hour
	year        = 365 * day

	// maxSenders limits the numbers of standbys and WAL senders. PostgreSQL reserves shared memory
	// for each.
	maxSenders = 10000
)

// specTable describes every field of a Spec, in the order of that struct, each object followed by
// its members. Defaults, range checks, "stolonctl spec --explain", the JSON schema and the table
// in doc/reference/cluster_spec.md derive from it.
//
// To add a field, declare it in Spec and in Settings, and add a row with extension set. A field with effectRestart also
// belongs in RestartSettings.
var specTable = []specRow{
	{
		path:         "sleepInterval",
		defaultValue: Duration{5 * time.Second},
		bounds:       durationRange{min: minInterval, max: day},
		description:  "How often keepers and sentinels report, and the leading sentinel checks the cluster.",
	},
	{
		path:         "requestTimeout",
		defaultValue: Duration{10 * time.Second},
		bounds:       durationRange{min: minInterval, max: day},
		description:  "How long a single SQL request of a keeper may take.",
	},
	{
		path:         "convergenceTimeout",
		defaultValue: Duration{30 * time.Second},
		bounds:       durationRange{min: minInterval, max: year, zeroDisables: true},
		description: "How long a keeper may make no progress with a change before it counts as failed. " +
			"0 means no limit.",
	},
	{
		path:         "initTimeout",
		defaultValue: Duration{5 * time.Minute},
		bounds:       durationRange{min: minInterval, max: year, zeroDisables: true},
		description:  "How long the creation of the first master may make no progress. 0 means no limit.",
	},
	{
		path:         "syncTimeout",
		defaultValue: Duration{},
		bounds:       durationRange{min: minInterval, max: year, zeroDisables: true},
		description: "How long a standby's first base backup, or the recovery of a restored backup, may make no " +
			"progress. 0 means no limit.",
	},
	{
		path:         "dbWaitReadyTimeout",
		defaultValue: Duration{time.Minute},
		bounds:       durationRange{min: minInterval, max: year},
		description:  "How long PostgreSQL may neither accept connections nor advance its recovery after its start.",
	},
	{
		path:         "failInterval",
		defaultValue: Duration{defaultFailInterval},
		bounds:       durationRange{min: minInterval, max: year},
		description: "How long a keeper may be silent before it counts as failed. Its master is then replaced, " +
			"unless that still serves clients. A value below twice sleepInterval plus the sentinels' --store-timeout " +
			"counts as that sum. While the store is slow, the sentinel waits longer.",
	},
	{
		path:         "deadKeeperRemovalInterval",
		defaultValue: Duration{48 * time.Hour},
		bounds:       durationRange{min: minInterval, max: 100 * year},
		description:  "After how long a failed keeper without an instance is removed from the cluster.",
	},
	{
		path:         "proxyCheckInterval",
		defaultValue: Duration{5 * time.Second},
		bounds:       durationRange{min: minInterval, max: day},
		description:  "How often proxies check the store.",
	},
	{
		path:         "proxyTimeout",
		defaultValue: Duration{15 * time.Second},
		bounds:       durationRange{min: minInterval, max: day},
		description: "A proxy that has not renewed its lease for this long disconnects all its clients. If a " +
			"proxy doesn't answer in a failover, the sentinel may wait this long before it promotes a standby.",
	},
	{
		path:         "maxStandbys",
		defaultValue: uint16(20),
		bounds:       integerRange{min: 1, max: maxSenders},
		effect:       effectRestart,
		description: "How many replication slots the master may have, for standbys and " +
			"additionalMasterReplicationSlots. It determines max_replication_slots and max_wal_senders.",
	},
	{
		path:         "maxStandbysPerSender",
		defaultValue: uint16(3),
		bounds:       integerRange{min: 1, max: maxSenders},
		description:  "How many standbys the master may have. Further keepers get no standby, and so have no data.",
	},
	{
		path:         "maxStandbyLag",
		defaultValue: uint32(DefaultMaxStandbyLag),
		bounds:       integerRange{max: math.MaxUint32},
		description:  "How many bytes a standby may lag and still be elected, without synchronous replication.",
	},
	{
		path:         "synchronousReplication",
		defaultValue: false,
		page:         "operations/syncrepl.md",
		description: "Whether commits wait for a standby, so that no failover loses an acknowledged commit. If a new " +
			"cluster's spec omits it, true is stored, and the sentinel chooses minSynchronousStandbys unless that is given. " +
			"If you write true yourself, that minimum defaults to 1, so writes wait while there is no standby.",
	},
	{
		path:         "minSynchronousStandbys",
		defaultValue: uint16(1),
		bounds:       integerRange{max: maxSenders},
		description: "The smallest number of standbys for which commits wait. With 0, writes continue without a " +
			"standby, and commits are lost if the master is then lost. If a new cluster's spec omits this and " +
			"synchronousReplication, the sentinel sets it to 0 or 1 until you do.",
	},
	{
		path:         "maxSynchronousStandbys",
		defaultValue: uint16(1),
		bounds:       integerRange{min: 1, max: math.MaxUint16},
		description:  "The largest number of standbys for which commits wait.",
	},
	{
		path:         "additionalWalSenders",
		defaultValue: uint16(5),
		bounds:       integerRange{max: maxSenders},
		effect:       effectRestart,
		description: "How many replication connections are added for other purposes than standbys, such as " +
			"backups. None is reserved, so clients that open more than these can keep a standby from connecting.",
	},
	{
		path: "additionalMasterReplicationSlots",
		description: "Physical replication slots on every master, for clients outside the cluster. Their names get " +
			"the prefix stolon_.",
	},
	{
		path:         "usePgrewind",
		defaultValue: false,
		effect:       effectRestart,
		page:         "operations/troubleshooting.md#rejoining",
		description: "Whether diverged data of an old master is repaired with pg_rewind instead of being replaced " +
			"by a base backup, which needs space for a second copy. It also forces wal_log_hints on.",
	},
	{
		path:   "initMode",
		enum:   []string{string(InitNew), string(InitExisting), string(InitPITR)},
		effect: effectImmutable,
		page:   "getting-started/initialization.md",
		description: "How the first master is created: new for an empty database, existing for the data of a " +
			"keeper, pitr for a backup.",
	},
	{
		path:         "mergePgParameters",
		defaultValue: true,
		effect:       effectInitOnly,
		description: "Whether the parameters in the first master's existing configuration are added to " +
			"pgParameters.",
	},
	{
		path:         "role",
		defaultValue: RoleMaster,
		enum:         []string{string(RoleMaster), string(RoleStandby)},
		page:         "operations/sites.md#standby-clusters",
		description: "Whether the cluster has its own primary (master) or follows an external one (standby). " +
			"stolonctl promote turns a standby cluster into a primary one. Only stolonctl demote does the reverse.",
	},
	{
		path:        "newConfig",
		effect:      effectInitOnly,
		description: "Options for initdb, for initMode new.",
	},
	{
		path:        "newConfig.locale",
		effect:      effectInitOnly,
		description: "The locale of the databases.",
	},
	{
		path:        "newConfig.encoding",
		effect:      effectInitOnly,
		description: "The encoding of the databases.",
	},
	{
		path:         "newConfig.dataChecksums",
		defaultValue: true,
		effect:       effectInitOnly,
		description: "Whether data pages have checksums, so that corruption is noticed. From PostgreSQL 18 on they " +
			"always have.",
	},
	{
		path:        "pitrConfig",
		effect:      effectInitOnly,
		page:        "operations/pitr.md",
		description: "How a backup is restored, for initMode pitr.",
	},
	{
		path:        "pitrConfig.dataRestoreCommand",
		effect:      effectInitOnly,
		description: "The shell command that restores the data directory. %d stands for its path.",
	},
	{
		path:        "pitrConfig.archiveRecoverySettings",
		effect:      effectInitOnly,
		description: "Where recovery finds archived WAL.",
	},
	{
		path:        "pitrConfig.archiveRecoverySettings.restoreCommand",
		effect:      effectInitOnly,
		description: "PostgreSQL's restore_command.",
	},
	{
		path:        "pitrConfig.recoveryTargetSettings",
		effect:      effectInitOnly,
		description: "Where recovery ends. By default it ends at the end of the archive.",
	},
	{
		path:   "pitrConfig.recoveryTargetSettings.recoveryTarget",
		effect: effectInitOnly,
		description: "PostgreSQL's recovery_target: with immediate, recovery ends as soon as the data is " +
			"consistent.",
	},
	{
		path:        "pitrConfig.recoveryTargetSettings.recoveryTargetLsn",
		effect:      effectInitOnly,
		description: "PostgreSQL's recovery_target_lsn.",
	},
	{
		path:        "pitrConfig.recoveryTargetSettings.recoveryTargetName",
		effect:      effectInitOnly,
		description: "PostgreSQL's recovery_target_name.",
	},
	{
		path:        "pitrConfig.recoveryTargetSettings.recoveryTargetTime",
		effect:      effectInitOnly,
		description: "PostgreSQL's recovery_target_time.",
	},
	{
		path:        "pitrConfig.recoveryTargetSettings.recoveryTargetXid",
		effect:      effectInitOnly,
		description: "PostgreSQL's recovery_target_xid.",
	},
	{
		path:        "pitrConfig.recoveryTargetSettings.recoveryTargetTimeline",
		effect:      effectInitOnly,
		description: "PostgreSQL's recovery_target_timeline.",
	},
	{
		path:        "existingConfig",
		effect:      effectInitOnly,
		description: "Which existing data the cluster uses, for initMode existing.",
	},
	{
		path:        "existingConfig.keeperUID",
		effect:      effectInitOnly,
		description: "The keeper that has the data.",
	},
	{
		path:        "standbyConfig",
		description: "What a standby cluster follows, for role standby.",
	},
	{
		path:        "standbyConfig.standbySettings",
		description: "The streaming connection. Without it, the cluster uses only the archive.",
	},
	{
		path:        "standbyConfig.standbySettings.primaryConninfo",
		description: "PostgreSQL's primary_conninfo: the connection to the external primary.",
	},
	{
		path:        "standbyConfig.standbySettings.primarySlotName",
		description: "The replication slot on the external primary.",
	},
	{
		path:        "standbyConfig.standbySettings.recoveryMinApplyDelay",
		description: "PostgreSQL's recovery_min_apply_delay: by how much the cluster delays the replay on purpose.",
	},
	{
		path:        "standbyConfig.archiveRecoverySettings",
		description: "Where the standby cluster finds archived WAL.",
	},
	{
		path:        "standbyConfig.archiveRecoverySettings.restoreCommand",
		description: "PostgreSQL's restore_command.",
	},
	{
		path:         "defaultSUReplAccessMode",
		defaultValue: AccessAll,
		enum:         []string{string(AccessAll), string(AccessStrict)},
		description: "From which addresses pg_hba.conf accepts stolon's own roles: from all, or only from those of " +
			"the cluster (strict).",
	},
	{
		path:   "pgParameters",
		effect: effectPerParameter,
		page:   "reference/cluster_spec.md#postgresql-parameters",
		description: "PostgreSQL's parameters, the same for all instances. Numbers need no quotes. In a patch, null " +
			"removes a parameter.",
	},
	{
		path: "pgHBA",
		page: "reference/cluster_spec.md#pg_hba-entries",
		description: "The lines of pg_hba.conf after those of stolon's own roles; if unset, every user can log in " +
			"with a password.",
	},
	{
		path:         "automaticPgRestart",
		defaultValue: false,
		description: "Whether keepers restart PostgreSQL when a changed parameter requires it: one after the " +
			"other, the standbys first.",
	},
	{
		path:         "syncLogicalSlots",
		defaultValue: false,
		extension:    true,
		description: "Whether the standbys keep copies of the logical replication slots, so that those survive a " +
			"change of master. It has no effect before PostgreSQL 17. A new cluster gets true.",
	},
	{
		path:         "syncLogicalSlotsOnDemand",
		defaultValue: false,
		extension:    true,
		description: "Whether syncLogicalSlots, and with it hot_standby_feedback, takes effect only while the master " +
			"has a logical slot, and so never in a standby cluster. A new cluster gets true, unless it sets " +
			"syncLogicalSlots.",
	},
	{
		path:         "fastFailover",
		defaultValue: true,
		extension:    true,
		page:         "operations/failover.md",
		description:  "Whether a master that has crashed, hangs or is unreachable is replaced before failInterval.",
	},
	{
		path:         "leaseGrants",
		defaultValue: true,
		extension:    true,
		page:         "operations/proxy.md#while-the-store-is-down",
		description: "Whether the keepers together may renew a proxy's lease, so that clients are served while " +
			"the store is unreachable.",
	},
	{
		path:         "directClients",
		defaultValue: false,
		extension:    true,
		page:         "operations/proxy.md#clients-that-bypass-the-proxies",
		description: "Whether a replaced master is also kept from answering clients that bypass the proxies. It needs " +
			"synchronousReplication. Reads then wait whenever commits have waited for 2 s, except those of superusers, " +
			"and the failover of a killed master takes up to 2.5 s longer.",
	},
	{
		path:         "silenceTimeout",
		defaultValue: Duration{},
		bounds:       durationRange{min: time.Second, max: year, zeroDisables: true},
		extension:    true,
		page:         "operations/failover.md",
		description: "How long a master may answer neither its standbys nor the store before it is replaced. It also " +
			"limits how long a locked catalog can delay the replacement of a synchronous standby before maintenance " +
			"commands are terminated. 0 means 3s with synchronousReplication and 8s without, or failInterval if that " +
			"is above 20s. To tolerate pauses of a machine, exceed the longest by 1s plus two network round trips. " +
			"failInterval applies as well, so raise both.",
	},
	{
		path:         "minFreeDiskSpace",
		defaultValue: uint16(5),
		bounds:       integerRange{max: 90},
		extension:    true,
		page:         "operations/runbook.md#disks-that-fail-or-fill-up",
		description:  "The percentage of a keeper's disk that must be free. With less, the disk counts as full.",
	},
	{
		path:         "maxBaseBackupRate",
		defaultValue: uint32(0),
		bounds:       integerRange{max: 1024},
		extension:    true,
		page:         "operations/pitr.md",
		description: "The maximum rate of each base backup that begins from now on, in MiB/s; 0 for no limit. " +
			"It doesn't apply while commits wait for that standby.",
	},
	{
		path:         "maxRetainedWal",
		defaultValue: uint32(0),
		bounds:       integerRange{max: math.MaxUint32},
		extension:    true,
		page:         "operations/slots.md#wal-for-a-change-of-master",
		description: "How much WAL each instance may retain, in MiB, so that absent keepers and the clients of " +
			"additionalMasterReplicationSlots can continue after a change of master. 0 turns that off.",
	},
	{
		path:        "resyncConfig",
		extension:   true,
		page:        "operations/pitr.md",
		description: "How a new or rebuilt standby is restored from your backups, instead of taking a base backup.",
	},
	{
		path:        "resyncConfig.dataRestoreCommand",
		description: "The shell command that restores the latest backup into the directory %d, which may have old data.",
	},
	{
		path:        "resyncConfig.restoreCommand",
		description: "PostgreSQL's restore_command, which applies until the restored standby streams.",
	},
	{
		path:        "pgIdent",
		extension:   true,
		page:        "reference/cluster_spec.md#user-name-maps",
		description: "The lines of pg_ident.conf; if unset, that file is the operator's.",
	},
	{
		path:        "keepers",
		extension:   true,
		page:        "reference/cluster_spec.md#settings-for-one-keeper",
		description: "Settings for single keepers, by their uids. They replace the keepers' flags.",
	},
	{path: "keepers.UID.canBeMaster", description: "Whether the keeper's instance may become the master."},
	{path: "keepers.UID.canBeSynchronousReplica", description: "Whether commits may wait for the keeper's standby."},
	{
		path:        "keepers.UID.servesReplicaPort",
		description: "Whether the proxies' read-only port leads to the keeper's standby; if unset, it does.",
	},
	{
		path:        "keepers.UID.priority",
		bounds:      integerRange{max: MaxPriority},
		description: "The keeper's preference as the master; 0 means never.",
	},
	{
		path:        "keepers.UID.pgParameters",
		effect:      effectPerParameter,
		description: "The keeper's own values of parameters that may differ between instances.",
	},
}
