package event

// Events of the keeper that the leading sentinel adds to the history.
const (
	PostgresStarted       Code = "postgres-started"
	PostgresStartedAgain  Code = "postgres-started-again"
	PostgresRestarted     Code = "postgres-restarted"
	FetchedWAL            Code = "fetched-wal"
	ArchiveAbandoned      Code = "archive-abandoned"
	StandbyKeptData       Code = "standby-kept-data"
	StandbyRewound        Code = "standby-rewound"
	StandbyRestored       Code = "standby-restored"
	StandbyFromBaseBackup Code = "standby-copied"
)

// Problems that the keeper publishes.
const (
	StepFails        Code = "step-fails"
	NoLogin          Code = "no-login"
	NoSocket         Code = "no-socket"
	NoReplication    Code = "no-replication"
	NoWALSender      Code = "no-wal-sender"
	AwaitsSnapshot   Code = "awaits-snapshot"
	KeeperLostMaster Code = "keeper-lost-master"
	BadCertificates  Code = "bad-certificates"
	RefusedSetting   Code = "refused-setting"
)

// Log lines of the keeper. All but StepFailed have the text of 0.17, because scripts and alerts match it.
const (
	KeeperNotRegistered  Code = "keeper-not-registered"
	NoDB                 Code = "no-db"
	BootUIDDiffers       Code = "boot-uid-differs"
	DBUIDDiffers         Code = "db-uid-differs"
	MasterRoleRequested  Code = "master-role-requested"
	StandbyRoleRequested Code = "standby-role-requested"
	AlreadyMaster        Code = "already-master"
	AlreadyStandby       Code = "already-standby"
	ParametersUnchanged  Code = "parameters-unchanged"
	HBAUnchanged         Code = "hba-unchanged"
	InitFailed           Code = "init-failed"
	RestoreFailed        Code = "restore-failed"
	ResyncFailed         Code = "resync-failed"
	StartFailed          Code = "start-failed"
	StopFailed           Code = "stop-failed"
	PromoteFailed        Code = "promote-failed"
	ReloadFailed         Code = "reload-failed"
	StepFailed           Code = "step-failed"
)

// Reasons why the keeper waits.
const (
	ProcessNotRecorded      Code = "process-not-recorded"
	MasterSwitchoverPending Code = "handover-pending"
	PostmasterNotReaped     Code = "postmaster-not-reaped"
	NotAcceptingConnections Code = "not-accepting-connections"
	SyncStandbysBehind      Code = "sync-standbys-behind"
	RestartQueued           Code = "restart-queued"
	RecoveringLocally       Code = "recovering-locally"
	FollowedTimelineBehind  Code = "followed-timeline-behind"
	FollowedTimelineUnknown Code = "followed-timeline-unknown"
	KeeperStopping          Code = "keeper-stopping"
	StartPaused             Code = "start-paused"
	StopPaused              Code = "stop-paused"
	StepPaused              Code = "step-paused"
)

// Reasons why the keeper stops PostgreSQL.
const (
	ProcessReplaced         Code = "process-replaced"
	MasterReplaced          Code = "master-replaced"
	OtherClustersData       Code = "other-clusters-data"
	OtherDBsData            Code = "other-dbs-data"
	UnknownInitMode         Code = "unknown-init-mode"
	ResyncPending           Code = "resync-pending"
	MasterSwitchoverAborted Code = "handover-aborted"
	FormerMasterSlots       Code = "former-master-slots"
	TimelinesMayCollide     Code = "timelines-may-collide"
)

// Reasons why the keeper starts or reconfigures PostgreSQL.
const (
	NewDB                Code = "new-db"
	ExistingData         Code = "existing-data"
	FromBackup           Code = "from-backup"
	ResyncFromFollowed   Code = "copy-of-followed"
	EndOfWALUnknown      Code = "end-of-wal-unknown"
	TimelineUnknown      Code = "timeline-unknown"
	IsMaster             Code = "is-master"
	IsNotMaster          Code = "is-not-master"
	Elected              Code = "elected"
	ElectedAndDown       Code = "elected-and-down"
	BeforePromotion      Code = "before-promotion"
	FetchesWAL           Code = "fetches-wal"
	ConfigUnknown        Code = "config-unknown"
	ConfigDiffers        Code = "config-differs"
	ParametersPending    Code = "parameters-pending"
	ListenAddressChanged Code = "listen-address-changed"
	LoginsBroken         Code = "logins-broken"
	OperatorRestart      Code = "operator-restart"
	OperatorReload       Code = "operator-reload"
	CreatedTimeline      Code = "created-timeline"
	SwitchoverTo         Code = "switchover-to"
)

