package event

// Events of an upgrade to another major version of PostgreSQL.
const (
	UpgradeStarted           Code = "upgrade-started"
	UpgradeFenced            Code = "upgrade-fenced"
	UpgradeDone              Code = "upgrade-done"
	UpgradeAnalyzed          Code = "upgrade-analyzed"
	UpgradeFinished          Code = "upgrade-finished"
	UpgradeRollbackRequested Code = "upgrade-rollback-requested"
	UpgradeAborted           Code = "upgrade-aborted"
	UpgradeRolledBack        Code = "upgrade-rolled-back"
	UpgradeBlocked           Code = "upgrade-blocked"
	UpgradeAsynchronous      Code = "upgrade-asynchronous"
	SubscriptionStopped      Code = "subscription-stopped"
)

var upgradeEvents = []Definition{
	{Code: UpgradeStarted, Class: ClassHistory, Severity: Info, Text: "upgrade started"},
	{Code: UpgradeFenced, Class: ClassHistory, Severity: Info, Fences: true, Text: "clients disconnected for an upgrade"},
	{Code: UpgradeDone, Class: ClassHistory, Severity: Info, Text: "upgrade done"},
	{Code: UpgradeAnalyzed, Class: ClassHistory, Severity: Info, Text: "analysis after the upgrade ended"},
	{Code: UpgradeFinished, Class: ClassHistory, Severity: Info, Text: "upgrade finished, removing the old data"},
	{Code: UpgradeRollbackRequested, Class: ClassHistory, Severity: Info, Text: "rollback of the upgrade requested"},
	{Code: UpgradeAborted, Class: ClassHistory, Severity: Warning, Text: "upgrade aborted"},
	{Code: UpgradeRolledBack, Class: ClassHistory, Severity: Warning, Text: "upgrade rolled back"},
	{Code: UpgradeBlocked, Class: ClassProblem, Severity: Critical, Text: "the upgrade can't go on"},
	{
		Code: UpgradeAsynchronous, Class: ClassProblem, Severity: Warning,
		Text:   "commits are asynchronous until the standbys are rebuilt",
		Detail: "that was chosen for the upgrade",
	},
	{
		Code: SubscriptionStopped, Class: ClassProblem, Severity: Warning,
		Text: "a subscription replicates no table, as after an upgrade from PostgreSQL 16 or earlier",
		Message: "Subscription {subscription} replicates no table, as after an upgrade of PostgreSQL. " +
			"While it is disabled, its publisher retains WAL. While it is enabled, it discards all changes.",
		Params: []string{"subscription"},
		Remedy: []Action{{
			Do: "repair it as in doc/operations/major_upgrade.md#subscriptions, because enabling it first skips rows",
		}},
	},
}
