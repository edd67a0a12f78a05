package event

// Events of the sentinel: cluster initialization.
const (
	ClusterInitializing       Code = "cluster-initializing"
	ClusterInitialized        Code = "cluster-initialized"
	InitTimedOut              Code = "init-timed-out"
	NoClusterData             Code = "no-cluster-data"
	WaitingForInitialMaster   Code = "waiting-for-initial-master"
	InitialKeeperUnreachable  Code = "keeper-of-the-first-master-does-not-answer"
	ExistingKeeperUnreachable Code = "cannot-choose-initial-master--the-keeper-that-existingconfig-names-does-not-answer"
	NoKeepersRegistered       Code = "cannot-choose-initial-master--no-keepers-registered"
	NoEligibleInitialMaster   Code = "cannot-choose-initial-master--no-keeper-is-healthy-and-can-be-master"
)

// Events of the sentinel: cluster data and the store.
const (
	SpecFieldsRestored      Code = "spec-fields-restored"
	OrphanedDBRemoved       Code = "orphaned-db-removed"
	GenerationAheadOfStore  Code = "generation-ahead-of-store"
	InvalidSpecValues       Code = "invalid-spec-values"
	StoreRejectsWrites      Code = "store-rejects-writes"
	RefusalReported         Code = "refusal-reported"
	StoreContradictsData    Code = "store-and-data-contradict-each-other"
	ForeignData             Code = "keepers-hold-data-of-another-cluster"
	InconsistentClusterData Code = "cluster-data-contradicts-itself"
	InvalidRoleChange       Code = "a-cluster-with-a-master-can-t-become-a-standby-cluster"
	UnknownPhase            Code = "unknown-cluster-phase"
	MasterNotFound          Code = "master-db-not-found"
	InvalidDecision         Code = "decided-on-cluster-data-that-can-t-be-used"
)

// Events of the sentinel: health.
const (
	KeeperRegistered   Code = "keeper-registered"
	KeeperHealthy      Code = "keeper-healthy"
	KeeperUnhealthy    Code = "keeper-unhealthy"
	DeadKeeperRemoved  Code = "dead-keeper-removed"
	DBHealthy          Code = "db-healthy"
	DBUnhealthy        Code = "db-unhealthy"
	DBLostWAL          Code = "db-lost-wal"
	MasterSuspected    Code = "master-suspected"
	MasterNotConverged Code = "master-has-not-applied-its-configuration-in-time"
	MasterUnresponsive Code = "master-accepts-connections-but-does-not-answer-new-clients"
	ProxySilent        Code = "a-proxy-is-silent"
)

// Events of the sentinel: failover and routing.
const (
	MasterFailed           Code = "master-failed"
	MasterElected          Code = "master-elected"
	ProxiesFenced          Code = "proxies-fenced"
	ProxiesRouted          Code = "proxies-routed"
	CommitsAcknowledged    Code = "commits-acknowledged"
	StandbyClusterPromoted Code = "standby-cluster-promoted"
	EnabledProxiesChanged  Code = "enabled-proxies-changed"
	MasterWithoutStore     Code = "master-without-store"
	WaitingForMaster       Code = "waiting-for-master"
	WaitingForCandidate    Code = "waiting-for-candidate"
	WaitingForCatchUp      Code = "waiting-for-catch-up"
	WaitingForLastWAL      Code = "waiting-for-last-wal"
	WaitingForPositions    Code = "waiting-for-positions"
	WaitingForMasterReady  Code = "waiting-for-master-ready"
	WaitingForFence        Code = "waiting-for-fence"
	FenceOverdue           Code = "waiting-for-proxies-to-cut"
	NoEligibleMasters      Code = "no-eligible-masters"
)