// Reasons why the keeper refuses to apply the cluster data. They need an operator, or a new base backup.
const (
	DuplicateUID             Code = "duplicate-uid"
	StoreOlder               Code = "store-older"
	PrimaryNewer             Code = "primary-newer"
	DataMissing              Code = "data-missing"
	DataBehind               Code = "data-behind"
	ReplayEndsEarly          Code = "replay-ends-early"
	DataAhead                Code = "data-ahead"
	DataSwapped              Code = "data-swapped"
	StoreSwapped             Code = "store-swapped"
	InitOverForeignData      Code = "init-over-foreign-data"
	ResyncOverForeignData    Code = "resync-over-foreign-data"
	NoExistingData           Code = "no-existing-data"
	NoSpaceForBaseBackup     Code = "no-space-for-base-backup"
	NoPITRConfig             Code = "no-pitr-config"
	InitModeTooNew           Code = "init-mode-too-new"
	NoResyncSource           Code = "nothing-to-copy"
	NothingToFollow          Code = "nothing-to-follow"
	WasMaster                Code = "was-master"
	RestartNeedsSyncStandbys Code = "restart-needs-sync-standbys"
	RequestNeedsSyncStandbys Code = "request-needs-sync-standbys"
	TimelineAmbiguous        Code = "timeline-ambiguous"
)

