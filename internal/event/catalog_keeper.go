package event

// keeperEvents has the events that keepers and proxies report, which the leading sentinel adds to the history,
// and the problems that keepers publish.
var keeperEvents = []Definition{
	{
		Name: "PostgresStarted", Code: "postgres-started", Class: ClassHistory, Severity: Info,
		Text: "PostgreSQL started by a new keeper process",
	},
	{
		Name: "PostgresStartedAgain", Code: "postgres-started-again", Class: ClassHistory, Severity: Warning,
		Text: "PostgreSQL started again",
	},
	{
		Name: "PostgresRestarted", Code: "postgres-restarted", Class: ClassHistory, Severity: Info,
		Text: "PostgreSQL restarted",
	},
	{
		Name: "FetchedWAL", Code: "fetched-wal", Class: ClassHistory, Severity: Info,
		Text: "fetched WAL before its promotion",
	},
	{
		Name: "UnloggedTablesEmptied", Code: "unlogged-tables-emptied", Class: ClassHistory, Severity: Warning,
		Text: "its promotion has emptied the unlogged tables and sequences",
	},
	{
		Name: "StandbyKeptData", Code: "standby-kept-data", Class: ClassHistory, Severity: Info,
		Text: "became a standby with its existing data",
	},
	{
		Name: "StandbyRewound", Code: "standby-rewound", Class: ClassHistory, Severity: Info,
		Text: "became a standby after pg_rewind",
	},
	{
		Name: "StandbyRestored", Code: "standby-restored", Class: ClassHistory, Severity: Info,
		Text: "became a standby from a restored backup",
	},
	{
		Name: "StandbyFromBaseBackup", Code: "standby-from-base-backup", Class: ClassHistory, Severity: Info,
		Text: "became a standby from a base backup",
	},
	{
		Name: "ProxyTimedOut", Code: "proxy-timed-out", Class: ClassHistory, Severity: Warning,
		Text: "clients disconnected",
	},

	{
		Name: "StepFails", Code: "step-fails", Class: ClassProblem, Severity: Error,
		Text: "PostgreSQL can't be initialized, restored, resynchronized or started",
	},
	{
		Name: "NoSocket", Code: "no-socket", Class: ClassProblem, Severity: Error,
		Text:   "the socket files of PostgreSQL have been removed, so the keeper can't open new connections",
		Remedy: []Action{{Do: "restart the keeper, which restarts PostgreSQL"}},
	},
	{
		Name: "NoLogin", Code: "no-login", Class: ClassProblem, Severity: Error,
		Text: "the keeper can't log in to PostgreSQL as superuser",
		Remedy: []Action{
			{Do: "if the role's password was changed, write the new one into the keepers' password files " +
				"(--pg-su-passwordfile), and set it in PostgreSQL (ALTER ROLE)"},
			{Do: "if the password files were changed while the master's keeper was down, PostgreSQL still has the old " +
				"password; log in at the master with the old one, and set the new one (ALTER ROLE)"},
			{Do: "otherwise, allow the role to log in again"},
		},
	},
	{
		Name: "NoReplication", Code: "no-replication", Class: ClassProblem, Severity: Error,
		Text: "the master refuses new connections of the replication role",
		Remedy: []Action{
			{Do: "if the role's password was changed, write the new one into the keepers' password files " +
				"(--pg-repl-passwordfile), and set it in PostgreSQL (ALTER ROLE)"},
			{Do: "if the password files were changed while the master's keeper was down, PostgreSQL still has the old " +
				"password; set the new one at the master (ALTER ROLE)"},
			{Do: "otherwise, allow the role to log in again"},
		},
	},
	{
		Name: "NoWALSender", Code: "no-wal-sender", Class: ClassProblem, Severity: Warning,
		Text: "all WAL senders are in use, so no further standby or backup can connect",
		Remedy: []Action{
			{Do: "end the replication connections that you don't need (see pg_stat_replication)"},
			{Do: "otherwise, raise additionalWalSenders, which needs a restart"},
		},
	},
	{
		Name: "CatalogLocked", Code: "catalog-locked", Class: ClassProblem, Severity: Critical,
		Text: "commits wait for a synchronous standby, and the keeper can't replace it, " +
			"because a system catalog is locked",
		Remedy: []Action{
			{Do: "start the keeper of that standby"},
			{Do: "if writes still wait, release the lock as doc/operations/troubleshooting.md shows"},
		},
	},
	{
		Name: "LoginsBlocked", Code: "logins-blocked", Class: ClassProblem, Severity: Warning,
		Text: "the standby awaits a snapshot of the running transactions, or a lock on a system catalog: " +
			"it accepts no connections, but can be promoted",
		Remedy: []Action{
			{Do: "if there is a master, end its transactions that have more than 64 subtransactions or have locked a catalog"},
		},
	},
	{
		Name: "KeeperLostMaster", Code: "keeper-lost-master", Class: ClassProblem, Severity: Warning,
		Text: "a keeper has not reached the master's PostgreSQL for half of failInterval",
		Remedy: []Action{
			{Do: "if the master is running, check the network and the firewalls between the two keepers"},
		},
	},
	{
		Name: "RepeatedCrashes", Code: "repeated-crashes", Class: ClassProblem, Severity: Error,
		Text: "PostgreSQL has crashed three times or more, each time within 10 minutes",
		Remedy: []Action{
			{Do: "find the cause in PostgreSQL's log and the kernel's: a query may crash every master, or use too much memory"},
		},
	},
	{
		Name: "BadCertificates", Code: "bad-certificates", Class: ClassProblem, Severity: Error,
		Text: "renewed certificates can't be used",
	},
	{
		Name: "RefusedSetting", Code: "refused-setting", Class: ClassProblem, Severity: Error,
		Text: "PostgreSQL rejects a part of pgParameters, pgHBA or pgIdent",
	},
}