// Events of the sentinel: standbys and synchronous replication.
const (
	StandbyAdded           Code = "standby-added"
	StandbyRemoved         Code = "standby-removed"
	OldMasterRemoved       Code = "old-master-removed"
	OldMasterDemoted       Code = "old-master-demoted"
	DivergedDBRemoved      Code = "diverged-db-removed"
	StuckDBRemoved         Code = "stuck-db-removed"
	SyncStandbysChanged    Code = "sync-standbys-changed"
	SyncStandbysInDoubt    Code = "sync-standbys-in-doubt"
	WaitingForSyncStandbys Code = "waiting-for-sync-standbys"
	SyncStandbyIneligible  Code = "synchronous-standby-can-t-be-elected"
	WritesBlocked          Code = "writes-wait-for-a-synchronous-standby"
)

// Events of the sentinel: switchover.
const (
	SwitchoverStarted          Code = "switchover-started"
	SwitchoverRetargeted       Code = "switchover-retargeted"
	SwitchoverFenced           Code = "switchover-fenced"
	SwitchoverFencedAgain      Code = "switchover-fenced-again"
	SwitchoverDone             Code = "switchover-done"
	SwitchoverRefused          Code = "switchover-refused"
	SwitchoverAborted          Code = "switchover-aborted"
	SwitchoverFailed           Code = "switchover-failed"
	UnreplicatedDataLost       Code = "unreplicated-data-lost"
	UncleanMasterShutdown      Code = "unclean-master-shutdown"
	ScheduledSwitchoverDropped Code = "scheduled-switchover-dropped"
	WaitingForTarget           Code = "waiting-for-target"
	WaitingForPreparation      Code = "waiting-for-preparation"
	ScheduledSwitchoverBlocked Code = "scheduled-switchover-blocked"
)

// Events of the sentinel: operator requests.
const (
	PauseExpired      Code = "pause-expired"
	FailkeeperRefused Code = "failkeeper-refused"
	ReinitStarted     Code = "reinit-started"
	ReinitRefused     Code = "reinit-refused"
	ReinitPending     Code = "reinit-pending"
	FailoverPaused    Code = "failover-paused"
)

const (
	legacyMasterFailed  = "master db is failed"
	legacyFindingMaster = "trying to find a new master to replace failed master"

	proxyNotFenced = "it has not confirmed the current generation, and may still forward clients to the old master"
)