var keeperEvents = []Definition{
	{Code: PostgresStarted, Class: ClassHistory, Severity: Info, Text: "PostgreSQL started by a new keeper process"},
	{Code: PostgresStartedAgain, Class: ClassHistory, Severity: Warning, Text: "PostgreSQL started again"},
	{Code: PostgresRestarted, Class: ClassHistory, Severity: Info, Text: "PostgreSQL restarted"},
	{Code: FetchedWAL, Class: ClassHistory, Severity: Info, Text: "fetched WAL before its promotion"},
	{Code: ArchiveAbandoned, Class: ClassHistory, Severity: Warning, Text: "continued without the archive"},
	{Code: StandbyKeptData, Class: ClassHistory, Severity: Info, Text: "became a standby with its existing data"},
	{Code: StandbyRewound, Class: ClassHistory, Severity: Info, Text: "became a standby after pg_rewind"},
	{Code: StandbyRestored, Class: ClassHistory, Severity: Info, Text: "became a standby from a restored backup"},
	{Code: StandbyFromBaseBackup, Class: ClassHistory, Severity: Info, Text: "became a standby from a base backup"},

	{
		Code: StepFails, Class: ClassProblem, Severity: Error,
		Text: "PostgreSQL can't be initialized, restored, resynchronized or started",
	},
	{
		Code: NoSocket, Class: ClassProblem, Severity: Error,
		Text:   "the socket files of PostgreSQL have been removed, so the keeper can't open new connections",
		Remedy: []Action{{Do: "restart the keeper, which restarts PostgreSQL"}},
	},
	{
		Code: NoLogin, Class: ClassProblem, Severity: Error,
		Text: "the keeper can't log in to PostgreSQL as superuser",
		Remedy: []Action{
			{Do: "if the role's password was changed, write the new one into the keepers' password files " +
				"(--pg-su-passwordfile), and set it in PostgreSQL (ALTER ROLE)"},
			{Do: "otherwise, allow the role to log in again"},
		},
	},
	{
		Code: NoReplication, Class: ClassProblem, Severity: Error,
		Text: "the master refuses new connections of the replication role",
		Remedy: []Action{
			{Do: "if the role's password was changed, write the new one into the keepers' password files " +
				"(--pg-repl-passwordfile), and set it in PostgreSQL (ALTER ROLE)"},
			{Do: "otherwise, allow the role to log in again"},
		},
	},
	{
		Code: NoWALSender, Class: ClassProblem, Severity: Warning,
		Text: "all WAL senders are in use, so no further standby or backup can connect",
		Remedy: []Action{
			{Do: "end the replication connections that you don't need (see pg_stat_replication)"},
			{Do: "otherwise, raise additionalWalSenders, which needs a restart"},
		},
	},
	{
		Code: AwaitsSnapshot, Class: ClassProblem, Severity: Warning,
		Text:   "the standby awaits a snapshot of the running transactions: it accepts no connections, but can be promoted",
		Remedy: []Action{{Do: "if there is a master, end its transactions that have more than 64 subtransactions"}},
	},
	{
		Code: KeeperLostMaster, Class: ClassProblem, Severity: Warning,
		Text: "a keeper has not reached the master's PostgreSQL for half of failInterval",
		Remedy: []Action{
			{Do: "if the master is running, check the network and the firewalls between the two keepers"},
		},
	},
	{Code: BadCertificates, Class: ClassProblem, Severity: Error, Text: "renewed certificates can't be used"},
	{
		Code: RefusedSetting, Class: ClassProblem, Severity: Error,
		Text: "PostgreSQL rejects a part of pgParameters or pgHBA",
	},

	{
		Code: KeeperNotRegistered, Class: ClassLog, Severity: Info,
		Text: "our keeper data is not available, waiting for it to appear",
	},
	{Code: NoDB, Class: ClassLog, Severity: Info, Text: "no db assigned"},
	{
		Code: BootUIDDiffers, Class: ClassLog, Severity: Info,
		Text:   "our db boot UID is different than the cluster data one, waiting for it to be updated",
		Params: []string{"bootUUID"},
	},
	{
		Code: DBUIDDiffers, Class: ClassLog, Severity: Info,
		Text:   "current db UID different than cluster data db UID",
		Params: []string{"cdDB"},
	},
	{Code: MasterRoleRequested, Class: ClassLog, Severity: Info, Text: "our db requested role is master"},
	{
		Code: StandbyRoleRequested, Class: ClassLog, Severity: Info,
		Text:   "our db requested role is standby",
		Params: []string{"followedDB"},
	},
	{Code: AlreadyMaster, Class: ClassLog, Severity: Info, Text: "already master"},
	{Code: AlreadyStandby, Class: ClassLog, Severity: Info, Text: "already standby"},
	{Code: ParametersUnchanged, Class: ClassLog, Severity: Info, Text: "postgres parameters not changed"},
	{Code: HBAUnchanged, Class: ClassLog, Severity: Info, Text: "postgres hba entries not changed"},
	{Code: InitFailed, Class: ClassLog, Severity: Error, Text: "failed to initialize postgres database cluster"},
	{Code: RestoreFailed, Class: ClassLog, Severity: Error, Text: "failed to restore postgres database cluster"},
	{Code: ResyncFailed, Class: ClassLog, Severity: Error, Text: "failed to resync from followed instance"},
	{Code: StartFailed, Class: ClassLog, Severity: Error, Text: "failed to start postgres"},
	{Code: StopFailed, Class: ClassLog, Severity: Error, Text: "failed to stop pg instance"},
	{Code: PromoteFailed, Class: ClassLog, Severity: Error, Text: "failed to promote instance"},
	{Code: ReloadFailed, Class: ClassLog, Severity: Error, Text: "failed to reload postgres instance"},
	{Code: StepFailed, Class: ClassLog, Severity: Error, Text: "step failed, retrying"},

	{
		Code: ProcessNotRecorded, Class: ClassReason, Severity: Info,
		Text: "waiting for the leading sentinel to record this keeper process",
	},
	{
		Code: MasterSwitchoverPending, Class: ClassReason, Severity: Info,
		Text: "a switchover of this master is in progress",
	},
	{
		Code: PostmasterNotReaped, Class: ClassReason, Severity: Info,
		Text: "waiting for the parent process to reap the postmaster",
	},
	{
		Code: NotAcceptingConnections, Class: ClassReason, Severity: Info,
		Text: "waiting for the instance to accept connections",
	},
	{
		Code: SyncStandbysBehind, Class: ClassReason, Severity: Info,
		Text: "rejecting users until the synchronous standbys have caught up",
	},
	{
		Code: RestartQueued, Class: ClassReason, Severity: Info,
		Text: "changed parameters need a restart, another standby restarts first",
	},
	{
		Code: RecoveringLocally, Class: ClassReason, Severity: Info,
		Text: "waiting for local recovery to finish, to determine the timeline",
	},
	{
		Code: FollowedTimelineBehind, Class: ClassReason, Severity: Info,
		Text:   "waiting for the followed db's timeline: db {followed} is on timeline {theirs}, this db on {ours}",
		Params: []string{"followed", "theirs", "ours"},
	},
	{
		Code: FollowedTimelineUnknown, Class: ClassReason, Severity: Info,
		Text:   "waiting for the followed db's timeline: db {followed} may have been on another timeline {timeline}",
		Params: []string{"followed", "timeline"},
	},
	{
		Code: KeeperStopping, Class: ClassReason, Severity: Info,
		Text: "the keeper is stopping, so PostgreSQL is not started",
	},
	{
		Code: StartPaused, Class: ClassReason, Severity: Info,
		Text: "the cluster is paused; PostgreSQL is down, and would be started otherwise",
	},
	{
		Code: StopPaused, Class: ClassReason, Severity: Info,
		Text:   "the cluster is paused; PostgreSQL would be stopped otherwise: {reason}",
		Params: []string{"reason"},
	},
	{
		Code: StepPaused, Class: ClassReason, Severity: Info,
		Text:   "the cluster is paused; this would be done otherwise: {reason}",
		Params: []string{"reason"},
	},

	{
		Code: ProcessReplaced, Class: ClassReason, Severity: Info,
		Text: "another keeper process with our uid has taken over",
	},
	{
		Code: MasterReplaced, Class: ClassReason, Severity: Info,
		Text: "it runs as a primary and the cluster has another master",
	},
	{Code: OtherClustersData, Class: ClassReason, Severity: Info, Text: "its data belongs to another cluster"},
	{Code: OtherDBsData, Class: ClassReason, Severity: Info, Text: "it belongs to another db"},
	{Code: UnknownInitMode, Class: ClassReason, Severity: Info, Text: "init mode not supported"},
	{
		Code: ResyncPending, Class: ClassReason, Severity: Info,
		Text:   "it must be resynchronized as db {newDB}",
		Params: []string{"newDB"},
	},
	{
		Code: MasterSwitchoverAborted, Class: ClassReason, Severity: Info,
		Text: "the switchover was aborted during the shutdown; it is started again",
	},
	{
		Code: FormerMasterSlots, Class: ClassReason, Severity: Info,
		Text: "the replication slots from its time as master must be dropped",
	},
	{
		Code: TimelinesMayCollide, Class: ClassReason, Severity: Info,
		Text: "db {previous}, which it has followed, may create a timeline with the same ID as db {next}, which " +
			"it must follow now",
		Params: []string{"previous", "next"},
	},

	{
		Code: NewDB, Class: ClassReason, Severity: Info,
		Text:   "db {newDB} must be initialized",
		Params: []string{"newDB"},
	},
	{
		Code: ExistingData, Class: ClassReason, Severity: Info,
		Text:   "db {newDB} must adopt the existing data",
		Params: []string{"newDB"},
	},
	{
		Code: FromBackup, Class: ClassReason, Severity: Info,
		Text:   "db {newDB} must be restored from a backup",
		Params: []string{"newDB"},
	},
	{
		Code: ResyncFromFollowed, Class: ClassReason, Severity: Info,
		Text:   "db {newDB} must be resynchronized from db {followed}",
		Params: []string{"newDB", "followed"},
	},
	{
		Code: EndOfWALUnknown, Class: ClassReason, Severity: Info,
		Text:   "to determine where the local WAL ends before the data becomes db {newDB}",
		Params: []string{"newDB"},
	},
	{
		Code: TimelineUnknown, Class: ClassReason, Severity: Info,
		Text:   "to determine its timeline before it follows db {followed}",
		Params: []string{"followed"},
	},
	{Code: IsMaster, Class: ClassReason, Severity: Info, Text: "master"},
	{
		Code: IsNotMaster, Class: ClassReason, Severity: Info,
		Text:   "{mode}",
		Params: []string{"mode"},
	},
	{Code: Elected, Class: ClassReason, Severity: Info, Text: "elected master"},
	{Code: ElectedAndDown, Class: ClassReason, Severity: Info, Text: "elected master, to be promoted"},
	{Code: BeforePromotion, Class: ClassReason, Severity: Info, Text: "before promotion"},
	{
		Code: FetchesWAL, Class: ClassReason, Severity: Info,
		Text:   "to fetch WAL from db {peer} before the promotion",
		Params: []string{"peer"},
	},
	{Code: ConfigUnknown, Class: ClassReason, Severity: Info, Text: "the active configuration is unknown"},
	{
		Code: ConfigDiffers, Class: ClassReason, Severity: Info,
		Text:   "{settings}",
		Params: []string{"settings"},
	},
	{Code: ParametersPending, Class: ClassReason, Severity: Info, Text: "changed parameters need a restart"},
	{
		Code: ListenAddressChanged, Class: ClassReason, Severity: Info,
		Text:   "it still listens on {address} port {port}, but the keeper's settings have changed",
		Params: []string{"address", "port"},
	},
	{Code: LoginsBroken, Class: ClassReason, Severity: Info, Text: "every login failed with an error of the server"},
	{Code: OperatorRestart, Class: ClassReason, Severity: Info, Text: "an operator requested a restart"},
	{Code: OperatorReload, Class: ClassReason, Severity: Info, Text: "an operator requested a reload"},
	{
		Code: CreatedTimeline, Class: ClassReason, Severity: Info,
		Text:   "timeline {timeline} was created by this db",
		Params: []string{"timeline"},
	},
	{
		Code: SwitchoverTo, Class: ClassReason, Severity: Info,
		Text:   "switchover to db {target}",
		Params: []string{"target"},
	},

	{
		Code: DuplicateUID, Class: ClassReason, Severity: Error,
		Text: "another keeper process runs with our uid: every keeper needs its own; or the store was restored " +
			"from an older state",
	},
	{
		Code: StoreOlder, Class: ClassReason, Severity: Error,
		Text: "the store holds generation {stored} of db {ownDB}, but generation {applied} is already applied: " +
			"was the store restored from a backup?",
		Params: []string{"stored", "ownDB", "applied"},
		Remedy: []Action{{Do: "restore the newest cluster data", Command: "stolonctl clusterdata write"}},
	},
	{
		Code: PrimaryNewer, Class: ClassReason, Severity: Error,
		Text: "the local primary, on timeline {timeline}, is newer than the master that the store names (db " +
			"{master}, timeline {masterTimeline}): was the store restored or swapped? It is left running, but " +
			"no client is forwarded to it",
		Params: []string{"timeline", "master", "masterTimeline", "keeper"},
		Remedy: []Action{
			{Do: "restore the newest cluster data", Command: "stolonctl clusterdata write"},
			{Do: "create a cluster from the data of this keeper", Command: adoptCommand, LastResort: true},
		},
	},
	{
		Code: DataMissing, Class: ClassReason, Severity: Error,
		Text:   "the data directory of db {ownDB} is missing or incomplete",
		Params: []string{"ownDB", "keeper"},
		Remedy: []Action{
			{Do: "mount its disk"},
			{
				Do:      "replace its data with a new base backup, once another db is master",
				Command: "stolonctl reinit {keeper}", LastResort: true,
			},
		},
	},
	{
		Code: DataBehind, Class: ClassReason, Severity: Error,
		Text:   "the data of db {ownDB} ends before what it had reported: its disk was swapped or restored",
		Params: []string{"ownDB", "keeper"},
		Remedy: []Action{
			{Do: "mount the right disk"},
			{
				Do:      "replace its data with a new base backup, once another db is master",
				Command: "stolonctl reinit {keeper}", LastResort: true,
			},
		},
	},
	{
		Code: ReplayEndsEarly, Class: ClassReason, Severity: Error,
		Text: "a promotion would lose commits: replay ends at {replayed} on timeline {replayedTimeline}, " +
			"but the data had WAL up to {position} on timeline {timeline}",
		Params: []string{"replayed", "replayedTimeline", "position", "timeline", "keeper"},
		Remedy: []Action{
			{Do: "copy the missing or damaged segment into pg_wal from another keeper or the archive, and restart the keeper"},
			{
				Do:      "move the later segments out of pg_wal, and continue without their commits",
				Command: adoptCommand, LastResort: true,
			},
		},
	},
	{
		Code: DataAhead, Class: ClassReason, Severity: Error,
		Text: "the local data (timeline {timeline}, at least {position}) is ahead of db {followed}, whose base " +
			"backup would replace it: was the store restored or swapped?",
		Params: []string{"timeline", "position", "followed", "dataDir"},
		Remedy: []Action{{Do: "to continue anyway, move {dataDir}/postgres away"}},
	},
	{
		Code: DataSwapped, Class: ClassReason, Severity: Error,
		Text: `the data directory belongs to db "{found}", not to the assigned db {assigned}: it was lost or ` +
			"swapped, or the store was restored",
		Params: []string{"found", "assigned", "keeper"},
		Remedy: []Action{
			{Do: "restore the newest cluster data", Command: "stolonctl clusterdata write"},
			{
				Do:      "give this keeper a new base backup, once another db is master",
				Command: "stolonctl removekeeper {keeper}", LastResort: true,
			},
		},
	},
	{
		Code: StoreSwapped, Class: ClassReason, Severity: Error,
		Text: `the data directory belongs to db "{found}" of {owner}, not to the assigned db {assigned}, and ` +
			"the store holds cluster {cluster}: was the store swapped?",
		Params: []string{"found", "assigned", "owner", "cluster", "keeper"},
		Remedy: []Action{
			{Do: "restore the cluster data that belongs to this data", Command: "stolonctl clusterdata write"},
			{Do: "create a cluster from the data of this keeper", Command: adoptCommand, LastResort: true},
		},
	},
	{
		Code: InitOverForeignData, Class: ClassReason, Severity: Error,
		Text: "the local data belongs to {owner}, not to the new cluster {cluster}: was the store wiped or " +
			"swapped? The data is left untouched",
		Params: []string{"owner", "cluster", "keeper", "dataDir"},
		Remedy: []Action{
			{Do: "restore the cluster data that belongs to this data", Command: "stolonctl clusterdata write"},
			{Do: "create a cluster from the data of this keeper", Command: adoptCommand, LastResort: true},
			{
				Do:      "start with an empty database, move {dataDir}/postgres away or run",
				Command: "stolonctl init", LastResort: true,
			},
		},
	},
	{
		Code: ResyncOverForeignData, Class: ClassReason, Severity: Error,
		Text: "the local data belongs to {owner}, not to cluster {cluster}, whose db {followed} would replace " +
			"it: was the store swapped? The data is left untouched",
		Params: []string{"owner", "cluster", "followed", "dataDir"},
		Remedy: []Action{{Do: "to continue anyway, move {dataDir}/postgres away"}},
	},
	{
		Code: NoExistingData, Class: ClassReason, Severity: Error,
		Text:   `{dataDir}/postgres holds no complete data directory, which initMode "existing" requires`,
		Params: []string{"dataDir"},
		Remedy: []Action{
			{Do: "put the data there"},
			{Do: "initialize the cluster with another spec", Command: "stolonctl init", LastResort: true},
		},
	},
	{Code: NoSpaceForBaseBackup, Class: ClassReason, Severity: Error, Text: "not enough disk space for a base backup"},
	{Code: NoPITRConfig, Class: ClassReason, Severity: Error, Text: "the db to restore has no pitrConfig"},
	{
		Code: InitModeTooNew, Class: ClassReason, Severity: Error,
		Text:   `init mode "{mode}" is not supported by this version`,
		Params: []string{"mode"},
	},
	{
		Code: NoResyncSource, Class: ClassReason, Severity: Error,
		Text: "the db to copy is not in the cluster data or has no address",
	},
	{
		Code: NothingToFollow, Class: ClassReason, Severity: Error,
		Text: "the db to follow is not in the cluster data or has no address",
	},
	{Code: WasMaster, Class: ClassReason, Severity: Error, Text: "cannot move from master role to standby role"},
	{
		Code: RestartNeedsSyncStandbys, Class: ClassReason, Severity: Error,
		Text: "changed parameters need a restart, which would lock users out until the synchronous standbys are " +
			"back; it is postponed until these are in sync: {standbys}",
		Params: []string{"standbys"},
	},
	{
		Code: RequestNeedsSyncStandbys, Class: ClassReason, Severity: Error,
		Text: "the requested restart would lock users out until the synchronous standbys are back; it is " +
			"postponed until these are in sync: {standbys}",
		Params: []string{"standbys"},
	},
	{
		Code: TimelineAmbiguous, Class: ClassReason, Severity: Error,
		Text:   "not following db {followed}: two dbs may have created timeline {timeline}, a new base backup is needed",
		Params: []string{"followed", "timeline"},
	},
}
