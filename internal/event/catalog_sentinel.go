package event

// Log lines of 0.17 that belong to several events.
const (
	legacyMasterFailed  = "master db is failed"
	legacyFindingMaster = "trying to find a new master to replace failed master"
)

// sentinelEvents has the events that the leading sentinel records in the history, and the problems that it publishes.
var sentinelEvents = []Definition{
	// Cluster initialization.
	{
		Name: "ClusterInitializing", Code: "cluster-initializing", Class: ClassHistory, Severity: Info,
		Text:      "initializing cluster",
		LegacyLog: []string{"trying to find initial master", "initializing cluster"},
	},
	{
		Name: "ClusterInitialized", Code: "cluster-initialized", Class: ClassHistory, Severity: Info,
		Text:      "cluster initialized",
		LegacyLog: []string{"db initialized"},
	},
	{
		Name: "InitTimedOut", Code: "init-timed-out", Class: ClassHistory, Severity: Error,
		Text: "initial master timed out, choosing another keeper",
	},
	{
		Name: "NoInitialMaster", Code: "no-initial-master", Class: ClassProblem, Severity: Error,
		Text: "cannot choose initial master",
	},

	// Cluster data and the store.
	{
		Name: "SpecFieldsRestored", Code: "spec-fields-restored", Class: ClassHistory, Severity: Warning,
		Text: "cluster spec fields restored",
	},
	{
		Name: "GenerationAheadOfStore", Code: "generation-ahead-of-store", Class: ClassHistory, Severity: Error,
		Text: "keeper has applied a later generation than the store holds",
	},
	{
		Name: "StoreContradictsData", Code: "store-data-mismatch", Class: ClassProblem, Severity: Error,
		Text: "store and data contradict each other: the cluster data is older than the databases",
		Remedy: []Action{
			{Do: CheckStoreAdvice},
			{Do: "restore the newest cluster data", Command: RestoreCommand, LastResort: true},
			{Do: "create a cluster from the data of keeper {keeper}", Command: adoptCommand, LastResort: true},
		},
	},
	{
		Name: "ForeignData", Code: "foreign-data", Class: ClassProblem, Severity: Error,
		Text: "keepers hold data of another cluster",
		Remedy: []Action{
			{Do: CheckStoreAdvice},
			{
				Do:         "continue with the data of keeper {keeper}, if that was the last master",
				Command:    adoptCommand,
				LastResort: true,
			},
			{Do: "restore a current copy of the cluster data instead", Command: RestoreCommand, LastResort: true},
			{Do: "start with an empty database", Command: "stolonctl init", LastResort: true},
		},
	},
	{
		Name: "InconsistentClusterData", Code: "cluster-data-inconsistent", Class: ClassProblem, Severity: Error,
		Text: "cluster data is inconsistent",
		Remedy: []Action{
			{Do: "find out who has changed it, and save it", Command: "stolonctl clusterdata read"},
			{Do: "restore the newest cluster data", Command: RestoreCommand, LastResort: true},
			{Do: "initialize the cluster again", Command: InitWithSpecCommand, LastResort: true},
		},
	},
	{
		Name: "InvalidRoleChange", Code: "invalid-role-change", Class: ClassProblem, Severity: Error,
		Text: "a cluster with a master can't become a standby cluster",
	},
	{
		Name: "LeaderCannotWrite", Code: "leader-cannot-write", Class: ClassProblem, Severity: Error,
		Text:   "the leading sentinel can't write the cluster data",
		Detail: "No failover is possible",
		Remedy: []Action{{Do: "repair the store or its permissions; if the data is too large, shorten the cluster spec"}},
	},
	{
		Name: "NoRoomForStandby", Code: "no-room-for-standby", Class: ClassProblem, Severity: Warning,
		Text: "keeper gets no standby, because the cluster data would be too large",
	},
	{
		Name: "InvalidDecision", Code: "invalid-decision", Class: ClassProblem, Severity: Error,
		Text:   "sentinel computed invalid cluster data",
		Detail: "Nothing was written. This is a bug in stolon",
		Remedy: []Action{
			{Do: "report it with this sentinel's log and the cluster data", Command: "stolonctl clusterdata read"},
		},
	},

	// Health.
	{
		Name: "KeeperRegistered", Code: "keeper-registered", Class: ClassHistory, Severity: Info,
		Text: "keeper registered",
	},
	{
		Name: "KeeperHealthy", Code: "keeper-healthy", Class: ClassHistory, Severity: Info,
		Text: "keeper healthy",
	},
	{
		Name: "KeeperUnhealthy", Code: "keeper-unhealthy", Class: ClassHistory, Severity: Warning,
		Text:      "keeper unhealthy",
		LegacyLog: []string{"no keeper info available", "keeper unhealthy"},
	},
	{
		Name: "DeadKeeperRemoved", Code: "dead-keeper-removed", Class: ClassHistory, Severity: Info,
		Text:      "dead keeper removed",
		LegacyLog: []string{"removing old dead keeper"},
	},
	{
		Name: "DBHealthy", Code: "db-healthy", Class: ClassHistory, Severity: Info,
		Text: "db healthy",
	},
	{
		Name: "DBUnhealthy", Code: "db-unhealthy", Class: ClassHistory, Severity: Warning,
		Text: "db unhealthy",
	},
	{
		Name: "DBLostWAL", Code: "db-lost-wal", Class: ClassHistory, Severity: Error,
		Text: "db has lost WAL",
	},
	{
		Name: "MasterNotConverged", Code: "master-not-converged", Class: ClassProblem, Severity: Error,
		Text:   "master has not applied its configuration in time",
		Remedy: []Action{{Do: "see the log of keeper {keeper}"}},
	},
	{
		Name: "RestartStuck", Code: "restart-stuck", Class: ClassProblem, Severity: Warning,
		Text:   "the automatic restart of PostgreSQL doesn't continue",
		Remedy: []Action{{Do: "see the log of keeper {keeper}, and correct the cluster spec or repair that keeper"}},
	},
	{
		Name: "ProxySilent", Code: "proxy-delays-failover", Class: ClassProblem, Severity: Debug,
		Text: "a proxy is silent",
	},

	// Failover and routing.
	{
		Name: "MasterFailed", Code: "master-failed", Class: ClassHistory, Severity: Warning, Fences: true,
		Text:      "master failed, clients disconnected",
		LegacyLog: []string{legacyMasterFailed, legacyFindingMaster + ": disconnecting clients first"},
	},
	{
		Name: "MasterElected", Code: "master-elected", Class: ClassHistory, Severity: Warning,
		Text:      "master elected",
		LegacyLog: []string{"electing db as the new master"},
	},
	{
		Name: "ProxiesFenced", Code: "proxies-fenced", Class: ClassHistory, Severity: Warning, Fences: true,
		Text: "clients disconnected",
	},
	{
		Name: "ProxiesRouted", Code: "proxies-routed", Class: ClassHistory, Severity: Info,
		Text: "clients forwarded to the master",
	},
	{
		Name: "CommitsAcknowledged", Code: "commits-acknowledged", Class: ClassHistory, Severity: Info,
		Text: "commits are acknowledged again",
	},
	{
		Name: "ClusterDemoted", Code: "cluster-demoted", Class: ClassHistory, Severity: Info,
		Text: "demoted to a standby cluster",
	},
	{
		Name: "StandbyClusterPromoted", Code: "standby-cluster-promoted", Class: ClassHistory, Severity: Info,
		Text: "promoting the standby cluster",
	},
	{
		Name: "FenceOverdue", Code: "fence-overdue", Class: ClassProblem, Severity: Error,
		Text:   "proxy has not disconnected its clients in time",
		Detail: "it has not confirmed the current generation, and may still forward clients to the old master",
	},
	{
		Name: "NoEligibleMasters", Code: "no-eligible-masters", Class: ClassProblem, Severity: Critical,
		Text:      "no eligible masters",
		LegacyLog: []string{legacyMasterFailed, legacyFindingMaster, "no eligible masters"},
	},

	// Standbys and synchronous replication.
	{
		Name: "StandbyAdded", Code: "standby-added", Class: ClassHistory, Severity: Info,
		Text: "adding standby db",
	},
	{
		Name: "DBRemoved", Code: "db-removed", Class: ClassHistory, Severity: Info,
		Text: "removing db",
	},
	{
		Name: "OldMasterRemoved", Code: "old-master-removed", Class: ClassHistory, Severity: Info,
		Text: "removing old master db",
	},
	{
		Name: "OldMasterDemoted", Code: "old-master-demoted", Class: ClassHistory, Severity: Info,
		Text: "old master of the standby cluster becomes a standby",
	},
	{
		Name: "SyncStandbysChanged", Code: "sync-standbys-changed", Class: ClassHistory, Severity: Info,
		Text: "synchronous standbys changed",
	},
	{
		Name: "SyncStandbysInDoubt", Code: "sync-standbys-in-doubt", Class: ClassHistory, Severity: Error,
		Text: "synchronous standbys are in doubt",
	},
	{
		Name: "SyncStandbyIneligible", Code: "sync-standby-ineligible", Class: ClassProblem, Severity: Error,
		Text: "synchronous standby can't be elected",
	},
	{
		Name: "WritesBlocked", Code: "writes-blocked", Class: ClassProblem, Severity: Critical,
		Text: "writes wait for a synchronous standby",
	},

	// Switchover.
	{
		Name: "SwitchoverStarted", Code: "switchover-started", Class: ClassHistory, Severity: Info,
		Text: "switchover started",
	},
	{
		Name: "SwitchoverRetargeted", Code: "switchover-retargeted", Class: ClassHistory, Severity: Info,
		Text: "choosing another target for a switchover",
	},
	{
		Name: "TargetUnreachable", Code: "target-unreachable", Class: ClassHistory, Severity: Warning,
		Text: "the master is moved although connections to its successor fail",
	},
	{
		Name: "SwitchoverFenced", Code: "switchover-fenced", Class: ClassHistory, Severity: Info, Fences: true,
		Text: "clients disconnected for a switchover",
	},
	{
		Name: "SwitchoverFencedAgain", Code: "switchover-fenced-again", Class: ClassHistory, Severity: Warning, Fences: true,
		Text: "clients disconnected again for a switchover",
	},
	{
		Name: "SwitchoverDone", Code: "switchover-done", Class: ClassHistory, Severity: Info,
		Text: "switchover done",
	},
	{
		Name: "SwitchoverRefused", Code: "switchover-refused", Class: ClassHistory, Severity: Warning,
		Text: "switchover refused",
	},
	{
		Name: "SwitchoverAborted", Code: "switchover-aborted", Class: ClassHistory, Severity: Warning,
		Text: "switchover aborted",
	},
	{
		Name: "SwitchoverFailed", Code: "switchover-failed", Class: ClassHistory, Severity: Warning,
		Text: "switchover failed",
	},
	{
		Name: "UnreplicatedDataLost", Code: "unreplicated-data-lost", Class: ClassHistory, Severity: Warning,
		Text: "lost with the old master",
	},
	{
		Name: "LogicalSlotsLost", Code: "logical-slots-lost", Class: ClassHistory, Severity: Warning,
		Text: "the new master lacks logical slots",
	},
	{
		Name: "UncleanMasterShutdown", Code: "unclean-master-shutdown", Class: ClassHistory, Severity: Warning,
		Text: "the failed master did not shut down normally",
	},
	{
		Name: "ScheduledSwitchoverDropped", Code: "scheduled-switchover-dropped", Class: ClassHistory, Severity: Warning,
		Text: "scheduled switchover dropped",
	},

	// Demotion. A demotion that succeeds ends with ClusterDemoted.
	{
		Name: "DemotionStarted", Code: "demotion-started", Class: ClassHistory, Severity: Info,
		Text: "demotion started",
	},
	{
		Name: "DemotionFenced", Code: "demotion-fenced", Class: ClassHistory, Severity: Info, Fences: true,
		Text: "clients disconnected for a demotion",
	},
	{
		Name: "DemotionRefused", Code: "demotion-refused", Class: ClassHistory, Severity: Warning,
		Text: "demotion refused",
	},
	{
		Name: "DemotionAborted", Code: "demotion-aborted", Class: ClassHistory, Severity: Warning,
		Text: "demotion aborted",
	},
	{
		Name: "DemotionFailed", Code: "demotion-failed", Class: ClassHistory, Severity: Warning,
		Text: "demotion failed",
	},

	// Operator requests.
	{
		Name: "FailkeeperRefused", Code: "failkeeper-refused", Class: ClassHistory, Severity: Warning,
		Text: "failkeeper refused",
	},
	{
		Name: "ReinitRefused", Code: "reinit-refused", Class: ClassHistory, Severity: Warning,
		Text: "reinit refused",
	},
}
