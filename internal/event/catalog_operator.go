package event

// operatorEvents has the operators' commands that stolonctl records in the history.
var operatorEvents = []Definition{
	{
		Name: "InitRequested", Code: "init-requested", Class: ClassHistory, Severity: Info,
		Text: "new cluster requested",
	},
	{
		Name: "ClusterDataWritten", Code: "cluster-data-written", Class: ClassHistory, Severity: Info,
		Text: "cluster data written",
	},
	{
		Name: "SpecChanged", Code: "spec-changed", Class: ClassHistory, Severity: Info,
		Text: "cluster spec changed",
	},
	{
		Name: "DemoteRequested", Code: "demote-requested", Class: ClassHistory, Severity: Info,
		Text: "demote requested",
	},
	{
		Name: "PromoteRequested", Code: "promote-requested", Class: ClassHistory, Severity: Info,
		Text: "promote requested",
	},
	{
		Name: "FailkeeperRequested", Code: "failkeeper-requested", Class: ClassHistory, Severity: Info,
		Text: "failkeeper requested",
	},
	{
		Name: "RemovekeeperRequested", Code: "removekeeper-requested", Class: ClassHistory, Severity: Info,
		Text: "removekeeper requested",
	},
	{
		Name: "ReinitRequested", Code: "reinit-requested", Class: ClassHistory, Severity: Info,
		Text: "reinit requested",
	},
	{
		Name: "RestartRequested", Code: "restart-requested", Class: ClassHistory, Severity: Info,
		Text: "restart requested",
	},
	{
		Name: "Paused", Code: "pause-started", Class: ClassHistory, Severity: Info,
		Text: "paused",
	},
	{
		Name: "Resumed", Code: "pause-ended", Class: ClassHistory, Severity: Info,
		Text: "resumed",
	},
	{
		Name: "SwitchoverScheduled", Code: "switchover-scheduled", Class: ClassHistory, Severity: Info,
		Text: "switchover scheduled",
	},
	{
		Name: "SwitchoverUnscheduled", Code: "switchover-unscheduled", Class: ClassHistory, Severity: Info,
		Text: "scheduled switchover cancelled",
	},
}
