package event

// Events of the sentinel: cluster initialization.
const (
	ClusterInitializing Code = "cluster-initializing"
	ClusterInitialized  Code = "cluster-initialized"
	InitTimedOut        Code = "init-timed-out"
	NoInitialMaster     Code = "no-initial-master"
)

// Events of the sentinel: cluster data and the store.
const (
	SpecFieldsRestored      Code = "spec-fields-restored"
	GenerationAheadOfStore  Code = "generation-ahead-of-store"
	StoreContradictsData    Code = "store-data-mismatch"
	ForeignData             Code = "foreign-data"
	InconsistentClusterData Code = "cluster-data-inconsistent"
	InvalidRoleChange       Code = "invalid-role-change"
	InvalidDecision         Code = "invalid-decision"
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
	MasterNotConverged Code = "master-not-converged"
	ProxySilent        Code = "proxy-delays-failover"
)

// Events of the sentinel: failover and routing.
const (
	MasterFailed           Code = "master-failed"
	MasterElected          Code = "master-elected"
	ProxiesFenced          Code = "proxies-fenced"
	ProxiesRouted          Code = "proxies-routed"
	CommitsAcknowledged    Code = "commits-acknowledged"
	ClusterDemoted         Code = "cluster-demoted"
	StandbyClusterPromoted Code = "standby-cluster-promoted"
	FenceOverdue           Code = "fence-overdue"
	NoEligibleMasters      Code = "no-eligible-masters"
)

// Events of the sentinel: standbys and synchronous replication.
const (
	StandbyAdded          Code = "standby-added"
	DBRemoved             Code = "db-removed"
	OldMasterRemoved      Code = "old-master-removed"
	OldMasterDemoted      Code = "old-master-demoted"
	SyncStandbysChanged   Code = "sync-standbys-changed"
	SyncStandbysInDoubt   Code = "sync-standbys-in-doubt"
	SyncStandbyIneligible Code = "sync-standby-ineligible"
	WritesBlocked         Code = "writes-blocked"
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
)

// Events of the sentinel: demotion. It ends with ClusterDemoted if it succeeds.
const (
	DemotionStarted Code = "demotion-started"
	DemotionFenced  Code = "demotion-fenced"
	DemotionRefused Code = "demotion-refused"
	DemotionAborted Code = "demotion-aborted"
	DemotionFailed  Code = "demotion-failed"
)

// Events of the sentinel: operator requests.
const (
	FailkeeperRefused Code = "failkeeper-refused"
	ReinitRefused     Code = "reinit-refused"
)

const (
	legacyMasterFailed  = "master db is failed"
	legacyFindingMaster = "trying to find a new master to replace failed master"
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
		Code: NoInitialMaster, Class: ClassProblem, Severity: Error,
		Text: "cannot choose initial master",
	},

	{Code: SpecFieldsRestored, Class: ClassHistory, Severity: Warning, Text: "cluster spec fields restored"},
	{
		Code: GenerationAheadOfStore, Class: ClassHistory, Severity: Error,
		Text: "keeper has applied a later generation than the store holds",
	},
	{
		Code: StoreContradictsData, Class: ClassProblem, Severity: Error,
		Text: "store and data contradict each other",
		Remedy: []Action{
			{Do: "restore the newest cluster data", Command: RestoreCommand},
			{Do: "create a cluster from the data of keeper {keeper}", Command: adoptCommand, LastResort: true},
		},
	},
	{
		Code: ForeignData, Class: ClassProblem, Severity: Error,
		Text: "keepers hold data of another cluster",
		Remedy: []Action{
			{Do: "continue with the data of keeper {keeper}, if that was the last master", Command: adoptCommand},
			{Do: "restore a current copy of the cluster data instead", Command: RestoreCommand},
			{Do: "start with an empty database", Command: "stolonctl init", LastResort: true},
		},
	},
	{
		Code: InconsistentClusterData, Class: ClassProblem, Severity: Error,
		Text: "cluster data is inconsistent",
		Remedy: []Action{
			{Do: "restore the newest cluster data", Command: RestoreCommand},
			{Do: "initialize the cluster again", Command: InitWithSpecCommand, LastResort: true},
		},
	},
	{
		Code: InvalidRoleChange, Class: ClassProblem, Severity: Error,
		Text: "a cluster with a master can't become a standby cluster",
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
	{
		Code: MasterNotConverged, Class: ClassProblem, Severity: Error,
		Text:   "master has not applied its configuration in time",
		Remedy: []Action{{Do: "see the log of keeper {keeper}"}},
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
	{Code: ClusterDemoted, Class: ClassHistory, Severity: Info, Text: "demoted to a standby cluster"},
	{Code: StandbyClusterPromoted, Class: ClassHistory, Severity: Info, Text: "promoting the standby cluster"},
	{
		Code: FenceOverdue, Class: ClassProblem, Severity: Error,
		Text:   "proxy has not disconnected its clients in time",
		Detail: "it has not confirmed the current generation, and may still forward clients to the old master",
	},
	{
		Code: NoEligibleMasters, Class: ClassProblem, Severity: Critical,
		Text:      "no eligible masters",
		LegacyLog: []string{legacyMasterFailed, legacyFindingMaster, "no eligible masters"},
	},

	{Code: StandbyAdded, Class: ClassHistory, Severity: Info, Text: "adding standby db"},
	{Code: DBRemoved, Class: ClassHistory, Severity: Info, Text: "removing db"},
	{Code: OldMasterRemoved, Class: ClassHistory, Severity: Info, Text: "removing old master db"},
	{
		Code: OldMasterDemoted, Class: ClassHistory, Severity: Info,
		Text: "old master of the standby cluster becomes a standby",
	},
	{
		Code: SyncStandbysChanged, Class: ClassHistory, Severity: Info,
		Text: "synchronous standbys changed",
	},
	{
		Code: SyncStandbysInDoubt, Class: ClassHistory, Severity: Error,
		Text: "synchronous standbys are in doubt",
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

	{Code: DemotionStarted, Class: ClassHistory, Severity: Info, Text: "demotion started"},
	{Code: DemotionFenced, Class: ClassHistory, Severity: Info, Fences: true, Text: "clients disconnected for a demotion"},
	{Code: DemotionRefused, Class: ClassHistory, Severity: Warning, Text: "demotion refused"},
	{Code: DemotionAborted, Class: ClassHistory, Severity: Warning, Text: "demotion aborted"},
	{Code: DemotionFailed, Class: ClassHistory, Severity: Warning, Text: "demotion failed"},

	{Code: FailkeeperRefused, Class: ClassHistory, Severity: Warning, Text: "failkeeper refused"},
	{Code: ReinitRefused, Class: ClassHistory, Severity: Warning, Text: "reinit refused"},
}
