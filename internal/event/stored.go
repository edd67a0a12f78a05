package event

// storedNames maps codes to the value of "what" in the stored history. These events were stored
// before they had codes, and programs read the history, so the table never changes. Any other event
// is stored under its code.
var storedNames = map[Code]string{
	ClusterInitializing:        "initialising cluster",
	ClusterInitialized:         "cluster initialised",
	InitTimedOut:               "first master failed to initialise in time, choosing again",
	SpecFieldsRestored:         "fields of the cluster spec restored",
	OrphanedDBRemoved:          "removing db without a keeper",
	GenerationAheadOfStore:     "keeper has applied a later generation than the store holds",
	KeeperRegistered:           "keeper registered",
	KeeperHealthy:              "keeper healthy",
	KeeperUnhealthy:            "keeper unhealthy",
	DeadKeeperRemoved:          "dead keeper removed",
	DBHealthy:                  "db healthy",
	DBUnhealthy:                "db unhealthy",
	DBLostWAL:                  "db has lost WAL",
	MasterFailed:               "master failed, cutting the proxies off",
	MasterElected:              "master elected",
	ProxiesFenced:              "cutting the proxies off",
	ProxiesRouted:              "leading proxies to the master",
	CommitsAcknowledged:        "commits are acknowledged again",
	StandbyClusterPromoted:     "promoting the standby cluster",
	StandbyAdded:               "adding standby db",
	StandbyRemoved:             "removing standby db",
	OldMasterRemoved:           "removing old master db",
	OldMasterDemoted:           "old master of the standby cluster becomes a standby",
	DivergedDBRemoved:          "removing db with diverged data",
	StuckDBRemoved:             "removing db that can't sync",
	SyncStandbysChanged:        "synchronous standbys changed",
	SyncStandbysInDoubt:        "synchronous standbys are in doubt",
	SwitchoverStarted:          "switchover begins",
	SwitchoverRetargeted:       "choosing another target for a switchover",
	SwitchoverFenced:           "cutting the proxies off for a switchover",
	SwitchoverFencedAgain:      "cutting the proxies off again for a switchover",
	SwitchoverDone:             "switchover done",
	SwitchoverRefused:          "switchover refused",
	SwitchoverAborted:          "switchover given up",
	SwitchoverFailed:           "switchover not done",
	UnreplicatedDataLost:       "lost with the old master",
	UncleanMasterShutdown:      "the failed master did not shut down in order",
	MasterDiskFailed:           "replacing a master whose disk takes no writes",
	ScheduledSwitchoverDropped: "scheduled switchover dropped",
	PauseExpired:               "the pause is over",
	FailkeeperRefused:          "failkeeper refused",
	ReinitStarted:              "removing db to have its data copied anew",
	ReinitRefused:              "reinit refused",
	InitRequested:              "new cluster asked for",
	ClusterDataWritten:         "cluster data written",
	SpecChanged:                "cluster spec changed",
	PromoteRequested:           "promote asked for",
	FailkeeperRequested:        "failkeeper asked for",
	RemovekeeperRequested:      "removekeeper asked for",
	ReinitRequested:            "reinit asked for",
	RestartRequested:           "restart asked for",
	CrashRequested:             "crash asked for, as a drill",
	Paused:                     "paused",
	Resumed:                    "resumed",
	SwitchoverScheduled:        "switchover scheduled",
	SwitchoverUnscheduled:      "scheduled switchover cancelled",
	ProxyTimedOut:              "clients disconnected",
	PostgresStarted:            "PostgreSQL started by a new keeper process",
	PostgresStartedAgain:       "PostgreSQL started again",
	PostgresRestarted:          "PostgreSQL restarted",
	FetchedWAL:                 "fetched WAL before its promotion",
	ArchiveAbandoned:           "restarted without the archive",
	StandbyKeptData:            "became a standby with the data it had",
	StandbyRewound:             "became a standby after pg_rewind",
	StandbyFromBaseBackup:      "became a standby by a copy",
}

var codesByStoredName = invert(storedNames)

// StoredName returns the name under which the history stores c.
func (c Code) StoredName() string {
	if name, ok := storedNames[c]; ok {
		return name
	}
	return string(c)
}

// ParseStoredName is the inverse of StoredName. An unknown name, which a later version may have
// written, becomes a code without a definition, so that it is preserved and displayed as it is.
func ParseStoredName(name string) Code {
	if code, ok := codesByStoredName[name]; ok {
		return code
	}
	return Code(name)
}

func invert(names map[Code]string) map[string]Code {
	codes := make(map[string]Code, len(names))
	for code, name := range names {
		codes[name] = code
	}
	return codes
}