var sentinelEvents = []Definition{
	{
		Code: ClusterInitializing, Class: ClassHistory, Severity: Info,
		Text:      "initializing cluster",
		LegacyLog: []string{"trying to find initial master", "initializing cluster"},
	},
	{
		Code: ClusterInitialized, Class: ClassHistory, Severity: Info,
		Text:      "cluster initialized",
		LegacyLog: []string{"db initialized"},
	},
	{Code: InitTimedOut, Class: ClassHistory, Severity: Error, Text: "initial master timed out, choosing another keeper"},
	{
		Code: NoClusterData, Class: ClassLog, Severity: Info,
		Text:      "no cluster data",
		LegacyLog: []string{"no cluster data available, waiting for it to appear"},
	},
	{
		Code: WaitingForInitialMaster, Class: ClassLog, Severity: Debug,
		Text: "waiting for the initial master to initialize",
	},
	{
		Code: InitialKeeperUnreachable, Class: ClassProblem, Severity: Error,
		Text:   "keeper of the initial master is unreachable",
		Detail: "no other keeper can replace it",
		Remedy: []Action{
			{Do: "start that keeper"},
			{Do: "initialize the cluster again", Command: "stolonctl init", LastResort: true},
		},
	},
	{
		Code: ExistingKeeperUnreachable, Class: ClassProblem, Severity: Error,
		Text: "cannot choose initial master: the keeper in existingConfig is unreachable",
		Remedy: []Action{
			{Do: "start that keeper"},
			{Do: "initialize the cluster with another spec", Command: "stolonctl init", LastResort: true},
		},
	},
	{
		Code: NoKeepersRegistered, Class: ClassProblem, Severity: Error,
		Text: "cannot choose initial master: no keepers registered",
	},
	{
		Code: NoEligibleInitialMaster, Class: ClassProblem, Severity: Error,
		Text: "cannot choose initial master: no keeper is healthy and can be master",
	},

	{Code: SpecFieldsRestored, Class: ClassHistory, Severity: Warning, Text: "cluster spec fields restored"},
	{Code: OrphanedDBRemoved, Class: ClassHistory, Severity: Warning, Text: "removing db without a keeper"},
	{
		Code: GenerationAheadOfStore, Class: ClassHistory, Severity: Error,
		Text: "keeper has applied a later generation than the store holds",
	},
	{Code: InvalidSpecValues, Class: ClassLog, Severity: Warning, Text: "cluster spec has invalid values"},
	{
		Code: StoreRejectsWrites, Class: ClassLog, Severity: Warning,
		Text: "store rejects writes, failure detection is suspended",
	},
	{Code: RefusalReported, Class: ClassLog, Severity: Error, Text: "keeper refuses to apply the cluster data"},
	{
		Code: StoreContradictsData, Class: ClassProblem, Severity: Error,
		Text: "store and data contradict each other",
		Remedy: []Action{
			{Do: "restore the newest cluster data", Command: "stolonctl clusterdata write"},
			{Do: "create a cluster from the data of keeper {keeper}", Command: adoptCommand, LastResort: true},
		},
	},
	{
		Code: ForeignData, Class: ClassProblem, Severity: Error,
		Text: "keepers hold data of another cluster",
		Remedy: []Action{
			{Do: "restore the newest cluster data", Command: "stolonctl clusterdata write"},
			{Do: "create a cluster from the data of keeper {keeper}", Command: adoptCommand, LastResort: true},
			{Do: "start with an empty database", Command: "stolonctl init", LastResort: true},
		},
	},
	{
		Code: InconsistentClusterData, Class: ClassProblem, Severity: Error,
		Text:   "cluster data is inconsistent",
		Detail: `its phase is "initializing" and it has no master, but it has dbs. Was it edited?`,
		Remedy: []Action{
			{Do: "restore the newest cluster data", Command: "stolonctl clusterdata write"},
			{Do: "initialize the cluster again", Command: "stolonctl init", LastResort: true},
		},
	},
	{
		Code: InvalidRoleChange, Class: ClassProblem, Severity: Error,
		Text: "a cluster with a master can't become a standby cluster",
	},
	{Code: UnknownPhase, Class: ClassProblem, Severity: Error, Text: "unknown cluster phase"},
	{
		Code: MasterNotFound, Class: ClassProblem, Severity: Error,
		Text:   "master db not found",
		Detail: "the cluster data names a master db that it doesn't contain",
		Remedy: []Action{
			{Do: "restore the newest cluster data", Command: "stolonctl clusterdata write"},
			{Do: "initialize the cluster again", Command: "stolonctl init", LastResort: true},
		},
	},
	{
		Code: InvalidDecision, Class: ClassProblem, Severity: Error,
		Text:   "sentinel computed invalid cluster data",
		Detail: "Nothing was written. This is a bug in stolon",
		Remedy: []Action{
			{Do: "report it with this sentinel's log and the cluster data", Command: "stolonctl clusterdata read"},
		},
	},

	{Code: KeeperRegistered, Class: ClassHistory, Severity: Info, Text: "keeper registered"},
	{Code: KeeperHealthy, Class: ClassHistory, Severity: Info, Text: "keeper healthy"},
	{
		Code: KeeperUnhealthy, Class: ClassHistory, Severity: Warning,
		Text:      "keeper unhealthy",
		LegacyLog: []string{"no keeper info available", "keeper unhealthy"},
	},
	{
		Code: DeadKeeperRemoved, Class: ClassHistory, Severity: Info,
		Text:      "dead keeper removed",
		LegacyLog: []string{"removing old dead keeper"},
	},
	{Code: DBHealthy, Class: ClassHistory, Severity: Info, Text: "db healthy"},
	{Code: DBUnhealthy, Class: ClassHistory, Severity: Warning, Text: "db unhealthy"},
	{Code: DBLostWAL, Class: ClassHistory, Severity: Error, Text: "db has lost WAL"},
	{Code: MasterSuspected, Class: ClassLog, Severity: Warning, Text: "master suspected, but no standby can replace it"},
	{
		Code: MasterNotConverged, Class: ClassProblem, Severity: Error,
		Text:   "master has not applied its configuration in time",
		Remedy: []Action{{Do: "see the log of keeper {keeper}"}},
	},
	{
		Code: MasterUnresponsive, Class: ClassProblem, Severity: Error,
		Text: "master accepts connections, but does not answer new clients",
	},
	{Code: ProxySilent, Class: ClassProblem, Severity: Debug, Text: "a proxy is silent"},

	{
		Code: MasterFailed, Class: ClassHistory, Severity: Warning, Fences: true,
		Text:      "master failed, clients disconnected",
		LegacyLog: []string{legacyMasterFailed, legacyFindingMaster + ": disconnecting clients first"},
	},
	{
		Code: MasterElected, Class: ClassHistory, Severity: Warning,
		Text:      "master elected",
		LegacyLog: []string{"electing db as the new master"},
	},
	{Code: ProxiesFenced, Class: ClassHistory, Severity: Warning, Fences: true, Text: "clients disconnected"},
	{Code: ProxiesRouted, Class: ClassHistory, Severity: Info, Text: "clients forwarded to the master"},
	{Code: CommitsAcknowledged, Class: ClassHistory, Severity: Info, Text: "commits are acknowledged again"},
	{Code: StandbyClusterPromoted, Class: ClassHistory, Severity: Info, Text: "promoting the standby cluster"},
	{
		Code: EnabledProxiesChanged, Class: ClassLog, Severity: Info,
		Text:   "enabled proxies changed",
		Params: []string{"proxies"},
	},
	{
		Code: MasterWithoutStore, Class: ClassLog, Severity: Warning,
		Text: "not replacing the master: it serves clients, but its keeper does not reach the store",
	},
	{
		Code: WaitingForMaster, Class: ClassLog, Severity: Warning,
		Text: "not replacing the master yet: its PostgreSQL has failInterval to answer again",
	},
	{
		Code: WaitingForCandidate, Class: ClassLog, Severity: Warning,
		Text: "not replacing the master yet: the keepers that could take over have been silent too",
	},
	{
		Code: WaitingForCatchUp, Class: ClassLog, Severity: Info,
		Text: "waiting for a standby to catch up with the failed master",
	},
	{Code: WaitingForLastWAL, Class: ClassLog, Severity: Info, Text: "waiting for the last WAL of the failed master"},
	{Code: WaitingForPositions, Class: ClassLog, Severity: Debug, Text: "waiting for the standbys' final WAL positions"},
	{
		Code: WaitingForMasterReady, Class: ClassLog, Severity: Info,
		Text: "waiting for the master to be ready before clients are forwarded to it",
	},
	{
		Code: WaitingForFence, Class: ClassLog, Severity: Info,
		Text:   "waiting for a proxy to disconnect its clients",
		Detail: proxyNotFenced,
	},
	{
		Code: FenceOverdue, Class: ClassProblem, Severity: Error,
		Text:   "proxy has not disconnected its clients in time",
		Detail: proxyNotFenced,
	},
	{
		Code: NoEligibleMasters, Class: ClassProblem, Severity: Critical,
		Text:      "no eligible masters",
		LegacyLog: []string{legacyMasterFailed, legacyFindingMaster, "no eligible masters"},
	},

	{Code: StandbyAdded, Class: ClassHistory, Severity: Info, Text: "adding standby db"},
	{Code: StandbyRemoved, Class: ClassHistory, Severity: Info, Text: "removing standby db"},
	{Code: OldMasterRemoved, Class: ClassHistory, Severity: Info, Text: "removing old master db"},
	{
		Code: OldMasterDemoted, Class: ClassHistory, Severity: Info,
		Text: "old master of the standby cluster becomes a standby",
	},
	{Code: DivergedDBRemoved, Class: ClassHistory, Severity: Warning, Text: "removing db with diverged data"},
	{Code: StuckDBRemoved, Class: ClassHistory, Severity: Warning, Text: "removing db that can't sync"},
	{
		Code: SyncStandbysChanged, Class: ClassHistory, Severity: Info,
		Text:   "synchronous standbys changed",
		Params: []string{"from", "to"},
	},
	{
		Code: SyncStandbysInDoubt, Class: ClassHistory, Severity: Error,
		Text:   "synchronous standbys are in doubt",
		Params: []string{"standbys"},
	},
	{
		Code: WaitingForSyncStandbys, Class: ClassLog, Severity: Info,
		Text:   "waiting for new defined synchronous standbys to be in sync",
		Params: []string{"wanted", "inSync"},
	},
	{Code: SyncStandbyIneligible, Class: ClassProblem, Severity: Error, Text: "synchronous standby can't be elected"},
	{Code: WritesBlocked, Class: ClassProblem, Severity: Critical, Text: "writes wait for a synchronous standby"},

	{Code: SwitchoverStarted, Class: ClassHistory, Severity: Info, Text: "switchover started"},
	{Code: SwitchoverRetargeted, Class: ClassHistory, Severity: Info, Text: "choosing another target for a switchover"},
	{
		Code: SwitchoverFenced, Class: ClassHistory, Severity: Info, Fences: true,
		Text: "clients disconnected for a switchover",
	},
	{
		Code: SwitchoverFencedAgain, Class: ClassHistory, Severity: Warning, Fences: true,
		Text: "clients disconnected again for a switchover",
	},
	{Code: SwitchoverDone, Class: ClassHistory, Severity: Info, Text: "switchover done"},
	{Code: SwitchoverRefused, Class: ClassHistory, Severity: Warning, Text: "switchover refused"},
	{Code: SwitchoverAborted, Class: ClassHistory, Severity: Warning, Text: "switchover aborted"},
	{Code: SwitchoverFailed, Class: ClassHistory, Severity: Warning, Text: "switchover failed"},
	{Code: UnreplicatedDataLost, Class: ClassHistory, Severity: Warning, Text: "lost with the old master"},
	{
		Code: UncleanMasterShutdown, Class: ClassHistory, Severity: Warning,
		Text: "the failed master did not shut down normally",
	},
	{Code: ScheduledSwitchoverDropped, Class: ClassHistory, Severity: Warning, Text: "scheduled switchover dropped"},
	{Code: WaitingForTarget, Class: ClassLog, Severity: Info, Text: "waiting for the target of a switchover"},
	{Code: WaitingForPreparation, Class: ClassLog, Severity: Debug, Text: "waiting for the switchover to be prepared"},
	{Code: ScheduledSwitchoverBlocked, Class: ClassLog, Severity: Warning, Text: "scheduled switchover can't start"},

	{Code: PauseExpired, Class: ClassHistory, Severity: Info, Text: "pause expired"},
	{Code: FailkeeperRefused, Class: ClassHistory, Severity: Warning, Text: "failkeeper refused"},
	{Code: ReinitStarted, Class: ClassHistory, Severity: Info, Text: "removing db to reinitialize it"},
	{Code: ReinitRefused, Class: ClassHistory, Severity: Warning, Text: "reinit refused"},
	{Code: ReinitPending, Class: ClassLog, Severity: Info, Text: "waiting to reinitialize a standby"},
	{
		Code: FailoverPaused, Class: ClassLog, Severity: Warning,
		Text: "the master is not replaced while the cluster is paused",
	},
}
