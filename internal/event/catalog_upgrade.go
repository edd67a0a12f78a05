package event

// upgradeEvents has the events and problems of an upgrade to another major version of PostgreSQL.
var upgradeEvents = []Definition{
	{
		Name: "UpgradeStarted", Code: "upgrade-started", Class: ClassHistory, Severity: Info,
		Text: "upgrade started",
	},
	{
		Name: "UpgradeFenced", Code: "upgrade-fenced", Class: ClassHistory, Severity: Info, Fences: true,
		Text: "clients disconnected for an upgrade",
	},
	{
		Name: "UpgradeDone", Code: "upgrade-done", Class: ClassHistory, Severity: Info,
		Text: "upgrade done",
	},
	{
		Name: "UpgradeAnalyzed", Code: "upgrade-analyzed", Class: ClassHistory, Severity: Info,
		Text: "analysis after the upgrade ended",
	},
	{
		Name: "UpgradeFinished", Code: "upgrade-finished", Class: ClassHistory, Severity: Info,
		Text: "upgrade finished, removing the old data",
	},
	{
		Name: "UpgradeRollbackRequested", Code: "upgrade-rollback-requested", Class: ClassHistory, Severity: Info,
		Text: "rollback of the upgrade requested",
	},
	{
		Name: "UpgradeAborted", Code: "upgrade-aborted", Class: ClassHistory, Severity: Warning,
		Text: "upgrade aborted",
	},
	{
		Name: "UpgradeRolledBack", Code: "upgrade-rolled-back", Class: ClassHistory, Severity: Warning,
		Text: "upgrade rolled back",
	},
	{
		Name: "UpgradeBlocked", Code: "upgrade-blocked", Class: ClassProblem, Severity: Critical,
		Text: "the upgrade can't go on",
	},
	{
		Name: "UpgradeAsynchronous", Code: "upgrade-asynchronous", Class: ClassProblem, Severity: Warning,
		Text:   "commits are asynchronous until the standbys are rebuilt",
		Detail: "that was chosen for the upgrade",
	},
	{
		Name: "SubscriptionStopped", Code: "subscription-stopped", Class: ClassProblem, Severity: Warning,
		Text: "a subscription replicates no table, as after an upgrade from PostgreSQL 16 or earlier",
		Message: "Subscription {subscription} replicates no table, as after an upgrade of PostgreSQL. " +
			"While it is disabled, its publisher retains WAL. While it is enabled, it discards all changes.",
		Params: []string{"subscription"},
		Remedy: []Action{{
			Do: "repair it as in doc/operations/major_upgrade.md#keeping-subscriptions; " +
				"if you only set its slot_name again, the subscription skips rows",
		}},
	},
}
