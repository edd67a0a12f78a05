package event

// Events of the keeper that the leading sentinel adds to the history.
const (
	PostgresStarted       Code = "postgres-started"
	PostgresStartedAgain  Code = "postgres-started-again"
	PostgresRestarted     Code = "postgres-restarted"
	FetchedWAL            Code = "fetched-wal"
	StandbyKeptData       Code = "standby-kept-data"
	StandbyRewound        Code = "standby-rewound"
	StandbyRestored       Code = "standby-restored"
	StandbyFromBaseBackup Code = "standby-from-base-backup"
)

// ProxyTimedOut is reported by a proxy, and added to the history in the same way.
const ProxyTimedOut Code = "proxy-timed-out"

// Problems that the keeper publishes.
const (
	StepFails        Code = "step-fails"
	NoLogin          Code = "no-login"
	NoSocket         Code = "no-socket"
	NoReplication    Code = "no-replication"
	NoWALSender      Code = "no-wal-sender"
	AwaitsSnapshot   Code = "awaits-snapshot"
	KeeperLostMaster Code = "keeper-lost-master"
	RepeatedCrashes  Code = "repeated-crashes"
	BadCertificates  Code = "bad-certificates"
	RefusedSetting   Code = "refused-setting"
)

var keeperEvents = []Definition{
	{Code: PostgresStarted, Class: ClassHistory, Severity: Info, Text: "PostgreSQL started by a new keeper process"},
	{Code: PostgresStartedAgain, Class: ClassHistory, Severity: Warning, Text: "PostgreSQL started again"},
	{Code: PostgresRestarted, Class: ClassHistory, Severity: Info, Text: "PostgreSQL restarted"},
	{Code: FetchedWAL, Class: ClassHistory, Severity: Info, Text: "fetched WAL before its promotion"},
	{Code: StandbyKeptData, Class: ClassHistory, Severity: Info, Text: "became a standby with its existing data"},
	{Code: StandbyRewound, Class: ClassHistory, Severity: Info, Text: "became a standby after pg_rewind"},
	{Code: StandbyRestored, Class: ClassHistory, Severity: Info, Text: "became a standby from a restored backup"},
	{Code: StandbyFromBaseBackup, Class: ClassHistory, Severity: Info, Text: "became a standby from a base backup"},
	{Code: ProxyTimedOut, Class: ClassHistory, Severity: Warning, Text: "clients disconnected"},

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
	{
		Code: RepeatedCrashes, Class: ClassProblem, Severity: Error,
		Text: "PostgreSQL has crashed three times or more, each time within 10 minutes",
		Remedy: []Action{
			{Do: "find the cause in PostgreSQL's log and the kernel's: a query may crash every master, or use too much memory"},
		},
	},
	{Code: BadCertificates, Class: ClassProblem, Severity: Error, Text: "renewed certificates can't be used"},
	{
		Code: RefusedSetting, Class: ClassProblem, Severity: Error,
		Text: "PostgreSQL rejects a part of pgParameters or pgHBA",
	},
}
